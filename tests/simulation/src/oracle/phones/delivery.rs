//! What the log says about one push for one terminal. The checks of this directory judge by it.

use cluster_proto::{DropReason, PushId, State};

/// The error completes a sentence whose subject is the push for the terminal.
pub(super) type Judged = Result<(), String>;

pub(super) fn require(holds: bool, otherwise: &str) -> Judged {
    if holds { Ok(()) } else { Err(otherwise.to_owned()) }
}

/// Times are log times.
#[derive(Clone, Copy, Debug)]
pub(super) struct Delivery {
    pub(super) state: State,
    /// When the push was accepted, or the time of its schedule.
    pub(super) begins_at_ms: u64,
    pub(super) expires_at_ms: u64,
    /// The terminal's wave, and when it was released.
    pub(super) release: Option<(PushId, u64)>,
    pub(super) is_recalled: bool,
    /// Its stages halted below level 9, where a push that settles before its recall is never recalled.
    pub(super) may_miss_recall: bool,
    /// Its user has logged out since the audience was resolved.
    pub(super) is_logged_out: bool,
    /// A newer push with its collapse key was released to the terminal after it.
    pub(super) is_replaced: bool,
    /// It has stages, which may halt, or the terminal is in the audience of a newer push with its collapse key.
    pub(super) may_be_withdrawn: bool,
    pub(super) is_sent_natively: bool,
    pub(super) is_displayed: bool,
    pub(super) is_opened: bool,
    pub(super) is_purged: bool,
    /// A service has taken the message, or the inbox has returned it.
    pub(super) is_exposed: bool,
}

impl Delivery {
    pub(super) fn new(begins_at_ms: u64, expires_at_ms: u64) -> Self {
        Self {
            state: State::Pending,
            begins_at_ms,
            expires_at_ms,
            release: None,
            is_recalled: false,
            may_miss_recall: false,
            is_logged_out: false,
            is_replaced: false,
            may_be_withdrawn: false,
            is_sent_natively: false,
            is_displayed: false,
            is_opened: false,
            is_purged: false,
            is_exposed: false,
        }
    }

    /// Returns a delivery that was released at 1 s and expires at 9 s.
    #[cfg(test)]
    pub(super) fn released() -> Self {
        Self { release: Some((PushId(1), 1_000)), ..Self::new(1_000, 9_000) }
    }

    pub(super) fn is_over_quota(&self) -> bool {
        self.state == State::Dropped(DropReason::OverQuota)
    }

    pub(super) fn is_owed(&self, now_ms: u64) -> bool {
        self.state == State::Pending
            && self.release.is_some()
            && !self.is_recalled
            && now_ms < self.expires_at_ms
    }

    /// The log has allowed a wake or the inbox to give out the push.
    pub(super) fn check_claim(&self, now_ms: u64) -> Judged {
        require(self.is_owed(now_ms), "was claimed although it is not owed")
    }

    /// The other states promise that the terminal never gets the push.
    pub(super) fn check_state(&self) -> Judged {
        let may_arrive = matches!(self.state, State::Pending | State::Sent | State::Delivered);
        require(
            may_arrive || !self.is_exposed,
            "counts as never sent, but a wake or the inbox has carried it",
        )
    }

    /// The terminal has fetched its whole inbox.
    pub(super) fn check_listed(&self, now_ms: u64, is_listed: bool) -> Judged {
        require(is_listed || self.may_be_withdrawn || !self.is_owed(now_ms), "is missing from the inbox")
    }

    /// The terminal has asked its inbox whether the push is recalled.
    pub(super) fn check_recalled(&self, is_listed: bool) -> Judged {
        require(self.is_recalled || !is_listed, "is wrongly listed as recalled")?;
        require(is_listed || self.is_purged || !self.is_recalled, "is not listed as recalled")
    }

    /// The inbox has confirmed the report of the delivery.
    pub(super) fn check_reported(&self) -> Judged {
        require(self.state == State::Delivered || self.is_purged, "is not delivered after its report")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_claim_before_the_release_or_after_the_end_of_a_push_is_found() {
        let owed = Delivery::released();
        assert!(owed.check_claim(8_999).is_ok() && owed.check_claim(9_000).is_err());
        for other in [
            Delivery { release: None, ..owed },
            Delivery { is_recalled: true, ..owed },
            Delivery { state: State::Delivered, ..owed },
        ] {
            assert!(other.check_claim(2_000).is_err(), "{other:?}");
        }
    }

    #[test]
    fn a_state_that_denies_a_message_that_has_left_is_found() {
        let check = |state, is_exposed| Delivery { state, is_exposed, ..Delivery::released() }.check_state();
        for state in
            [State::Cancelled, State::Expired, State::Collapsed, State::Dropped(DropReason::LoggedOut)]
        {
            assert!(check(state, false).is_ok() && check(state, true).is_err(), "{state:?}");
        }
        assert!(check(State::Sent, true).is_ok());
    }

    #[test]
    fn an_inbox_that_loses_a_push_a_recall_or_a_report_is_found() {
        let owed = Delivery::released();
        let recalled = Delivery { is_recalled: true, ..owed };
        assert!(owed.check_listed(2_000, false).is_err() && recalled.check_listed(2_000, false).is_ok());
        assert!(recalled.check_recalled(false).is_err() && recalled.check_recalled(true).is_ok());
        assert!(owed.check_recalled(true).is_err());
        assert!(owed.check_reported().is_err());
    }
}
