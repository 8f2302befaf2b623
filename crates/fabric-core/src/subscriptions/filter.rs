//! Validates topics and topic filters, and matches one against the other (MQTT 5, section 4.7).

use cluster_proto::limits::{TOPIC_LEN_MAX, TOPIC_LEVELS_MAX};
use thiserror::Error;

/// The reason why a topic is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum TopicError {
    /// The topic is empty ([MQTT-4.7.3-1]).
    #[error("topic is empty")]
    Empty,
    /// The topic is longer than [`TOPIC_LEN_MAX`].
    #[error("topic has {0} bytes, the maximum is {TOPIC_LEN_MAX}")]
    TooLong(usize),
    /// The topic has more levels than [`TOPIC_LEVELS_MAX`].
    #[error("topic has {0} levels, the maximum is {TOPIC_LEVELS_MAX}")]
    TooManyLevels(usize),
    /// The topic contains U+0000 ([MQTT-4.7.3-2]).
    #[error("topic has the character U+0000 at byte {0}")]
    Nul(usize),
    /// The topic contains a wildcard ([MQTT-3.3.2-2]).
    #[error("topic has a wildcard at byte {0}; '+' and '#' are allowed only in filters")]
    Wildcard(usize),
}

/// The reason why a filter is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum FilterError {
    /// The filter is empty ([MQTT-4.7.3-1]).
    #[error("filter is empty")]
    Empty,
    /// The filter is longer than [`TOPIC_LEN_MAX`].
    #[error("filter has {0} bytes, the maximum is {TOPIC_LEN_MAX}")]
    TooLong(usize),
    /// The filter has more levels than [`TOPIC_LEVELS_MAX`].
    #[error("filter has {0} levels, the maximum is {TOPIC_LEVELS_MAX}")]
    TooManyLevels(usize),
    /// The filter contains U+0000 ([MQTT-4.7.3-2]).
    #[error("filter has the character U+0000 at byte {0}")]
    Nul(usize),
    /// A `#` is not the whole last level ([MQTT-4.7.1-1]).
    #[error("filter has '#' in the wrong place: it must be the whole last level")]
    MultiLevelWildcard,
    /// A `+` is not a whole level ([MQTT-4.7.1-2]).
    #[error("filter has '+' in the wrong place: it must be a whole level")]
    SingleLevelWildcard,
    /// A shared subscription lacks its name or filter, or has a wildcard in its name ([MQTT-4.8.2-1], [MQTT-4.8.2-2]).
    #[error("shared subscription must have the form $share/name/filter")]
    Share,
}

/// A valid filter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Filter<'a> {
    /// An ordinary subscription.
    Plain(&'a str),
    /// A shared subscription: `$share/{name}/{filter}`.
    Shared {
        /// The share's name.
        name: &'a str,
        /// The topic filter that follows the name.
        filter: &'a str,
    },
}

/// Checks that `topic` is a valid topic name for a message.
pub fn validate_topic(topic: &str) -> Result<(), TopicError> {
    if topic.is_empty() {
        return Err(TopicError::Empty);
    }
    if topic.len() > TOPIC_LEN_MAX {
        return Err(TopicError::TooLong(topic.len()));
    }
    // Most topics are too short for too many levels, and have no byte as low as a wildcard or NUL.
    if topic.len() < TOPIC_LEVELS_MAX && topic.bytes().fold(u8::MAX, u8::min) > b'+' {
        return Ok(());
    }
    let mut levels = 1;
    for (at, byte) in topic.bytes().enumerate() {
        match byte {
            b'/' => levels += 1,
            b'+' | b'#' => return Err(TopicError::Wildcard(at)),
            0 => return Err(TopicError::Nul(at)),
            _ => {}
        }
    }
    if levels > TOPIC_LEVELS_MAX {
        return Err(TopicError::TooManyLevels(levels));
    }
    Ok(())
}

/// Checks that `filter` is a valid topic filter, and splits a shared subscription into its name and filter.
pub fn validate_filter(filter: &str) -> Result<Filter<'_>, FilterError> {
    if filter.is_empty() {
        return Err(FilterError::Empty);
    }
    if filter.len() > TOPIC_LEN_MAX {
        return Err(FilterError::TooLong(filter.len()));
    }
    if let Some(at) = filter.bytes().position(|byte| byte == 0) {
        return Err(FilterError::Nul(at));
    }
    match filter.strip_prefix("$share/").or((filter == "$share").then_some("")) {
        Some(rest) => validate_shared(rest),
        None => validate_levels(filter).map(|()| Filter::Plain(filter)),
    }
}

