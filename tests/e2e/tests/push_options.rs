//! Tests push options as back-ends and terminals see them: batches, properties, priority and collapse keys. Pushes are
//! sent with the command line to a node that forwards calls, and received over MQTT.

use harness::{
    V5, V311,
    build::Connect,
    client::Client,
    eventually,
    packet::Publish,
    property::{self, Properties as _, id},
    site::{EDGE, Site},
    unique,
};

fn push(site: &Site, to: &str, topic: &str, more: &[&str]) -> u64 {
    site.push(&format!("terminal:{to}"), &[&["--topic", topic], more].concat())
}

fn read(client: &mut Client, count: usize) -> Vec<Publish> {
    (0..count).map(|_| client.take()).collect()
}

fn texts(messages: &[Publish]) -> Vec<String> {
    messages.iter().map(Publish::text).collect()
}

#[test]
fn properties_of_a_push_reach_its_terminal_and_its_key_makes_it_one() {
    let site = Site::shared();
    let tv = site.registered("tv");
    let mut client = site.connect(EDGE, &Connect::new(V5, &tv));
    let key = unique("key");
    let more = [
        "--payload",
        "hi",
        "--content-type",
        "text/plain",
        "--response-topic",
        "answers/tv",
        "--user-property",
        "lang=en",
        "--user-property",
        "lang=de",
        "--idempotency-key",
        &key,
    ];
    let first = push(&site, &tv, "news", &more);
    assert_eq!(push(&site, &tv, "news", &more), first);
    let message = client.take();
    assert_eq!((message.text(), message.topic.as_str()), ("hi".to_owned(), "news"));
    let properties = &message.properties[..];
    assert_eq!(properties.text(id::CONTENT_TYPE), Some("text/plain"));
    assert_eq!(properties.text(id::RESPONSE_TOPIC), Some("answers/tv"));
    assert_eq!(properties.pairs(), [("lang", "en"), ("lang", "de")]);
    push(&site, &tv, "news", &["--payload", "next"]);
    assert_eq!(client.take().text(), "next", "the key made it one");
}

#[test]
fn each_push_of_a_batch_has_an_outcome_of_its_own() {
    let site = Site::shared();
    let tv = site.registered("tv");
    let mut client = site.connect(1, &Connect::new(V311, &tv));
    let line = |n: usize| format!("{{\"to\": \"terminal:{tv}\", \"topic\": \"n\", \"payload\": \"{n}\"}}\n");
    let ids = site.push_all(&(0..200).map(line).collect::<String>());
    assert!(ids.len() == 200 && ids.is_sorted(), "{ids:?}");
    let expected: Vec<String> = (0..200).map(|n| n.to_string()).collect();
    assert_eq!(texts(&read(&mut client, 200)), expected, "in the order of the file");
}

