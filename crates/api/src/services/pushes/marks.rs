//! Reports the results of wakes and fallbacks in statuses, lists and explanations.

use cluster_grpc::admin;
use cluster_proto::{
    PushId, TerminalSet,
    enough::Enough,
    fallback::FallbackRow,
    wake::{Mark, Unwakeable, WakePushRow},
};
use tables::Tables;

/// How many terminals of one push have each mark.
pub(in crate::services) struct Counts {
    wake: WakePushRow,
    fallback: Option<FallbackRow>,
    is_fallback_held: bool,
    enough: Option<Enough>,
}

impl Counts {
    pub(in crate::services) fn of(tables: &Tables, push: PushId) -> Self {
        let fallback = fallback(tables, push);
        let is_fallback_held = fallback.is_some() && tables.is_fallback_held(push);
        Self { wake: tables.wake_status(push), fallback, is_fallback_held, enough: tables.enough(push) }
    }

    pub(in crate::services) fn add_to(&self, status: &mut admin::StatusResponse) {
        if self.wake.options.is_some() {
            count_wakes(status, &self.wake.counts);
        }
        if let Some(enough) = self.enough {
            status.set_enough(super::enough::to_proto(enough));
        }
        if let Some(row) = self.fallback {
            let sums = status.fallback.get_or_insert_default();
            sums.handed_over += row.handed_over;
            sums.waiting |= row.open_deadlines > 0;
            sums.held |= self.is_fallback_held;
        }
    }
}

/// Returns a push's fallback. The deadlines of a recalled push or a discarded fallback stay queued, but have no effect.
pub(super) fn fallback(tables: &Tables, push: PushId) -> Option<FallbackRow> {
    let row = tables.fallback(push)?;
    let has_ended = tables.is_recalled(push) || tables.is_fallback_discarded(push);
    Some(if has_ended { FallbackRow { open_deadlines: 0, ..row } } else { row })
}

pub(in crate::services) fn count_wakes(status: &mut admin::StatusResponse, counts: &[(Mark, u64)]) {
    let sums = status.wake.get_or_insert_default();
    for (mark, count) in counts {
        match mark {
            Mark::Woken => sums.woken += count,
            Mark::Unwakeable(reason) => {
                sums.unwakeable += count;
                *sums.unwakeable_by_reason.entry(reason.name().to_owned()).or_default() += count;
            }
        }
    }
}

/// Returns the terminals with any of these marks. A wave's id stands for its whole push.
pub(super) fn terminals(tables: &Tables, push: PushId, marks: &[Mark]) -> TerminalSet {
    let whole = tables.app_and_own_id(push).map_or(push, |(_, whole)| whole);
    marks.iter().fold(TerminalSet::new(), |all, mark| all | &tables.wake_marked(whole, *mark))
}

pub(super) fn to_proto(mark: Mark) -> admin::WakeMark {
    let (mark, reason) = mark.names();
    admin::WakeMark { mark: mark.to_owned(), reason: reason.unwrap_or_default().to_owned() }
}

pub(super) fn words(mark: Mark) -> String {
    let Mark::Unwakeable(reason) = mark else {
        return "woken: its push service accepted the wake".to_owned();
    };
    let cause = match reason {
        Unwakeable::NoAddress => "it had no wake address",
        Unwakeable::NoService => "the app had no account at the push service of its address",
        Unwakeable::AddressGone => "its push service no longer knew its address, which was removed",
        Unwakeable::AddressRejected => "its push service rejected its address for the app's account",
        Unwakeable::AddressForbidden => {
            "its address leads to a network that wake.allow_networks does not list"
        }
        Unwakeable::MessageRejected => {
            "its push service rejected the message, or its native address cannot show it"
        }
        Unwakeable::OverQuota => "the vendor's quota was used up",
        Unwakeable::NoResponse => "its push service confirmed none of several attempts",
        Unwakeable::OptedOut => "it opted out while the wake was waiting",
    };
    format!("unwakeable ({}): {cause}", reason.name())
}
