//! Tests application receipts: terminals of both protocol versions report through a dedicated edge that a push was
//! displayed or opened, and back-ends read the result.

use cluster_grpc::admin::{StatusResponse, TargetState};
use harness::{
    V5, V311,
    back_end::{BackEnd, push_to},
    build::Connect,
    client::Client,
    property::{self, Properties as _},
    site::Site,
};

const DISPLAYED: &str = "$carillon/displayed";
const OPENED: &str = "$carillon/opened";

/// Reason codes of MQTT 5.
const NO_MATCHING_SUBSCRIBERS: u8 = 0x10;
const IMPLEMENTATION_SPECIFIC_ERROR: u8 = 0x83;
const NOT_AUTHORIZED: u8 = 0x87;

async fn pushed(back_end: &BackEnd, to: &str, key: &str) -> u64 {
    back_end.push(push_to(to, key)).await.unwrap().push
}

/// Returns the push id that comes with the next message.
fn next_push_id(client: &mut Client) -> u64 {
    let message = client.take();
    let id = message.properties.pairs().into_iter().find(|(name, _)| *name == "carillon-push");
    id.expect("the push id").1.parse().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn terminals_report_what_became_of_pushes_on_them() {
    let site = Site::start(1, 1);
    let back_end = site.back_end();
    let ids: Vec<String> = (0..100).map(|n| format!("tv-{n}")).collect();
    let tokens = back_end.credentials(ids).await.unwrap();
    let login = |version, id: &str| Connect::new(version, id).login("default", &tokens[id]);
    let mut old = site.connect(2, &login(V311, "tv-1"));
    let mut new = site.connect(2, &login(V5, "tv-2").with(property::user("carillon-push-id", "1")));

    // A small audience: by key from a terminal that cannot be told the id, by id from one that is.
    let push = pushed(&back_end, "terminal:tv-1,tv-2,tv-3", "order-1").await;
    let key = old.take().text();
    old.publish(DISPLAYED, &format!("key:{key}"), 1);
    assert_eq!(next_push_id(&mut new), push);
    assert_eq!(new.publish(OPENED, &push.to_string(), 1), 0);
    let status = back_end.status_when(push, "both have it", |status| status.delivered == 2).await.unwrap();
    assert_eq!((status.displayed, status.opened, status.pending), (1, 1, 1), "beside the states");
    assert_eq!(back_end.targets(push, TargetState::Displayed).await.unwrap(), ["tv-1".to_owned()].into());
    assert_eq!(back_end.targets(push, TargetState::Opened).await.unwrap(), ["tv-2".to_owned()].into());
    let explained = back_end.explain(push, "tv-2").await.unwrap();
    assert_eq!(
        (explained.displayed, explained.opened, explained.state()),
        (false, true, TargetState::Delivered)
    );
    assert!(explained.words.ends_with("reported the push as opened"), "{}", explained.words);

    // A broad one, several pushes in a report, again and again, with every QoS.
    let broad = pushed(&back_end, "all", "order-2").await;
    assert_eq!(old.take().text(), "order-2");
    assert_eq!(next_push_id(&mut new), broad);
    for _ in 0..2 {
        old.publish(OPENED, "key:order-1\nkey:order-2", 2);
        old.publish(DISPLAYED, "key:order-2", 0);
        old.subscribe("own", 0);
    }
    let reported = |status: &StatusResponse| (status.delivered, status.displayed, status.opened) == (2, 1, 1);
    let status = back_end.status_when(broad, "both have it, one has reported", reported).await.unwrap();
    assert_eq!(status.audience, 100);
    assert_eq!(back_end.status(push).await.unwrap().opened, 2);

    // A report that names no push of the terminal is not counted, and MQTT 5 gets the reason.
    let foreign = pushed(&back_end, "terminal:tv-1", "order-3").await;
    assert_eq!(old.take().text(), "order-3");
    assert_eq!(new.publish(OPENED, &foreign.to_string(), 1), NO_MATCHING_SUBSCRIBERS);
    assert_eq!(new.publish(OPENED, "key:nobody's", 1), NO_MATCHING_SUBSCRIBERS);
    assert_eq!(new.publish(OPENED, "not a push", 1), IMPLEMENTATION_SPECIFIC_ERROR);
    assert_eq!(new.publish("$carillon/else", "1", 1), NOT_AUTHORIZED);
    old.publish(OPENED, "not a push", 1);
    assert_eq!(back_end.status(foreign).await.unwrap().opened, 0);
    assert_eq!(new.subscribe("$carillon/#", 1), NOT_AUTHORIZED);
    site.finish();
}
