//! Fuzz targets for the responses that login steps get from other servers: hook responses and key sets.

use cluster_proto::login::RULES_MAX;
use fabric_core::subscriptions::filter::is_sys_topic;
use http::StatusCode;
use login::fuzzing;

const NOW_S: u64 = 1_800_000_000;

/// An error status lets nobody in, whatever the body says. Rules are bounded, and never allow `$SYS`.
pub(crate) fn hook_response(body: &[u8]) -> bool {
    for status in [StatusCode::FORBIDDEN, StatusCode::INTERNAL_SERVER_ERROR] {
        assert_eq!(fuzzing::hook_response(status, body, NOW_S), None, "{status}");
    }
    let [with_result, without] =
        [StatusCode::OK, StatusCode::NO_CONTENT].map(|status| fuzzing::hook_response(status, body, NOW_S));
    for rules in with_result.iter().chain(&without) {
        assert!(rules.len() <= RULES_MAX);
        assert!(!rules.iter().any(|rule| rule.allows && is_sys_topic(&rule.filter)), "{rules:?}");
    }
    with_result.is_some()
}

/// No key that is read, however damaged, verifies a made-up signature.
pub(crate) fn key_set(data: &[u8]) -> bool {
    // The algorithms, with the length of a signature in base64.
    const ALGORITHMS: [(&str, usize); 6] =
        [("HS256", 43), ("RS256", 342), ("PS256", 342), ("ES256", 86), ("ES384", 128), ("EdDSA", 86)];
    let Ok(keys) = fuzzing::keys(data) else { return false };
    assert!(!keys.is_empty());
    for (algorithm, len) in ALGORITHMS {
        let signature = "B".repeat(len - 2) + "AA";
        assert!(!keys.iter().any(|verifies| verifies(algorithm, b"message", &signature)), "{algorithm}");
    }
    true
}
