//! Exposes the private parsers of this crate to the fuzz targets.

use cluster_proto::login::TopicRule;
use http::StatusCode;

use crate::{Verdict, hook, keys};

/// The rules that a hook's response gives, if it lets the terminal in.
pub fn hook_response(status: StatusCode, body: &[u8], now_s: u64) -> Option<Vec<TopicRule>> {
    match hook::verdict(status, body, now_s) {
        Verdict::Allow(proof) => Some(proof.rules),
        _ => None,
    }
}

/// Verifies algorithm, message and signature with one key.
pub type Verifier = Box<dyn Fn(&str, &[u8], &str) -> bool>;

/// The keys of a key set or of PEM.
pub fn keys(bytes: &[u8]) -> Result<Vec<Verifier>, String> {
    let all = std::str::from_utf8(bytes).map_or_else(|_| keys::of_set(bytes), keys::read)?;
    let verifier = |key: keys::Key| -> Verifier {
        Box::new(move |algorithm, message, signature| key.verifies(algorithm, message, signature))
    };
    Ok(all.into_iter().map(verifier).collect())
}
