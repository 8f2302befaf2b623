//! Checks the wakes and inboxes of a run with people: they give a push only to the user whom it is for.

use cluster_proto::{PushId, TerminalNo, wake::WakeChange};
use tables::{Applied, Tables};

use super::{People, pushes::Accepted};
use crate::{
    message,
    oracle::{
        Oracle,
        violation::{Checked, ensure},
    },
};

impl People {
    pub(in crate::oracle) fn has(&self, push: PushId) -> bool {
        self.pushes.values().any(|it| it.id == push)
    }

    fn get(&mut self, push: PushId) -> Option<&mut Accepted> {
        self.pushes.values_mut().find(|it| it.id == push)
    }

    /// Checks a push that is about to leave for the terminal's present address or inbox.
    pub(in crate::oracle) fn check_user(&self, push: PushId, terminal: usize) -> Checked {
        let Some(accepted) = self.pushes.values().find(|it| it.id == push) else { return Ok(()) };
        let present = self.histories[terminal].current();
        let is_for_user = accepted
            .recipients
            .get(&terminal)
            .is_some_and(|it| it.person.changes_of_user == present.changes_of_user);
        ensure(is_for_user, "sign-out", || {
            format!("push {push} is not for the present user of {}", message::name(terminal))
        })
    }

    /// A push service has taken the message for a terminal, or the inbox has returned it.
    pub(in crate::oracle) fn exposed(&mut self, push: PushId, terminal: usize) -> Checked {
        let recipient = self.get(push).and_then(|it| it.recipients.get_mut(&terminal));
        let recipient = recipient.filter(|it| it.is_claimed && !it.is_excluded);
        ensure(recipient.map(|it| it.is_exposed = true).is_some(), "status", || {
            format!("push {push} left for {} without a claim, or counts as unsent", message::name(terminal))
        })
    }
}

impl Oracle {
    /// Returns whether the push is for people. The terminal's report then counts as its acknowledgement.
    pub(in crate::oracle) fn reporting_personal(&mut self, terminal: usize, push: PushId) -> bool {
        let Some(accepted) = self.people.get(push) else { return false };
        self.ledger.acknowledged.insert((accepted.key, terminal));
        true
    }

    pub(super) fn follow_personal_wake(
        &mut self,
        tables: &Tables,
        change: &WakeChange,
        result: &Applied,
    ) -> Checked {
        match (change, result) {
            (WakeChange::Claim { job, .. }, Applied::Claimed(claimed)) => {
                claimed.iter().try_for_each(|no| self.claim_personal(tables, *job, no))
            }
            (WakeChange::Fetch(access, _), Applied::Fetched(waves)) => {
                waves.iter().try_for_each(|wave| self.claim_personal(tables, *wave, access.no))
            }
            (WakeChange::Report(access, report), Applied::Reported { .. }) => {
                let Some(terminal) = self.terminal_of(access.no) else { return Ok(()) };
                let pushes = self.people.pushes.values_mut();
                for push in pushes.filter(|it| self.waves.names(&report.opened, it.id)) {
                    push.recipients.entry(terminal).and_modify(|it| it.has_opened = true);
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn claim_personal(&mut self, tables: &Tables, wave: PushId, no: TerminalNo) -> Checked {
        let push = tables.app_and_own_id(wave).map_or(wave, |(_, push)| push);
        let terminal = self.terminal_of(no).expect("only registered terminals are woken");
        self.people.check_user(push, terminal)?;
        let has_opted_out = self.people.histories[terminal].current().is_opted_out;
        let Some(accepted) = self.people.get(push) else { return Ok(()) };
        let is_new = accepted
            .recipients
            .get_mut(&terminal)
            .is_some_and(|it| !std::mem::replace(&mut it.is_claimed, true));
        ensure(!(is_new && has_opted_out && accepted.has_category()), "opt-out", || {
            format!("push {push} was claimed for {} after its opt-out", message::name(terminal))
        })
    }
}
