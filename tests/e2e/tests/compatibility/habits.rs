//! Back-ends of the first release keep the behaviour that they rely on, and gain no access to payloads.

use harness::{answer::text, site::Site};
use serde_json::Value;

use crate::compatibility::directory;

const FIRST_RELEASE: &str = "8449918";

#[test]
fn a_cluster_of_the_first_release_keeps_its_behaviour_after_the_upgrade() {
    let (site, facts) = directory::open(&directory::of(FIRST_RELEASE));
    site.wait_for_level();
    a_push_with_a_time_to_live_of_0_is_recognised(&site);
    unknown_ids_are_refused(&site);
    an_old_token_reads_no_events(&site, &facts);
}

/// The first release sent `--ttl 0s` as it sent no `--ttl`, which is how the kept push was made.
pub(crate) fn a_push_with_a_time_to_live_of_0_is_recognised(site: &Site) {
    let push = |topic, key| ["push", "--json", "--to", "all", "--topic", topic, "--idempotency-key", key];
    let with_ttl = |topic, key| [&push(topic, key)[..], &["--ttl", "0s"]].concat();
    let retry = site.ok(&with_ttl("orders", "order-4711"));
    assert!(retry.contains(r#""repeated":true"#) && retry.contains(r#""online_only":false"#), "{retry}");
    site.refuses(&with_ttl("other", "order-4711"), "IDEMPOTENCY_KEY_REUSED");

    site.ok(&push("orders", "after-the-upgrade"));
    site.refuses(&with_ttl("orders", "after-the-upgrade"), "IDEMPOTENCY_KEY_REUSED");
}

pub(crate) fn unknown_ids_are_refused(site: &Site) {
    let push = ["push", "--to", "terminal:tv-2,nobody", "--topic", "news"];
    site.refuses(&push, "TERMINAL_NOT_FOUND");
    assert_eq!(text(&site.ok("app get tv --json"), "unknown_ids"), "refuse");
    assert_eq!(text(&site.ok("app create later --json"), "unknown_ids"), "refuse");
}

fn an_old_token_reads_no_events(site: &Site, facts: &Value) {
    let questions = facts["answers"].as_array().expect("answers").iter().map(|answer| &answer["asked"]);
    let token = questions.filter(|asked| asked[2] == "--token").find_map(|asked| asked[3].as_str());
    let token = token.expect("a token with the scope read");
    site.ok(&["status", "1", "--token", token]);
    site.refuses(&["events", "--token", token], "tokens issued by 0.1.0 cannot read payloads");
}
