//! Signs webhook requests following [Standard Webhooks](https://www.standardwebhooks.com): HMAC-SHA256 over
//! `ID.TIMESTAMP.BODY`.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use ring::hmac;
use tables::WebhookRecord;

const PREFIX: &str = "whsec_";
/// The key lengths that Standard Webhooks allows, in bytes.
const LEN: std::ops::RangeInclusive<usize> = 24..=64;

/// A key that signs what is posted. Never logged.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(pub Vec<u8>);

impl Secret {
    /// Returns a new random secret.
    pub fn generate() -> Self {
        Self(rand::random::<[u8; 32]>().to_vec())
    }

    /// `whsec_` and base64, as [`Secret::text`] gives it.
    pub fn parse(text: &str) -> Result<Self, String> {
        let wrong = || "must be whsec_ followed by 24 to 64 bytes in base64".to_owned();
        let bytes = text.strip_prefix(PREFIX).and_then(|rest| STANDARD.decode(rest).ok());
        bytes.filter(|bytes| LEN.contains(&bytes.len())).map(Self).ok_or_else(wrong)
    }

    /// Returns the form that a receiver uses to verify signatures.
    pub fn text(&self) -> String {
        format!("{PREFIX}{}", STANDARD.encode(&self.0))
    }

    fn sign(&self, id: &str, timestamp: u64, body: &[u8]) -> String {
        let key = hmac::Key::new(hmac::HMAC_SHA256, &self.0);
        let mut context = hmac::Context::with_key(&key);
        context.update(format!("{id}.{timestamp}.").as_bytes());
        context.update(body);
        format!("v1,{}", STANDARD.encode(context.sign()))
    }
}

/// What signs the posts of a webhook: its secret, and those it had before, each until a time in milliseconds since the
/// epoch. So a receiver can be given the new one at any moment between.
#[derive(Clone, Debug)]
pub(super) struct Signer {
    secret: Secret,
    old: Vec<(Secret, u64)>,
}

impl Signer {
    pub(super) fn of(record: &WebhookRecord) -> Self {
        let old = record.old_secrets.iter().map(|old| (Secret(old.secret.to_vec()), old.until_ms));
        Self { secret: Secret(record.webhook.secret.to_vec()), old: old.collect() }
    }

    /// The header `webhook-signature` at this time, in seconds since the epoch: the newest first, with spaces between.
    pub(super) fn sign(&self, id: &str, timestamp: u64, body: &[u8]) -> String {
        let old = self.old.iter().filter(|(_, until_ms)| *until_ms > timestamp.saturating_mul(1_000));
        let secrets = std::iter::once(&self.secret).chain(old.map(|(secret, _)| secret));
        secrets.map(|secret| secret.sign(id, timestamp, body)).collect::<Vec<_>>().join(" ")
    }
}

impl From<Secret> for Signer {
    fn from(secret: Secret) -> Self {
        Self { secret, old: Vec::new() }
    }
}

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Secret")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The example of the scheme's own libraries.
    #[test]
    fn signatures_are_those_of_standard_webhooks() {
        let secret = Secret::parse("whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw").expect("secret");
        let signature =
            secret.sign("msg_p5jXN8AQM9LWM0D4loKWxJek", 1_614_265_330, br#"{"test": 2432232314}"#);
        assert_eq!(signature, "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=");
    }

    #[test]
    fn a_secret_that_was_replaced_signs_beside_the_new_one_until_its_time_is_over() {
        let secrets = [(); 3].map(|()| Secret::generate());
        let sign = |secret: &Secret, at| secret.sign("msg", at, b"{}");
        let [new, old, older] = secrets.clone();
        let signer = Signer { secret: new, old: vec![(old, 9_000), (older, 5_000)] };
        for (at, signing) in [(4, 3), (5, 2), (8, 2), (9, 1)] {
            let expected: Vec<_> = secrets[..signing].iter().map(|secret| sign(secret, at)).collect();
            assert_eq!(signer.sign("msg", at, b"{}"), expected.join(" "), "after {at} s");
        }
    }

    #[test]
    fn a_secret_comes_back_from_its_text_and_others_are_refused() {
        let secret = Secret::generate();
        assert_eq!(Secret::parse(&secret.text()), Ok(secret));
        let short = format!("whsec_{}", STANDARD.encode([7; 23]));
        let long = format!("whsec_{}", STANDARD.encode([7; 65]));
        for text in ["", "whsec_", "whsec_%", "MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw", &short, &long] {
            assert!(Secret::parse(text).is_err(), "{text}");
        }
        assert_eq!(format!("{:?}", Secret::generate()), "Secret");
    }
}
