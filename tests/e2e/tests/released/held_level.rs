//! Runs this version on all nodes of a released version's cluster while one node holds the level, and rolls back.

use cluster_grpc::admin::{CancelRequest, Notification, PushRequest, pushes_client::PushesClient};
use cluster_proto::Level;
use harness::{
    back_end::expression,
    cluster::find_binary,
    eventually, released,
    site::{Site, block_on},
};

use crate::backup::operator::{new_site, site_of};

/// With these timeouts, the level would rise after one second.
const SHORT: (&str, &str) = ("CARILLON_TEST_TIMEOUTS", "short");
const HOLDING: &[(&str, &str)] = &[SHORT, ("CARILLON_HOLD_LEVEL", "true")];
const HOLDER: u64 = 2;

/// Lets a node lead for longer than a raise takes, and returns a push that has expired meanwhile.
fn serve_under(site: &Site, leader: u64) -> u64 {
    site.make_leader(leader);
    let push = site.json("push --to all --topic news --payload trial --ttl 4s")["push"].as_u64().unwrap();
    eventually("the push expires", || site.count(push, "expired") == 1);
    push
}

#[test]
fn all_nodes_return_to_a_released_version_while_one_holds_the_level() {
    let new = find_binary().unwrap();
    for (old, level) in released::all().unwrap().into_iter().zip(Level::V0_1.number()..) {
        let mut site = site_of(old.clone(), 3, 0);
        let login = site.login("tv").resume();
        for id in 1..=3 {
            site.cluster.node(id).environment = if id == HOLDER { HOLDING } else { &[SHORT] };
            site.restart_with(id, &new);
        }
        let mut expired = Vec::new();
        for leader in [HOLDER, 1] {
            expired.push(serve_under(&site, leader));
            let status = site.json("cluster status");
            assert_eq!(status["level"], level);
            assert!(status["upgrade"].as_str().unwrap().contains("node 2 to stop holding"), "{status}");
            site.restart_with(HOLDER, &new);
        }
        assert!(site.stdout("doctor").contains(&format!("holds the cluster at level {level}")));
        site.push_news("all", "pending");

        (1..=3).for_each(|id| site.restart_with(id, &old));
        assert!(expired.iter().all(|push| site.count(*push, "expired") == 1));
        assert_eq!(site.open(1, &login).take().text(), "pending");

        site.cluster.node(HOLDER).environment = &[SHORT];
        (1..=3).for_each(|id| site.restart_with(id, &new));
        site.wait_for_level();
    }
}

#[test]
fn the_api_refuses_a_badge_and_a_waking_recall_at_a_held_level_8() {
    let Some(old) = released::all().unwrap().pop() else { return };
    let mut site = site_of(old, 1, 0);
    eventually("the cluster has level 8", || site.json("cluster status")["level"] == Level::V0_3.number());
    site.cluster.node(1).environment = HOLDING;
    site.restart_with(1, &find_binary().unwrap());
    site.json("terminal register tv");
    site.json("wake set webpush --subject mailto:ops@example.com");
    let push = site.json("push --to all --title Hello")["push"].as_u64().unwrap();
    block_on(async {
        let back_end = site.back_end();
        let badged = Notification { title: "Hello".to_owned(), badge: Some(1), ..Default::default() };
        let (audience, notification) = (Some(expression("all")), Some(Box::new(badged)));
        let pushed = back_end.push(PushRequest { audience, notification, ..Default::default() }).await;
        let recall = CancelRequest { push, wake: true, ..Default::default() };
        let recalled = back_end
            .call(recall, |channel, request| async move { PushesClient::new(channel).cancel(request).await })
            .await;
        for refusal in [pushed.unwrap_err(), recalled.unwrap_err()] {
            assert!(refusal.message().contains("upgrade"), "{refusal}");
        }
    });
    assert_eq!(site.count(push, "pending"), 1);
}

#[test]
fn a_new_cluster_gets_the_newest_level_despite_a_hold_and_doctor_explains_that() {
    let mut site = new_site(1, 0);
    site.empty(1);
    site.cluster.node(1).environment = HOLDING;
    site.begin();
    assert_eq!(site.json("cluster status")["level"], Level::NEWEST.number());
    assert!(site.stdout("doctor").contains("the cluster already has level"));
}
