//! Encrypts a message for one terminal (RFC 8291).

use cluster_proto::wake::TerminalKey;
use ring::{
    aead::{AES_128_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey},
    agreement::{self, ECDH_P256, EphemeralPrivateKey, UnparsedPublicKey},
    error::Unspecified,
    hkdf::{HKDF_SHA256, Prk, Salt},
    rand::SystemRandom,
};

/// The bytes that encryption adds: the header, the padding delimiter and the authentication tag.
pub const OVERHEAD: usize = HEADER_LEN + 1 + 16;
const HEADER_LEN: usize = 86;
const RECORD_LEN: u32 = 4096;
const LAST_RECORD: u8 = 2;

/// Returns an `aes128gcm` body of one record. Fails if the key is not on the curve, or the body would exceed 4,096 bytes.
pub fn encrypt(to: &TerminalKey, text: &[u8]) -> Result<Vec<u8>, Unspecified> {
    let private = EphemeralPrivateKey::generate(&ECDH_P256, &SystemRandom::new())?;
    encrypt_with(private, rand::random(), to, text)
}

/// Like [`encrypt`], with the given key and salt.
pub fn encrypt_with(
    private: EphemeralPrivateKey,
    salt: [u8; 16],
    to: &TerminalKey,
    text: &[u8],
) -> Result<Vec<u8>, Unspecified> {
    if text.len() + OVERHEAD > RECORD_LEN as usize {
        return Err(Unspecified);
    }
    let public = private.compute_public_key()?;
    let shared =
        agreement::agree_ephemeral(private, &UnparsedPublicKey::new(&ECDH_P256, &to.p256dh), |secret| {
            Salt::new(HKDF_SHA256, &to.auth.0).extract(secret)
        })?;
    let material = expand(&shared, &[b"WebPush: info\0", &to.p256dh, public.as_ref()])?;
    let salted = Salt::new(HKDF_SHA256, &salt).extract(&material);
    let key = UnboundKey::new(&AES_128_GCM, &expand(&salted, &[b"Content-Encoding: aes128gcm\0"])?[..16])?;
    let nonce =
        Nonce::try_assume_unique_for_key(&expand(&salted, &[b"Content-Encoding: nonce\0"])?[..NONCE_LEN])?;

    let public = public.as_ref();
    let mut body = Vec::with_capacity(text.len() + OVERHEAD);
    for part in [&salt[..], &RECORD_LEN.to_be_bytes(), &[public.len() as u8], public, text, &[LAST_RECORD]] {
        body.extend_from_slice(part);
    }
    let tag =
        LessSafeKey::new(key).seal_in_place_separate_tag(nonce, Aad::empty(), &mut body[HEADER_LEN..])?;
    body.extend_from_slice(tag.as_ref());
    Ok(body)
}

/// A shorter output of HKDF is a prefix of this one.
fn expand(key: &Prk, info: &[&[u8]]) -> Result<[u8; 32], Unspecified> {
    let mut output = [0; 32];
    key.expand(info, HKDF_SHA256)?.fill(&mut output)?;
    Ok(output)
}
