//! Running control nodes follow the cluster's settings, report their own, and lead only if they can read the wake keys.

mod keys;
mod outbound;

use std::fs;

use harness::{eventually, site::Site};
use wake_mocks::{Device, Kind, Mock, NETWORK};

use crate::backup::operator::new_site;

const SET_WEB_PUSH: &str = "wake set webpush --subject mailto:ops@example.com";

fn start(control: u64, edges: u64) -> Site {
    let site = new_site(control, edges);
    site.wait_for_level();
    site
}

fn allow(site: &Site, mock: &Mock) {
    site.ok(&format!(
        "cluster settings --wake-allow-networks {NETWORK} --wake-ca {}",
        mock.ca_file().display()
    ));
}

/// Registers the terminal `phone` with an address at the mock.
fn phone(site: &Site, mock: &Mock) -> Device {
    let device = mock.device(Kind::WebPush);
    fs::write(site.dir.join("subscription"), device.subscription()).unwrap();
    site.ok("terminal register phone");
    site.ok("terminal address phone --webpush subscription");
    device
}

#[test]
fn the_api_and_the_health_checks_follow_a_change_without_a_restart() {
    let site = start(1, 0);
    let push = "push --to all --topic news --payload x --ttl 3d";
    site.ok(push);
    site.ok("cluster settings --ttl-max 2d");
    site.refuses(push, "push.ttl_max");
    for name in ["ttl-default", "ttl_default", "push.ttl_default"] {
        site.refuses(&format!("cluster settings --reset {name}"), "set one with --ttl-default");
    }
    site.ok("cluster settings --reset push.ttl_max");
    site.ok(push);

    assert!(!site.stdout("doctor").contains("backup-age"));
    site.ok("cluster settings --health-backup-age-max 1s");
    eventually("the missing backup is reported", || site.stdout("doctor").contains("backup-age"));
}

#[test]
fn a_control_node_without_an_edge_reports_its_settings_after_each_edit() {
    let mut site = start(3, 0);
    let follower = site.leader() % 3 + 1;
    let path = site.cluster.node(follower).dir().join("carillon.toml");
    let before = fs::read_to_string(&path).unwrap();
    let without_edge = before.replace(r#"["control", "edge"]"#, r#"["control"]"#);
    assert_ne!(before, without_edge);
    for retention in ["90d", "60d"] {
        fs::write(&path, format!("{without_edge}\n[push]\nretention = {retention:?}\n")).unwrap();
        site.restart(follower);
        eventually("the value is adopted", || {
            site.ok("audit").contains(&format!("push.retention={retention}"))
        });
    }

    let fingerprint = |site: &Site, id| {
        let series = "carillon_setting_fingerprint{key=\"push.retention\"}";
        site.page(id, "/metrics").lines().find_map(|line| line.strip_prefix(series)).unwrap().to_owned()
    };
    let other = follower % 3 + 1;
    eventually("all nodes use it", || fingerprint(&site, follower) == fingerprint(&site, other));
    site.ok("cluster settings --retention 30d");
    eventually("the node's own value differs", || fingerprint(&site, follower) != fingerprint(&site, other));
}

#[test]
fn an_expired_token_that_an_edge_refuses_is_a_problem_and_is_listed_until_it_is_revoked() {
    let mut site = start(1, 1);
    let token = site.ok("token shop --scope send --ttl 1s");
    let push = format!("push --to all --topic news --payload x --token {}", token.trim());
    site.call(2);
    eventually("the token is reported", || {
        !site.succeeds(&push) && site.stdout("doctor").contains("PROBLEM token-expired")
    });
    site.refuses(&push, "TOKEN_EXPIRED");
    let listed = site.json("token list");
    assert_eq!(listed["expired"][0]["name"], "shop");
    assert!(listed["tokens"].as_array().unwrap().iter().all(|token| token["name"] != "shop"));
    assert!(site.ok("token list").contains("expired, but presented"));
    let is_alerted = |line: &str| line.contains("code=\"token-expired\"") && line.ends_with(" 2");
    eventually("the metric shows the problem", || site.page(2, "/metrics").lines().any(is_alerted));

    site.ok("token revoke shop");
    eventually("the finding ends", || {
        !site.succeeds(&push) && !site.stdout("doctor").contains("token-expired")
    });
}
