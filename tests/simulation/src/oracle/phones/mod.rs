//! Checks wakes, inboxes and fallbacks, with one [`Record`] for each terminal of each push of the back-end.

mod addresses;
mod delivery;
mod fallback;
mod log;
mod wakes;

use std::{collections::BTreeMap, time::Duration};

use cluster_proto::{
    Message, PushId, TerminalNo,
    link::{After, InboxCall, InboxCaller, InboxPage, InboxRefusal, InboxReply, InboxRequest},
    wake::AddressRow,
};
use control::machine::{InboxPlan, PendingReply};
use tables::HandOver;
use wake::Verdict;

use self::{
    addresses::Addresses,
    delivery::{Delivery, Judged, require},
    fallback::Fallback,
    wakes::{Attempt, Wakes},
};
use super::{
    Oracle,
    violation::{Checked, Violation},
    waves::Waves,
};
use crate::{
    coverage::Branch,
    message::{self, Key},
    plan::operation::Manner,
    scheduler::{Micros, wall_ms},
    trace::brief,
};

#[derive(Debug, Default)]
pub(super) struct Phones {
    pub(super) records: BTreeMap<(PushId, usize), Record>,
    addresses: Addresses,
    /// The last push before each terminal's latest logout, and the logout's entry.
    logged_out_after: BTreeMap<TerminalNo, (PushId, u64)>,
    /// Both as of the last entry.
    term: u64,
    last_push: PushId,
}

#[derive(Debug)]
pub(super) struct Record {
    id: PushId,
    terminal: usize,
    no: TerminalNo,
    key: Key,
    first_entry: u64,
    manner: Manner,
    is_in_inbox: bool,
    /// The log has allowed a wake or the inbox to give it out.
    pub(super) is_claimed: bool,
    /// When the terminal first reported it to the inbox as delivered.
    pub(super) reported_at: Option<Micros>,
    delivery: Delivery,
    wakes: Option<Wakes>,
    fallback: Option<Fallback>,
}

impl Record {
    pub(super) fn is_sent_natively(&self) -> bool {
        self.delivery.is_sent_natively
    }

    fn judge(&mut self, check: &'static str, rule: impl FnOnce(&mut Self) -> Judged) -> Checked {
        rule(self).map_err(|what| Violation { check, text: self.describe(&what) })
    }

    fn describe(&self, what: &str) -> String {
        format!("push {} for {} {what}: {}", self.id, message::name(self.terminal), brief(self))
    }

    fn wakes(&mut self) -> Result<&mut Wakes, &'static str> {
        self.wakes.as_mut().ok_or("must not wake")
    }

    fn claim(&mut self, now_ms: u64) -> Judged {
        self.is_claimed = true;
        require(self.is_in_inbox, "is only for MQTT")?;
        self.delivery.check_claim(now_ms)
    }

    fn awaits_hand_over(&self) -> bool {
        self.no.is_registered()
            && self.fallback.as_ref().is_some_and(|it| it.awaits_hand_over(&self.delivery))
    }

    fn unfinished(&self) -> Option<&'static str> {
        if self.wakes.as_ref().is_some_and(|it| it.is_due(&self.delivery)) {
            Some("is neither woken nor unwakeable")
        } else if self.awaits_hand_over() {
            Some("is not handed over")
        } else {
            self.fallback.as_ref()?.awaits_post(&self.delivery).then_some("is not posted")
        }
    }
}

impl Phones {
    fn get(&mut self, push: PushId, terminal: usize) -> Result<&mut Record, Violation> {
        self.records.get_mut(&(push, terminal)).ok_or_else(|| Violation {
            check: "I3",
            text: format!("{} is not in the audience of push {push}", message::name(terminal)),
        })
    }

    fn check_page(
        &mut self,
        waves: &Waves,
        now_ms: u64,
        terminal: usize,
        call: &InboxCall,
        page: &InboxPage,
    ) -> Checked {
        let InboxCall::Fetch { after, shown } = call else { return Ok(()) };
        let is_whole = *after == After::default() && page.next.is_none();
        for it in self.records.values_mut().filter(|it| it.terminal == terminal && it.is_in_inbox) {
            let id = it.delivery.release.map_or(it.id, |(wave, _)| waves.shown_as(wave));
            if is_whole {
                it.judge("inbox", |it| {
                    it.delivery.check_listed(now_ms, page.pushes.iter().any(|push| push.id == id))
                })?;
            }
            if shown.contains(&id) {
                it.judge("inbox", |it| it.delivery.check_recalled(page.recalled.contains(&id)))?;
            }
        }
        Ok(())
    }
}

impl Oracle {
    fn judge(
        &mut self,
        check: &'static str,
        push: PushId,
        terminal: usize,
        rule: impl FnOnce(&mut Record) -> Judged,
    ) {
        if !self.people.has(push) {
            self.check(|it| it.phones.get(push, terminal)?.judge(check, rule));
        }
    }

    /// The leader gives a claimed wake to a node.
    pub(crate) fn wake_claimed(&mut self, term: u64, terminal: usize, push: PushId, address: &AddressRow) {
        let is_current = self.phones.addresses.note_used(terminal, &address.address.target, address.version);
        let is_deposed = term < self.phones.term;
        if is_current {
            self.check(|it| it.people.check_user(push, terminal));
        }
        self.judge("wakes", push, terminal, |_| {
            require(is_current || is_deposed, "was sent to an address that the terminal does not have")
        });
    }