#[test]
fn a_push_of_a_batch_is_released_as_its_line_says() {
    let site = Site::shared();
    let tv = site.registered("tv");
    let line = |payload: &str, release: &str| {
        format!(r#"{{"to": "terminal:{tv}", "topic": "n", "payload": "{payload}"{release}}}"#) + "\n"
    };
    let lines = [
        line("paced", r#", "at": "2020-06-01T12:00[Europe/Madrid]", "per-second": 5"#),
        line("over", r#", "over": "1s""#),
        line("staged", r#", "stages": "50%,100%", "halt": true"#),
        line("now", ""),
    ];
    let pushes = site.push_all(&lines.concat());
    let has_plan = |push: &u64| site.ok(&["status", "--json", &push.to_string()]).contains("\"release\"");
    assert_eq!(pushes.iter().map(has_plan).collect::<Vec<_>>(), [true, true, true, false]);
    let mut client = site.connect(EDGE, &Connect::new(V311, &tv));
    let mut got = texts(&read(&mut client, 4));
    got.sort();
    assert_eq!(got, ["now", "over", "paced", "staged"]);
}

#[test]
fn an_urgent_push_overtakes_what_waits_for_its_terminal_here_and_in_the_log() {
    let site = Site::shared();
    let tv = site.registered("tv");
    // Owed before it connects: urgent ones first, each priority in its order.
    for n in 1..=3 {
        push(&site, &tv, "n", &["--payload", &n.to_string()]);
    }
    for n in 1..=2 {
        push(&site, &tv, "n", &["--urgent", "--payload", &format!("urgent {n}")]);
    }
    // It takes one at a time.
    let connect = Connect::new(V5, &tv).with(property::two(id::RECEIVE_MAXIMUM, 1));
    let mut client = site.connect(2, &connect);
    let first = client.message();
    // While the first is not answered, another overtakes the ordinary ones in its queue.
    let last = push(&site, &tv, "n", &["--urgent", "--payload", "urgent 3"]);
    handed_out(&site, last, &tv);
    client.acknowledge(&first);
    let got = texts(&read(&mut client, 5));
    assert_eq!((first.text().as_str(), got.join(" ")), ("urgent 1", "urgent 2 urgent 3 1 2 3".to_owned()));
}

#[test]
fn an_urgent_push_comes_next_to_a_slow_terminal_that_is_owed_hundreds() {
    let site = Site::shared();
    let tv = site.registered("tv");
    let line = |n: usize| format!("{{\"to\": \"terminal:{tv}\", \"topic\": \"n\", \"payload\": \"{n}\"}}\n");
    site.push_all(&(0..400).map(line).collect::<String>());
    // It takes one at a time, and is far from live: its queue is full, and more is to come.
    let connect = Connect::new(V5, &tv).with(property::two(id::RECEIVE_MAXIMUM, 1));
    let mut client = site.connect(2, &connect);
    read(&mut client, 9);
    let first = client.message();
    let urgent = push(&site, &tv, "n", &["--urgent", "--payload", "urgent"]);
    handed_out(&site, urgent, &tv);
    client.acknowledge(&first);
    let next = texts(&read(&mut client, 2));
    assert_eq!((first.text().as_str(), next.join(" ")), ("9", "urgent 10".to_owned()));
    let rest: Vec<String> = (11..400).map(|n| n.to_string()).collect();
    assert_eq!(texts(&read(&mut client, rest.len())), rest);
}

/// Waits until the edge of a terminal has a push for it.
fn handed_out(site: &Site, push: u64, terminal: &str) {
    eventually("it is handed to its edge", || {
        site.ok(&["explain", "--json", &push.to_string(), terminal]).contains("in-flight")
    });
}

#[test]
fn of_pushes_with_one_key_a_terminal_that_comes_back_gets_the_newest_only() {
    let site = Site::shared();
    let (tv, other) = (site.registered("tv"), site.registered("other"));
    let key = unique("score");
    let both = format!("{tv},{other}");
    let first = push(&site, &both, "score", &["--collapse-key", &key, "--payload", "0"]);
    let older: Vec<u64> = (1..=3)
        .map(|n| push(&site, &tv, "score", &["--collapse-key", &key, "--payload", &n.to_string()]))
        .collect();
    let newest = push(&site, &tv, "score", &["--collapse-key", &key, "--payload", "4"]);
    let apart = push(&site, &tv, "score", &["--payload", "apart"]);
    let mut client = site.connect(3, &Connect::new(V311, &tv));
    assert_eq!(texts(&read(&mut client, 2)), ["4", "apart"]);
    for push in &older {
        assert_eq!((site.count(*push, "collapsed"), site.count(*push, "pending")), (1, 0));
    }
    assert_eq!((site.count(first, "collapsed"), site.count(first, "pending")), (1, 1));
    let why = site.ok(&["explain", &older[0].to_string(), &tv]);
    assert!(why.contains("collapsed") && why.contains("replaced this push"), "{why}");
    for push in [newest, apart] {
        site.ok(&["cancel", &push.to_string(), "--wait"]);
        assert_eq!(site.count(push, "delivered"), 1);
    }
    // The terminal that was in one audience only still gets the first.
    let mut client = site.connect(1, &Connect::new(V311, &other));
    assert_eq!(client.take().text(), "0");
}
