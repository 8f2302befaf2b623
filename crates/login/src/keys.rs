//! Parses the keys that verify tokens of other issuers. The type of a key decides which algorithms it may be used with;
//! a token cannot choose another family.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use jsonwebtoken::{Algorithm, DecodingKey};
use rustls::pki_types::{CertificateDer, SubjectPublicKeyInfoDer, pem::PemObject as _};
use serde::Deserialize;
use x509_parser::{
    oid_registry::{OID_EC_P256, OID_NIST_EC_P384, OID_SIG_ED25519},
    prelude::{FromDer as _, SubjectPublicKeyInfo, X509Certificate},
    public_key::PublicKey,
};

/// Keys of one step: a token that names none is tried with each.
const KEYS_MAX: usize = 64;
const KINDS: &str = "RSA with 2048 bits or more, P-256, P-384 or Ed25519";

#[derive(Debug)]
pub(crate) struct Key {
    id: Option<String>,
    /// The only one that it is for.
    algorithm: Option<String>,
    material: DecodingKey,
}

/// RFC 7517. Azure prints the parameters that a key does not have as null.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Jwk {
    kty: String,
    kid: Option<String>,
    alg: Option<String>,
    r#use: Option<String>,
    key_ops: Option<Vec<String>>,
    crv: Option<String>,
    n: Option<String>,
    e: Option<String>,
    x: Option<String>,
    y: Option<String>,
}

impl Key {
    pub(crate) fn shared(secret: &[u8]) -> Result<Self, String> {
        DecodingKey::from_secret(secret).map(Self::of).map_err(|_| "the shared secret is empty".to_owned())
    }

    fn of(material: DecodingKey) -> Self {
        Self { id: None, algorithm: None, material }
    }

    /// Whether a token that names this id, or none, may mean it.
    pub(crate) fn may_be(&self, id: Option<&str>) -> bool {
        self.id.as_deref().zip(id).is_none_or(|(own, id)| own == id)
    }

    /// `signature` is in base64url.
    pub(crate) fn verifies(&self, algorithm: &str, message: &[u8], signature: &str) -> bool {
        // RFC 9864 gives EdDSA with this curve a name of its own.
        let known = if algorithm == "Ed25519" { Ok(Algorithm::EdDSA) } else { algorithm.parse() };
        self.algorithm.as_ref().is_none_or(|own| own == algorithm)
            && known.is_ok_and(|known| net::tokens::is_signed(message, signature, &self.material, known))
    }
}

/// Public keys as an operator gives them: a key set, one key of such a set, or PEM of keys and certificates.
pub(crate) fn read(text: &str) -> Result<Vec<Key>, String> {
    if text.trim_start().starts_with('{') {
        return of_set(text.as_bytes());
    }
    if text.contains("PRIVATE KEY-----") {
        return Err("the text contains a private key: give the public key (openssl pkey -pubout)".to_owned());
    }
    let plain = SubjectPublicKeyInfoDer::pem_slice_iter(text.as_bytes())
        .map(|der| of_info(&SubjectPublicKeyInfo::from_der(&der.ok()?).ok()?.1));
    let certified = CertificateDer::pem_slice_iter(text.as_bytes()).map(|der| of_certificate(&der.ok()?));
    let all: Option<Vec<_>> = plain.chain(certified).map(|material| material.map(Key::of)).collect();
    match all.ok_or_else(|| format!("a key is damaged or not supported; expected {KINDS}"))? {
        all if all.is_empty() && text.contains("RSA PUBLIC KEY-----") => Err(
            "the text contains an RSA PUBLIC KEY block: convert it to a PUBLIC KEY block with `openssl rsa \
                -RSAPublicKey_in -pubout`"
                .to_owned(),
        ),
        all if all.is_empty() => {
            Err("the text is not a key set, and contains no PUBLIC KEY or CERTIFICATE block \
                in PEM format"
                .to_owned())
        }
        all => bounded(all),
    }
}

