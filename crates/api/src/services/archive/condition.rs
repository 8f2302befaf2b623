//! Parses and evaluates the state filter of a search for pushes, such as `expired`, `pending=0` or `dropped>1%`.

use std::{cmp::Ordering, str::FromStr};

use cluster_proto::{AppReceipt, State};
use tables::Counts;

const NAMES: [&str; 9] =
    ["pending", "delivered", "sent", "expired", "cancelled", "collapsed", "dropped", "displayed", "opened"];
/// The longer signs first.
const RELATIONS: [(&str, &[Ordering]); 5] = [
    ("<=", &[Ordering::Less, Ordering::Equal]),
    (">=", &[Ordering::Greater, Ordering::Equal]),
    ("<", &[Ordering::Less]),
    (">", &[Ordering::Greater]),
    ("=", &[Ordering::Equal]),
];

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Condition {
    pub(super) name: &'static str,
    /// Absent: anybody is in that state.
    pub(super) bound: Option<(&'static [Ordering], Bound)>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Bound {
    Terminals(u64),
    /// Of the audience, in millionths.
    Share(u64),
}

impl FromStr for Condition {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (name, rest) = text.split_at(text.find(['<', '>', '=']).unwrap_or(text.len()));
        let name = NAMES.into_iter().find(|known| known.eq_ignore_ascii_case(name.trim()));
        let name =
            name.ok_or_else(|| format!("must begin with one of {}, as in dropped>1%", NAMES.join(", ")))?;
        let Some((holds, number)) =
            RELATIONS.iter().find_map(|(sign, holds)| Some((*holds, rest.strip_prefix(sign)?)))
        else {
            return Ok(Self { name, bound: None });
        };
        let bound = match number.trim().strip_suffix('%') {
            Some(percent) => {
                let percent = percent.trim().parse().ok().filter(|it| (0.0..=100.0).contains(it));
                percent.map(|percent: f64| Bound::Share((percent * 1e4).round() as u64))
            }
            None => number.trim().parse().ok().map(Bound::Terminals),
        };
        let bound = bound
            .ok_or("must end with a whole number, or with a share from 0% to 100%, as in dropped>0.5%")?;
        Ok(Self { name, bound: Some((holds, bound)) })
    }
}

impl Condition {
    /// Whether it can be asked of one terminal.
    pub(super) fn is_a_state(&self) -> bool {
        self.bound.is_none() && AppReceipt::ALL.iter().all(|what| what.name() != self.name)
    }

    /// `terminal`: the state of the one that is asked about.
    pub(super) fn holds(&self, counts: &Counts, terminal: Option<State>) -> bool {
        if let Some(state) = terminal.filter(|_| self.is_a_state()) {
            return state.name() == self.name;
        }
        let states = counts.by_state.iter().map(|(state, count)| (state.name(), *count));
        let reported = AppReceipt::ALL.into_iter().map(AppReceipt::name).zip(counts.reported);
        let count: u64 =
            states.chain(reported).filter(|(name, _)| *name == self.name).map(|(_, count)| count).sum();
        match self.bound {
            None => count > 0,
            Some((holds, Bound::Terminals(bound))) => holds.contains(&count.cmp(&bound)),
            // Of nobody there is no share.
            Some((holds, Bound::Share(share))) => {
                counts.audience > 0 && holds.contains(&(count * 1_000_000).cmp(&(share * counts.audience)))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use cluster_proto::DropReason;

    use super::*;

    #[test]
    fn numbers_and_shares_are_compared_exactly_and_all_reasons_count_as_dropped() {
        let [offline, refused] = [DropReason::Offline, DropReason::Refused].map(State::Dropped);
        let by_state = vec![(State::Pending, 0), (State::Delivered, 990), (offline, 7), (refused, 3)];
        let counts = Counts { audience: 1_000, by_state, reported: [0, 5] };
        let holds = |text: &str| text.parse::<Condition>().expect(text).holds(&counts, None);
        for text in ["dropped", "dropped>=1%", "Dropped > 0.99 %", "dropped=10", "pending=0", "opened<1%"] {
            assert!(holds(text), "{text}");
        }
        for text in ["dropped>1%", "pending", "displayed", "delivered<=989"] {
            assert!(!holds(text), "{text}");
        }
        assert!(!"dropped".parse::<Condition>().expect("a state").holds(&counts, Some(State::Delivered)));
    }

    #[test]
    fn what_is_no_condition_is_refused() {
        for text in [
            "lost",
            "dropped>",
            "dropped>101%",
            "dropped>1,5%",
            "dropped>NaN%",
            "dropped>-1",
            "dropped=>1",
            ">1",
        ] {
            assert!(text.parse::<Condition>().is_err(), "{text}");
        }
    }
}
