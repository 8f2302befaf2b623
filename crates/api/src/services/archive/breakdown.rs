//! Breaks the delivery states of a push down by tag, and finds the tags that stand out among the terminals that lack
//! it.
//!
//! Candidate tags come from a sample of the push's terminals, so an app may have any number of tags. The candidates are
//! then counted exactly.

use std::collections::BTreeMap;

use cluster_grpc::admin;
use cluster_proto::{AppId, Audience, PushId, State, TerminalSet};
use tables::Tables;

use crate::services::pushes::spread;

/// Terminals looked at, of those who lack the push and of the others.
const SAMPLE_LEN: usize = 1_000;
const TAGS_MAX: usize = 32;
/// A tag stands out if its share among those who lack the push exceeds that among the others by this,
const EXCESS_MIN: f64 = 0.15;
/// and by so many standard errors: in a small audience, some tag always does by chance.
const ERRORS_MIN: f64 = 3.0;

type Tag = (String, String);

/// How many of two groups: those who lack the push, and the others.
#[derive(Clone, Copy, Debug, Default)]
struct Split {
    lacking: u64,
    others: u64,
}

impl Split {
    fn all(self) -> u64 {
        self.lacking + self.others
    }

    fn excess(self, of: Self) -> f64 {
        self.lacking as f64 / of.lacking.max(1) as f64 - self.others as f64 / of.others.max(1) as f64
    }

    fn stands_out(self, of: Self) -> bool {
        let share = self.all() as f64 / of.all() as f64;
        let error = (share * (1.0 - share) * (1.0 / of.lacking as f64 + 1.0 / of.others as f64)).sqrt();
        of.others > 0 && self.excess(of) >= EXCESS_MIN.max(ERRORS_MIN * error)
    }
}

pub(super) fn of(
    tables: &Tables,
    app: AppId,
    push: PushId,
    release: Option<admin::ReleaseStatus>,
) -> admin::BreakdownResponse {
    let by_state = states(tables, push);
    let mut lacking = TerminalSet::new();
    let mut others = TerminalSet::new();
    let waking =
        tables.app_and_own_id(push).map(|(_, id)| id).filter(|id| tables.wake_status(*id).options.is_some());
    for (state, set) in &by_state {
        *(if has_it(*state, waking.is_some()) { &mut others } else { &mut lacking }) |= set;
    }
    // A native address never acknowledges.
    let native = waking.map(|id| tables.sent_natively(id)).unwrap_or_default();
    others |= &native;
    lacking -= &native;
    let whole = Split { lacking: lacking.len(), others: others.len() };
    let count = |(key, value): Tag| {
        let tag = Audience::Tag { key: key.clone(), value: value.clone() };
        let tagged = tables.resolve(&tag, app, "", None, 0).unwrap_or_default();
        let split =
            Split { lacking: tagged.intersection_len(&lacking), others: tagged.intersection_len(&others) };
        let mut states = std::collections::HashMap::<String, u64>::new();
        for (state, set) in &by_state {
            *states.entry(state.name().to_owned()).or_default() += tagged.intersection_len(set);
        }
        states.retain(|_, count| *count > 0);
        let audience = split.all();
        let lacking = split.lacking;
        let stands_out = split.stands_out(whole);
        (
            if stands_out { split.excess(whole) } else { 0.0 },
            admin::TagStates { key, value, audience, lacking, states, stands_out },
        )
    };
    let mut tags: Vec<_> = candidates(tables, &lacking, &others).into_iter().map(count).collect();
    tags.sort_by(|one, other| other.0.total_cmp(&one.0).then(other.1.audience.cmp(&one.1.audience)));
    let tags: Vec<_> = tags.into_iter().map(|(_, tag)| tag).collect();
    admin::BreakdownResponse {
        audience: whole.all(),
        lacking: whole.lacking,
        words: words(whole, &tags, release),
        tags,
    }
}

/// A push that wakes expects an acknowledgement, so `sent` means that none came.
fn has_it(state: State, wakes: bool) -> bool {
    state == State::Delivered || (state == State::Sent && !wakes)
}

/// Terminals move on while the sets are read: each counts where it was seen last.
fn states(tables: &Tables, push: PushId) -> Vec<(State, TerminalSet)> {
    let pending = tables.targets(push, State::Pending).unwrap_or_default();
    let counts = tables.counts(push).map(|counts| counts.by_state).unwrap_or_default();
    let is_read = |state: &State| counts.iter().any(|(of, count)| of == state && *count > 0);
    let rest = State::ALL.into_iter().filter(|state| ![State::Pending, State::Delivered].contains(state));
    let mut sets = vec![(State::Pending, pending)];
    for state in rest.filter(is_read).chain([State::Delivered]) {
        let set = tables.targets(push, state).unwrap_or_default();
        sets.iter_mut().for_each(|(_, earlier)| *earlier -= &set);
        sets.push((state, set));
    }
    sets
}