    pub(crate) fn wake_sent(
        &mut self,
        now: Micros,
        term: u64,
        (terminal, push): (usize, PushId),
        (address, account): (&AddressRow, u64),
        (verdict, responds_after): (Verdict, Micros),
    ) {
        let (sent_at_ms, responded_at_ms) = (wall_ms(now), wall_ms(now + responds_after));
        let (versions, is_native) = ((address.version, account), address.address.is_native());
        let mut last_term = None;
        self.judge("wakes", push, terminal, |it| {
            require(!is_native || it.wakes()?.suits_native, "cannot be shown by a native address")?;
            last_term = it.wakes()?.attempts.last().map(|last| last.term);
            it.wakes()?.attempt(Attempt { term, versions, is_native, sent_at_ms, verdict, responded_at_ms })
        });
        if let Some(last) = last_term {
            self.coverage.reach(if last == term { Branch::WakeRetried } else { Branch::WakeInherited });
        }
    }

    pub(crate) fn wake_taken_back(&mut self, terminal: usize, push: PushId, is_sent: bool) {
        self.coverage.reach(Branch::WakeTakenBack);
        self.judge("wakes", push, terminal, |_| require(!is_sent, "was sent, but counts as not sent"));
    }

    /// To the leader, this attempt has an unknown outcome, whether or not it was made and whatever the service said.
    pub(crate) fn wake_lost(
        &mut self,
        now: Micros,
        term: u64,
        (terminal, push): (usize, PushId),
        used: cluster_proto::wake::Attempt,
        is_sent: bool,
    ) {
        if is_sent {
            self.coverage.reach(Branch::WakeLostWithNode);
        }
        let (versions, now_ms) = ((used.address, used.account), wall_ms(now));
        let verdict = Verdict::Unknown(Duration::ZERO);
        let lost = Attempt {
            term,
            versions,
            is_native: false,
            sent_at_ms: now_ms,
            verdict,
            responded_at_ms: now_ms,
        };
        self.judge("wakes", push, terminal, |it| {
            let wakes = it.wakes()?;
            match wakes.attempts.iter_mut().rfind(|last| is_sent && last.term == term) {
                Some(last) => *last = lost,
                None => wakes.attempt(lost)?,
            }
            Ok(())
        });
    }

    /// A service has taken a message for a terminal, or the inbox has returned it.
    pub(crate) fn exposed(&mut self, terminal: usize, push: PushId, message: &Message) {
        if self.people.has(push) {
            return self.check(|it| it.people.exposed(push, terminal));
        }
        self.judge("status", push, terminal, |it| {
            require(message::key_of(&message.payload) == Some(it.key), "has the message of another push")?;
            require(it.is_claimed, "was given out without a claim")?;
            it.delivery.is_exposed = true;
            it.delivery.check_state()
        });
    }

    pub(crate) fn inbox_planned(
        &mut self,
        now_ms: u64,
        terminal: usize,
        request: &InboxRequest,
        plan: &InboxPlan,
    ) {
        let InboxCaller::Secret(access) = request.caller else { return };
        let is_refused = matches!(plan, InboxPlan::Reply(InboxReply::Refused(InboxRefusal::Unauthorized)));
        match (self.phones.addresses.is_valid(terminal, access.secret_hash), is_refused) {
            (true, true) => {
                self.fail("inbox", format!("the valid secret of {} was refused", message::name(terminal)))
            }
            (false, false) => {
                self.fail("inbox", format!("a void secret of {} was accepted", message::name(terminal)))
            }
            (false, true) => self.coverage.reach(Branch::SecretVoided),
            (true, false) => {}
        }
        if let InboxPlan::Reply(InboxReply::Page(page)) | InboxPlan::Commit(_, PendingReply::Page(page)) =
            plan
        {
            self.check(|it| it.phones.check_page(&it.waves, now_ms, terminal, &request.call, page));
            for listed in &page.pushes {
                let push = self.identify(listed.id, listed.wave);
                self.check(|it| it.people.check_user(push, terminal));
            }
        }
    }

    /// A terminal sends a report of deliveries, which counts as their acknowledgement (I2).
    pub(crate) fn reporting(&mut self, now: Micros, terminal: usize, ids: &[PushId]) {
        self.check(|it| {
            for id in ids {
                let push = it.waves.push_of(*id);
                if it.reporting_personal(terminal, push) {
                    continue;
                }
                let record = it.phones.get(push, terminal)?;
                record.reported_at.get_or_insert(now);
                it.ledger.acknowledged.insert((record.key, terminal));
            }
            Ok(())
        });
    }

    pub(crate) fn report_confirmed(&mut self, terminal: usize, ids: &[PushId]) {
        for id in ids {
            let push = self.waves.push_of(*id);
            self.judge("inbox", push, terminal, |it| it.delivery.check_reported());
        }
    }

    pub(crate) fn posted(&mut self, term: u64, item: &HandOver) {
        let (is_deposed, mut is_repeated) = (term < self.phones.term, false);
        if item.terminal.is_none() || self.people.has(item.push) {
            return self.check(|it| it.people.posted((term, is_deposed), item, &mut it.coverage));
        }
        let terminal = item.terminal.as_ref().and_then(message::index_of).expect("a terminal of this run");
        self.judge("fallback", item.push, terminal, |it| {
            let fallback = it.fallback.as_mut().ok_or("has no fallback")?;
            is_repeated = !fallback.posted_in.is_empty();
            fallback.post(&it.delivery, term, is_deposed)
        });
        if is_repeated {
            self.coverage.reach(Branch::PostRepeated);
        }
    }

    /// Returns a wake, hand-over or post that is still to come, if there is one.
    pub(crate) fn owed_to_phones(&self) -> Option<String> {
        self.phones.records.values().find_map(|it| Some(it.describe(it.unfinished()?)))
    }
}
