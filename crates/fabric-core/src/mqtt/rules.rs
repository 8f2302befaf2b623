//! Parses and formats ACL rules such as `allow publish devices/{terminal}/#`, and expands their placeholders for a
//! terminal.

use cluster_proto::{
    audience::check_tag_key,
    login::{TopicAction, TopicRule},
    rows::Attributes,
};

use crate::subscriptions::{Filter, filter::validate_filter};

const FORM: &str =
    "a rule must be `allow` or `deny`, then `publish`, `subscribe` or `all`, then a topic filter";
const PLACEHOLDERS: &str = "the placeholders are {terminal}, {user}, {alias} and {tag:KEY}";

/// The terminal for which rules are expanded.
#[derive(Clone, Copy, Debug)]
pub struct Subject<'a> {
    pub terminal: &'a str,
    /// The user name, if a login step has authenticated it.
    pub user: Option<&'a str>,
    pub attributes: &'a Attributes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Piece<'a> {
    Text(&'a str),
    Terminal,
    User,
    Alias,
    Tag(&'a str),
}

pub fn parse(text: &str) -> Result<TopicRule, String> {
    let (verb, rest) = text.trim().split_once(char::is_whitespace).ok_or(FORM)?;
    let (action, filter) = rest.trim_start().split_once(char::is_whitespace).ok_or(FORM)?;
    let allows = match verb {
        "allow" => true,
        "deny" => false,
        _ => return Err(FORM.to_owned()),
    };
    if filter.contains("{{") {
        return Err(format!("write a placeholder with single braces: {PLACEHOLDERS}"));
    }
    new(allows, self::action(action).ok_or(FORM)?, filter.trim_start())
}

pub fn action(name: &str) -> Option<TopicAction> {
    [TopicAction::Publish, TopicAction::Subscribe, TopicAction::All].into_iter().find(|it| word(*it) == name)
}

pub fn new(allows: bool, action: TopicAction, filter: &str) -> Result<TopicRule, String> {
    let mut sample = String::new();
    for level in filter.split('/') {
        if matches!(level, "%c" | "%u") {
            return Err(format!("{level} is not a valid placeholder: {PLACEHOLDERS}"));
        }
        for piece in pieces(level) {
            sample += if let Piece::Text(text) = piece? { text } else { "x" };
        }
        sample.push('/');
    }
    sample.pop();
    match validate_filter(&sample).map_err(|error| error.to_string())? {
        Filter::Plain(_) => Ok(TopicRule { allows, action, filter: filter.to_owned() }),
        Filter::Shared { .. } => {
            Err("an ACL rule cannot name a shared subscription: write the filter without $share/NAME/"
                .to_owned())
        }
    }
}

/// Escapes `filter` for [`new`], so that no part of it is a placeholder. [`parse`] refuses the escaped braces, so a
/// rule that is written as text cannot contain them.
pub fn literal(filter: &str) -> String {
    filter.replace('{', "{{")
}

/// Formats a rule in the syntax of [`parse`].
pub fn text(rule: &TopicRule) -> String {
    format!("{} {} {}", if rule.allows { "allow" } else { "deny" }, word(rule.action), rule.filter)
}

pub fn need_attributes(rules: &[TopicRule]) -> bool {
    rules.iter().any(|rule| rule.filter.contains("{alias}") || rule.filter.contains("{tag:"))
}

/// Replaces the placeholders of a rule with one terminal's values, and returns the resulting filters. If a
/// tag has several values, each yields its own filter. Only the first such tag in the rule is expanded like
/// this.
///
/// A value is unusable if it is missing or empty, if it has a special meaning in filters, or if it belongs to a
/// second tag with several values. An unusable value never widens the permissions: an allow rule yields no filter,
/// and a deny rule gets a wildcard at the value's topic level.
pub(super) fn expand(rule: &TopicRule, subject: &Subject<'_>) -> Vec<String> {
    let mut tags = rule.filter.split('/').flat_map(pieces).filter_map(|piece| match piece {
        Ok(Piece::Tag(key)) => Some(key),
        _ => None,
    });
    match tags.find(|key| subject.values(key).count() > 1) {
        Some(key) => {
            subject.values(key).flat_map(|value| filters(rule, subject, Some((key, value)))).collect()
        }
        None => filters(rule, subject, None).collect(),
    }
}

/// Returns the filters of a rule for the `chosen` tag value. A deny rule may yield two if a value at the start
/// of the filter begins with `$`. For the terminal `$SYS`, `{terminal}/x` becomes `+/x`, like any unusable
/// value. Because `+` does not match a leading `$`, the rule also yields `$SYS/x`.
fn filters(
    rule: &TopicRule,
    subject: &Subject<'_>,
    chosen: Chosen<'_>,
) -> impl Iterator<Item = String> + use<> {
    let filter = expand_with(rule, subject, chosen, false);
    let literal = (!rule.allows).then(|| expand_with(rule, subject, chosen, true)).flatten();
    let literal = literal.filter(|literal| Some(literal) != filter.as_ref());
    filter.into_iter().chain(literal)
}

impl<'a> Subject<'a> {
    fn values(&self, key: &str) -> impl Iterator<Item = &'a str> {
        self.attributes.tags.iter().filter(move |(other, _)| other == key).map(|(_, value)| value.as_str())
    }
}

/// The key of a tag with several values, and the value being expanded.
type Chosen<'a> = Option<(&'a str, &'a str)>;

fn expand_with(
    rule: &TopicRule,
    subject: &Subject<'_>,
    chosen: Chosen<'_>,
    takes_dollar: bool,
) -> Option<String> {
    let mut levels = Vec::new();
    for level in rule.filter.split('/') {
        match expand_level(level, subject, chosen, levels.is_empty() && !takes_dollar) {
            Some(level) => levels.push(level),
            None if rule.allows => return None,
            // A value with `/` spans several levels, which `+` would not match.
            None if has_slash(level, subject) => {
                levels.push("#".to_owned());
                break;
            }
            None => levels.push("+".to_owned()),
        }
    }
    Some(levels.join("/"))
}

fn has_slash(level: &str, subject: &Subject<'_>) -> bool {
    pieces(level).flatten().any(|piece| match piece {
        Piece::Text(_) => false,
        Piece::Terminal => subject.terminal.contains('/'),
        Piece::User => subject.user.is_some_and(|user| user.contains('/')),
        Piece::Alias => subject.attributes.alias.iter().any(|alias| alias.contains('/')),
        Piece::Tag(key) => subject.values(key).any(|value| value.contains('/')),
    })
}

fn expand_level(level: &str, subject: &Subject<'_>, chosen: Chosen<'_>, is_first: bool) -> Option<String> {
    let mut expanded = String::new();
    for piece in pieces(level) {
        let value = match piece.ok()? {
            Piece::Text(text) => {
                expanded += text;
                continue;
            }
            Piece::Terminal => subject.terminal,
            Piece::User => subject.user?,
            Piece::Alias => subject.attributes.alias.as_deref()?,
            Piece::Tag(key) => match chosen {
                Some((of, value)) if of == key => value,
                _ => subject.values(key).next().filter(|_| subject.values(key).count() == 1)?,
            },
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
        if let Some(rest) = level.strip_prefix("{{") {
            level = rest;
            return Some(Ok(Piece::Text("{")));
        }
        let Some(inside) = level.strip_prefix('{') else {
            let (text, rest) = level.split_at(level.find('{').unwrap_or(level.len()));
            level = rest;
            return (!text.is_empty()).then_some(Ok(Piece::Text(text)));
        };
        let Some((name, rest)) = inside.split_once('}') else {
            level = "";
            return Some(Err(format!("a placeholder is not closed within its topic level: {PLACEHOLDERS}")));
        };
        level = rest;
        Some(match (name, name.strip_prefix("tag:")) {
            ("terminal", _) => Ok(Piece::Terminal),
            ("user", _) => Ok(Piece::User),
            ("alias", _) => Ok(Piece::Alias),
            (_, Some(key)) => check_tag_key(key).map(|()| Piece::Tag(key)).map_err(|error| error.to_string()),
            _ => Err(format!("{{{name}}} is not a valid placeholder: {PLACEHOLDERS}")),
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
        let attributes =
            Attributes { tags: vec![("site".into(), "{alias}".into())], alias: Some("ada".into()) };
        expand(&parse(rule).unwrap(), &Subject { terminal, user: None, attributes: &attributes }).pop()
    }

    #[test]
    fn a_denial_holds_for_an_id_of_several_levels() {
        assert_eq!(expanded("deny all x/{terminal}/k", "a/b").as_deref(), Some("x/#"));
    }

    #[test]
    fn a_rule_holds_for_each_value_of_a_tag() {
        let tags = [("room", "1"), ("room", "2"), ("site", "a"), ("site", "b")];
        let attributes =
            Attributes { tags: tags.map(|(key, value)| (key.into(), value.into())).into(), alias: None };
        let all = |rule| {
            expand(&parse(rule).unwrap(), &Subject { terminal: "t", user: None, attributes: &attributes })
        };
        assert_eq!(all("allow all {tag:site}/to-{tag:site}"), ["a/to-a", "b/to-b"]);
        assert_eq!(all("deny all {tag:site}/{tag:room}"), ["a/+", "b/+"]);
        assert!(all("allow all {tag:site}/{tag:room}").is_empty());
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
    fn an_invalid_rule_is_refused_with_a_reason() {
        for (rule, said) in [
            ("allow a/b", "a rule must be"),
            ("permit all a", "a rule must be"),
            ("allow read a", "a rule must be"),
            ("allow all a/#/b", "'#'"),
            ("allow all {terminal}+", "'+'"),
            ("allow all {clientid}", "{clientid} is not a valid placeholder"),
            ("deny all d/%c/keys", "%c is not a valid placeholder"),
            ("allow all {tag:a/b}", "not closed"),
            ("allow all {tag:}", "empty"),
            ("allow all $share/g/a", "without $share"),
        ] {
            assert!(parse(rule).unwrap_err().contains(said), "{rule}: {:?}", parse(rule));
        }
    }

    #[test]
    fn placeholders_inside_values_are_not_expanded() {
        assert_eq!(expanded("allow all {tag:site}/{alias}/d-{terminal}", "tv").unwrap(), "{alias}/ada/d-tv");
    }

    #[test]
    fn a_value_that_is_missing_or_special_never_widens_anything() {
        for terminal in ["+", "#", "a/b", "$SYS"] {
            assert_eq!(expanded("allow all {terminal}/#", terminal), None);
            let subject = Subject { terminal, user: None, attributes: &Attributes::default() };
            let denied: &[&str] = match terminal {
                "a/b" => &["#"],
                "$SYS" => &["+/x", "$SYS/x"],
                _ => &["+/x"],
            };
            assert_eq!(expand(&parse("deny all {terminal}/x").unwrap(), &subject), denied);
        }
        assert_eq!(expanded("allow all a/{user}", "tv"), None);
        assert_eq!(expanded("deny all a/b-{tag:none}/c", "tv").unwrap(), "a/+/c");
    }

    #[test]
    fn a_literal_filter_has_no_placeholders_and_cannot_be_written_as_text() {
        let rule = new(true, TopicAction::All, &literal("a/{terminal}")).unwrap();
        let subject = Subject { terminal: "tv", user: None, attributes: &Attributes::default() };
        assert_eq!(expand(&rule, &subject), ["a/{terminal}"]);
        assert!(parse("deny all a/{{terminal}}").unwrap_err().contains("single braces"));
    }
}
