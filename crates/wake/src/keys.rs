//! Reads key files as users have them, and signs JWTs with the keys.

use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use ring::{
    agreement::{ECDH_P256, EphemeralPrivateKey},
    error::Unspecified,
    rand::SystemRandom,
    signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _, RSA_PKCS1_SHA256, RsaKeyPair},
};
use rustls::pki_types::{PrivateKeyDer, pem::PemObject as _};
use serde_json::Value;
use x509_parser::der_parser::parse_ber;

pub(crate) const FILE_LEN_MAX: usize = 64 * 1024;
/// The DER of the object identifier 1.2.840.10045.3.1.7.
const P256_OID: &[u8] = b"\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07";
/// What precedes the optional public key at the end of a SEC1 key.
const PUBLIC_KEY_HEADER: &[u8] = b"\xa1\x44\x03\x42\x00";

/// A P-256 key, for ES256.
pub(crate) struct EcKey {
    scalar: [u8; 32],
    pair: EcdsaKeyPair,
}

impl EcKey {
    pub(crate) fn generate() -> Result<Self, String> {
        Self::from_scalar(&rand::random::<[u8; 32]>())
            .ok_or_else(|| "cannot generate a key: try again".into())
    }

    /// Reads PKCS #8 or SEC1 as PEM or base64, the scalar in base64, or JSON with base64 as `privateKey`.
    pub(crate) fn read(file: &[u8]) -> Result<Self, String> {
        let text = text(file)?;
        if text.contains("-----BEGIN") && !text.starts_with('{') {
            return Self::from_der(&pem(&text)?);
        }
        let json = json(file).unwrap_or_default();
        let base64: String =
            json["privateKey"].as_str().unwrap_or(&text).replace("\\n", "").split_whitespace().collect();
        let raw = from_base64(&base64).unwrap_or_default();
        // A scalar may begin like DER by chance.
        if raw.len() > 32
            && let Ok(der) = PrivateKeyDer::try_from(raw.as_slice())
        {
            return Self::from_der(&der);
        }
        Self::from_scalar(&raw).ok_or_else(|| match raw.len() {
            65 => "this is the public key: pass the private key".into(),
            _ => "this is not a P-256 private key: pass a PEM or .p8 file, or 32 bytes in base64url".into(),
        })
    }

    fn from_der(der: &PrivateKeyDer<'_>) -> Result<Self, String> {
        let bytes = der.secret_der();
        let key = match der {
            PrivateKeyDer::Pkcs8(_) if names_p256(bytes) => {
                octets(bytes, 2).and_then(|sec1| Self::from_sec1(&sec1))
            }
            PrivateKeyDer::Sec1(_) if names_p256(bytes) => Self::from_sec1(bytes),
            _ => return Err("the key has the wrong type: this service needs an EC key on P-256".into()),
        };
        key.ok_or_else(|| "the key is damaged".into())
    }

    fn from_sec1(der: &[u8]) -> Option<Self> {
        let key = Self::from_scalar(&octets(der, 1)?)?;
        let stated = der.split_last_chunk::<65>().filter(|(before, _)| before.ends_with(PUBLIC_KEY_HEADER));
        stated.is_none_or(|(_, public)| public == key.pair.public_key().as_ref()).then_some(key)
    }

    #[expect(deprecated, reason = "ring has no other way to compute the public key of a given private key")]
    fn from_scalar(bytes: &[u8]) -> Option<Self> {
        // Some generators leave out a leading zero.
        let padding: &[u8] = if bytes.len() == 31 { &[0] } else { &[] };
        let scalar: [u8; 32] = [padding, bytes].concat().try_into().ok()?;
        let bytes = scalar.as_slice();
        let private =
            EphemeralPrivateKey::generate(&ECDH_P256, &ring::test::rand::FixedSliceRandom { bytes });
        let public = private.ok()?.compute_public_key().ok()?;
        // This checks that the two belong together.
        let pair = EcdsaKeyPair::from_private_key_and_public_key(
            &ECDSA_P256_SHA256_FIXED_SIGNING,
            bytes,
            public.as_ref(),
            &SystemRandom::new(),
        );
        Some(Self { scalar, pair: pair.ok()? })
    }

