//! **Invariant.** The fallback webhook gets every terminal that lacked a push at its deadline, always under the key
//! `PUSH/TERMINAL`. It gets nobody who had acknowledged the push by then, and nobody for a push that was recalled by then.
//!
//! Tolerance: items may be repeated. A terminal that acknowledges between the deadline and the post may be left out.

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

    /// Takes the `data` of a post.
    pub(super) fn record(&mut self, data: &Value) {
        for item in data["items"].as_array().into_iter().flatten() {
            let [terminal, key] =
                ["terminal", "key"].map(|name| item[name].as_str().unwrap_or_default().to_owned());
            self.posted.entry((item["push"].as_u64().unwrap_or_default(), terminal)).or_default().push(key);
        }
    }

    pub(super) fn missing(&self) -> Vec<String> {
        self.expected.iter().filter_map(|(push, terminal)| self.missing_one(*push, terminal)).collect()
    }

    pub(super) fn missing_one(&self, push: u64, terminal: &str) -> Option<String> {
        let is_posted = self.posted.contains_key(&(push, terminal.to_owned()));
        (!is_posted).then(|| format!("push {push} has not handed over {terminal}"))
    }

    pub(super) fn violations(&self) -> Vec<String> {
        let mut found = Vec::new();
        for (pair @ (push, terminal), keys) in &self.posted {
            if self.exact.contains(push) && !self.expected.contains(pair) {
                found.push(format!("push {push} wrongly handed over {terminal}"));
            }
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
            "{} hand-overs and {repeated} repetitions, checked exactly for {} pushes",
            self.posted.len(),
            self.exact.len()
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
    fn a_missing_and_a_needless_hand_over_are_found() {
        let hand_overs = after(&[("tv", "7/tv")]);
        assert_eq!(hand_overs.violations(), ["push 7 wrongly handed over tv"]);
        assert_eq!(hand_overs.missing(), ["push 7 has not handed over absent"]);
    }
}
