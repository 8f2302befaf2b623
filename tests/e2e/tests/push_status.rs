//! Tests push status as a back-end sees it, with the command line at a node that forwards calls. Terminals on all nodes
//! acknowledge, acknowledge late, refuse, or are offline.

use std::{collections::BTreeSet, thread};

use harness::{
    V5,
    answer::{number, text},
    build::{self, Connect},
    client::Client,
    eventually,
    packet::PUBACK,
    property::{self, Properties as _, id},
    site::{EDGE, Site},
    unique,
};

const STATES: [&str; 7] = ["pending", "delivered", "sent", "expired", "cancelled", "collapsed", "dropped"];
/// A reason code by which a terminal refuses a message.
const IMPLEMENTATION_SPECIFIC_ERROR: u8 = 0x83;

fn open(site: &Site, id: &str, node: u64) -> Client {
    site.connect(node, &Connect::new(V5, id))
}

fn set<const N: usize>(ids: [&String; N]) -> BTreeSet<String> {
    ids.into_iter().cloned().collect()
}

#[test]
fn a_recall_tells_who_has_it_who_never_will_and_who_is_undecided_until_all_is_final() {
    let site = Site::shared();
    let [has, away, slow, lost] = ["has", "away", "slow", "lost"].map(|kind| site.registered(kind));
    let (mut answers, mut answers_late) = (open(&site, &has, 1), open(&site, &slow, 2));
    let mut never_answers = open(&site, &lost, EDGE);
    let to = format!("terminal:{has},{away},{slow},{lost}");
    let push = site.push(&to, &["--topic", "offers", "--payload", "wrong price"]);
    answers.take();
    let held = answers_late.message();
    never_answers.message();
    eventually("one has it", || site.count(push, "delivered") == 1);

    let answer = site.ok(&["cancel", "--json", &push.to_string()]);
    let told = ["delivered", "cancelled", "pending"].map(|state| number(&answer, state));
    assert_eq!(told, [1, 1, 2], "{answer}");
    assert_eq!(site.listed(push, "delivered"), set([&has]));
    assert_eq!(site.listed(push, "cancelled"), set([&away]));
    assert_eq!(site.listed(push, "pending"), set([&slow, &lost]), "in flight, and not answered");

    let told = thread::scope(|scope| {
        let watching = scope.spawn(|| site.ok(&["status", "--watch", "--json", &push.to_string()]));
        answers_late.acknowledge(&held);
        never_answers.hang_up();
        watching.join().expect("the watch ends")
    });
    for line in told.lines() {
        assert_eq!(STATES.map(|state| number(line, state)).iter().sum::<u64>(), 4, "{line}");
    }
    assert_eq!(number(told.lines().last().expect("a line"), "pending"), 0, "{told}");
    assert_eq!(site.listed(push, "delivered"), set([&has, &slow]));
    assert_eq!(site.listed(push, "cancelled"), set([&away]));
    assert_eq!(site.listed(push, "sent"), set([&lost]), "it may have it");

    // Nobody gets it any more.
    let mut back = [open(&site, &away, 1), open(&site, &lost, 3)];
    site.push(&to, &["--topic", "offers", "--payload", "right price"]);
    for client in &mut back {
        assert_eq!(client.take().text(), "right price");
    }
}

#[test]
fn a_recalled_or_expired_push_that_a_connected_terminal_never_acknowledges_ends_as_sent() {
    let site = Site::shared();
    let tv = site.registered("tv");
    let mut client = open(&site, &tv, EDGE);
    let held = ["1h", "3s"].map(|ttl| {
        (site.push(&format!("terminal:{tv}"), &["--topic", "offers", "--ttl", ttl]), client.message())
    });
    site.ok(&["cancel", &held[0].0.to_string()]);
    for (push, message) in held {
        eventually("it is settled", || site.count(push, "sent") == 1);
        client.acknowledge(&message);
        eventually("a late acknowledgement counts", || site.count(push, "delivered") == 1);
    }
}

