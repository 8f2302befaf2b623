//! Checks that a terminal is handed over exactly if it lacks a push at its deadline, and that the webhook is told.

use cluster_proto::{
    DropReason, State,
    fallback::{FallbackOptions, Proof, Reached},
};

use super::delivery::{Delivery, Judged, require};

#[derive(Debug)]
pub(super) struct Fallback {
    options: FallbackOptions,
    is_handed_over: bool,
    /// The terms whose leaders have posted it.
    pub(super) posted_in: Vec<u64>,
}

impl Fallback {
    pub(super) fn new(options: FallbackOptions) -> Self {
        Self { options, is_handed_over: false, posted_in: Vec::new() }
    }

    /// `delivery` is as it was before the entry.
    pub(super) fn hand_over(&mut self, delivery: &Delivery, now_ms: u64) -> Judged {
        require(!std::mem::replace(&mut self.is_handed_over, true), "was handed over twice")?;
        // A terminal over its quota is in no wave.
        let without_wave = delivery.is_over_quota().then_some(delivery.begins_at_ms);
        let released_at_ms = without_wave.or(delivery.release.map(|(_, at_ms)| at_ms));
        let is_due = released_at_ms.is_some_and(|at_ms| at_ms + self.options.after_ms <= now_ms);
        require(is_due, "was handed over before its deadline")?;
        require(self.is_needed(delivery), "was handed over without need")
    }

    /// A deposed leader does not know of later receipts, recalls and logouts.
    pub(super) fn post(&mut self, delivery: &Delivery, term: u64, is_deposed: bool) -> Judged {
        require(self.is_handed_over, "was posted, but not handed over")?;
        require(is_deposed || self.is_wanted(delivery), "was posted after a receipt, recall or logout")?;
        require(!self.posted_in.contains(&term), "was posted twice by one leader")?;
        self.posted_in.push(term);
        Ok(())
    }

    /// Returns whether the terminal must still be handed over, if nothing changes until its deadline.
    pub(super) fn awaits_hand_over(&self, delivery: &Delivery) -> bool {
        !self.is_handed_over
            && delivery.release.is_some()
            && !delivery.may_be_withdrawn
            && self.is_needed(delivery)
    }

    pub(super) fn awaits_post(&self, delivery: &Delivery) -> bool {
        self.is_handed_over
            && self.posted_in.is_empty()
            && !delivery.may_miss_recall
            && self.is_wanted(delivery)
    }

    fn is_needed(&self, delivery: &Delivery) -> bool {
        let has_ended = matches!(
            delivery.state,
            State::Cancelled
                | State::Collapsed
                | State::Dropped(DropReason::LoggedOut | DropReason::LeftAudience)
        );
        self.is_wanted(delivery) && !has_ended && !delivery.is_replaced
    }

    fn is_wanted(&self, delivery: &Delivery) -> bool {
        let Reached { proof, counts_native } = self.options.unless.reached();
        let is_reached = delivery.is_opened
            || (delivery.is_displayed && proof != Proof::Opened)
            || (delivery.state == State::Delivered && proof == Proof::Delivered)
            || (delivery.is_sent_natively && counts_native);
        !(is_reached || delivery.is_recalled || delivery.is_logged_out)
    }
}

#[cfg(test)]
mod tests {
    use cluster_proto::fallback::Unless;

    use super::*;

    fn fallback(unless: Unless) -> Fallback {
        Fallback::new(FallbackOptions { after_ms: 1_000, unless })
    }

    #[test]
    fn exactly_those_who_lack_the_push_must_and_may_be_handed_over() {
        let pending = Delivery::released();
        let delivered = Delivery { state: State::Delivered, ..pending };
        for (delivery, unless, expected) in [
            (pending, Unless::Delivered, true),
            (Delivery { state: State::Sent, ..pending }, Unless::Delivered, true),
            (Delivery { state: State::Expired, ..pending }, Unless::Delivered, true),
            (delivered, Unless::Opened, true),
            (delivered, Unless::Delivered, false),
            (Delivery { is_opened: true, ..delivered }, Unless::Opened, false),
            (Delivery { is_recalled: true, ..pending }, Unless::Delivered, false),
            (Delivery { is_logged_out: true, ..pending }, Unless::Delivered, false),
            (Delivery { is_replaced: true, ..pending }, Unless::Delivered, false),
            (Delivery { release: None, ..pending }, Unless::Delivered, false),
        ] {
            assert_eq!(fallback(unless).awaits_hand_over(&delivery), expected, "{delivery:?}");
            assert_eq!(fallback(unless).hand_over(&delivery, 2_000).is_ok(), expected, "{delivery:?}");
        }
    }

    #[test]
    fn an_early_or_second_hand_over_is_found() {
        let (delivery, mut once) = (Delivery::released(), fallback(Unless::Delivered));
        assert!(fallback(Unless::Delivered).hand_over(&delivery, 1_999).is_err());
        once.hand_over(&delivery, 2_000).unwrap();
        assert!(once.hand_over(&delivery, 2_000).is_err());
    }

    #[test]
    fn an_invented_missing_recalled_or_repeated_post_is_found() {
        let (delivery, mut fallback) = (Delivery::released(), fallback(Unless::Delivered));
        assert!(fallback.post(&delivery, 1, false).is_err());
        fallback.hand_over(&delivery, 2_000).unwrap();
        assert!(fallback.awaits_post(&delivery));
        assert!(fallback.post(&Delivery { is_recalled: true, ..delivery }, 1, false).is_err());
        assert_eq!([1, 1, 2].map(|term| fallback.post(&delivery, term, false).is_ok()), [true, false, true]);
    }
}
