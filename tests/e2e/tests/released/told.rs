//! Reduces a response to what programs read: the exit or HTTP status, and the name and type of each value.

use std::process::Output;

use recorded::kept::Facts;
use serde_json::Value;

/// Fields whose values are words that programs compare with.
const WORDS: [&str; 6] = ["code", "explanation", "member", "phase", "reason", "state"];

/// Commands and calls with what they were answered.
#[derive(Default)]
pub(crate) struct Transcript {
    pub(crate) facts: Facts,
    /// What stands for something of this run in a command: `{ca}`.
    places: Vec<(String, String)>,
}

impl Transcript {
    /// From now on `{name}` is `value`.
    pub(crate) fn place(&mut self, name: &str, value: impl ToString) {
        self.places.push((format!("{{{name}}}"), value.to_string()));
    }

    /// Runs a command line, with `--json`, by `run`.
    pub(crate) fn command(&mut self, line: &str, run: impl FnOnce(&[&str]) -> Output) {
        let filled =
            self.places.iter().fold(line.to_owned(), |line, (name, value)| line.replace(name, value));
        let arguments: Vec<_> = filled.split_whitespace().chain(["--json"]).collect();
        let output = run(&arguments);
        let status = output.status.code().expect("it ends by itself");
        let told = String::from_utf8(output.stdout).expect("text");
        let error = String::from_utf8_lossy(&output.stderr);
        self.answer(&format!("carillon {line} --json"), &format!("exits {status}"), &told);
        #[allow(clippy::print_stdout, reason = "the trace of a failed test")]
        {
            println!("carillon {filled} --json: {status}\n{told}{error}");
        }
    }

    /// Takes down an answer of JSON, an object a line.
    pub(crate) fn answer(&mut self, to: &str, status: &str, body: &str) {
        self.facts.insert(format!("{to}: {status}"));
        for line in body.lines() {
            let value = serde_json::from_str(line).unwrap_or_else(|error| panic!("{to}: {error}: {line}"));
            self.types(&format!("{to}: "), &value);
        }
    }

    fn types(&mut self, at: &str, value: &Value) {
        let mut say = |kind: &str| self.facts.extend([format!("{at} {kind}")]);
        match value {
            Value::Null => say("null"),
            Value::Bool(_) => say("boolean"),
            Value::Number(_) => say("number"),
            Value::String(word) if WORDS.iter().any(|name| at.ends_with(&format!(".{name}"))) => {
                say(&format!("{word:?}"))
            }
            Value::String(_) => say("string"),
            Value::Array(items) => {
                say("array");
                items.iter().for_each(|item| self.types(&format!("{at}[]"), item));
            }
            Value::Object(fields) => {
                fields.iter().for_each(|(name, value)| self.types(&format!("{at}.{name}"), value));
            }
        }
    }
}
