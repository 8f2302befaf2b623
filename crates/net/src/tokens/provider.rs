//! The one crypto provider of `jsonwebtoken`. It signs and verifies the cluster's own tokens (Ed25519), and
//! verifies the tokens of other issuers for the `login` crate (HMAC, RSA, ECDSA and Ed25519).
//!
//! Ed25519 uses ed25519-dalek, and the other algorithms use ring. An edge verifies a credential for every terminal that
//! is not in its token cache, and ring takes about a quarter longer for that.
//!
//! The providers that come with `jsonwebtoken` would add 19 packages, one of them with an open advisory
//! (RUSTSEC-2023-0071).

use ed25519_dalek::{SigningKey, VerifyingKey};
use jsonwebtoken::{
    Algorithm, AlgorithmFamily, DecodingKey, DecodingKeyKind, EncodingKey,
    crypto::{CryptoProvider, JwtSigner, JwtVerifier, KeyUtils},
    errors::{ErrorKind, Result},
    signature::{Error, Signer, Verifier},
};
use ring::{
    hmac,
    signature::{self, RsaPublicKeyComponents, UnparsedPublicKey},
};

/// PKCS#8 version 1 of an Ed25519 private key (RFC 8410, section 7), up to the 32 bytes of the seed.
const PKCS8_PREFIX: [u8; 16] =
    [0x30, 0x2e, 0x02, 0x01, 0x00, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x04, 0x22, 0x04, 0x20];

static PROVIDER: CryptoProvider = CryptoProvider {
    signer_factory: signer,
    verifier_factory: verifier,
    key_utils: KeyUtils::new_unimplemented(),
};

/// Makes jsonwebtoken sign and verify with this module. Call it before either; later calls do nothing.
pub(super) fn install() {
    // The only possible error is that a provider is already installed.
    let _ = PROVIDER.install_default();
}

/// Returns whether `signature`, in base64url, is valid for `message`. A key is only used with algorithms of its family.
pub fn is_signed(message: &[u8], signature: &str, key: &DecodingKey, algorithm: Algorithm) -> bool {
    install();
    jsonwebtoken::crypto::verify(signature, message, key, algorithm).unwrap_or(false)
}

fn signer(algorithm: &Algorithm, key: &EncodingKey) -> Result<Box<dyn JwtSigner>> {
    if *algorithm != Algorithm::EdDSA || key.family() != AlgorithmFamily::Ed {
        return Err(ErrorKind::InvalidAlgorithm.into());
    }
    let key = signing_key(key.as_bytes()).ok_or(ErrorKind::InvalidEddsaKey)?;
    Ok(Box::new(Ed25519Signer(key)))
}

fn verifier(algorithm: &Algorithm, key: &DecodingKey) -> Result<Box<dyn JwtVerifier>> {
    if algorithm.family() != key.family() {
        return Err(ErrorKind::InvalidAlgorithm.into());
    }
    if *algorithm != Algorithm::EdDSA {
        return Ok(Box::new(RingVerifier(*algorithm, key.clone())));
    }
    let key = <&[u8; 32]>::try_from(key.try_get_as_bytes()?).map_err(|_| ErrorKind::InvalidEddsaKey)?;
    let key = VerifyingKey::from_bytes(key).map_err(|_| ErrorKind::InvalidEddsaKey)?;
    Ok(Box::new(Ed25519Verifier(key)))
}

/// Encodes a private key in the form in which the tables store it.
pub(super) fn pkcs8(seed: &[u8; 32]) -> Vec<u8> {
    [&PKCS8_PREFIX[..], seed].concat()
}

/// Derives the public key of the private key `seed`.
pub(super) fn public_key_of(seed: &[u8; 32]) -> [u8; 32] {
    SigningKey::from_bytes(seed).verifying_key().to_bytes()
}

/// Parses a private key in the form that [`pkcs8`] returns.
fn signing_key(pkcs8: &[u8]) -> Option<SigningKey> {
    let seed = pkcs8.strip_prefix(&PKCS8_PREFIX)?.try_into().ok()?;
    Some(SigningKey::from_bytes(seed))
}

struct Ed25519Signer(SigningKey);

impl Signer<Vec<u8>> for Ed25519Signer {
    fn try_sign(&self, message: &[u8]) -> std::result::Result<Vec<u8>, Error> {
        Ok(self.0.sign(message).to_bytes().to_vec())
    }
}

impl JwtSigner for Ed25519Signer {
    fn algorithm(&self) -> Algorithm {
        Algorithm::EdDSA
    }
}

struct Ed25519Verifier(VerifyingKey);

impl Verifier<Vec<u8>> for Ed25519Verifier {
    fn verify(&self, message: &[u8], signature: &Vec<u8>) -> std::result::Result<(), Error> {
        self.0.verify(message, &ed25519_dalek::Signature::from_slice(signature)?)
    }
}

impl JwtVerifier for Ed25519Verifier {
    fn algorithm(&self) -> Algorithm {
        Algorithm::EdDSA
    }
}

struct RingVerifier(Algorithm, DecodingKey);

