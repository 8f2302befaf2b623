//! Tests QoS 1 and 2: what is committed before each packet is written, and how a session resumes unfinished exchanges.

use cluster_proto::{
    Outcome, PushId, Qos,
    link::{Step, WillFate},
};
use harness::{
    V311,
    build::{Publish, ack},
    client::Client,
    packet::{PUBACK, PUBCOMP, PUBREC, PUBREL},
};

use super::{Fixture, connect};
use crate::support::leader::{Log, identity};

impl Fixture {
    fn resume(&self) -> Client {
        self.open(&connect(V311, "tv").resume())
    }

    fn push_qos2(&self, payload: &str) -> PushId {
        let no = self.leader.no("tv");
        self.leader.push_message(&[no], identity(payload, Qos::ExactlyOnce), true, false)
    }

    async fn steps(&self, count: usize) -> Vec<Step> {
        self.leader.until("the steps", |log| log.steps.len() == count).await;
        self.leader.with(|log| log.steps.iter().map(|step| step.step).collect())
    }

    /// Drops the client and waits until the leader knows.
    async fn lose(&self, client: Client) {
        let before = self.leader.with(|log| log.unbinds.len());
        drop(client);
        self.leader.until("the unbind", |log| log.unbinds.len() > before).await;
    }
}

fn delivered(log: &Log, push: PushId) -> usize {
    log.receipts.iter().filter(|(p, outcome, _)| *p == push && *outcome == Outcome::Delivered).count()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_step_is_committed_before_the_packet_that_follows_from_it() {
    let fixture = Fixture::new().await;
    let mut client = fixture.resume();
    let (no, hold) = (fixture.leader.no("tv"), |fixture: &Fixture| {
        fixture.leader.with(|log| log.hold_receipts = true);
    });
    hold(&fixture);
    let push = fixture.push_qos2("x");
    assert_eq!(fixture.steps(1).await, [Step::Begin { push, target: no }]);
    client.ping();
    fixture.leader.commit_receipts();
    let received = client.message();
    assert_eq!((received.text().as_str(), received.qos, received.dup), ("x", 2, false));

    hold(&fixture);
    client.send(&ack(PUBREC, received.id));
    assert_eq!(fixture.steps(2).await[1], Step::Receive);
    assert_eq!(
        fixture.leader.with(|log| delivered(log, push)),
        1,
        "the receipt comes with the step or before it"
    );
    client.ping();
    fixture.leader.commit_receipts();
    client.ack(PUBREL, received.id);
    client.send(&ack(PUBCOMP, received.id));
    assert_eq!(fixture.steps(3).await[2], Step::Complete);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_exchange_goes_on_from_where_it_was_whatever_is_lost() {
    let fixture = Fixture::new().await;
    let mut client = fixture.resume();
    let push = fixture.push_qos2("x");
    let first = client.message();
    fixture.lose(client).await;

    let mut client = fixture.resume();
    let again = client.message();
    assert_eq!((again.id, again.dup, again.text().as_str()), (first.id, true, "x"));
    client.send(&ack(PUBREC, again.id));
    client.ack(PUBREL, again.id);
    fixture.lose(client).await;

    let mut client = fixture.resume();
    client.ack(PUBREL, first.id);
    client.send(&ack(PUBCOMP, first.id));
    fixture.steps(3).await;
    fixture.lose(client).await;

    fixture.resume().ping();
    assert_eq!(fixture.leader.with(|log| delivered(log, push)), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_step_that_was_under_way_when_the_link_was_lost_is_recorded_once() {
    let fixture = Fixture::new().await;
    let mut client = fixture.resume();
    fixture.leader.with(|log| log.hold_receipts = true);
    fixture.push_qos2("x");
    fixture.steps(1).await;
    fixture.leader.with(|log| log.hold_receipts = false);
    fixture.leader.drop_link();
    let received = client.message();
    client.send(&ack(PUBREC, received.id));
    client.ack(PUBREL, received.id);
    client.send(&ack(PUBCOMP, received.id));
    fixture.steps(3).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_session_that_ends_with_its_connection_costs_no_step() {
    let fixture = Fixture::new().await;
    let mut client = fixture.join("tv");
    let push = fixture.push_qos2("x");
    let received = client.message();
    assert_eq!(received.qos, 2);
    client.send(&ack(PUBREC, received.id));
    client.ack(PUBREL, received.id);
    client.send(&ack(PUBCOMP, received.id));
    fixture.leader.until("the receipt", |log| delivered(log, push) == 1).await;
    client.ping();
    assert!(fixture.leader.with(|log| log.steps.is_empty()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_payload_is_fetched_again_for_the_exchange_that_needs_it() {
    let fixture = Fixture::new().await;
    let mut client = fixture.resume();
    let no = fixture.leader.no("tv");
    let large = "x".repeat(100_000);
    fixture.leader.push_message(&[no], identity(&large, Qos::ExactlyOnce), false, false);
    let first = client.message();
    fixture.lose(client).await;
    // A new incarnation has an empty cache, and the leader keeps the exchange.
    let mut client = fixture.resume();
    let again = client.message();
    assert_eq!((again.id, again.dup, again.text() == large), (first.id, true, true));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_was_not_acknowledged_comes_again_with_its_packet_id() {
    let fixture = Fixture::new().await;
    let mut client = fixture.resume();
    let no = fixture.leader.no("tv");
    for i in 0..3 {
        fixture.leader.push(&[no], &i.to_string(), true);
    }
    let first: Vec<_> = [client.message(), client.message(), client.message()]
        .map(|received| (received.id, received.text()))
        .into();
    client.send(&ack(PUBACK, first[1].0));
    client.ping();
    fixture.lose(client).await;
    let told = fixture.leader.with(|log| log.unbinds[0].unacknowledged.as_ref().map(Vec::len));
    assert_eq!(told, Some(2));

    let mut client = fixture.resume();
    for expected in [&first[0], &first[2]] {
        let again = client.message();
        assert_eq!((again.id, again.text().as_str(), again.dup), (expected.0, expected.1.as_str(), true));
        client.acknowledge(&again);
    }
    fixture.leader.push(&[no], "new", true);
    let new = client.message();
    assert_eq!((new.text().as_str(), new.dup), ("new", false));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_takeover_on_the_same_edge_hands_over_what_was_not_acknowledged() {
    let fixture = Fixture::new().await;
    let mut first = fixture.resume();
    fixture.leader.push(&[fixture.leader.no("tv")], "x", true);
    let received = first.message();
    let mut second = fixture.resume();
    first.is_closed();
    let again = second.message();
    assert_eq!((again.id, again.text().as_str(), again.dup), (received.id, "x", true));
    second.acknowledge(&again);
    fixture.delivered("tv", 1).await;
    second.ping();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_qos_2_publish_is_taken_once_until_its_release_is_committed() {
    let fixture = Fixture::new().await;
    let mut client = fixture.resume();
    client.send(&Publish::new("a", "x").qos(2, 5).bytes(V311));
    client.ack(PUBREC, 5);
    fixture.lose(client).await;

    let mut client = fixture.resume();
    client.send(&Publish::new("a", "x").qos(2, 5).dup().bytes(V311));
    client.ack(PUBREC, 5);
    fixture.leader.with(|log| log.hold_publishes = true);
    client.send(&ack(PUBREL, 5));
    fixture.leader.until("PUBREL", |log| log.pubrels == [5]).await;
    client.ping();
    assert_eq!(fixture.leader.with(|log| log.published.len()), 1);
    let seq = fixture.leader.last_publish();
    fixture.leader.commit_publish(seq);
    client.ack(PUBCOMP, 5);
    fixture.leader.with(|log| log.hold_publishes = false);
    client.send(&Publish::new("a", "y").qos(2, 5).bytes(V311));
    client.ack(PUBREC, 5);
    assert_eq!(fixture.leader.with(|log| log.published.len()), 2, "the packet id is free again");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_expiry_the_edge_alone_remembers_an_inbound_exchange() {
    let fixture = Fixture::new().await;
    let mut client = fixture.join("tv");
    client.send(&Publish::new("a", "x").qos(2, 5).bytes(V311));
    client.ack(PUBREC, 5);
    client.send(&Publish::new("a", "x").qos(2, 5).dup().bytes(V311));
    client.ack(PUBREC, 5);
    client.send(&ack(PUBREL, 5));
    client.ack(PUBCOMP, 5);
    fixture.leader.with(|log| {
        assert_eq!((log.published.len(), log.pubrels.len()), (1, 0));
        assert!(log.unbinds.iter().all(|unbind| unbind.will == WillFate::Publish));
    });
}
