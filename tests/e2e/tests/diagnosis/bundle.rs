//! Tests `carillon doctor --bundle`, and the search in the audit log.

use std::{fs, net::TcpListener};

use harness::site::Site;
use serde_json::Value;

use super::{prepare, start};

fn bundle(site: &Site, options: &str) -> Value {
    let path = site.dir.join("bundle.json");
    let output = site.run(&format!("doctor --bundle {} {options}", path.display()));
    assert!(String::from_utf8_lossy(&output.stderr).contains("wrote "), "{output:?}");
    let text = fs::read_to_string(path).unwrap();
    for secret in ["hunter2", "aHVudGVy", "PRIVATE KEY", site.token()] {
        assert!(!text.contains(secret), "{secret} in {text}");
    }
    serde_json::from_str(&text).unwrap()
}

#[test]
fn a_bundle_has_no_secrets_and_is_written_whatever_is_down() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("https://{}/hunter2", silent.local_addr().unwrap());
    let mut site = prepare(2, 0);
    site.node(1).add_config(&format!("[traces]\nendpoint = \"{url}\"\nsample = 0.5")).unwrap();
    site.begin();
    site.json(&format!("webhook set {url}"));
    site.json("terminal register hunter2 --tag hunter2=hunter2");
    site.json("push --to all --topic hunter2 --payload hunter2 --label name=hunter2");
    site.json("token hunter2 --scope read");

    let whole = bundle(&site, "--json");
    let settings = &whole["nodes"][0]["report"]["changed_settings"];
    assert_eq!([&settings["traces.endpoint"], &settings["traces.sample"]], ["(set)", "0.5"]);
    assert_eq!(whole["audit"]["records"][0]["action"], "token.issue");
    assert!(
        whole["history"]["points"].is_array() && whole["cluster_settings"]["retained_max"].is_u64(),
        "{whole}"
    );

    let key = site.dir.join("certs/operator.key");
    assert!(site.exits(1, &format!("doctor --bundle {}", key.display())).1.contains("is not a bundle"));

    site.kill(2);
    let leaderless = bundle(&site, "--timeout 2s");
    assert!(leaderless["nodes"][0]["report"]["release"].is_string(), "{leaderless}");
    site.kill(1);
    assert_eq!(bundle(&site, "--timeout 1s")["findings"][0]["code"], "no-control-node");
}

#[test]
fn an_audit_search_needs_every_word_and_stays_within_the_callers_app() {
    let site = start(1, 0);
    site.json("app create needle");
    let tenant = site.issue("token needle --scope admin");
    let found = |words: &str, token: &str| {
        let output = site.command("audit --json --search").args([words, "--token", token]).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8_lossy(&output.stdout).lines().count()
    };
    assert_eq!(found("NEEDLE", site.token()), 2);
    assert_eq!(found("app.create needle", site.token()), 1);
    assert_eq!(found("app.create needle", &tenant), 0);
    assert!(site.exits(1, &format!("audit --search {}", "x".repeat(257))).1.contains("FIELD_TOO_LARGE"));
}