impl Verifier<Vec<u8>> for RingVerifier {
    fn verify(&self, message: &[u8], signed: &Vec<u8>) -> std::result::Result<(), Error> {
        use DecodingKeyKind::{RsaModulusExponent, SecretOrDer};

        let mac = |digest, key: &[u8]| hmac::verify(&hmac::Key::new(digest, key), message, signed);
        let ecdsa = |curve, key: &[u8]| UnparsedPublicKey::new(curve, key).verify(message, signed);
        let verified = match (self.0, self.1.kind()) {
            (Algorithm::HS256, SecretOrDer(key)) => mac(hmac::HMAC_SHA256, key),
            (Algorithm::HS384, SecretOrDer(key)) => mac(hmac::HMAC_SHA384, key),
            (Algorithm::HS512, SecretOrDer(key)) => mac(hmac::HMAC_SHA512, key),
            (Algorithm::ES256, SecretOrDer(key)) => ecdsa(&signature::ECDSA_P256_SHA256_FIXED, key),
            (Algorithm::ES384, SecretOrDer(key)) => ecdsa(&signature::ECDSA_P384_SHA384_FIXED, key),
            (algorithm, RsaModulusExponent { n, e }) => RsaPublicKeyComponents { n, e }.verify(
                padding(algorithm).ok_or_else(Error::new)?,
                message,
                signed,
            ),
            _ => return Err(Error::new()),
        };
        verified.map_err(|_| Error::new())
    }
}

impl JwtVerifier for RingVerifier {
    fn algorithm(&self) -> Algorithm {
        self.0
    }
}

fn padding(algorithm: Algorithm) -> Option<&'static signature::RsaParameters> {
    Some(match algorithm {
        Algorithm::RS256 => &signature::RSA_PKCS1_2048_8192_SHA256,
        Algorithm::RS384 => &signature::RSA_PKCS1_2048_8192_SHA384,
        Algorithm::RS512 => &signature::RSA_PKCS1_2048_8192_SHA512,
        Algorithm::PS256 => &signature::RSA_PSS_2048_8192_SHA256,
        Algorithm::PS384 => &signature::RSA_PSS_2048_8192_SHA384,
        Algorithm::PS512 => &signature::RSA_PSS_2048_8192_SHA512,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};

    use super::*;

    // The key of test 1 in RFC 8032, section 7.1, and a credential that a released version signed with it.
    const SEED: &str = "nWGxne_9WmC6hEr0kuwsxERJxWl7MmkZcDusAxyuf2A";
    const PUBLIC: &str = "11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo";
    const MESSAGE: &[u8] = b"eyJ0eXAiOiJKV1QiLCJhbGciOiJFZERTQSIsImtpZCI6ImtlcHQifQ.\
        eyJhdWQiOiJjYXJpbGxvbi10ZXJtaW5hbCIsImFwcCI6InNob3AiLCJhcHBfaWQiOjIsInN1YiI6InR2LTEiLCJubyI6\
        NywiaWF0IjoxNzkwMDAwMDAwLCJleHAiOjE3OTAwMDM2MDB9";
    const SIGNATURE: &str =
        "mEn90rNsI3P079QmePR_P72lpN8d5rRu272nG_jR2O9fUMPwXRD8uJq-vrl10KRf9ohFNqTy_3w6RaOU7YPxDw";

    fn bytes(text: &str) -> Vec<u8> {
        URL_SAFE_NO_PAD.decode(text).expect("base64url")
    }

    fn verifies(key: &[u8], signature: &[u8]) -> bool {
        is_signed(
            MESSAGE,
            &URL_SAFE_NO_PAD.encode(signature),
            &DecodingKey::from_ed_der(key),
            Algorithm::EdDSA,
        )
    }

    #[test]
    fn a_released_credential_is_signed_the_same_and_verifies() {
        install();
        let seed = bytes(SEED).try_into().expect("32 bytes");
        assert_eq!(public_key_of(&seed)[..], bytes(PUBLIC));
        let key = EncodingKey::from_ed_der(&pkcs8(&seed));
        assert_eq!(jsonwebtoken::crypto::sign(MESSAGE, &key, Algorithm::EdDSA).expect("sign"), SIGNATURE);
        assert!(verifies(&bytes(PUBLIC), &bytes(SIGNATURE)));
    }

    #[test]
    fn keys_and_signatures_of_the_wrong_length_are_refused() {
        let key = bytes(PUBLIC);
        let signature = bytes(SIGNATURE);
        assert!(!verifies(&key[..31], &signature));
        assert!(!verifies(&[&key[..], &[0]].concat(), &signature));
        assert!(!verifies(&key, &signature[..63]));
        assert!(!verifies(&key, &[&signature[..], &[0]].concat()));
        assert!(signing_key(&pkcs8(&[1; 32])[..47]).is_none());
        assert!(signing_key(&[pkcs8(&[1; 32]), vec![0]].concat()).is_none());
    }

    /// RFC 8032, section 5.1.7. Otherwise a token would have a second valid encoding.
    #[test]
    fn a_signature_whose_scalar_is_not_reduced_is_refused() {
        let group_order = bytes("7dP1XBpjEljWnPei3vneFAAAAAAAAAAAAAAAAAAAABA");
        let mut signature = bytes(SIGNATURE);
        let mut carry = 0;
        for (byte, addend) in signature[32..].iter_mut().zip(group_order) {
            [*byte, carry] = (u16::from(*byte) + u16::from(addend) + u16::from(carry)).to_le_bytes();
        }
        assert!(!verifies(&bytes(PUBLIC), &signature));
    }
}
