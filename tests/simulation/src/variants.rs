//! Varies how a push is requested without changing who must receive it, so that the oracle needs no resolver of audiences.
//!
//! The key chooses the variant, so shrinking a plan keeps it.

use cluster_proto::{
    AppReceipt, Audience, Level, PushId, Sample,
    campaign::{PushLabel, PushLabels, Who},
    command::AcceptOption,
    compare::{Comparison, Relation},
};

use crate::message::{BURST_MAX, Key, SAVED, TAG};

/// Returns an audience that selects the same terminals. `recent` is a push that it may refer to.
pub(crate) fn audience(key: Key, plain: Audience, recent: Option<(PushId, Key)>, level: Level) -> Audience {
    let not = |audience| Audience::Not(Box::new(audience));
    let splitter = match (&plain, operation(key) % 8, recent) {
        (Audience::Topic, ..) => return plain,
        (Audience::Online, 0..4, _) => return not(Audience::Offline),
        (Audience::Terminals(ids), 0, _) if level >= Level::V0_2 => return Audience::Known(ids.clone()),
        (Audience::Tag { .. } | Audience::All, 0, _) => {
            Audience::Sample(Sample::new(0, 5_000).expect("half of the buckets"))
        }
        (Audience::Tag { .. } | Audience::All, 1, Some((push, _))) => Audience::Pending(push),
        (Audience::Tag { .. } | Audience::All, 2, Some((push, _))) => Audience::Delivered(push),
        (Audience::Tag { .. } | Audience::All, 3, _) => Audience::Seen(1),
        _ if level < Level::V0_2 => return plain,
        (Audience::Tag { .. } | Audience::All, _, Some((_, recent))) if is_labelled(recent) => {
            Audience::Campaign(Box::new(label()), Who::Delivered)
        }
        (Audience::Tag { .. } | Audience::All, 4, Some((push, _))) => {
            Audience::Reported(push, AppReceipt::Opened)
        }
        (Audience::Tag { .. }, 5, _) => {
            let (key, bound) = (TAG.to_owned(), "1".to_owned());
            return Audience::Compared(Comparison { key, relation: Relation::Below, bound });
        }
        (Audience::Tag { .. }, 6, _) => return Audience::Saved(SAVED.to_owned()),
        _ => return plain,
    };
    let halves = [splitter.clone(), not(splitter)];
    Audience::Or(halves.map(|half| Audience::And(vec![plain.clone(), half])).to_vec())
}

/// Returns an option that has no effect on delivery, because nobody has opted out.
pub(crate) fn option(key: Key, level: Level) -> Option<AcceptOption> {
    match operation(key) % 7 {
        _ if level < Level::V0_2 => None,
        0 => Some(AcceptOption::IgnoreOptOut),
        _ => is_labelled(key).then(|| AcceptOption::Labels(PushLabels(vec![label()]))),
    }
}

/// Returns whether the pushes of an operation are sent in one call.
pub(crate) fn is_batched(key: Key) -> bool {
    !operation(key).is_multiple_of(3)
}

pub(crate) fn is_labelled(key: Key) -> bool {
    operation(key) % 7 == 1
}

pub(crate) fn label() -> PushLabel {
    PushLabel { key: "campaign".to_owned(), value: "sale".to_owned() }
}

fn operation(key: Key) -> u64 {
    key.0 / (10 * BURST_MAX)
}
