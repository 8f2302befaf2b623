//! Brings the records up to date after each entry, and checks the entry's claims, marks and hand-overs.

use cluster_proto::{
    Level, PushId, Qos, State, TerminalNo,
    command::TerminalChange,
    fallback::FallbackChange,
    wake::{AttemptResult, Form, Mark, Unwakeable, WakeChange},
};
use raft_store::CommandBody;
use tables::{Applied, ReleasePhase, Tables, receipts::ReceiptKind};

use super::{
    Record,
    delivery::{Delivery, require},
    fallback::Fallback,
    wakes::Wakes,
};
use crate::{
    coverage::Branch,
    oracle::{Oracle, violation::Checked},
    plan::operation::{Manner, Target},
};

impl Oracle {
    /// The ledger must have followed the entry. `marks` are its receipts that are not states.
    pub(in crate::oracle) fn follow_phones(
        &mut self,
        tables: &Tables,
        bodies: &[CommandBody],
        results: &[Applied],
        marks: &[(PushId, TerminalNo, ReceiptKind)],
    ) -> Checked {
        let position = tables.applied();
        self.phones.term = position.term;
        // The states within an entry cannot be seen. So what it did must be allowed before it, and what it left undone
        // must be needless after it.
        marks.iter().try_for_each(|mark| self.follow_mark(position.at_ms, *mark))?;
        for (body, result) in bodies.iter().zip(results) {
            self.phones.addresses.follow(&self.clients, &mut self.coverage, body, result);
            self.follow_phone_command(tables, body, result)?;
        }
        self.add_records(tables);
        // Every push and wave takes an id.
        if std::mem::replace(&mut self.phones.last_push, position.last_push) != position.last_push {
            self.follow_releases(tables);
        }
        self.update_records(tables)?;
        let hands_over =
            |body: &CommandBody| matches!(body, CommandBody::Fallback(FallbackChange::HandOver { .. }));
        if bodies.iter().any(hands_over) { self.check_closed_deadlines(tables) } else { Ok(()) }
    }

    fn follow_mark(&mut self, now_ms: u64, (push, no, kind): (PushId, TerminalNo, ReceiptKind)) -> Checked {
        let Some(terminal) = self.terminal_of(no).filter(|_| !self.people.has(push)) else { return Ok(()) };
        let term = self.phones.term;
        match kind {
            ReceiptKind::Marked(mark) => {
                match mark {
                    Mark::Woken => self.coverage.reach(Branch::Woken),
                    Mark::Unwakeable(Unwakeable::NoResponse) => self.coverage.reach(Branch::WakeGivenUp),
                    Mark::Unwakeable(_) => self.coverage.reach(Branch::Unwakeable),
                }
                self.phones.get(push, terminal)?.judge("wakes", |it| it.wakes()?.mark(mark, term))
            }
            ReceiptKind::HandedOver => {
                self.coverage.reach(Branch::HandedOver);
                self.phones.get(push, terminal)?.judge("fallback", |it| {
                    it.fallback.as_mut().ok_or("has no fallback")?.hand_over(&it.delivery, now_ms)
                })
            }
            _ => Ok(()),
        }
    }

    fn follow_phone_command(&mut self, tables: &Tables, body: &CommandBody, result: &Applied) -> Checked {
        let now_ms = tables.applied().at_ms;
        let whole = |wave: &PushId| tables.app_and_own_id(*wave).map_or(*wave, |(_, push)| push);
        let terminal = |no| self.clients.terminal_of(no).expect("a registered terminal");
        match (body, result) {
            (CommandBody::Wake(WakeChange::Claim { job, .. }), Applied::Claimed(claimed)) => {
                for no in claimed.iter().filter(|_| !self.people.has(whole(job))) {
                    self.phones.get(whole(job), terminal(no))?.judge("I3", |it| {
                        it.wakes()?.claims += 1;
                        it.claim(now_ms)
                    })?;
                }
            }
            (CommandBody::Wake(WakeChange::Record(job, results)), _) => {
                for result in results {
                    let AttemptResult::SentNatively(terminals) = result else { continue };
                    self.coverage.reach(Branch::SentNatively);
                    for no in terminals.iter().filter(|_| tables.app_and_own_id(*job).is_some()) {
                        self.phones.get(whole(job), terminal(no))?.delivery.is_sent_natively = true;
                    }
                }
            }
            (CommandBody::Wake(WakeChange::Fetch(access, _)), Applied::Fetched(waves)) => {
                for wave in waves.iter().filter(|wave| !self.people.has(whole(wave))) {
                    self.coverage.reach(Branch::Fetched);
                    self.phones.get(whole(wave), terminal(access.no))?.judge("I3", |it| it.claim(now_ms))?;
                }
            }
            (CommandBody::Wake(WakeChange::Report(access, report)), Applied::Reported { .. }) => {
                for it in self.phones.records.values_mut().filter(|it| it.no == access.no) {
                    it.delivery.is_displayed |= self.waves.names(&report.displayed, it.id);
                    it.delivery.is_opened |= self.waves.names(&report.opened, it.id);
                }
            }
            (CommandBody::PurgePushes { .. } | CommandBody::PurgePublishes { .. }, _) => {
                self.ledger.note_purged(tables)
            }
            (CommandBody::CancelPush { push, .. }, Applied::Done) => self.notices.recalled.extend([*push]),
            (CommandBody::Terminal(TerminalChange::ClearAlias { no, .. }), Applied::LastPush(last)) => {
                self.phones.logged_out_after.insert(*no, (*last, self.entries));
            }
            _ => {}
        }
        Ok(())
    }

