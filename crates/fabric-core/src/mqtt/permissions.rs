//! Decides which topics a terminal may publish and subscribe to.

use cluster_proto::{
    TerminalId,
    login::{TopicAction, TopicRule},
};

use super::rules::{self, Subject};
use crate::subscriptions::filter;

/// The topics that a terminal may publish and subscribe to. If its credential lists filters for an action,
/// those decide. Otherwise the ACL rules do.
///
/// In the credential's filters, `{terminal}` is replaced by the terminal id. An id that contains `+` or `#`
/// would widen such a filter, and one with `/` would shift its levels. For such an id, the filters that
/// contain `{terminal}` are omitted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Permissions(Option<Box<Restrictions>>);

/// The filters and rules behind `Permissions`, allocated only if they differ from [`UNRESTRICTED`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Restrictions {
    /// The credential's filters, or `None` if the rules decide. Likewise for `subscribe`.
    publish: Option<Box<[Box<str>]>>,
    subscribe: Option<Box<[Box<str>]>>,
    /// The expanded rules, or `None` if no rules are set or the credential's filters decide both actions.
    rules: Option<Box<[TopicRule]>>,
    /// Whether `$SYS` may be read regardless of the rules.
    reads_sys: bool,
}

static UNRESTRICTED: Restrictions =
    Restrictions { publish: None, subscribe: None, rules: None, reads_sys: false };

const TERMINAL: &str = "{terminal}";

impl Permissions {
    /// Returns permissions for everything but `$SYS`.
    pub fn everything() -> Self {
        Self::default()
    }

    /// Creates permissions from a credential's claims. Invalid filters permit nothing.
    pub fn new(terminal: &TerminalId, publish: Option<&[String]>, subscribe: Option<&[String]>) -> Self {
        Self::of(Restrictions {
            publish: publish.map(|filters| expand(terminal, filters)),
            subscribe: subscribe.map(|filters| expand(terminal, filters)),
            ..Restrictions::default()
        })
    }

    /// Like `everything`, but also permits subscribing to `$SYS`.
    pub fn reading_sys() -> Self {
        Self::of(Restrictions { reads_sys: true, ..Restrictions::default() })
    }

    fn of(restrictions: Restrictions) -> Self {
        Self((restrictions != UNRESTRICTED).then(|| Box::new(restrictions)))
    }

    #[inline]
    fn get(&self) -> &Restrictions {
        self.0.as_deref().unwrap_or(&UNRESTRICTED)
    }

    /// Returns whether rules decide about publishing, subscribing or both.
    pub fn follows_rules(&self) -> bool {
        self.get().publish.is_none() || self.get().subscribe.is_none()
    }

    pub fn publishes_by_rules(&self) -> bool {
        self.get().publish.is_none()
    }

    /// Replaces the rules. The first matching rule decides; if there are rules and none matches, access is denied.
    pub fn set_rules<'a>(&mut self, all: impl IntoIterator<Item = &'a TopicRule>, subject: &Subject<'_>) {
        let mut all = all.into_iter().peekable();
        let expand = |rule: &'a TopicRule| {
            rules::expand(rule, subject).into_iter().map(move |filter| TopicRule { filter, ..*rule })
        };
        let rules = (all.peek().is_some() && self.follows_rules()).then(|| all.flat_map(expand).collect());
        *self = Self::of(Restrictions { rules, ..self.0.take().map(|before| *before).unwrap_or_default() });
    }

    /// Returns the rules as expanded for this terminal, if there are any.
    pub fn rules(&self) -> Option<&[TopicRule]> {
        self.get().rules.as_deref()
    }

    /// Returns whether the first matching rule allows the topic or filter `wanted`. An allow rule matches
    /// only if it covers all of `wanted`. A deny rule matches if it overlaps `wanted` at all. Without rules,
    /// everything but `$SYS` is allowed.
    fn is_allowed(&self, action: TopicAction, wanted: &str) -> bool {
        let Some(rules) = &self.get().rules else { return !filter::is_sys_topic(wanted) };
        let matches = |rule: &&TopicRule| match rule.allows {
            true => filter::covers(&rule.filter, wanted),
            false => filter::overlaps(&rule.filter, wanted),
        };
        let mut rules = rules.iter().filter(|rule| rule.action == action || rule.action == TopicAction::All);
        rules.find(matches).is_some_and(|rule| rule.allows)
    }

    /// Returns whether the terminal may publish to a valid topic.
    #[inline]
    pub fn may_publish(&self, topic: &str) -> bool {
        match &self.get().publish {
            None => {
                !filter::is_sys_topic(topic)
                    && (self.get().rules.is_none() || self.is_allowed(TopicAction::Publish, topic))
            }
            Some(filters) => filters.iter().any(|allowed| filter::matches(topic, allowed)),
        }
    }

    /// Returns whether the terminal may receive a message on `topic`. Its subscription may predate these permissions.
    #[inline]
    pub fn may_receive(&self, topic: &str) -> bool {
        (self.get().subscribe.is_none() && self.get().rules.is_none()) || self.may_subscribe(topic)
    }

    /// Returns whether the terminal may subscribe to a valid filter, given without any `$share/NAME/` prefix.
    /// All of the filter must be permitted.
    pub fn may_subscribe(&self, wanted: &str) -> bool {
        match &self.get().subscribe {
            None if self.get().reads_sys && filter::is_sys_topic(wanted) => true,
            None => self.is_allowed(TopicAction::Subscribe, wanted),
            Some(filters) => filters.iter().any(|allowed| filter::covers(allowed, wanted)),
        }
    }
}