#[test]
fn a_push_that_a_closed_connection_has_left_unacknowledged_ends_as_sent_under_any_leader() {
    let mut site = Site::exclusive();
    let [tv, away] = ["tv", "away"].map(|kind| site.registered(kind));
    let to = format!("terminal:{tv},{away}");
    let mut client = open(&site, &tv, EDGE);
    let keyed = ["--topic", "offers", "--collapse-key", "price"];
    let [early, late, replaced] = [&keyed[..2], &keyed[..2], &keyed].map(|options| {
        let push = site.push(&to, options);
        client.message();
        push
    });
    client.hang_up();
    eventually("the leader knows of the end", || {
        site.ok(&["terminal", "get", &tv, "--json"]).contains("\"online\":false")
    });
    site.ok(&["cancel", "--wait", &early.to_string()]);
    site.push(&to, &keyed);
    eventually("it is replaced", || site.count(replaced, "pending") == 0);
    (1..=3).for_each(|id| site.kill(id));
    site.heal();
    site.ok(&["cancel", "--wait", &late.to_string()]);
    for (push, unsent) in [(early, "cancelled"), (late, "cancelled"), (replaced, "collapsed")] {
        assert_eq!((site.listed(push, "sent"), site.listed(push, unsent)), (set([&tv]), set([&away])));
    }
}

#[test]
fn what_a_recall_leaves_undecided_on_a_node_that_dies_is_final_soon() {
    let mut site = Site::exclusive();
    let tv = site.registered("tv");
    let mut client = open(&site, &tv, 2);
    let push = site.push(&format!("terminal:{tv}"), &["--topic", "offers"]);
    client.message();
    assert_eq!(number(&site.ok(&["cancel", "--json", &push.to_string()]), "pending"), 1);
    site.kill(2);
    site.ok(&["cancel", "--wait", &push.to_string()]);
    assert_eq!(site.listed(push, "sent"), set([&tv]));
}

#[test]
fn what_a_client_acknowledges_as_its_session_ends_is_delivered() {
    let site = Site::shared();
    for _ in 0..5 {
        let topic = unique("last");
        let mut clients = [1, 2, 3, EDGE].map(|node| open(&site, &unique("brief"), node));
        for client in &mut clients {
            client.subscribe(&topic, 1);
        }
        let push = site.push("topic", &["--topic", &topic]);
        for mut client in clients {
            client.take();
            client.bye();
        }
        eventually("all is final", || site.count(push, "pending") == 0);
        assert_eq!(site.count(push, "delivered"), 4);
    }
}

/// Why a terminal has or has not got a push; its list is that of its state.
fn is_explained(site: &Site, push: u64, terminal: &str, state: &str, why: &str) {
    eventually(&format!("push {push} is {state} for {terminal}: {why}"), || {
        let answer = site.ok(&["explain", "--json", &push.to_string(), terminal]);
        text(&answer, "explanation") == why && text(&answer, "state") == state
    });
    assert!(site.listed(push, state).contains(terminal), "{terminal} is not listed as {state}");
}

#[test]
fn it_is_explained_why_a_connected_terminal_has_or_has_not_got_a_push() {
    let site = Site::shared();
    let (tv, other) = (site.registered("tv"), site.registered("other"));
    let connect = Connect::new(V5, &tv).with(property::four(id::MAXIMUM_PACKET_SIZE, 500));
    let mut client = site.connect(EDGE, &connect);
    let push =
        |options: &[&str]| site.push(&format!("terminal:{tv}"), &[&["--topic", "n"], options].concat());

    let exactly_once = push(&["--qos", "2"]);
    let held = client.message();
    is_explained(&site, exactly_once, &tv, "pending", "in-flight");
    client.acknowledge(&held);
    is_explained(&site, exactly_once, &tv, "delivered", "acknowledged");
    let answer = site.ok(&["explain", "--json", &exactly_once.to_string(), &other]);
    assert_eq!(text(&answer, "explanation"), "not-in-audience");

    let at_most_once = push(&["--qos", "0"]);
    client.message();
    is_explained(&site, at_most_once, &tv, "sent", "written-unanswered");

    let refused = push(&[]);
    let message = client.message();
    client.send(&build::ack_reason(PUBACK, message.id, IMPLEMENTATION_SPECIFIC_ERROR));
    is_explained(&site, refused, &tv, "dropped", "refused-by-terminal");

    let large = push(&["--payload", &"x".repeat(500)]);
    is_explained(&site, large, &tv, "dropped", "too-large-for-terminal");

    // One member of a shared group gets it.
    let topic = unique("shared");
    client.subscribe(&format!("$share/g/{topic}"), 1);
    let shared = site.push("topic", &["--topic", &topic]);
    client.take();
    let answer = site.ok(&["explain", "--json", &shared.to_string(), &tv]);
    assert_eq!(text(&answer, "explanation"), "group-chooses");
}

