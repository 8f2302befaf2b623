//! Signing in and out of a shared device, and pushes that wait for a user's next device.

use harness::{
    V5,
    build::Connect,
    client::Client,
    property::{self, id},
    site::{Cli, EDGE, Site},
    unique,
};
use serde_json::json;

const NOT_AUTHORIZED: u8 = 0x87;

/// Runs a command that prints a credential for `box`.
fn credential(shop: &Cli, line: &str) -> Connect {
    Connect::new(V5, "box").login(&shop.app, &shop.issue(line)).resume()
}

fn push(shop: &Cli, to: &str, payload_and_options: &str) -> u64 {
    shop.push(to, &format!("--topic orders --payload {payload_and_options}"))
}

#[test]
fn the_next_user_gets_nothing_that_was_queued_or_unacknowledged() {
    let site = Site::shared();
    for qos in [1, 2] {
        let shop = site.new_app("--alias-change keep");
        let ada =
            credential(&shop, "terminal sign-in box --user ada").with(property::two(id::RECEIVE_MAXIMUM, 1));
        let mut old = site.connect(EDGE, &ada);
        old.subscribe("orders", qos);
        push(&shop, "alias:ada", &format!("unacknowledged --qos {qos}"));
        old.message();
        push(&shop, "terminal:box", "queued");

        let bob = credential(&shop, "terminal sign-in box --user bob");
        old.is_thrown_out(&[NOT_AUTHORIZED]);
        assert_eq!(site.connack(EDGE, &ada), NOT_AUTHORIZED);
        let (mut new, connack) = Client::open_with(site.mqtt(EDGE), &bob);
        assert!(!connack.session_present);
        assert_eq!(shop.json("terminal sign-out box --user ada")["signed_out"], false);
        push(&shop, "topic", "subscribed");
        push(&shop, "alias:bob", "end");
        assert_eq!(new.texts_until("end"), [""; 0]);
    }
}

#[test]
fn a_backlog_that_takes_several_log_entries_is_settled_when_the_call_returns() {
    let site = Site::shared();
    let shop = site.new_app("--alias-change logout");

    let register = |user: &str| {
        let lines: String = (0..63).map(|n| format!("t{n},{user}\n")).collect();
        let list = shop.file(&shop.app, &format!("id,alias\nbox,{user}\n{lines}"));
        shop.ok(&format!("terminal register --from-file {list}"));
    };
    register("ada");
    shop.push_all(&"{\"to\": \"all\", \"topic\": \"orders\"}\n".repeat(100));
    let last = push(&shop, "all", "last");

    register("bob");
    let status = shop.json(&format!("status {last}"));
    assert_eq!([&status["pending"], &status["dropped"]], [0, 64]);
    let mut device = site.connect(EDGE, &credential(&shop, "terminal renew box --user bob"));
    push(&shop, "alias:bob", "end");
    assert_eq!(device.texts_until("end"), [""; 0]);
}

#[test]
fn a_sign_out_ends_renewals_and_keeps_only_what_describes_the_device() {
    let site = Site::shared();
    let shop = site.new_app("--alias-change keep");
    shop.json("terminal register box --tag os=tv");
    shop.json("terminal sign-in box --user ada --tag plan=plus --language pt_br --quiet-hours 22:00-07:00");
    assert_eq!(shop.json("terminal get box")["quiet_hours"], "22:00-07:00");
    let mut device = site.connect(EDGE, &credential(&shop, "terminal renew box --user ada"));
    assert_eq!(shop.json("terminal sign-out box")["signed_out"], true);
    device.is_thrown_out(&[NOT_AUTHORIZED]);
    let left = shop.json("terminal get box");
    assert_eq!(
        json!([left["alias"], left["tags"], left["language"], left["quiet_hours"]]),
        json!([null, { "os": "tv" }, "pt-BR", null])
    );
    shop.refuses("terminal renew box --user ada", "NOT_SIGNED_IN");
    shop.json("terminal delete box");
    assert_eq!(shop.json("terminal sign-out box --user ada")["signed_out"], false);
    shop.refuses("terminal sign-out misspelt", "TERMINAL_NOT_FOUND");
}

#[test]
fn with_the_setting_a_new_alias_signs_out_and_a_late_logout_is_harmless() {
    let site = Site::shared();
    let shop = site.new_app("--alias-change logout");
    shop.json("terminal register box --alias ada");
    push(&shop, "alias:ada", "private");
    shop.json("terminal register box --alias bob");
    let bob = credential(&shop, "terminal credential box");
    push(&shop, "alias:bob", "end");
    assert_eq!(shop.json("terminal logout box --alias ada")["taken"], 0);
    assert_eq!(site.connect(EDGE, &bob).texts_until("end"), [""; 0]);
}

#[test]
fn pushes_wait_for_the_next_device_of_one_user() {
    let site = Site::shared();
    let shop = site.new_app("--alias-change logout");
    let first = push(&shop, "alias:ada", "first --wait-for-device");
    push(&shop, "alias:ada", "lost");
    push(&shop, "alias:ada", "second --wait-for-device");
    assert_eq!(shop.json(&format!("status {first}"))["waits_for_device"], true);
    let ada = credential(&shop, "terminal sign-in box --user ada");
    push(&shop, "alias:ada", "end --wait-for-device");
    assert_eq!(site.connect(EDGE, &ada).texts_until("end"), ["first", "second"]);
    shop.refuses("push --to all --topic orders --wait-for-device", "one user");
    shop.refuses("push --to alias:bob --topic orders --wait-for-device --qos 0", "cannot wait");
}

#[test]
fn a_change_of_user_is_not_explained_as_a_revocation() {
    let site = Site::shared();
    let shop = site.new_app("--alias-change keep");
    shop.json("terminal sign-in box --user ada");
    shop.json("terminal sign-in box --user bob");
    let push = push(&shop, "alias:bob", "order");
    let words = shop.ok(&format!("explain {push} box"));
    assert!(words.contains("since its user changed") && !words.contains("is revoked"), "{words}");
}

#[test]
fn explain_says_that_a_push_has_no_audience_yet() {
    let site = Site::shared();
    let (id, to) = (site.registered("box"), format!("alias:{}", unique("ada")));
    let at = format!("{:.0}", jiff::Timestamp::now() + jiff::SignedDuration::from_hours(1));
    for options in [&["--wait-for-device"][..], &["--late-audience", "--at", &at]] {
        let push = site.push(&to, &[&["--title", "Welcome"][..], options].concat());
        let explained = site.ok(&["explain", &push.to_string(), &id]);
        assert!(
            explained.contains("audience not evaluated yet\nthe push has no audience yet"),
            "{explained}"
        );
    }
}