fn expand(terminal: &TerminalId, filters: &[String]) -> Box<[Box<str>]> {
    let safe = !terminal.as_str().contains(['+', '#', '/']);
    filters
        .iter()
        .filter(|filter| safe || !filter.contains(TERMINAL))
        .map(|filter| filter.replace(TERMINAL, terminal.as_str()))
        .filter(|filter| filter::validate_filter(filter).is_ok())
        .map(String::into_boxed_str)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn permissions(terminal: &str, filters: &[&str]) -> Permissions {
        let filters: Vec<String> = filters.iter().map(|f| (*f).to_owned()).collect();
        Permissions::new(&TerminalId::new(terminal).unwrap(), Some(&filters), Some(&filters))
    }

    fn ruled(mut permissions: Permissions, lines: &[&str]) -> Permissions {
        let all: Vec<_> = lines.iter().map(|line| rules::parse(line).unwrap()).collect();
        permissions
            .set_rules(&all, &Subject { terminal: "tv-1", user: None, attributes: &Default::default() });
        permissions
    }

    #[test]
    fn the_first_rule_that_matches_decides_and_without_one_it_is_refused() {
        let lines = ["allow all d/{terminal}/#", "deny all d/+/secret", "allow subscribe d/#"];
        let may = ruled(Permissions::everything(), &lines);
        assert!(may.may_publish("d/tv-1/secret") && may.may_subscribe("d/+/state"));
        assert!(
            !may.may_publish("d/tv-2/state")
                && !may.may_subscribe("d/tv-2/secret")
                && !may.may_subscribe("e")
        );
    }

    #[test]
    fn no_wildcard_reaches_what_a_rule_denies() {
        let may = ruled(Permissions::everything(), &["deny subscribe a/secret/#", "allow all #"]);
        for wanted in ["#", "a/#", "+/+", "+/secret/x", "a/secret"] {
            assert!(!may.may_subscribe(wanted), "{wanted}");
        }
        assert!(may.may_subscribe("+") && may.may_subscribe("b/#") && may.may_publish("a/secret"));
    }

    #[test]
    fn rules_of_which_none_applies_allow_nothing() {
        assert!(!ruled(Permissions::everything(), &["allow all {alias}/#"]).may_publish("a"));
    }

    #[test]
    fn a_credential_that_names_filters_goes_before_the_rules() {
        let own = Permissions::new(&TerminalId::new("tv-1").unwrap(), Some(&["a".to_owned()]), None);
        let may = ruled(own, &["allow all b"]);
        assert!(
            may.may_publish("a")
                && !may.may_publish("b")
                && may.may_subscribe("b")
                && !may.may_subscribe("a")
        );
    }

    #[test]
    fn a_terminal_stays_below_its_own_id() {
        let own = permissions("tv-1", &["devices/{terminal}/#"]);
        assert!(own.may_publish("devices/tv-1/state") && own.may_subscribe("devices/tv-1/+"));
        assert!(!own.may_publish("devices/tv-2/state") && !own.may_subscribe("devices/+/state"));
    }

    #[test]
    fn an_id_with_wildcards_does_not_widen_its_filters() {
        for id in ["+", "#", "a/b"] {
            let own = permissions(id, &["devices/{terminal}/#", "news"]);
            assert!(!own.may_publish("devices/a/b/c") && own.may_publish("news"), "{id}");
        }
    }

    #[test]
    fn without_filters_everything_but_sys_topics_is_allowed() {
        let all = Permissions::everything();
        assert!(all.may_publish("a/b") && all.may_subscribe("#") && all.may_publish("$own/x"));
        for sys in ["$SYS/#", "$SYS", "$SYS/+/x"] {
            assert!(!all.may_subscribe(sys), "{sys}");
        }
        assert!(!all.may_publish("$SYS/x"));
    }
}