fn validate_shared(rest: &str) -> Result<Filter<'_>, FilterError> {
    let Some((name, filter)) = rest.split_once('/') else { return Err(FilterError::Share) };
    if name.is_empty() || filter.is_empty() || is_wildcard(name) {
        return Err(FilterError::Share);
    }
    validate_levels(filter).map(|()| Filter::Shared { name, filter })
}

fn validate_levels(filter: &str) -> Result<(), FilterError> {
    let mut levels = 0;
    let mut ended = false;
    for level in filter.split('/') {
        levels += 1;
        if ended || (level.len() > 1 && level.contains('#')) {
            return Err(FilterError::MultiLevelWildcard);
        }
        if level.len() > 1 && level.contains('+') {
            return Err(FilterError::SingleLevelWildcard);
        }
        ended = level == "#";
    }
    if levels > TOPIC_LEVELS_MAX {
        return Err(FilterError::TooManyLevels(levels));
    }
    Ok(())
}

/// Returns whether a valid filter has a wildcard. A filter without one matches only the identical topic.
pub fn is_wildcard(filter: &str) -> bool {
    filter.bytes().any(|byte| byte == b'+' || byte == b'#')
}

/// Returns whether some topic matches both of two valid, plain filters.
pub fn overlaps(one: &str, other: &str) -> bool {
    // [MQTT-4.7.2-1]: a leading wildcard does not match a topic that begins with `$`.
    if one.starts_with('$') != other.starts_with('$') {
        return false;
    }
    let mut ones = one.split('/');
    let mut others = other.split('/');
    loop {
        match (ones.next(), others.next()) {
            (Some("#"), _) | (_, Some("#")) | (None, None) => return true,
            (Some(one), Some(other)) if one == other || one == "+" || other == "+" => {}
            _ => return false,
        }
    }
}

/// Returns whether a topic or plain filter is under `$SYS`, where only the server publishes.
#[inline]
pub fn is_sys_topic(topic: &str) -> bool {
    begins_with_level(topic, "$SYS")
}

/// The first level of the topics that terminals report to, and of recall notices. Nobody can subscribe there.
pub const OWN_LEVEL: &str = "$carillon";

/// Returns whether a topic or plain filter is under `$carillon`.
#[inline]
pub fn is_own_topic(topic: &str) -> bool {
    begins_with_level(topic, OWN_LEVEL)
}

/// Returns whether a topic is under `$share`, where no plain filter can match it.
#[inline]
pub fn is_share_topic(topic: &str) -> bool {
    begins_with_level(topic, "$share")
}

