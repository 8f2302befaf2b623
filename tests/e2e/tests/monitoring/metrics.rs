//! Tests that metrics count what happened, and disappear with the object that they describe.

use harness::{eventually, site::Site};

use super::{EDGE, TO_ALL, wait_live};

fn comes_to(site: &Site, node: u64, series: &str, value: f64) {
    eventually(&format!("{series} is {value}"), || site.metric(node, series) == Some(value));
}

#[test]
fn a_push_is_counted_at_each_stage_for_connected_terminals_and_is_owed_to_the_others() {
    let site = Site::start(1, 1);
    let ids = ["a", "b", "away"].map(|kind| site.registered(kind));
    let mut terminals = [site.connect(EDGE, &site.login(&ids[0])), site.connect(EDGE, &site.login(&ids[1]))];
    terminals.iter_mut().for_each(|terminal| wait_live(&site, terminal));
    comes_to(&site, 1, "carillon_app_bindings{app=\"default\"}", 2.0);
    comes_to(&site, 2, "carillon_edge_bindings", 2.0);
    let stages = || {
        [(1, "on_disk"), (1, "applied"), (2, "written"), (1, "acknowledged")].map(|(node, stage)| {
            site.metric(node, &format!("carillon_push_{stage}_seconds_count")).expect(stage)
        })
    };
    let before = stages();
    let grown =
        |by: [f64; 4]| eventually("the stages", || stages() == [0, 1, 2, 3].map(|n| before[n] + by[n]));

    let push = site.push_news("all", "hello");
    let messages = terminals.each_mut().map(|terminal| terminal.message());
    grown([1.0, 1.0, 2.0, 0.0]);
    comes_to(&site, 1, "carillon_in_flight_deliveries", 2.0);
    comes_to(&site, 1, "carillon_dispatch_position{position=\"dispatched\"}", push as f64);
    comes_to(&site, 1, "carillon_app_pushes_total{app=\"default\"}", push as f64);

    terminals.iter_mut().zip(&messages).for_each(|(terminal, message)| terminal.acknowledge(message));
    grown([1.0, 1.0, 2.0, 2.0]);
    comes_to(&site, 1, "carillon_in_flight_deliveries", 0.0);
    comes_to(&site, 1, "carillon_app_owed_deliveries{app=\"default\"}", 1.0);

    // It was not kept waiting.
    let mut late = site.connect(EDGE, &site.login(&ids[2]));
    late.take();
    let delivered = "carillon_app_outcomes_total{app=\"default\",state=\"delivered\"}";
    comes_to(&site, 1, delivered, push as f64 + 2.0);
    grown([1.0, 1.0, 2.0, 2.0]);
}

#[test]
fn a_repeated_push_is_timed_on_disk_and_when_applied_and_is_accepted_once() {
    let site = Site::start(1, 1);
    for _ in 0..3 {
        site.push("all", &["--topic", "news", "--idempotency-key", "same"]);
    }
    comes_to(&site, 1, "carillon_push_on_disk_seconds_count", 3.0);
    comes_to(&site, 1, "carillon_push_applied_seconds_count", 3.0);
    comes_to(&site, 1, "carillon_pushes_accepted_total", 1.0);
}

#[test]
fn each_push_of_a_bundle_is_counted() {
    let site = Site::start(1, 1);
    let to_one = format!("\"terminal:{}\"", site.registered("a"));
    site.push_all(&TO_ALL.replace("\"all\"", &to_one).repeat(70));
    comes_to(&site, 1, "carillon_push_applied_seconds_count", 70.0);
    comes_to(&site, 1, "carillon_pushes_accepted_total", 70.0);
}

#[test]
fn what_is_owed_is_counted_over_several_pages_and_without_what_is_not_released() {
    let site = Site::start(1, 1);
    ["a", "b"].into_iter().for_each(|kind| drop(site.registered(kind)));
    let tomorrow = (jiff::Timestamp::now() + jiff::SignedDuration::from_hours(24)).strftime("%FT%TZ");
    site.push("all", &["--topic", "news", "--payload", "later", "--at", &tomorrow.to_string()]);
    site.push_all(&TO_ALL.repeat(1_100));
    comes_to(&site, 1, "carillon_app_owed_pushes{app=\"default\"}", 1_100.0);
    comes_to(&site, 1, "carillon_app_owed_deliveries{app=\"default\"}", 2_200.0);
}

#[test]
fn nothing_stays_of_a_deleted_app_a_removed_member_or_a_lead_that_is_over() {
    let site = Site::start(3, 1);
    let leader = || site.json("cluster status")["leader"].as_u64().unwrap_or(1);
    let is_shown = |text: &str| site.page(leader(), "/metrics").contains(text);
    site.ok("app create shop");
    eventually("the app is shown", || is_shown("carillon_app_terminals{app=\"shop\"} 0"));
    site.ok("app delete shop --confirm shop");
    eventually("the app is gone", || (1..=3).all(|node| !site.page(node, "/metrics").contains("shop")));

    let former = leader();
    eventually("the member is shown", || {
        is_shown(&format!("carillon_member_reachable{{member=\"{former}\"}} 1"))
    });
    eventually("it is removed", || {
        // An earlier attempt with an unknown outcome may have removed it.
        let removed = site.run(&["cluster", "remove", &former.to_string()]);
        removed.status.success() || String::from_utf8_lossy(&removed.stderr).contains("is not a member")
    });
    eventually("the member is gone", || {
        let page = site.page(leader(), "/metrics");
        page.contains("carillon_member_lag_entries{") && !page.contains(&format!("member=\"{former}\""))
    });
    eventually("its lead is over", || {
        let page = site.page(former, "/metrics");
        page.contains("process_open_fds ")
            && !page.contains("carillon_member_")
            && !page.contains("in_flight")
    });
}
