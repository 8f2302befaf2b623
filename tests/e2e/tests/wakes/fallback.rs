//! Fallbacks, from the command line to a receiver on loopback. No terminal has a wake address, so no wake is sent.

use std::{collections::BTreeSet, fs};

use harness::{
    eventually,
    site::{Site, printed},
};
use serde_json::{Value, json};

use crate::{
    backup::operator::{back_up, new_site, restore_command, restore_status},
    receiver::Receiver,
};

/// A receiver with this limit refuses every post.
const DOWN: usize = 0;
const UP: usize = usize::MAX;

fn start(control: u64, edges: u64, limit: usize) -> (Site, Receiver) {
    let (site, receiver) = (new_site(control, edges), Receiver::new(limit));
    site.wait_for_level();
    site.ok(&format!("webhook set --fallback {}", receiver.url));
    site.ok("terminal register phone --alias user-1");
    (site, receiver)
}

fn push(site: &Site, options: &str) -> u64 {
    site.json(&format!("push --to all --title Shipped {options}"))["push"].as_u64().unwrap()
}

/// Waits for the deadline, and returns how many terminals were handed over.
fn handed_over(site: &Site, push: u64) -> Value {
    let fallback = || site.json(&format!("status {push}"))["fallback"].take();
    eventually("the deadline is processed", || fallback()["waiting"] == false);
    fallback()["handed_over"].take()
}

/// Waits until everything is posted, and returns the keys.
fn keys(site: &Site, receiver: &Receiver) -> Vec<String> {
    eventually("the receiver is up to date", || site.json("webhook show --fallback")["lag_ms"] == 0);
    receiver.entries("items").iter().map(|item| item["key"].as_str().unwrap().to_owned()).collect()
}

#[test]
fn terminals_that_lack_the_push_or_have_not_opened_it_are_posted_and_marked() {
    let (site, receiver) = start(1, 0, UP);
    site.ok("wake set webpush --subject mailto:ops@example.com");
    let mut tv = site.open(1, &site.login("tv").resume());
    let lacking = push(&site, "--fallback-after 5s --wake --label order=7 --idempotency-key k");
    tv.take();
    let unopened = push(&site, "--fallback-after 5s --fallback-unless opened --ttl 0s");
    tv.take();
    assert_eq!([lacking, unopened].map(|push| handed_over(&site, push)), [1, 2]);
    assert_eq!(
        keys(&site, &receiver),
        [format!("{lacking}/phone"), format!("{unopened}/phone"), format!("{unopened}/tv")]
    );
    let items = receiver.entries("items");
    let expected = json!({
        "key": format!("{lacking}/phone"), "push": lacking, "terminal": "phone", "alias": "user-1",
        "reason": "pending", "wake": "no-address", "labels": { "order": "7" }, "idempotency_key": "k",
        "retry_key": "default:k/phone",
        "topic": "notifications", "notification": { "title": "Shipped" },
        "at_ms": items[0]["at_ms"], "expires_at_ms": site.count(lacking, "expires_at_ms"),
    });
    assert_eq!(items[0], expected);
    assert_eq!([&items[1]["reason"], &items[2]["reason"]], ["offline", "not-opened"]);

    assert_eq!(
        site.json(&format!("status {lacking} --terminals handed-over"))["terminals"],
        json!(["phone"])
    );
    assert_eq!(site.json(&format!("explain {lacking} phone"))["handed_over"], true);
    assert!(site.ok(&format!("explain {lacking} tv")).contains("not handed over"));
    assert!(site.ok("receipts --expand").contains("handed-over 1: phone"));
    assert_eq!(site.count(site.push_news(&format!("handed-over:{lacking}"), "again"), "audience"), 1);
}

#[test]
fn a_push_that_cannot_have_a_fallback_is_refused_with_the_cause() {
    let (site, receiver) = start(1, 0, UP);
    let first = push(&site, "--fallback-after 10m --idempotency-key k");
    site.ok("webhook remove --fallback");
    assert_eq!(push(&site, "--fallback-after 10m --idempotency-key k"), first);
    assert_eq!(site.json(&format!("cancel {first}"))["fallback"]["waiting"], false);
    for (line, cause) in [
        ("push --title T --to all --fallback-after 10m", "webhook set --fallback"),
        ("push --title T --to all --fallback-after 10m --qos 0", "QoS 0"),
        ("push --title T --to topic --fallback-after 10m", "subscribers"),
        ("push --title T --to all --fallback-after 0s", "fallback.after_ms"),
        ("push --title T --to all --fallback-after 31d", "fallback.after_ms"),
        ("push --title T --to all --fallback-after 10m --wake --wake-grace 10m", "wake.grace_ms"),
        (
            "push --title T --to all --fallback-after 10m --fallback-unless opened --wake --wake-form declarative",
            "unless_opened",
        ),
        ("webhook --events remove --fallback", "--events"),
        (&format!("webhook set --fallback {} --from 00", receiver.url), "leave the cursor out"),
    ] {
        site.refuses(line, cause);
    }
}

