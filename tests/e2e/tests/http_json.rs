//! The API over HTTP/JSON: a plain HTTP/1.1 client over TLS, against real processes, at the leader, at a follower and
//! at a node that only serves terminals.

use harness::{
    http::{Connection, Request},
    site::Site,
};
use serde_json::{Value, json};

/// One connection to one node.
struct Http {
    connection: Connection,
    token: String,
    /// The revision on which calls depend.
    unchanged_since: Option<String>,
}

/// An answer: its status, its type, and each of its lines.
#[derive(Debug)]
struct Answer {
    status: u16,
    content_type: String,
    lines: Vec<Value>,
}

impl Http {
    async fn connect(site: &Site, node: u64) -> Self {
        let connection = Connection::open(site.api(node), Some(&site.cluster.ca)).await.unwrap();
        Self { connection, token: site.token().to_owned(), unchanged_since: None }
    }

    fn request(&self, route: &str) -> Request {
        let request =
            Request::new(route).with_token(&self.token).with_header("content-type", "application/json");
        self.unchanged_since
            .iter()
            .fold(request, |it, revision| it.with_header("carillon-if-unchanged-since", revision))
    }

    async fn ask(&mut self, method: &str, path: &str, body: &str) -> Answer {
        let response =
            self.connection.send(self.request(&format!("{method} {path}")).with_body(body)).await.unwrap();
        let lines = response.text().lines().map(|line| serde_json::from_str(line).expect("JSON")).collect();
        Answer {
            status: response.status(),
            content_type: response.header("content-type").unwrap().to_owned(),
            lines,
        }
    }

    async fn get(&mut self, path: &str) -> Answer {
        self.ask("GET", path, "").await
    }

    async fn post(&mut self, path: &str, body: Value) -> Answer {
        self.ask("POST", path, &body.to_string()).await
    }
}

impl Answer {
    /// The one object of a call that went well.
    fn ok(self) -> Value {
        assert_eq!((self.status, self.content_type.as_str()), (200, "application/json"), "{:?}", self.lines);
        assert_eq!(self.lines.len(), 1);
        self.lines.into_iter().next().unwrap()
    }

