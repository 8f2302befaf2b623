//! The inbound and outbound topic aliases of one connection (MQTT 5, section 3.3.2.3.4).

use super::{action::Alias, reason::Reason};

/// The most outbound aliases, whatever the terminal allows. This bounds a connection's memory and its linear search.
pub(super) const GIVEN_MAX: u16 = 16;
/// A topic up to this length gets no alias, because the property would be at least as long.
const TOPIC_LEN_SHORT: usize = 3;

/// The aliases of both directions. A session allocates this only when it first uses an alias.
#[derive(Clone, Debug, Default)]
pub(super) struct Aliases {
    /// The topics of the terminal's aliases, indexed by alias minus 1.
    taken: Vec<Option<Box<str>>>,
    /// The topics of the edge's aliases, indexed by alias minus 1. They are never reassigned.
    given: Vec<Box<str>>,
}

impl Aliases {
    /// Returns the topic of an inbound PUBLISH with an alias. A non-empty `topic` sets the alias.
    pub(super) fn take(&mut self, alias: u16, topic: String, maximum: u16) -> Result<String, Reason> {
        if alias == 0 || alias > maximum {
            // [MQTT-3.3.2-8], [MQTT-3.3.2-9].
            return Err(Reason::TOPIC_ALIAS_INVALID);
        }
        let place = usize::from(alias) - 1;
        if topic.is_empty() {
            let known = self.taken.get(place).and_then(Option::as_deref);
            return known.map(str::to_owned).ok_or(Reason::PROTOCOL_ERROR);
        }
        if self.taken.len() <= place {
            self.taken.resize(place + 1, None);
        }
        self.taken[place] = Some(topic.as_str().into());
        Ok(topic)
    }

    /// Returns the alias that `topic` has or would get, up to `maximum`.
    fn find(&self, topic: &str, maximum: u16) -> Option<Alias> {
        if let Some(place) = self.given.iter().position(|given| **given == *topic) {
            return Some(Alias { number: place as u16 + 1, known: true });
        }
        let number = self.given.len() as u16 + 1;
        (number <= maximum && topic.len() > TOPIC_LEN_SHORT).then_some(Alias { number, known: false })
    }
}

/// Returns the alias that a PUBLISH on `topic` would carry. A new alias is not stored until [`give`] is called.
#[inline]
pub(super) fn find(aliases: Option<&Aliases>, topic: &str, maximum: u16) -> Option<Alias> {
    if maximum == 0 { None } else { find_among(aliases, topic, maximum) }
}

fn find_among(aliases: Option<&Aliases>, topic: &str, maximum: u16) -> Option<Alias> {
    match aliases {
        Some(aliases) => aliases.find(topic, maximum),
        None => Aliases::default().find(topic, maximum),
    }
}

#[inline]
pub(super) fn give(aliases: &mut Option<Box<Aliases>>, alias: Option<Alias>, topic: &str) {
    if alias.is_some_and(|alias| !alias.known) {
        aliases.get_or_insert_default().given.push(topic.into());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_alias_stands_for_the_topic_it_came_with_last() {
        let mut aliases = Aliases::default();
        let topic = |text: &str| text.to_owned();
        assert_eq!(aliases.take(2, String::new(), 2), Err(Reason::PROTOCOL_ERROR));
        assert_eq!(aliases.take(2, topic("a"), 2), Ok(topic("a")));
        assert_eq!(aliases.take(2, String::new(), 2), Ok(topic("a")));
        assert_eq!(aliases.take(2, topic("b"), 2), Ok(topic("b")));
        assert_eq!(aliases.take(2, String::new(), 2), Ok(topic("b")));
        for alias in [0, 3] {
            assert_eq!(aliases.take(alias, topic("a"), 2), Err(Reason::TOPIC_ALIAS_INVALID));
        }
    }

    #[test]
    fn the_first_topics_get_an_alias_and_no_more_than_allowed() {
        let mut aliases = None;
        let mut send = |topic: &str| {
            let alias = find(aliases.as_deref(), topic, 2);
            give(&mut aliases, alias, topic);
            alias.map(|alias| (alias.number, alias.known))
        };
        assert_eq!(send("news"), Some((1, false)));
        assert_eq!(send("news"), Some((1, true)));
        assert_eq!(send("weather"), Some((2, false)));
        assert_eq!(send("traffic"), None);
        assert_eq!(send("weather"), Some((2, true)));
        assert_eq!(find(None, "news", 0), None);
    }
}
