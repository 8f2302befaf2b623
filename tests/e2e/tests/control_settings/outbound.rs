//! Webhooks and wakes follow the cluster's settings without a restart.

use harness::eventually;
use wake_mocks::Mock;

use super::{SET_WEB_PUSH, allow, phone, start};
use crate::receiver::Receiver;

#[test]
fn a_change_of_the_allowed_hosts_stops_and_resumes_an_existing_webhook() {
    let (site, receiver) = (start(1, 0), Receiver::new(usize::MAX));
    let set = format!("webhook set --fallback {}", receiver.url);
    site.ok(&set);
    site.ok("terminal register phone");
    // With these delays, only a change of the settings can cause a retry during the test.
    site.ok(
        "cluster settings --webhook-allow-hosts hooks.example --webhook-retry-min 1h --webhook-retry-max 1h",
    );
    site.refuses(&set, "webhook.allow_hosts");
    site.ok("push --to all --title Shipped --fallback-after 1s");
    eventually("the post is refused", || site.ok("webhook show --fallback").contains("webhook.allow_hosts"));
    assert_eq!(receiver.entries("items").len(), 0);

    site.ok("cluster settings --webhook-allow-hosts 127.0.0.1");
    eventually("the item is posted", || receiver.entries("items").len() == 1);
}

#[test]
fn forbidden_wakes_are_reported_until_their_network_is_allowed_and_again_once_it_is_not() {
    let (site, mock) = (start(1, 0), Mock::start());
    site.ok(SET_WEB_PUSH);
    let device = phone(&site, &mock);
    let wake = |mark: &str| {
        let push = site.json("push --to all --title Shipped --wake")["push"].take();
        eventually(mark, || site.json(&format!("status {push}"))["wake"][mark] == 1);
    };
    wake("unwakeable");
    let listed = site.ok("wake list");
    assert!(listed.contains("address-forbidden") && !listed.contains("no failures"), "{listed}");
    assert!(site.stdout("doctor").contains("wake-forbidden"));

    allow(&site, &mock);
    wake("woken");
    assert!(
        site.ok("wake list").contains("no failures") && !site.stdout("doctor").contains("wake-forbidden")
    );

    // The connection of the last wake is still open.
    site.ok("cluster settings --reset wake.allow_networks");
    wake("unwakeable");
    assert_eq!(device.attempts(), 1);
    site.refuses("cluster settings --wake-fcm-url nowhere", "wake.fcm_url");
}