/// A JWK set, one JWK, or certificates in PEM by their ids, as Firebase publishes them.
/// Keys of other kinds or for other uses are left out: issuers keep them side by side.
pub(crate) fn of_set(json: &[u8]) -> Result<Vec<Key>, String> {
    let set: serde_json::Value =
        serde_json::from_slice(json).map_err(|error| format!("the key set is not valid JSON: {error}"))?;
    let all = set["keys"].as_array().map_or(std::slice::from_ref(&set), Vec::as_slice);
    let keys = all.iter().filter_map(|jwk| of_jwk(Jwk::deserialize(jwk).ok()?));
    let certified = set.as_object().into_iter().flatten().filter_map(|(id, pem)| {
        let material = of_certificate(&CertificateDer::from_pem_slice(pem.as_str()?.as_bytes()).ok()?)?;
        Some(Key { id: Some(id.clone()), ..Key::of(material) })
    });
    match keys.chain(certified).collect::<Vec<_>>() {
        _ if set.get("jwks_uri").is_some() => {
            Err("the document is the issuer's discovery document: the key set is at its jwks_uri".to_owned())
        }
        all if all.is_empty() => {
            Err(format!("the key set has no supported key for signatures; expected {KINDS}"))
        }
        all => bounded(all),
    }
}

fn bounded(all: Vec<Key>) -> Result<Vec<Key>, String> {
    if all.len() > KEYS_MAX {
        Err(format!("there are {} keys; the maximum is {KEYS_MAX}", all.len()))
    } else {
        Ok(all)
    }
}

fn of_jwk(jwk: Jwk) -> Option<Key> {
    // Azure's command line prints plain base64.
    let bytes = |text: &Option<String>| base64url(&text.as_ref()?.replace('+', "-").replace('/', "_"));
    let point = |len| {
        // Some issuers leave out the zeros that a coordinate begins with.
        let padded = |text| {
            bytes(text).map(|bytes| [vec![0; usize::saturating_sub(len, bytes.len())], bytes].concat())
        };
        Some([vec![4], padded(&jwk.x)?, padded(&jwk.y)?].concat())
    };
    let material = match (jwk.kty.trim_end_matches("-HSM"), jwk.crv.as_deref().unwrap_or_default()) {
        _ if jwk.r#use.as_ref().is_some_and(|used_for| used_for != "sig") => return None,
        _ if jwk.key_ops.as_ref().is_some_and(|all| !all.iter().any(|op| op == "verify" || op == "sign")) => {
            return None;
        }
        ("RSA", _) => rsa(&bytes(&jwk.n)?, &bytes(&jwk.e)?)?,
        ("EC", "P-256") => DecodingKey::from_ec_der(&point(32)?),
        ("EC", "P-384") => DecodingKey::from_ec_der(&point(48)?),
        ("OKP", "Ed25519") => DecodingKey::from_ed_der(&bytes(&jwk.x)?),
        _ => return None,
    };
    Some(Key { id: jwk.kid, algorithm: jwk.alg, material })
}

fn of_certificate(der: &[u8]) -> Option<DecodingKey> {
    of_info(X509Certificate::from_der(der).ok()?.1.public_key())
}

fn of_info(info: &SubjectPublicKeyInfo<'_>) -> Option<DecodingKey> {
    let bits = &info.subject_public_key.data;
    let curve = info.algorithm.parameters.as_ref().and_then(|parameters| parameters.as_oid().ok());
    match info.parsed().ok()? {
        PublicKey::RSA(key) => rsa(key.modulus, key.exponent),
        _ if curve == Some(OID_EC_P256) || curve == Some(OID_NIST_EC_P384) => {
            Some(DecodingKey::from_ec_der(bits))
        }
        _ => (info.algorithm.algorithm == OID_SIG_ED25519).then(|| DecodingKey::from_ed_der(bits)),
    }
}

fn rsa(n: &[u8], e: &[u8]) -> Option<DecodingKey> {
    let [n, e] =
        [n, e].map(|number| number.iter().copied().skip_while(|byte| *byte == 0).collect::<Vec<_>>());
    (n.len() >= 256).then(|| DecodingKey::from_rsa_raw_components(&n, &e))
}

pub(crate) fn base64url(text: &str) -> Option<Vec<u8>> {
    URL_SAFE_NO_PAD.decode(text.trim_end_matches('=')).ok()
}
