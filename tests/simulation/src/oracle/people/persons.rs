//! Follows who uses each terminal, and with which settings, from the commands in the log.

use cluster_proto::profile::Profile;

use crate::{
    message,
    plan::people::{LANGUAGES, MINUTE, ZONES},
    scheduler::Micros,
};

#[derive(Clone, Debug, Default)]
pub(super) struct Person {
    pub(super) user: Option<String>,
    pub(super) changes_of_user: u32,
    /// This user's credentials are issued after this time.
    pub(super) revoked_until: u64,
    pub(super) profile: Profile,
    pub(super) is_opted_out: bool,
    /// Whether the steps of an opt-in may be unfinished. Its call returns only after them.
    pub(super) is_opting_in: bool,
}

impl Person {
    /// Returns an index into [`ZONES`].
    pub(super) fn zone(&self) -> usize {
        let zone = self.profile.time_zone.as_deref().unwrap_or("UTC");
        ZONES.iter().position(|(name, _)| *name == zone).expect("a zone of the plan")
    }

    pub(super) fn text(&self) -> &'static str {
        let language = self.profile.language.as_deref();
        LANGUAGES.into_iter().find(|(name, _)| language == Some(*name)).map_or("", |(_, text)| text)
    }

    pub(super) fn is_quiet_at(&self, at: Micros) -> bool {
        let (_, start) = ZONES[self.zone()];
        let minute = start + (at / MINUTE) as u16;
        self.profile.quiet_hours.is_some_and(|hours| (hours.from_minute..hours.to_minute).contains(&minute))
    }
}

/// Every state of one terminal, with the time at which it began.
#[derive(Debug)]
pub(super) struct History(Vec<(Micros, Person)>);

impl History {
    pub(super) fn new(terminal: usize) -> Self {
        Self(vec![(0, Person { user: Some(message::alias(terminal)), ..Person::default() })])
    }

    pub(super) fn current(&self) -> &Person {
        &self.0.last().expect("the first state stays").1
    }

    pub(super) fn change(&mut self, now: Micros, change: impl FnOnce(&mut Person)) {
        let mut person = self.current().clone();
        change(&mut person);
        self.0.push((now, person));
    }

    /// Returns whether the terminal was in its quiet hours for all of `from..=to`.
    pub(super) fn was_quiet(&self, from: Micros, to: Micros) -> bool {
        (from / MINUTE..=to / MINUTE).all(|minute| {
            let start = minute * MINUTE;
            !self.ever(from.max(start), to.min(start + MINUTE - 1), |it| !it.is_quiet_at(start))
        })
    }

    /// Returns whether a claim held at any time in `from..=to`.
    pub(super) fn ever(&self, from: Micros, to: Micros, claim: impl Fn(&Person) -> bool) -> bool {
        let first = self.0.partition_point(|(at, _)| *at < from).saturating_sub(1);
        self.0[first..].iter().any(|(at, person)| *at <= to && claim(person))
    }
}
