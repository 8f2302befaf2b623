//! **Invariant.** The fallback webhook gets every terminal that lacked a push at its deadline, always under the key
//! `PUSH/TERMINAL`. It gets nobody who had acknowledged the push by then, and nobody for a push that was recalled by then.
//!
//! Tolerance: items may be repeated. A terminal that acknowledges between the deadline and the post may be left out.
//!
//! A hand-over is *needless* if its terminal had the push or was reachable, or if it repeats an earlier one so that the
//! receiver cannot tell. All are counted. Only a reachable terminal may be handed over, and only after a fault that is not an
//! outage or a restore, such as a slow network.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use serde_json::Value;

#[derive(Debug, Default)]
pub(super) struct HandOvers {
    expected: BTreeSet<(u64, String)>,
    /// The pushes for which no other terminal may be handed over.
    exact: BTreeSet<u64>,
    /// The key of each item, by push and terminal.
    posted: BTreeMap<(u64, String), Vec<String>>,
    /// The terminals that were reachable as far as the cluster was, and whether handing them over is a violation.
    reachable: BTreeMap<(u64, String), bool>,
    /// The keys by which a receiver tells the items apart, by idempotency key and terminal.
    retries: BTreeMap<(String, String), BTreeSet<String>>,
}

impl HandOvers {
    pub(super) fn expect<'a>(
        &mut self,
        push: u64,
        terminals: impl IntoIterator<Item = &'a str>,
        is_exact: bool,
    ) {
        self.expected.extend(terminals.into_iter().map(|terminal| (push, terminal.to_owned())));
        self.exact.extend(is_exact.then_some(push));
    }

    pub(super) fn note_reachable(&mut self, push: u64, terminal: &str, is_strict: bool) {
        self.reachable.insert((push, terminal.to_owned()), is_strict);
    }

    /// Takes the `data` of a post.
    pub(super) fn record(&mut self, data: &Value) {
        for item in data["items"].as_array().into_iter().flatten() {
            let [terminal, key] =
                ["terminal", "key"].map(|name| item[name].as_str().unwrap_or_default().to_owned());
            let pair = (item["push"].as_u64().unwrap_or_default(), terminal.clone());
            // A repetition under the same key is recognised, also if only one of the two has a retry key.
            if let Some(call) = item["idempotency_key"].as_str().filter(|_| !self.posted.contains_key(&pair))
            {
                let retry_key = item["retry_key"].as_str().unwrap_or(&key).to_owned();
                self.retries.entry((call.to_owned(), terminal)).or_default().insert(retry_key);
            }
            self.posted.entry(pair).or_default().push(key);
        }
    }

    pub(super) fn missing(&self) -> Vec<String> {
        self.expected.iter().filter_map(|(push, terminal)| self.missing_one(*push, terminal)).collect()
    }

    pub(super) fn missing_one(&self, push: u64, terminal: &str) -> Option<String> {
        let is_posted = self.posted.contains_key(&(push, terminal.to_owned()));
        (!is_posted).then(|| format!("push {push} has not handed over {terminal}"))
    }

    /// Describes each needless hand-over, and says whether it is a violation.
    fn needless(&self) -> Vec<(String, bool)> {
        let mut found = Vec::new();
        for pair @ (push, terminal) in self.posted.keys() {
            if self.exact.contains(push) && !self.expected.contains(pair) {
                found.push((format!("push {push} wrongly handed over {terminal}"), true));
            } else if let Some(is_strict) = self.reachable.get(pair) {
                found.push((format!("push {push} handed over {terminal}, which was reachable"), *is_strict));
            }
        }
        for ((call, terminal), keys) in self.retries.iter().filter(|(_, keys)| keys.len() > 1) {
            found.push((
                format!("the retry of {call} handed over {terminal} again, with the keys {keys:?}"),
                true,
            ));
        }
        found
    }

    pub(super) fn violations(&self) -> Vec<String> {
        let mut found: Vec<_> =
            self.needless().into_iter().filter_map(|(what, is_bad)| is_bad.then_some(what)).collect();
        for ((push, terminal), keys) in &self.posted {
            if keys.iter().any(|key| *key != format!("{push}/{terminal}")) {
                found.push(format!("push {push} handed over {terminal} with the keys {keys:?}"));
            }
        }
        found
    }
}

impl fmt::Display for HandOvers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let repeated: usize = self.posted.values().map(|keys| keys.len() - 1).sum();
        write!(
            f,
            "{} hand-overs and {repeated} repetitions, checked exactly for {} pushes; {} needless fallbacks",
            self.posted.len(),
            self.exact.len(),
            self.needless().len()
        )
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Takes the terminal and the key of each item.
    fn after(items: &[(&str, &str)]) -> HandOvers {
        let mut hand_overs = HandOvers::default();
        hand_overs.expect(7, ["absent"], true);
        for (terminal, key) in items {
            hand_overs.record(&json!({ "items": [{ "push": 7, "terminal": terminal, "key": key }] }));
        }
        hand_overs
    }

    #[test]
    fn a_repetition_is_allowed_only_under_the_same_key() {
        assert_eq!(after(&[("absent", "7/absent"); 2]).violations().len(), 0);
        assert_eq!(after(&[("absent", "7/absent"), ("absent", "8/absent")]).violations().len(), 1);
    }

    #[test]
    fn a_reachable_terminal_is_always_counted_but_a_violation_only_after_an_outage() {
        for is_strict in [false, true] {
            let mut hand_overs = HandOvers::default();
            hand_overs.note_reachable(7, "tv", is_strict);
            hand_overs.record(&json!({ "items": [{ "push": 7, "terminal": "tv", "key": "7/tv" }] }));
            assert!(hand_overs.to_string().ends_with("; 1 needless fallbacks"));
            assert_eq!(hand_overs.violations().len(), usize::from(is_strict));
        }
    }

    #[test]
    fn a_retry_must_repeat_the_retry_key() {
        for (retry_key, violations) in [(json!("app:k/tv"), 0), (Value::Null, 1)] {
            let mut hand_overs = HandOvers::default();
            for push in [7, 8] {
                let key = format!("{push}/tv");
                let item = json!({ "push": push, "terminal": "tv", "key": key, "idempotency_key": "k", "retry_key": retry_key });
                hand_overs.record(&json!({ "items": [item] }));
            }
            assert_eq!(hand_overs.violations().len(), violations);
        }
    }

    #[test]
    fn a_missing_and_a_needless_hand_over_are_found() {
        let hand_overs = after(&[("tv", "7/tv")]);
        assert_eq!(hand_overs.violations(), ["push 7 wrongly handed over tv"]);
        assert_eq!(hand_overs.missing(), ["push 7 has not handed over absent"]);
    }
}
