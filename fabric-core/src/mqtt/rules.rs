//! Rules about topics as people write them, `allow publish devices/{terminal}/#`, and what their placeholders stand for.

use cluster_proto::{
    audience::check_tag_key,
    login::{TopicAction, TopicRule},
    rows::Labels,
};

use crate::subscriptions::{Filter, filter::validate_filter};

const FORM: &str = "a rule is `allow` or `deny`, then `publish`, `subscribe` or `all`, then a topic filter";
const PLACEHOLDERS: &str = "there are {terminal}, {user}, {alias} and {tag:KEY}";

/// Whom rules are applied to.
#[derive(Clone, Copy, Debug)]
pub struct Subject<'a> {
    /// Its id.
    pub terminal: &'a str,
    /// The user name, if a login has proven it.
    pub user: Option<&'a str>,
    /// As registered.
    pub labels: &'a Labels,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Piece<'a> {
    Text(&'a str),
    Terminal,
    User,
    Alias,
    Tag(&'a str),
}

/// Reads a rule.
pub fn parse(text: &str) -> Result<TopicRule, String> {
    let (verb, rest) = text.trim().split_once(char::is_whitespace).ok_or(FORM)?;
    let (action, filter) = rest.trim_start().split_once(char::is_whitespace).ok_or(FORM)?;
    let allows = match verb {
        "allow" => true,
        "deny" => false,
        _ => return Err(FORM.to_owned()),
    };
    new(allows, self::action(action).ok_or(FORM)?, filter.trim_start())
}

/// The action of this name.
pub fn action(name: &str) -> Option<TopicAction> {
    [TopicAction::Publish, TopicAction::Subscribe, TopicAction::All].into_iter().find(|it| word(*it) == name)
}

/// A rule, if the filter can be that of one.
pub fn new(allows: bool, action: TopicAction, filter: &str) -> Result<TopicRule, String> {
    let mut sample = String::new();
    for level in filter.split('/') {
        for piece in pieces(level) {
            sample += if let Piece::Text(text) = piece? { text } else { "x" };
        }
        sample.push('/');
    }
    sample.pop();
    match validate_filter(&sample).map_err(|error| error.to_string())? {
        Filter::Plain(_) => Ok(TopicRule { allows, action, filter: filter.to_owned() }),
        Filter::Shared { .. } => Err("name the filter without $share/NAME/".to_owned()),
    }
}

/// As [`parse`] reads it.
pub fn text(rule: &TopicRule) -> String {
    format!("{} {} {}", if rule.allows { "allow" } else { "deny" }, word(rule.action), rule.filter)
}

/// Whether what they mean depends on alias or tags.
pub fn need_labels(rules: &[TopicRule]) -> bool {
    rules.iter().any(|rule| rule.filter.contains("{alias}") || rule.filter.contains("{tag:"))
}

/// The filter of a rule for one terminal. A value that is missing, or would mean something in a filter, never widens what
/// the terminal may do: a rule that allows is left out, and one that denies holds for any value.
pub(super) fn expand(rule: &TopicRule, subject: &Subject<'_>) -> Option<String> {
    let mut levels = Vec::new();
    for level in rule.filter.split('/') {
        match expand_level(level, subject, levels.is_empty()) {
            Some(level) => levels.push(level),
            None if rule.allows => return None,
            None => levels.push("+".to_owned()),
        }
    }
    Some(levels.join("/"))
}

fn expand_level(level: &str, subject: &Subject<'_>, is_first: bool) -> Option<String> {
    let mut expanded = String::new();
    for piece in pieces(level) {
        let value = match piece.ok()? {
            Piece::Text(text) => {
                expanded += text;
                continue;
            }
            Piece::Terminal => subject.terminal,
            Piece::User => subject.user?,
            Piece::Alias => subject.labels.alias.as_deref()?,
            Piece::Tag(key) => &subject.labels.tags.iter().find(|(other, _)| other == key)?.1,
        };
        let is_reserved = is_first && expanded.is_empty() && value.starts_with('$');
        if value.is_empty() || value.contains(['+', '#', '/']) || is_reserved {
            return None;
        }
        expanded += value;
    }
    Some(expanded)
}

fn pieces(mut level: &str) -> impl Iterator<Item = Result<Piece<'_>, String>> {
    std::iter::from_fn(move || {
        let Some(inside) = level.strip_prefix('{') else {
            let (text, rest) = level.split_at(level.find('{').unwrap_or(level.len()));
            level = rest;
            return (!text.is_empty()).then_some(Ok(Piece::Text(text)));
        };
        let Some((name, rest)) = inside.split_once('}') else {
            level = "";
            return Some(Err(format!("a placeholder is not closed within its level: {PLACEHOLDERS}")));
        };
        level = rest;
        Some(match (name, name.strip_prefix("tag:")) {
            ("terminal", _) => Ok(Piece::Terminal),
            ("user", _) => Ok(Piece::User),
            ("alias", _) => Ok(Piece::Alias),
            (_, Some(key)) => check_tag_key(key).map(|()| Piece::Tag(key)).map_err(|error| error.to_string()),
            _ => Err(format!("{{{name}}} is no placeholder: {PLACEHOLDERS}")),
        })
    })
}

fn word(action: TopicAction) -> &'static str {
    match action {
        TopicAction::Publish => "publish",
        TopicAction::Subscribe => "subscribe",
        TopicAction::All => "all",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn expanded(rule: &str, terminal: &str) -> Option<String> {
        let labels = Labels { tags: vec![("site".into(), "{alias}".into())], alias: Some("ada".into()) };
        expand(&parse(rule).unwrap(), &Subject { terminal, user: None, labels: &labels })
    }

    #[test]
    fn a_rule_reads_as_it_is_printed() {
        for rule in
            ["allow publish a/{terminal}/#", "deny all with space/+", "allow subscribe {tag:k}-{alias}"]
        {
            assert_eq!(text(&parse(rule).unwrap()), rule);
        }
        assert_eq!(parse(" allow\t all  a "), parse("allow all a"));
    }

    #[test]
    fn what_is_no_rule_is_refused_with_a_reason() {
        for (rule, said) in [
            ("allow a/b", "a rule is"),
            ("permit all a", "a rule is"),
            ("allow read a", "a rule is"),
            ("allow all a/#/b", "'#'"),
            ("allow all {terminal}+", "'+'"),
            ("allow all {clientid}", "{clientid} is no placeholder"),
            ("allow all {tag:a/b}", "not closed"),
            ("allow all {tag:}", "empty"),
            ("allow all $share/g/a", "without $share"),
        ] {
            assert!(parse(rule).unwrap_err().contains(said), "{rule}: {:?}", parse(rule));
        }
    }

    #[test]
    fn values_are_put_in_once() {
        assert_eq!(expanded("allow all {tag:site}/{alias}/d-{terminal}", "tv").unwrap(), "{alias}/ada/d-tv");
    }

    #[test]
    fn a_value_that_is_missing_or_special_never_widens_anything() {
        for terminal in ["+", "#", "a/b", "$SYS"] {
            assert_eq!(expanded("allow all {terminal}/#", terminal), None);
            assert_eq!(expanded("deny all {terminal}/x", terminal).unwrap(), "+/x");
        }
        assert_eq!(expanded("allow all a/{user}", "tv"), None);
        assert_eq!(expanded("deny all a/b-{tag:none}/c", "tv").unwrap(), "a/+/c");
    }
}
