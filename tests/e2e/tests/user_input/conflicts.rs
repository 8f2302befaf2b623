//! Tests that contradictory input is refused, and that a retry gets the same response as the first attempt.

use harness::eventually;
use jiff::{SignedDuration, Timestamp};

use super::*;

fn minutes_ago(minutes: i64) -> Timestamp {
    Timestamp::now() - SignedDuration::from_mins(minutes)
}

#[test]
fn a_push_that_has_expired_by_its_schedule_is_refused_and_a_later_one_has_the_rest_of_its_time() {
    let app = new_app();
    let push = |at| format!("push --to all --topic a --ttl 1h --at {at}");
    app.refuses(&push(minutes_ago(13 * 60)), "FIELDS_CONFLICT");
    let at = minutes_ago(45);
    let status = app.json(&format!("status {}", app.json(&push(at))["push"]));
    let lives_ms = status["expires_at_ms"].as_i64().unwrap() - at.as_millisecond();
    assert_eq!((lives_ms + 30_000) / 60_000, 60, "minutes");
}

#[test]
fn the_retry_of_a_scheduled_push_gets_its_first_answer_after_the_push_has_expired() {
    let app = new_app();
    let push = format!("push --to all --topic a --ttl 70s --at {} --idempotency-key", minutes_ago(1));
    let first = app.json(&format!("{push} first"));
    eventually("a new push is too late", || !app.succeeds(&format!("{push} {}", unique("key"))));
    let again = app.json(&format!("{push} first"));
    assert_eq!((&again["push"], &again["repeated"]), (&first["push"], &Value::Bool(true)));
}

#[test]
fn options_that_contradict_each_other_are_refused() {
    let app = new_app();
    let day = (Timestamp::now() + SignedDuration::from_hours(48)).strftime("%F");
    let conflicts = [
        ("push --to all --topic a --over 2h --ttl 1h", "would never get it"),
        ("push --to all --topic a --stages 5%/2h,100% --ttl 1h", "would never get it"),
        (&format!("push --to all --topic a --at {day}T18:00:00+09:00[Europe/Madrid]"), "another offset"),
        ("terminal update --where all --tag os=tv --remove-tag os", "both set and removed"),
        ("terminal update --where all --add-tag os=tv --drop-tag os=tv", "both given and removed"),
        ("terminal update --where all --tag os=tv --tag os=phone", "two values"),
        ("terminal register tv-9 --tag os=tv --tag os=phone", "two values"),
        ("token backend --scope read --all-apps", "--all-apps"),
        ("login add certificate --listener tcp", "only at tls and wss"),
        ("login add jwt --jwks https://127.0.0.1:1/keys --audience * --audience shop", "any audience"),
        ("import mosquitto.db --only retained --where all", "--only excludes them"),
        ("cluster add --timeout 1s --node id=4,id=0,link=127.0.0.1:1,api=127.0.0.1:1", "id is given twice"),
    ];
    let is_missed =
        |(line, why): &(&str, &str)| !String::from_utf8_lossy(&app.run(*line).stderr).contains(why);
    assert_eq!(conflicts.into_iter().filter(is_missed).collect::<Vec<_>>(), []);
    app.json("terminal update --where all --remove-tag os --add-tag os=tv --add-tag os=phone");
}

#[test]
fn fields_that_contradict_each_other_are_refused() {
    let app = new_app();
    let secret = r#""secret": "whsec_MDEyMzQ1Njc4OTAxMjM0NTY3ODkwMTIz""#;
    let webhook = format!(r#"{{"url": "http://127.0.0.1:1/", "newSecret": true, {secret}}}"#);
    let push = r#"{"audience": {"all": {}}, "topic": "a", "payload": "/w==", "properties": {"payloadIsUtf8": true}}"#;
    let conflicts = [
        ("PUT", "webhook?", webhook.as_str()),
        ("POST", "pushes?", push),
        ("GET", "pushes:page?sinceMs=9&untilMs=5&", ""),
    ];
    for (method, path, body) in conflicts {
        let mut curl = http::curl(&format!("{path}app={}", app.app));
        let answer = http::answer(curl.args(["-X", method, "--json", body]));
        assert_eq!(answer["error"]["reason"], "FIELDS_CONFLICT", "{path}: {answer}");
    }
}
