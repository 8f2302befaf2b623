//! Tests that one trace follows a push from its caller through the nodes to its terminals.

use std::net::{SocketAddr, TcpListener};

use cluster_grpc::admin::{Audience, Everyone, PushRequest, audience::Of, pushes_client::PushesClient};
use harness::{
    eventually,
    http::Request,
    packet::Publish,
    property::Value as Property,
    site::{Site, block_on},
};
use serde_json::{Value, json};

use super::{EDGE, TO_ALL, collector::Collector, wait_live};

const CALLER: &str = "00f067aa0ba902b7";

fn traced(collector: SocketAddr, sample: f64) -> Site {
    Site::with(1, 1)
        .settings(&format!("[traces]\nendpoint = \"http://{collector}\"\nsample = {sample}"))
        .start()
}

fn trace(number: u8) -> String {
    format!("{number:032x}")
}

fn parent(number: u8, flags: &str) -> String {
    format!("00-{}-{CALLER}-{flags}", trace(number))
}

fn told(message: &Publish, name: &str) -> Vec<String> {
    let value = |property: &harness::property::Property| match &property.value {
        Property::Pair(key, value) if key == name => Some(value.clone()),
        _ => None,
    };
    message.properties.iter().filter_map(value).collect()
}

/// Pushes to all terminals over HTTP/JSON, at the edge.
fn post(site: &Site, traceparent: &str, more: Value) -> Value {
    let mut push = json!({"audience": {"expression": "all"}, "topic": "news", "text": "hello", "qos": 1});
    push.as_object_mut().expect("an object").extend(more.as_object().cloned().unwrap_or_default());
    let request = Request::new("POST /v1/pushes").with_body(push.to_string());
    site.request(EDGE, request.with_header("traceparent", traceparent).with_header("tracestate", "a=1"))
        .json()
}

/// Like `post`, over gRPC.
fn call(site: &Site, traceparent: &str) {
    let audience = Some(Audience { of: Some(Of::All(Everyone {})) });
    let mut request =
        site.grpc_request(PushRequest { audience, topic: "news".into(), qos: 1, ..Default::default() });
    request.metadata_mut().insert("traceparent", traceparent.parse().expect("a value"));
    block_on(async { PushesClient::new(site.endpoint(EDGE).connect_lazy()).push(request).await })
        .expect("accepted");
}

#[test]
fn a_push_is_one_trace_from_its_caller_through_two_nodes_to_its_terminals() {
    let collector = Collector::start(&[]);
    let site = traced(collector.server.address, 0.0);
    let mut terminals = ["a", "b", "c"].map(|kind| site.connect(EDGE, &site.login(&site.registered(kind))));
    terminals.iter_mut().for_each(|terminal| wait_live(&site, terminal));

    let first = post(&site, &parent(1, "01"), json!({"idempotency_key": "k"}));
    let messages = terminals.each_mut().map(|terminal| terminal.take());
    let named = |number, name: &str| collector.span(|span| span.trace == trace(number) && span.name == name);
    let [push, commit, dispatch, write, acknowledge] =
        ["push", "commit", "dispatch", "write", "acknowledge"].map(|name| named(1, name));
    assert_eq!([&push.parent[..], &commit.parent, &dispatch.parent], [CALLER, &push.id, &push.id]);
    assert_eq!([&write.parent, &acknowledge.parent], [&dispatch.id; 2]);
    assert_eq!([&push, &write].map(|span| &span.attributes["service.instance.id"]), ["1", "2"]);
    assert_eq!(
        [&push.attributes["carillon.audience"], &acknowledge.attributes["carillon.acknowledged"]],
        ["3"; 2]
    );
    for message in &messages {
        assert_eq!(told(message, "traceparent"), [format!("00-{}-{}-01", push.trace, push.id)]);
        assert_eq!(told(message, "tracestate"), ["a=1"]);
    }

    let again = post(&site, &parent(2, "01"), json!({"idempotency_key": "k"}));
    assert_eq!((&again["push"], &again["repeated"]), (&first["push"], &json!(true)), "{again}");
    assert_eq!(named(2, "push").attributes["carillon.repeated"], "true");

    post(&site, &parent(3, "01"), json!({"topic": "a/#"}));
    assert_eq!(named(3, "push").error, "TOPIC_INVALID");

    call(&site, &parent(4, "00"));
    assert_eq!(told(&terminals[0].take(), "traceparent"), [parent(4, "00")]);
    post(&site, "nonsense", json!({}));
    assert_eq!(told(&terminals[0].take(), "traceparent"), [""; 0]);

    let own = json!([{"name": "traceparent", "value": parent(5, "01")}]);
    post(&site, &parent(6, "01"), json!({"properties": {"user_properties": own}}));
    assert_eq!(told(&terminals[0].take(), "traceparent"), [parent(5, "01")]);

    call(&site, &parent(7, "01"));
    assert_eq!([named(5, "dispatch").parent, named(7, "push").parent], [CALLER; 2]);
    let others = collector.spans(|span| ![1, 2, 3, 5, 7].map(trace).contains(&span.trace));
    assert!(others.is_empty(), "{others:?}");
}

#[test]
fn a_collector_that_never_answers_costs_spans_which_are_counted_and_no_push() {
    let silent = TcpListener::bind("127.0.0.1:0").expect("a port");
    let site = traced(silent.local_addr().expect("an address"), 1.0);
    let dropped = |outcome| site.metric(1, &format!("carillon_trace_spans_total{{outcome=\"{outcome}\"}}"));
    let batch = TO_ALL.repeat(1_000);
    eventually("the queue is full", || {
        assert_eq!(site.push_all(&batch).len(), 1_000);
        dropped("queue-full") > Some(0.0)
    });
    drop(silent);
    eventually("posts fail", || dropped("failed") > Some(0.0));

    let mut terminal = site.connect(EDGE, &site.login(&site.registered("a")));
    let begun = [(); 2].map(|()| {
        site.push_news("all", "hello");
        told(&terminal.take(), "traceparent").remove(0)
    });
    assert_ne!(begun[0][..35], begun[1][..35], "each push begins a trace of its own");
}

#[test]
fn without_a_collector_a_message_goes_as_it_came() {
    let site = Site::start(1, 1);
    let mut terminal = site.connect(EDGE, &site.login(&site.registered("a")));
    post(&site, &parent(1, "01"), json!({}));
    assert_eq!(told(&terminal.take(), "traceparent"), [""; 0]);
}

#[test]
fn a_post_is_retried_after_a_503_and_rejected_spans_count_as_failed() {
    const ONE_REJECTED: &[u8] = &[0x0a, 2, 0x08, 1];
    let collector = Collector::start(&[(503, &[]), (200, ONE_REJECTED)]);
    let site = traced(collector.server.address, 1.0);
    site.push_news("all", "hello");
    collector.span(|span| span.parent.is_empty());
    eventually("it is counted", || {
        site.metric(1, "carillon_trace_spans_total{outcome=\"failed\"}") == Some(1.0)
    });
}