    pub(crate) fn private_base64(&self) -> String {
        BASE64_URL_SAFE_NO_PAD.encode(self.scalar)
    }

    pub(crate) fn public_base64(&self) -> String {
        BASE64_URL_SAFE_NO_PAD.encode(self.pair.public_key())
    }

    pub(crate) fn jwt(&self, header: &Value, claims: &Value) -> Result<String, Unspecified> {
        jwt(header, claims, |input| self.pair.sign(&SystemRandom::new(), input))
    }
}

/// An RSA key, for RS256.
pub(crate) struct RsaKey(RsaKeyPair);

impl RsaKey {
    pub(crate) fn read(text: &str) -> Result<Self, String> {
        let pair = match pem(text)? {
            PrivateKeyDer::Pkcs1(key) => RsaKeyPair::from_der(key.secret_pkcs1_der()),
            key => RsaKeyPair::from_pkcs8(key.secret_der()),
        };
        pair.map(Self).map_err(|_| "private_key is not an RSA key of 2048 to 4096 bits".into())
    }

    pub(crate) fn jwt(&self, header: &Value, claims: &Value) -> Result<String, Unspecified> {
        jwt(header, claims, |input| {
            let mut signature = vec![0; self.0.public().modulus_len()];
            self.0.sign(&RSA_PKCS1_SHA256, &SystemRandom::new(), input, &mut signature)?;
            Ok(signature)
        })
    }
}

fn jwt<S: AsRef<[u8]>>(
    header: &Value,
    claims: &Value,
    sign: impl FnOnce(&[u8]) -> Result<S, Unspecified>,
) -> Result<String, Unspecified> {
    let input = [header, claims].map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
    Ok(format!("{input}.{}", BASE64_URL_SAFE_NO_PAD.encode(sign(input.as_bytes())?)))
}

/// Decodes a file with any byte order mark, and trims it.
pub(crate) fn text(file: &[u8]) -> Result<String, String> {
    if file.len() > FILE_LEN_MAX {
        return Err("this is larger than 64 KiB: check that it is the right file".into());
    }
    let text = carillon_text::decode(file, FILE_LEN_MAX)
        .map_err(|_| "this is not text: binary files such as DER and .p12 are not supported")?;
    Ok(text.trim().to_owned())
}

pub(crate) fn json(file: &[u8]) -> Result<Value, String> {
    serde_json::from_str(&text(file)?).map_err(|error| format!("this is not valid JSON: {error}"))
}

/// Accepts both alphabets, with or without padding.
pub(crate) fn from_base64(text: &str) -> Option<Vec<u8>> {
    BASE64_URL_SAFE_NO_PAD.decode(text.trim().trim_end_matches('=').replace('+', "-").replace('/', "_")).ok()
}

fn pem(text: &str) -> Result<PrivateKeyDer<'static>, &'static str> {
    if text.contains("BEGIN ENCRYPTED") || text.contains("4,ENCRYPTED") {
        return Err("the key has a passphrase: remove it with `openssl pkey -in FILE -out NEW`");
    }
    if !text.contains("PRIVATE KEY") {
        return Err("there is no PRIVATE KEY block: a certificate or a public key cannot be used");
    }
    // Keys that were kept in an environment variable often have escaped line breaks.
    let text: String = text.replace("\\n", "\n").lines().flat_map(|line| [line.trim(), "\n"]).collect();
    PrivateKeyDer::from_pem_slice(text.as_bytes()).map_err(|_| "the key is damaged or truncated")
}

fn names_p256(der: &[u8]) -> bool {
    der.windows(P256_OID.len()).any(|window| window == P256_OID)
}

/// Returns the content of one member of a SEQUENCE.
fn octets(der: &[u8], index: usize) -> Option<Vec<u8>> {
    let (_, sequence) = parse_ber(der).ok()?;
    Some(sequence.as_sequence().ok()?.get(index)?.as_slice().ok()?.to_vec())
}
