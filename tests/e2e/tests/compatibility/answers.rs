//! Records a node's responses to queries, and compares another node's responses with them.

use std::{
    thread::sleep,
    time::{Duration, Instant},
};

use serde_json::{Value, json};

/// The node has to take note first of how the other one ended.
const LIMIT: Duration = Duration::from_secs(30);

/// Fields that the end of a node changes, and the will that is published then.
const CHANGED_BY_THE_END: [&str; 7] =
    ["log_index", "cursor", "offline_since_ms", "connections", "stored_bytes", "lag_ms", "last_connection"];
/// A sentence for people, which may be reworded like an error message. Programs read the fields beside it.
const PROSE: &str = "words";

/// Runs the command line against the node, and returns its output.
type Cli<'a> = &'a dyn Fn(&[&str]) -> String;

/// Asks by the command line, and keeps question and answer.
pub(crate) fn ask(cli: Cli<'_>, question: &[&str]) -> Value {
    json!({ "asked": question, "answered": answer(cli, question) })
}

fn answer(cli: Cli<'_>, question: &[&str]) -> Vec<Value> {
    let answer = cli(&[question, &["--json"]].concat());
    answer.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect()
}

/// Asks again. What was answered then must be answered now; there may be more of it, and new fields.
pub(crate) fn assert_same(cli: Cli<'_>, kept: &Value) {
    let deadline = Instant::now() + LIMIT;
    while let Some(difference) = difference(cli, kept) {
        assert!(Instant::now() < deadline, "{difference}");
        sleep(Duration::from_millis(100));
    }
}

fn difference(cli: Cli<'_>, kept: &Value) -> Option<String> {
    let question: Vec<&str> = kept["asked"].as_array()?.iter().filter_map(Value::as_str).collect();
    let (now, then) = (answer(cli, &question), kept["answered"].as_array()?);
    let lines = then.iter().enumerate();
    let mut differences = lines.filter_map(|(n, then)| differs(then, now.get(n).unwrap_or(&Value::Null), ""));
    Some(format!("carillon {}: {}", question.join(" "), differences.next()?))
}

fn differs(then: &Value, now: &Value, at: &str) -> Option<String> {
    match (then, now) {
        (Value::Object(then), Value::Object(now)) => {
            let lasting = then
                .iter()
                .filter(|(name, _)| *name != PROSE && !CHANGED_BY_THE_END.contains(&name.as_str()));
            let mut fields = lasting.map(|(name, value)| (value, now.get(name), format!("{at}.{name}")));
            fields.find_map(|(then, now, at)| differs(then, now.unwrap_or(&Value::Null), &at))
        }
        (Value::Array(then), Value::Array(now)) if then.len() == now.len() => {
            let mut items = then.iter().zip(now).enumerate();
            items.find_map(|(n, (then, now))| differs(then, now, &format!("{at}[{n}]")))
        }
        _ => (then != now).then(|| format!("{at} was {then} and is {now}")),
    }
}