#[test]
fn a_push_that_is_recalled_while_the_receiver_is_down_is_never_posted() {
    let (site, receiver) = start(1, 0, DOWN);
    receiver.state().refusal = 503;
    let recalled = push(&site, "--fallback-after 1s --ttl 1s --label order=7");
    assert_eq!(handed_over(&site, recalled), 1);
    eventually("the doctor reports the webhook", || site.stdout("doctor").contains("fallback-webhook"));
    site.ok("cancel --label order=7");
    eventually("nothing is retried", || site.json("webhook show --fallback")["failures"] == 0);
    receiver.state().limit = UP;
    let wanted = push(&site, "--fallback-after 1s");
    assert_eq!(handed_over(&site, wanted), 1);
    assert_eq!(keys(&site, &receiver), [format!("{wanted}/phone")]);
}

#[test]
fn an_item_waits_while_a_410_has_stopped_the_webhook() {
    let (site, receiver) = start(1, 0, DOWN);
    receiver.state().refusal = 410;
    let waiting = push(&site, "--fallback-after 1s");
    eventually("the webhook is stopped", || site.json("webhook show --fallback")["gone"] == true);
    assert!(site.stdout("doctor").contains("fallback-webhook"));
    assert!(!site.succeeds("push --to all --title T --fallback-after 1s"));
    receiver.state().limit = UP;
    site.ok(&format!("webhook set --fallback {}", receiver.url));
    assert_eq!(keys(&site, &receiver), [format!("{waiting}/phone")]);
}

#[test]
fn open_deadlines_and_unposted_items_survive_the_loss_of_the_leader() {
    let (mut site, receiver) = start(3, 1, DOWN);
    let mut ids: Vec<_> = (0..250).map(|n| format!("phone-{n}")).collect();
    fs::write(site.dir.join("ids"), ids.join("\n")).unwrap();
    site.ok("terminal register --from-file ids");
    ids.push("phone".to_owned());
    let unposted = push(&site, "--fallback-after 1s");
    assert_eq!(handed_over(&site, unposted), ids.len());

    let mut tv = site.open(4, &site.login("tv").resume());
    let leader = site.leader();
    let open = push(&site, "--fallback-after 3s");
    tv.take();
    site.kill(leader);
    // Less than a whole post, so that posts are split too.
    receiver.state().limit = 10_000;
    assert_eq!(handed_over(&site, open), ids.len());
    let expected: BTreeSet<_> =
        ids.iter().flat_map(|id| [unposted, open].map(|push| format!("{push}/{id}"))).collect();
    assert_eq!(BTreeSet::from_iter(keys(&site, &receiver)), expected);
}

#[test]
fn after_a_restore_an_item_repeats_its_key_and_a_retried_push_its_retry_key() {
    let (mut site, receiver) = start(1, 0, DOWN);
    site.ok("wake set webpush --subject mailto:ops@example.com");
    site.ok("fallback set --outage-wait 0s");
    let kept = push(&site, "--fallback-after 1s");
    back_up(&site, "b");
    receiver.state().limit = UP;
    let lost = push(&site, "--fallback-after 1s --idempotency-key order-7");
    handed_over(&site, lost);
    assert_eq!(keys(&site, &receiver).len(), 2);

    restore_later(&mut site, "--hold", 0);
    let new = push(&site, "--fallback-after 1s --wake --idempotency-key order-7");
    for line in ["wake list", &format!("explain {new} phone")] {
        assert!(site.ok(line).contains("wakes are paused"), "{line}");
    }
    site.ok("cluster resume");
    handed_over(&site, new);
    assert_ne!(new, lost);
    assert_eq!(keys(&site, &receiver), [kept, lost, new].map(|push| format!("{push}/phone")));
    let items = receiver.entries("items");
    assert_eq!([&items[1]["retry_key"], &items[2]["retry_key"]], ["default:order-7/phone"; 2]);

    assert_eq!(site.json("fallback send-held --all")["pushes"], 1);
    handed_over(&site, kept);
    assert_eq!(keys(&site, &receiver), [kept, lost, new, kept].map(|push| format!("{push}/phone")));
}

#[test]
fn a_restore_holds_and_lists_the_fallback_of_a_push_whose_receipt_it_has_lost() {
    let (mut site, receiver) = start(1, 0, UP);
    site.ok("fallback set --outage-wait 0s");
    let login = site.login("tv").resume();
    let held =
        site.json("push --to terminal:tv --title Shipped --ttl 10m --fallback-after 10m")["push"].take();
    back_up(&site, "b");
    site.open(1, &login).take();
    let said = restore_later(&mut site, "", 3_600);
    assert!(said.contains("0 of 1") && said.contains("carillon fallback send-held"), "{said}");

    // The deadline starts again with the cluster, and passes while the node is stopped.
    site.kill(1);
    site.shift_clock(1, 7_200);
    site.restart(1);
    let new =
        site.json("push --to terminal:phone --title Shipped --fallback-after 1s")["push"].as_u64().unwrap();
    handed_over(&site, new);
    assert_eq!(keys(&site, &receiver), [format!("{new}/phone")]);
    assert_eq!(site.json("fallback show")["held"][0]["push"], held);
    assert_eq!(restore_status(&site)["held_fallback_apps"], json!(["default"]));
    assert!(site.stdout("doctor").contains("fallback-held"));
    assert!(site.ok(&format!("explain {held} tv")).contains("fallback is held"));

    assert_eq!(site.json(&format!("fallback discard-held {held}"))["pushes"], 1);
    let status = site.json(&format!("status {held}"))["fallback"].take();
    assert_eq!(status, json!({ "handed_over": 0, "waiting": false, "held": false }));
    assert!(site.ok("audit").contains("fallback.discard-held"));
    assert!(!site.stdout("doctor").contains("fallback-held"));
}