/// Returns whether `level` is the first level of `topic`. This runs for every message, so it reads only the prefix.
#[inline]
fn begins_with_level(topic: &str, level: &str) -> bool {
    topic.strip_prefix(level).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Returns whether a valid topic matches a valid, plain filter. [`super::FilterTree`] is faster for many filters.
pub fn matches(topic: &str, filter: &str) -> bool {
    if hidden_from_leading_wildcard(topic) && filter.starts_with(['+', '#']) {
        return false;
    }
    let mut topic = topic.split('/');
    for level in filter.split('/') {
        match (level, topic.next()) {
            // `#` includes the parent level, so `a/#` matches `a` too (MQTT 5, section 4.7.1.2).
            ("#", _) => return true,
            ("+", Some(_)) => {}
            (level, Some(name)) if level == name => {}
            _ => return false,
        }
    }
    topic.next().is_none()
}

/// Returns whether a topic [matches](matches()) one of these filters.
pub fn matches_any(topic: &str, filters: &[String]) -> bool {
    filters.iter().any(|filter| matches(topic, filter))
}

/// Returns whether every topic that matches `inner` also matches `outer`, so that a permission for `outer` allows
/// subscribing to `inner`. Both must be valid and plain. May return `false` for filters that are equivalent but spelled
/// differently, such as `+/#` and `#`.
pub fn covers(outer: &str, inner: &str) -> bool {
    if hidden_from_leading_wildcard(inner) && outer.starts_with(['+', '#']) {
        return false;
    }
    let mut inner = inner.split('/');
    for level in outer.split('/') {
        match (level, inner.next()) {
            ("#", _) => return true,
            (_, Some("#")) => return false,
            ("+", Some(_)) => {}
            (level, Some(name)) if level == name => {}
            _ => return false,
        }
    }
    inner.next().is_none()
}

/// [MQTT-4.7.2-1]: a filter that begins with a wildcard does not match topics that begin with `$`.
pub(super) fn hidden_from_leading_wildcard(topic: &str) -> bool {
    topic.starts_with('$')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_examples_of_the_specification_match() {
        for (filter, topic) in [
            ("sport/tennis/player1/#", "sport/tennis/player1"),
            ("sport/tennis/player1/#", "sport/tennis/player1/ranking"),
            ("sport/tennis/player1/#", "sport/tennis/player1/score/wimbledon"),
            ("sport/#", "sport"),
            ("#", "sport/x"),
            ("sport/tennis/+", "sport/tennis/player1"),
            ("+/+", "/finance"),
            ("/+", "/finance"),
            ("sport/+", "sport/"),
            ("$SYS/#", "$SYS/monitor/Clients"),
            ("$SYS/monitor/+", "$SYS/monitor/Clients"),
            ("é/+", "é/ü"),
        ] {
            assert!(matches(topic, filter), "{filter} should match {topic}");
        }
    }

    #[test]
    fn the_counterexamples_of_the_specification_do_not_match() {
        for (filter, topic) in [
            ("sport/tennis/+", "sport/tennis/player1/ranking"),
            ("sport/+", "sport"),
            ("+", "/finance"),
            ("#", "$SYS/monitor"),
            ("+/monitor/Clients", "$SYS/monitor/Clients"),
            ("a/b", "a/b/"),
            ("ACCOUNTS", "Accounts"),
        ] {
            assert!(!matches(topic, filter), "{filter} should not match {topic}");
        }
    }

    #[test]
    fn wildcards_stand_for_whole_levels_and_hash_comes_last() {
        for bad in ["sport/tennis#", "sport/tennis/#/ranking", "##", "#/"] {
            assert_eq!(validate_filter(bad), Err(FilterError::MultiLevelWildcard), "{bad}");
        }
        assert_eq!(validate_filter("sport+"), Err(FilterError::SingleLevelWildcard));
        assert_eq!(validate_filter("+/tennis/#"), Ok(Filter::Plain("+/tennis/#")));
        assert_eq!(validate_topic("a/+"), Err(TopicError::Wildcard(2)));
    }

    #[test]
    fn shared_subscriptions_are_recognised() {
        let shared = Filter::Shared { name: "g", filter: "a/+" };
        assert_eq!(validate_filter("$share/g/a/+"), Ok(shared));
        for bad in ["$share", "$share/", "$share/g", "$share/g/", "$share//a", "$share/+/a"] {
            assert_eq!(validate_filter(bad), Err(FilterError::Share), "{bad}");
        }
    }

    #[test]
    fn length_levels_and_nul_are_bounded() {
        let long = "x".repeat(TOPIC_LEN_MAX + 1);
        let deep = "/".repeat(TOPIC_LEVELS_MAX);
        assert_eq!(validate_topic(&long), Err(TopicError::TooLong(TOPIC_LEN_MAX + 1)));
        assert_eq!(validate_filter(&long), Err(FilterError::TooLong(TOPIC_LEN_MAX + 1)));
        assert_eq!(validate_topic(&deep), Err(TopicError::TooManyLevels(TOPIC_LEVELS_MAX + 1)));
        assert_eq!(validate_filter(&deep), Err(FilterError::TooManyLevels(TOPIC_LEVELS_MAX + 1)));
        assert_eq!(validate_topic("a\0"), Err(TopicError::Nul(1)));
        assert_eq!(validate_filter("\0"), Err(FilterError::Nul(0)));
        assert_eq!(validate_topic(""), Err(TopicError::Empty));
        assert_eq!(validate_filter(""), Err(FilterError::Empty));
    }

    #[test]
    fn a_filter_covers_narrower_ones_only() {
        for (outer, inner) in
            [("#", "a/#"), ("a/#", "a"), ("a/+", "a/b"), ("a/+/c", "a/+/c"), ("$x/#", "$x/+")]
        {
            assert!(covers(outer, inner), "{outer} should cover {inner}");
        }
        for (outer, inner) in
            [("a/+", "a/#"), ("a/b", "a/+"), ("#", "$x/a"), ("+/a", "$x/a"), ("a/b", "a/b/c")]
        {
            assert!(!covers(outer, inner), "{outer} should not cover {inner}");
        }
    }
}