/// Half of them are those that differ most, the rest the most common.
fn candidates(tables: &Tables, lacking: &TerminalSet, others: &TerminalSet) -> Vec<Tag> {
    let tags_of =
        |set| spread(set, SAMPLE_LEN).filter_map(|no| tables.terminal_by_no(no)).flat_map(|it| it.tags);
    let mut seen = BTreeMap::<Tag, Split>::new();
    tags_of(lacking).for_each(|tag| seen.entry(tag).or_default().lacking += 1);
    tags_of(others).for_each(|tag| seen.entry(tag).or_default().others += 1);
    let [lacking, others] = [lacking, others].map(|set| set.len().min(SAMPLE_LEN as u64));
    let sampled = Split { lacking, others };
    // A tag that each has for itself, such as a serial number, tells nothing.
    let is_few = seen.len() <= TAGS_MAX;
    let mut seen: Vec<_> = seen.into_iter().filter(|(_, split)| is_few || split.all() > 1).collect();
    seen.sort_by(|one, other| other.1.excess(sampled).total_cmp(&one.1.excess(sampled)));
    let differing = seen
        .iter()
        .take(TAGS_MAX / 2)
        .take_while(|(_, split)| split.excess(sampled) >= EXCESS_MIN / 2.0)
        .count();
    seen[differing..].sort_by_key(|(_, split)| std::cmp::Reverse(split.all()));
    seen.into_iter().take(TAGS_MAX).map(|(tag, _)| tag).collect()
}

fn words(whole: Split, tags: &[admin::TagStates], release: Option<admin::ReleaseStatus>) -> String {
    use admin::ReleasePhase::{Halted, Released};
    match release
        .filter(|release| ![Halted, Released].contains(&release.phase()))
        .map(|release| release.released)
    {
        None => difference(whole, tags),
        Some(0) => "the push has not been released yet".to_owned(),
        Some(released) => {
            format!(
                "{}; the push has been released to only {} so far",
                difference(whole, tags),
                grouped(released)
            )
        }
    }
}

fn difference(whole: Split, tags: &[admin::TagStates]) -> String {
    let lack = format!("{} lack{} it", grouped(whole.lacking), if whole.lacking == 1 { "s" } else { "" });
    // Never 100 % of not quite all.
    let percent = |part: u64, of: u64| if part == of { 100 } else { ((part * 100 + of / 2) / of).min(99) };
    match tags.first().filter(|tag| tag.stands_out) {
        _ if whole.all() == 0 => "the audience is empty".to_owned(),
        _ if whole.lacking == 0 => "nobody lacks it".to_owned(),
        _ if whole.others == 0 => format!("{lack}; nobody has it"),
        None => format!("{lack}; no tag stands out"),
        Some(admin::TagStates { key, value, audience, lacking, .. }) => format!(
            "{lack}; {} % of them have {key}={value}, and {} % of the others",
            percent(*lacking, whole.lacking),
            percent(audience - lacking, whole.others),
        ),
    }
}

fn grouped(number: u64) -> String {
    match number {
        ..1_000 => number.to_string(),
        _ => format!("{},{:03}", grouped(number / 1_000), number % 1_000),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn split(lacking: u64, others: u64) -> Split {
        Split { lacking, others }
    }

    #[test]
    fn a_tag_stands_out_neither_for_being_common_nor_by_chance() {
        assert!(split(910, 1_200).stands_out(split(1_000, 9_000)));
        assert!(!split(910, 8_100).stands_out(split(1_000, 9_000)), "nearly all have it");
        assert!(!split(2, 1).stands_out(split(2, 3)), "too few");
        assert!(!split(900, 0).stands_out(split(1_000, 0)), "nobody to differ from");
        assert!(!split(0, 5).stands_out(split(0, 9)));
    }

    #[test]
    fn a_terminal_that_never_answered_its_wake_lacks_the_push() {
        assert_eq!([false, true].map(|wakes| has_it(State::Sent, wakes)), [true, false]);
    }

    #[test]
    fn the_sentence_names_the_most_telling_tag() {
        let (key, value) = ("fw".to_owned(), "1.2".to_owned());
        let tag = admin::TagStates {
            key,
            value,
            audience: 38_585,
            lacking: 28_585,
            stands_out: true,
            ..Default::default()
        };
        assert_eq!(
            words(split(31_412, 1_000_000), &[tag], None),
            "31,412 lack it; 91 % of them have fw=1.2, and 1 % of the others"
        );
        assert_eq!(words(split(1, 1_002), &[], None), "1 lacks it; no tag stands out");
        let held = |released| {
            Some(admin::ReleaseStatus {
                phase: admin::ReleasePhase::Held.into(),
                released,
                ..Default::default()
            })
        };
        assert_eq!(words(split(0, 0), &[], held(0)), "the push has not been released yet");
        assert_eq!(
            words(split(8, 2), &[], held(5)),
            "8 lack it; no tag stands out; the push has been released to only 5 so far"
        );
    }
}
