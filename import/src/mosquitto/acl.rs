//! mosquitto's `acl_file`. It asks a user's `topic` lines and then the patterns, and in each the denies first.

use std::collections::BTreeMap;

use crate::{
    Found,
    rules::{self, Action, Placeholders, Unsaid},
};

const IN_PATTERNS: Placeholders = &[("%c", "{terminal}"), ("%u", "{user}")];
const ANONYMOUS: &str = "for anonymous clients only (`topic` before any `user`)";

pub(crate) fn read(text: &str, found: &mut Found) -> Result<(), String> {
    let (mut user, mut unsaid) = (None, Unsaid::default());
    let mut rules_of = BTreeMap::<Option<&str>, Vec<String>>::new();
    for (index, line) in text.lines().map(str::trim).enumerate() {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let place = format!("line {}", index + 1);
        let (owner, placeholders, rest) = match first_word(line) {
            Some(("user", name)) => {
                user = Some(name);
                rules_of.entry(user).or_default();
                continue;
            }
            Some(("topic", rest)) => (user, Placeholders::default(), rest),
            Some(("pattern", rest)) => (None, IN_PATTERNS, rest),
            _ => {
                return Err(format!(
                    "{place}: it is not `user`, `topic` or `pattern` with a value: correct it"
                ));
            }
        };
        let (allows, action, topic) = access(rest)
            .ok_or_else(|| format!("{place}: write read, write, readwrite or deny before the topic"))?;
        if owner.is_none() && placeholders.is_empty() {
            if allows {
                unsaid.add(allows, ANONYMOUS, &place)?;
                continue;
            }
            found.count("Deny rules for anonymous clients, which now hold for users too", 1);
        }
        match rules::text(allows, action, topic, placeholders) {
            Ok(rule) => rules_of.entry(owner).or_default().push(rule),
            Err(kind) => unsaid.add(allows, kind, &place)?,
        }
    }
    for (owner, mut rules) in rules_of {
        rules.sort_by_key(|rule| rule.starts_with("allow"));
        match owner {
            Some(user) => found.user_rules.entry(user.to_owned()).or_default().extend(rules),
            None => found.app_rules.extend(rules),
        }
    }
    found.app_rules.push("deny all #".to_owned());
    found.tell(
        "mosquitto grants any subscription and holds back what may not be read, but Carillon refuses a \
         subscription unless one rule allows all of it and no deny before that overlaps it.",
    );
    unsaid.finish(found)
}

fn access(rest: &str) -> Option<(bool, Action, &str)> {
    match first_word(rest) {
        None => Some((true, Action::All, rest)),
        Some(("read", topic)) => Some((true, Action::Subscribe, topic)),
        Some(("write", topic)) => Some((true, Action::Publish, topic)),
        Some(("readwrite", topic)) => Some((true, Action::All, topic)),
        Some(("deny", topic)) => Some((false, Action::All, topic)),
        Some(_) => None,
    }
}

fn first_word(text: &str) -> Option<(&str, &str)> {
    text.split_once([' ', '\t']).map(|(word, rest)| (word, rest.trim_start()))
}