    /// The code and sentence of a call that failed.
    fn error(self, status: u16) -> (String, String) {
        assert_eq!(
            (self.status, self.content_type.as_str()),
            (status, "application/json"),
            "{:?}",
            self.lines
        );
        let error = &self.lines[0]["error"];
        (error["code"].as_str().unwrap().to_owned(), error["message"].as_str().unwrap().to_owned())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn back_ends_without_grpc_push_and_follow_over_json_at_any_node() {
    let site = Site::start(3, 1);
    let ids: Vec<String> = (0..1_500).map(|at| format!("tv-{at}")).collect();
    let terminals: Vec<Value> = ids.iter().map(|id| json!({ "id": id, "tags": { "os": "tv" } })).collect();
    let mut first = Http::connect(&site, 1).await;
    let registered = first.post("/v1/terminals", json!({ "terminals": terminals })).await.ok();
    assert_eq!(registered["registered"], "1500", "64-bit numbers are texts");
    for node in 1..=4 {
        let mut http = Http::connect(&site, node).await;
        follow_a_push(&mut http, node, &ids).await;
        mistakes_are_named(&mut http).await;
        change_a_terminal_and_what_it_gets(&mut http, node).await;
        only_the_first_edit_of_a_revision_is_saved(&mut http).await;
        let document = http.get("/openapi.json").await.ok();
        assert_eq!(document["openapi"], "3.1.0");
        assert!(document["paths"]["/v1/pushes/{push}:cancel"]["post"].is_object());
        http.token = "nobody".to_owned();
        assert_eq!(http.get("/v1/pushes/1").await.error(401).0, "UNAUTHENTICATED");
        assert_eq!(http.post("/v1/pushes", json!({})).await.error(401).0, "UNAUTHENTICATED");
    }
    a_stream_goes_on_while_its_push_does(&site).await;
    site.finish();
}

/// Pushes, asks in every way, recalls.
async fn follow_a_push(http: &mut Http, node: u64, ids: &[String]) {
    let request = json!({
        "audience": { "expression": "tag:os=tv" },
        "topic": "news", "text": "héllo", "qos": 1, "idempotencyKey": format!("at {node}"),
    });
    let accepted = http.post("/v1/pushes", request.clone()).await.ok();
    assert_eq!((&accepted["audience"], &accepted["repeated"]), (&json!("1500"), &json!(false)));
    let push = accepted["push"].as_str().unwrap().to_owned();
    let again = http.post("/v1/pushes", request).await.ok();
    assert_eq!((&again["push"], &again["repeated"]), (&json!(push), &json!(true)));
    let in_bytes = json!({
        "audience": { "expression": "tag:os=tv" },
        "topic": "news", "payload": "aMOpbGxv", "qos": 1, "idempotency_key": format!("at {node}"),
    });
    assert_eq!(
        http.post("/v1/pushes", in_bytes).await.ok()["push"],
        json!(push),
        "text is payload, spelt else"
    );
    let status = http.get(&format!("/v1/pushes/{push}")).await.ok();
    assert_eq!((&status["pending"], &status["delivered"]), (&json!("1500"), &json!("0")), "zeroes are there");
    let listed = http.get(&format!("/v1/pushes/{push}/targets?state=PENDING&app=default")).await;
    assert_eq!((listed.status, listed.content_type.as_str()), (200, "application/x-ndjson"));
    assert!(listed.lines.len() > 1, "more than a page");
    let named = listed.lines.iter().flat_map(|line| line["ids"].as_array().unwrap());
    assert!(named.map(|id| id.as_str().unwrap()).eq(ids.iter().map(String::as_str)));
    let more = http.get(&format!("/v1/pushes/{push}/targets?state=PENDING&after=tv-7&limit=2")).await;
    assert_eq!(more.lines, [json!({ "ids": ["tv-8", "tv-9"] })]);
    let explained = http.get(&format!("/v1/pushes/{push}/terminals/tv-7")).await.ok();
    assert_eq!(explained["explanation"], "NOT_CONNECTED");
    let cancelled = http.post(&format!("/v1/pushes/{push}:cancel"), json!({})).await.ok();
    assert_eq!((&cancelled["cancelled"], &cancelled["pending"]), (&json!("1500"), &json!("0")));
    let watched = http.get(&format!("/v1/pushes/{push}:watch")).await;
    assert_eq!(watched.lines.last().unwrap()["cancelled"], "1500");
    let trial = http.post("/v1/pushes:dryRun", json!({ "audience": { "all": {} }, "sample": 2 })).await.ok();
    assert_eq!((&trial["audience"], trial["sample"].as_array().unwrap().len()), (&json!("1500"), 2));
}

/// A terminal that comes, is changed and goes, and pushes to it: in one call, and in parts.
async fn change_a_terminal_and_what_it_gets(http: &mut Http, node: u64) {
    let (id, floor) = (format!("phone-{node}"), format!("floor {node}"));
    http.post("/v1/terminals", json!({ "terminals": [{ "id": id }] })).await.ok();
    let update = json!({ "audience": { "terminals": { "ids": [id] } }, "setTags": { "floor": floor } });
    assert_eq!(http.post("/v1/terminals:update", update).await.ok()["changed"], "1");

    let audience = json!({ "tag": { "key": "floor", "value": floor } });
    let release =
        json!({ "stages": { "stages": [{ "upto": 5_000, "waitMs": 3_600_000 }, { "upto": 10_000 }] } });
    let requests = json!([
        { "audience": audience, "topic": "news", "text": "at once", "qos": 1 },
        { "audience": audience, "topic": "news/#", "text": "never", "qos": 1 },
        { "audience": audience, "topic": "news", "text": "in parts", "qos": 1, "release": release },
    ]);
    let batch = http.post("/v1/pushes:batch", json!({ "requests": requests })).await.ok();
    let [at_once, never, in_parts] = &batch["results"].as_array().unwrap()[..] else { panic!("{batch}") };
    assert_eq!((&never["reason"], &never["metadata"]["field"]), (&json!("TOPIC_INVALID"), &json!("topic")));
    let id_of = |result: &Value| result["response"]["push"].as_str().unwrap().to_owned();
    let (at_once, in_parts) = (id_of(at_once), id_of(in_parts));

    let held = http.post(&format!("/v1/pushes/{in_parts}:hold"), json!({})).await.ok();
    assert_eq!(held["release"]["phase"], "HELD");
    let resumed = http.post(&format!("/v1/pushes/{in_parts}:resume"), json!({})).await.ok();
    assert_ne!(resumed["release"]["phase"], "HELD");
    for (push, why) in [(at_once.as_str(), "has no schedule, pace or stages"), ("77777", "no push 77777")] {
        let refused = http.post(&format!("/v1/pushes/{push}:hold"), json!({})).await.error(404);
        assert!(refused.1.contains(why), "{refused:?}");
    }

    assert_eq!(http.post("/v1/terminals:delete", json!({ "ids": [id] })).await.ok()["deleted"], "1");
    let dropped = http.get(&format!("/v1/pushes/{at_once}/targets?state=DROPPED")).await;
    let number = dropped.lines[0]["ids"][0].as_str().unwrap().replace('#', "%23");
    let explained = http.get(&format!("/v1/pushes/{at_once}/terminals/{number}")).await.ok();
    assert_eq!(explained["explanation"], "TERMINAL_WAS_DELETED");
}

async fn mistakes_are_named(http: &mut Http) {
    let refused = http.ask("POST", "/v1/pushes", r#"{"topic": "#).await.error(400);
    assert!(refused.0 == "INVALID_ARGUMENT" && refused.1.contains("EOF"), "{refused:?}");
    let refused = http.post("/v1/pushes", json!({ "topik": "news" })).await.error(400);
    assert!(refused.1.contains("'topik'"), "{refused:?}");
    let both = json!({ "audience": { "all": {} }, "topic": "news", "text": "a", "payload": "YQ==" });
    let refused = http.post("/v1/pushes", both).await.error(400);
    assert!(refused.1.contains("payload and text"), "{refused:?}");
    let refused =
        http.post("/v1/pushes", json!({ "audience": { "expression": "tag:" }, "topic": "news" })).await;
    assert!(refused.error(400).1.contains("audience"));
    assert_eq!(http.get("/v1/pushes/77777").await.error(404).0, "NOT_FOUND");
    assert_eq!(http.get("/v1/terminals/nobody").await.error(404).0, "NOT_FOUND");
    assert_eq!(http.get("/v1/pushes/x").await.error(400).1, "push is \"x\": uint64 is expected");
    assert_eq!(http.get("/v2").await.error(404).0, "NOT_FOUND");
    assert_eq!(http.ask("DELETE", "/v1/pushes", "").await.error(405).0, "UNIMPLEMENTED");
    let large = format!(r#"{{"text": "{}"}}"#, "x".repeat(2 * 1024 * 1024));
    assert!(http.ask("POST", "/v1/pushes", &large).await.error(400).1.contains("audience"));
}

/// Line by line, as it happens.
async fn a_stream_goes_on_while_its_push_does(site: &Site) {
    let request =
        json!({ "audience": { "terminals": { "ids": ["tv-0", "tv-1"] } }, "topic": "news", "qos": 1 });
    let mut http = Http::connect(site, 2).await;
    let push = http.post("/v1/pushes", request).await.ok()["push"].as_str().unwrap().to_owned();
    let mut watching = Http::connect(site, 4).await;
    let watch = watching.request(&format!("GET /v1/pushes/{push}:watch"));
    let mut lines = watching.connection.stream(watch).await.unwrap();
    let mut next = async || lines.next_json().await.unwrap();
    assert_eq!(next().await.expect("now")["pending"], "2");
    http.post(&format!("/v1/pushes/{push}:cancel"), json!({})).await.ok();
    assert_eq!(next().await.expect("when it changes")["cancelled"], "2");
    assert_eq!(next().await, None, "nothing more can happen");
}

async fn only_the_first_edit_of_a_revision_is_saved(http: &mut Http) {
    const APP: &str = "/v1/apps/default";
    let read = http.connection.send(http.request(&format!("GET {APP}"))).await.unwrap();
    http.unchanged_since = Some(read.header("carillon-revision").unwrap().to_owned());
    // This update takes two commands, of which the second must not conflict with the first.
    http.ask("PATCH", APP, r#"{"whenFull": "WHEN_FULL_DROP"}"#).await.ok();
    let refused = http.ask("PATCH", APP, r#"{"whenFull": "WHEN_FULL_WAIT"}"#).await;
    assert_eq!(refused.lines[0]["error"]["reason"], "SETTINGS_CHANGED");
    http.unchanged_since = Some("yesterday".to_owned());
    assert_eq!(http.ask("PATCH", APP, "{}").await.error(400).0, "INVALID_ARGUMENT");
    http.unchanged_since = None;
    assert_eq!(http.get(APP).await.ok()["whenFull"], "WHEN_FULL_DROP");
}