#[test]
fn after_an_outage_an_overdue_deadline_waits_for_reconnects() {
    let (mut site, receiver) = start(1, 0, UP);
    let login = site.login("tv").resume();
    let overdue = push(&site, "--fallback-after 10m");
    site.kill(1);
    site.shift_clock(1, 900);
    site.restart(1);

    // Another app shows when the deadlines are processed again.
    site.ok("app create other");
    site.ok(&format!("webhook set --fallback {} --app other", receiver.url));
    site.ok("fallback set --outage-wait 0s --app other");
    site.ok("terminal register phone --app other");
    site.ok("push --to all --title T --fallback-after 1s --app other");
    eventually("the other app's item is posted", || !receiver.entries("items").is_empty());
    let mut tv = site.open(1, &login);
    tv.take();
    eventually("the receipt is committed", || site.count(overdue, "delivered") == 1);
    let status = site.json(&format!("status {overdue}"))["fallback"].take();
    assert_eq!(status, json!({ "handed_over": 0, "waiting": true, "held": false }));
}

#[test]
fn a_pause_and_a_budget_keep_their_items_until_they_are_posted_or_discarded() {
    let (site, receiver) = start(1, 0, UP);
    let login = site.login("tv").resume();
    for id in ["watch", "tablet"] {
        site.ok(&format!("terminal register {id}"));
    }
    site.ok("fallback set --budget 1 --per 1d");
    site.ok("fallback pause");
    let push = push(&site, "--fallback-after 1s");
    assert_eq!(handed_over(&site, push), 4);
    let explain = |id: &str| site.ok(&format!("explain {push} {id}"));
    assert!(site.stdout("doctor").contains("fallback-paused") && explain("tv").contains("is paused"));
    let mut tv = site.open(1, &login);
    tv.take();
    let waiting = || site.json("fallback show")["waiting"].take();
    eventually("the television needs no item", || waiting() == 3);
    assert!(receiver.entries("items").is_empty());

    site.ok("fallback resume");
    eventually("the budget is used up", || waiting() == 2);
    assert!(
        site.stdout("doctor").contains("fallback-budget") && explain("watch").contains("budget is used up")
    );
    site.ok("fallback set --budget 2 --per 1d");
    eventually("the larger budget is used up", || waiting() == 1);
    assert_eq!(site.json("fallback discard")["items"], 1);
    assert!(explain("tablet").contains("discarded"));
    assert_eq!(site.json("fallback set --no-budget")["discarded_items"], 1);
    assert_eq!(keys(&site, &receiver), ["phone", "watch"].map(|id| format!("{push}/{id}")));
    let audit = site.ok("audit");
    for action in ["fallback.set", "fallback.pause", "fallback.resume", "fallback.discard"] {
        assert!(audit.contains(action), "{action}");
    }
    for (line, cause) in [
        ("fallback set --budget 0 --per 1h", "pause the fallback"),
        ("fallback set --budget 1 --per 31d", "budget.period_ms"),
        ("fallback set --outage-wait 1h", "15 minutes"),
        ("fallback send-held 4711", "no push 4711"),
    ] {
        site.refuses(line, cause);
    }
}

#[test]
fn a_budget_holds_across_a_failover_and_opens_again_by_itself() {
    let (mut site, receiver) = start(3, 1, UP);
    site.ok("terminal register watch");
    site.ok("terminal register tablet");
    site.ok("fallback set --budget 1 --per 1d");
    let push = push(&site, "--fallback-after 1s");
    eventually("the first item is posted", || !receiver.entries("items").is_empty());
    let leader = site.leader();
    site.kill(leader);
    eventually("the new leader keeps the other items", || site.json("fallback show")["waiting"] == 2);
    assert_eq!(site.json("fallback show")["budget_used"], 1);
    assert!(receiver.entries("items").iter().all(|item| item["terminal"] == "phone"));
    site.ok("fallback set --budget 1 --per 2s");
    let expected = ["phone", "watch", "tablet"].map(|id| format!("{push}/{id}"));
    assert_eq!(BTreeSet::from_iter(keys(&site, &receiver)), BTreeSet::from(expected));
}

/// Returns what the command printed.
fn restore_later(site: &mut Site, options: &str, later_s: i64) -> String {
    site.empty(1);
    site.shift_clock(1, later_s);
    let mut command = restore_command(site, "b", 1, options);
    let said = printed(command.envs(site.node(1).machine().unwrap().environment()).output().unwrap());
    site.restart(1);
    said
}