#[test]
fn it_is_explained_why_a_terminal_that_is_away_has_not_got_a_push() {
    let site = Site::shared();
    let (tv, later) = (site.registered("tv"), site.registered("later"));
    let push =
        |options: &[&str]| site.push(&format!("terminal:{tv}"), &[&["--topic", "n"], options].concat());

    is_explained(&site, push(&["--qos", "0"]), &tv, "dropped", "was-offline");
    is_explained(&site, push(&["--ttl", "100ms"]), &tv, "expired", "time-to-live-over");
    let recalled = push(&[]);
    is_explained(&site, recalled, &tv, "pending", "not-connected");
    site.ok(&["cancel", &recalled.to_string()]);
    is_explained(&site, recalled, &tv, "cancelled", "recalled");
    let key = unique("score");
    let [older, newer] = [(); 2].map(|()| push(&["--collapse-key", &key]));
    is_explained(&site, older, &tv, "collapsed", "replaced");
    is_explained(&site, newer, &tv, "pending", "not-connected");
    // In the order of registration: the second part is half an hour away.
    let slow = site.push(&format!("terminal:{tv},{later}"), &["--topic", "n", "--over", "1h"]);
    is_explained(&site, slow, &later, "pending", "not-released");

    // What was for a subscription goes with its session.
    let topic = unique("news");
    let mut client = site.connect(1, &Connect::new(V5, &later).resume());
    client.subscribe(&topic, 1);
    client.bye();
    let subscribed = site.push("topic", &["--topic", &topic]);
    is_explained(&site, subscribed, &later, "pending", "not-connected");
    open(&site, &later, 2).ping();
    is_explained(&site, subscribed, &later, "dropped", "session-ended");

    // Far behind, it is connected and waits.
    let line = format!("{{\"to\": \"terminal:{tv}\", \"topic\": \"n\", \"payload\": \"x\"}}\n");
    let last = *site.push_all(&line.repeat(300)).last().expect("pushes");
    let one_at_a_time = Connect::new(V5, &tv).with(property::two(id::RECEIVE_MAXIMUM, 1));
    let mut client = site.connect(3, &one_at_a_time);
    client.message();
    is_explained(&site, last, &tv, "pending", "waiting");
}

#[test]
fn terminals_report_a_push_that_is_released_in_parts_by_the_id_they_were_told() {
    let site = Site::shared();
    let terminals = ["first", "second"].map(|kind| site.registered(kind));
    let mut clients = [0, 1].map(|n: usize| {
        let asks = Connect::new(V5, &terminals[n]).with(property::user("carillon-push-id", "1"));
        site.connect(n as u64 + 1, &asks)
    });
    let to = format!("terminal:{}", terminals.join(","));
    let push = site.push(&to, &["--topic", "news", "--per-second", "1"]);
    let told = clients.each_mut().map(|client| {
        let message = client.take();
        let property = message.properties.pairs().into_iter().find(|(name, _)| *name == "carillon-push");
        let told = property.expect("the id").1.to_owned();
        assert_eq!(client.publish("$carillon/opened", &told, 1), 0, "it counts");
        told
    });
    assert_ne!(told[0], told[1], "each part has an id of its own");
    eventually("both reports are counted", || site.count(push, "opened") == 2);
    assert_eq!(site.listed(push, "opened"), terminals.into());
    assert_eq!(site.count(push, "displayed"), 0);
}
