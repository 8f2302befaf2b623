//! Tests request bodies and streams over HTTP.

use std::{
    io::{BufRead as _, BufReader},
    process::Stdio,
};

use harness::{http::Request, site::printed};

use super::*;

pub(super) fn curl(path: &str) -> Command {
    let mut curl = harness::http::curl();
    curl.args(["-N", "--oauth2-bearer", dev().token(), &format!("http://{}/v1/{path}", dev().api(1))]);
    curl
}

pub(super) fn answer(curl: &mut Command) -> Value {
    serde_json::from_str(&printed(curl.output().unwrap())).unwrap()
}

fn post(path: &str, body: impl AsRef<[u8]>) -> Value {
    let request = Request::new(&format!("POST /v1/{path}")).with_header("content-type", "application/json");
    dev().request(1, request.with_body(body)).json()
}

fn push(app: &Cli, more: &str) -> String {
    format!(
        "{{\"app\": \"{}\",\n\"audience\": {{\"all\": {{}}}}, \"topic\": \"a\", \"text\": \"ü\"{more}}}",
        app.app
    )
}

#[test]
fn a_body_is_the_same_however_it_was_saved() {
    let push = push(&new_app(), r#", "idempotencyKey": "k""#);
    for (n, body) in saved(&push).into_iter().enumerate() {
        assert_eq!(post("pushes", body)["repeated"], n > 0);
    }
    assert_eq!(post("pushes:batch", format!("[{push}]"))["results"][0]["response"]["repeated"], true);
}

#[test]
fn what_is_wrong_with_a_body_is_named() {
    for (path, body, why) in [
        ("pushes:batch", &br#"{"requests": [{}, {"topic": 7}]}"#[..], "requests[1].topic: invalid type"),
        ("pushes", b"[{}]", "takes one object"),
        ("pushes", b"{\n\"text\": \"\xfc\"}", "line 2 is not UTF-8"),
    ] {
        let answer = post(path, body);
        assert!(answer["error"]["message"].as_str().unwrap().contains(why), "{answer}");
    }
}

#[test]
fn a_push_without_qos_waits_for_who_is_offline_and_one_with_0_says_that_it_does_not() {
    let app = new_app();
    let connect = app.login("tv");
    let [unsaid, zero] = ["", r#", "qos": 0"#].map(|more| push(&app, more));
    assert_eq!(post("pushes", &unsaid)["onlineOnly"], false);
    assert_eq!(dev().connect(1, &connect).take().qos, 1);
    assert_eq!(post("pushes", &zero)["onlineOnly"], true);
    assert_eq!(post("pushes?qos=0", &unsaid)["onlineOnly"], true);
    let batch = post("pushes:batch", format!("[{zero}, {unsaid}]"));
    assert_eq!(
        [0, 1].map(|n| batch["results"][n]["response"]["onlineOnly"].as_bool()),
        [Some(true), Some(false)]
    );
}

/// The first release took the one without as the one with 0.
#[test]
fn a_push_without_qos_that_is_repeated_across_the_upgrade_gets_its_first_answer() {
    let app = new_app();
    let first = post("pushes", push(&app, r#", "idempotencyKey": "k", "qos": 0"#));
    let again = post("pushes", push(&app, r#", "idempotencyKey": "k""#));
    assert_eq!((&again["push"], again["onlineOnly"].as_bool()), (&first["push"], Some(true)));
}

#[test]
fn a_post_without_a_body_may_say_that_it_is_a_form() {
    let app = new_app();
    app.json("terminal register tv");
    let push = &app.json("push --to all --topic a --stages 1%/1h,100%")["push"];
    let of_push = ["hold", "resume", "cancel"].map(|verb| format!("pushes/{push}:{verb}"));
    for path in of_push.into_iter().chain(["kick", "revoke"].map(|verb| format!("terminals/tv:{verb}"))) {
        assert_eq!(answer(curl(&format!("{path}?app={}", app.app)).args(["-d", ""]))["error"], Value::Null);
    }
}

#[test]
fn a_stream_in_which_nothing_happens_is_not_silent() {
    let app = new_app();
    app.json("terminal register tv");
    let push = &app.json("push --to all --topic a")["push"];
    let streams = ["receipts?fromNow=true&".to_owned(), format!("pushes/{push}:watch?")];
    let streams =
        streams.map(|path| curl(&format!("{path}app={}", app.app)).stdout(Stdio::piped()).spawn().unwrap());
    for (mut stream, same) in streams.into_iter().zip(["cursor", "pending"]) {
        let lines = BufReader::new(stream.stdout.take().unwrap()).lines().take(2);
        let lines: Vec<Value> = lines.map(|line| serde_json::from_str(&line.unwrap()).unwrap()).collect();
        stream.kill().and_then(|()| stream.wait()).unwrap();
        assert!(lines.len() == 2 && lines[0][same] == lines[1][same], "{lines:?}");
    }
}