    fn add_records(&mut self, tables: &Tables) {
        let now_ms = tables.applied().at_ms;
        for (key, sent) in &self.ledger.messages {
            let (Some(push), Some(logged)) = (sent.push, &sent.logged) else { continue };
            let is_in_inbox = push.qos != Qos::AtMostOnce && !matches!(push.to, Target::Topic(_));
            let begins_at_ms = sent.not_before_ms.filter(|at_ms| *at_ms > 0).unwrap_or(now_ms);
            for (no, member) in &logged.members {
                let Some((id, terminal)) = logged.id.zip(member.terminal) else { continue };
                self.phones.records.entry((id, terminal)).or_insert_with(|| Record {
                    id,
                    terminal,
                    no: *no,
                    key: *key,
                    first_entry: self.entries,
                    manner: push.manner,
                    is_in_inbox,
                    is_claimed: false,
                    reported_at: None,
                    delivery: Delivery {
                        may_be_withdrawn: push.manner == Manner::Staged,
                        ..Delivery::new(begins_at_ms, tables.push(id).map_or(0, |push| push.expires_at_ms))
                    },
                    wakes: push.wake.map(|wake| {
                        let is_notification =
                            tables.push(id).is_some_and(|it| it.message.properties.content_type.is_some());
                        Wakes::new(is_notification && wake.form != Form::Signal)
                    }),
                    fallback: push.fallback.map(Fallback::new),
                });
            }
        }
    }

    fn follow_releases(&mut self, tables: &Tables) {
        let mut collapsing = Vec::new();
        for it in self.phones.records.values_mut().filter(|it| it.delivery.release.is_none()) {
            it.delivery.release =
                tables.dispatched_to(it.id, it.no).map(|wave| (wave, tables.applied().at_ms));
            if let (Manner::Collapse(_), Some((wave, _))) = (it.manner, it.delivery.release) {
                collapsing.push((it.id, wave, it.no, it.manner, it.is_in_inbox));
            }
        }
        for (newer, wave, no, manner, is_kept) in collapsing {
            let is_pending = tables.state_of(newer, no) == Some(State::Pending);
            for older in self
                .phones
                .records
                .values_mut()
                .filter(|it| (it.no, it.manner) == (no, manner))
                .filter(|it| it.delivery.release.is_some_and(|(earlier, _)| earlier < wave))
            {
                older.delivery.may_be_withdrawn = true;
                older.delivery.is_replaced |= is_kept && is_pending;
            }
        }
    }

    fn update_records(&mut self, tables: &Tables) -> Checked {
        for it in self.phones.records.values_mut() {
            let sent = &self.ledger.messages[&it.key];
            let Some(member) = sent.logged.as_ref().and_then(|logged| logged.members.get(&it.no)) else {
                continue;
            };
            let delivery = &mut it.delivery;
            if delivery.is_exposed && (delivery.state, member.state) == (State::Pending, State::Sent) {
                self.coverage.reach(Branch::WithdrawnAfterWake);
            }
            delivery.state = member.state;
            delivery.is_recalled = self.notices.recalled.contains(&it.id);
            if it.manner == Manner::Staged && it.fallback.is_some() && tables.level() < Level::V0_4 {
                let release = tables.push(it.id).and_then(|push| push.release);
                delivery.may_miss_recall |=
                    release.is_some_and(|it| matches!(it.phase, ReleasePhase::Halted(_)));
            }
            delivery.is_purged = self.ledger.purged.contains(&it.id);
            if let Some(&(last_push, entry)) = self.phones.logged_out_after.get(&it.no) {
                delivery.is_logged_out = match delivery.release {
                    _ if !sent.has_late_audience() => it.id <= last_push,
                    Some((wave, _)) => wave <= last_push,
                    // A late audience was resolved when its terminals appeared.
                    None => it.first_entry < entry,
                };
            }
            if let Some(wakes) = &mut it.wakes {
                wakes.note_obstacle(self.phones.addresses.obstacle(it.terminal));
                let is_unfit = !wakes.suits_native && self.phones.addresses.is_native(it.terminal);
                wakes.note_obstacle(is_unfit.then_some(Unwakeable::MessageRejected));
            }
            it.judge("status", |it| {
                it.wakes.as_ref().map_or(Ok(()), |wakes| wakes.check_native(&it.delivery))
            })?;
            it.judge("status", |it| it.delivery.check_state())?;
        }
        Ok(())
    }

    fn check_closed_deadlines(&mut self, tables: &Tables) -> Checked {
        self.phones.records.values_mut().filter(|it| it.awaits_hand_over()).try_for_each(|it| {
            let is_open = tables.fallback(it.id).is_some_and(|row| row.open_deadlines > 0);
            it.judge("fallback", |_| require(is_open, "was not handed over at its deadline"))
        })
    }
}
