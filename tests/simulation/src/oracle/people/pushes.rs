//! Checks each reception and each state of one push in a run with people.

use std::collections::{BTreeMap, BTreeSet};

use cluster_proto::{
    AppId, Audience, DropReason, PushId, State, TerminalNo, command::AcceptOption, enough::Enough,
};
use tables::{Counts, Tables};

use super::persons::{History, Person};
use crate::{
    coverage::{Branch, Coverage},
    message::{self, Key},
    oracle::violation::{Checked, ensure},
    plan::people::MORNING,
    scheduler::{Micros, wall_ms},
};

#[derive(Debug)]
pub(super) struct Accepted {
    pub(super) id: PushId,
    pub(super) key: Key,
    /// The entry that accepted it, and its time.
    pub(super) at: (u64, Micros),
    /// The user whom it names. `None` for a push to all.
    pub(super) user: Option<String>,
    pub(super) may_expire: bool,
    /// All pushes that have a collapse key have the same.
    pub(super) has_collapse_key: bool,
    pub(super) options: Vec<AcceptOption>,
    /// Whether the cap was set before the push was accepted.
    pub(super) is_under_cap: bool,
    /// The user for whose device it waits.
    pub(super) waits_for: Option<String>,
    pub(super) recipients: BTreeMap<usize, Recipient>,
    pub(super) counts: Option<Counts>,
}

#[derive(Debug)]
pub(super) struct Recipient {
    no: TerminalNo,
    /// Who used the terminal when it joined the audience, or to whom the push has passed since.
    pub(super) person: Person,
    /// As of the last entry.
    is_released: bool,
    /// The id under which it was released, if the push has a collapse key.
    wave: Option<PushId>,
    pub(super) state: State,
    /// Set once it has received the push.
    pub(super) text: Option<String>,
    pub(super) has_opened: bool,
    /// The log has allowed a wake or the inbox to give the push out.
    pub(super) is_claimed: bool,
    /// A push service has taken the message, or the inbox has returned it.
    pub(super) is_exposed: bool,
    /// Its state says that it never receives the push.
    pub(super) is_excluded: bool,
}

impl Recipient {
    pub(super) fn new(no: TerminalNo, person: &Person) -> Self {
        Self {
            no,
            person: person.clone(),
            is_released: false,
            wave: None,
            state: State::Pending,
            text: None,
            has_opened: false,
            is_claimed: false,
            is_exposed: false,
            is_excluded: false,
        }
    }
}

/// A PUBLISH that a terminal has read.
pub(super) struct Reception {
    pub(super) terminal: usize,
    pub(super) text: String,
    /// The date of the connection's credential.
    pub(super) issued_at: u64,
    /// The latest time at which the edge can have written it.
    pub(super) at: Micros,
    /// The edge knew of the opt-outs before this time.
    pub(super) known_until: Micros,
    /// Whether the session repeats a QoS 2 delivery that an earlier connection began.
    pub(super) is_repeated: bool,
}

impl Accepted {
    pub(super) fn has_category(&self) -> bool {
        self.options.iter().any(|option| matches!(option, AcceptOption::Category(_)))
    }

    /// Returns the users to whom the push was released under the cap.
    pub(super) fn counted_users(&self) -> BTreeSet<&str> {
        let released = self.recipients.values().filter(|it| self.is_under_cap && it.is_released);
        released.filter_map(|it| it.person.user.as_deref()).collect()
    }

    fn is_due(&self, person: &Person, now: Micros) -> bool {
        self.options.iter().all(|option| match option {
            AcceptOption::AtLocal(local) => local.groups[person.zone()].at_ms <= wall_ms(now),
            _ => true,
        })
    }

    /// Follows a change of user: a push to `all` that is not released yet is for the next one. Returns whether it is.
    pub(super) fn pass_on(&mut self, tables: &Tables, terminal: usize, next: &Person) -> bool {
        let Some(recipient) = self.recipients.get_mut(&terminal) else { return false };
        if self.user.is_some() || recipient.is_released || recipient.state != State::Pending {
            return false;
        }
        // The tables show the end of the entry. If that has released the push too, only the state tells which came first.
        let is_taken = match tables.state_of(self.id, recipient.no) {
            // A push that waits for the steps of a sign-out no longer selects its terminal.
            Some(State::Pending) => tables
                .resolve(&Audience::Pending(self.id), AppId::DEFAULT, "", None, 0)
                .is_ok_and(|pending| !pending.contains(recipient.no)),
            state => matches!(state, Some(State::Sent | State::Dropped(DropReason::LoggedOut))),
        };
        if is_taken && tables.dispatched_to(self.id, recipient.no).is_some() {
            return false;
        }
        recipient.person = next.clone();
        true
    }

    /// A setting may change while the push is on its way, so any value since the push was accepted counts.
    pub(super) fn received(
        &mut self,
        history: &History,
        reception: Reception,
        coverage: &mut Coverage,
    ) -> Checked {
        let Reception { terminal, text, issued_at, at, known_until, is_repeated } = reception;
        let (id, (_, since)) = (self.id, self.at);
        let check = |holds: bool, name: &'static str, how: &str| {
            ensure(holds, name, || format!("{} received push {id} {how}", message::name(terminal)))
        };
        let Some(recipient) = self.recipients.get(&terminal) else {
            return check(false, "I3", "outside its audience");
        };
        let next_users = recipient.person.revoked_until + 1..issued_at;
        let is_next_user = history.ever(since, at, |it| next_users.contains(&it.revoked_until));
        check(!is_next_user, "sign-out", "with the next user's credential")?;
        check(!recipient.is_excluded, "status", "although it is dropped, expired or collapsed")?;

        // A template ends with `#variant#user`, where the user is empty without a record.
        let (text, value) = text.rsplit_once('#').unwrap_or((&text, ""));
        let is_own = value.is_empty() || history.ever(since, at, |it| it.user.as_deref() == Some(value));
        check(is_own, "templates", "with another person's values")?;
        check(
            text.starts_with('#') == self.options.contains(&AcceptOption::Template),
            "templates",
            "without its variant",
        )?;
        let user = &recipient.person.user;
        let of_user = self.recipients.values().filter(|it| user.is_some() && it.person.user == *user);
        let is_one_variant =
            !text.starts_with('#') || of_user.filter_map(|it| it.text.as_ref()).all(|other| other == text);
        check(is_one_variant, "variants", "in another variant than its user's other device")?;
        if !value.is_empty() {
            coverage.reach(Branch::TemplateFilled);
        }

        check(recipient.text.as_ref().is_none_or(|first| *first == text), "texts", "with two texts")?;
        let has_texts = self.options.iter().any(|option| matches!(option, AcceptOption::Texts(_)));
        check(!has_texts || history.ever(since, at, |it| it.text() == text), "texts", "in another language")?;
        check(history.ever(since, at, |it| self.is_due(it, at)), "local time", "too early")?;
        let is_wanted = !self.has_category() || history.ever(since, at, |it| !it.is_opted_out);
        check(is_wanted, "opt-out", "despite its opt-out")?;
        let is_wanted =
            !self.has_category() || history.ever(known_until.max(since), at, |it| !it.is_opted_out);
        check(is_wanted || is_repeated, "opt-out", "although its edge had to know of its opt-out")?;

        if !self.key.is_urgent() && history.was_quiet(since, since) {
            check(!history.was_quiet(since, at), "quiet hours", "in its quiet hours")?;
            if history.was_quiet(since, MORNING - 1) {
                coverage.reach(Branch::HeldUntilMorning);
            }
        }
        if has_texts && !text.is_empty() {
            coverage.reach(Branch::Translated);
        }
        self.recipients.entry(terminal).and_modify(|it| it.text = Some(text.to_owned()));
        Ok(())
    }

    /// Notes the waves of a push with a collapse key, and each terminal's last in `last_waves`.
    pub(super) fn follow_waves(&mut self, tables: &Tables, last_waves: &mut BTreeMap<usize, PushId>) {
        for (terminal, recipient) in &mut self.recipients {
            if recipient.state == State::Pending
                && recipient.wave.is_none()
                && let Some(wave) = tables.dispatched_to(self.id, recipient.no)
            {
                recipient.wave = Some(wave);
                let last = last_waves.entry(*terminal).or_default();
                *last = wave.max(*last);
            }
        }
    }

    /// Reads the states after an entry, and checks that each has a cause.
    pub(super) fn follow(
        &mut self,
        tables: &Tables,
        (histories, last_waves): (&[History], &BTreeMap<usize, PushId>),
        acknowledged: &BTreeSet<(Key, usize)>,
        coverage: &mut Coverage,
    ) -> Checked {
        let id = self.id;
        if let Some(user) = &self.waits_for {
            let Some(audience) = tables.audience(id).filter(|audience| !audience.is_empty()) else {
                self.recipients
                    .retain(|terminal, _| histories[*terminal].current().user.as_ref() == Some(user));
                return Ok(());
            };
            self.recipients.retain(|_, recipient| audience.contains(recipient.no));
            self.waits_for = None;
        }
        for recipient in
            self.recipients.values_mut().filter(|it| it.state == State::Pending && !it.is_released)
        {
            recipient.is_released = tables.dispatched_to(id, recipient.no).is_some();
        }
        let Some(counts) = tables.counts(id).filter(|counts| self.counts.as_ref() != Some(counts)) else {
            return Ok(());
        };
        let len = self.recipients.len() as u64;
        let adds_up =
            counts.audience == len && counts.by_state.iter().map(|(_, count)| count).sum::<u64>() == len;
        ensure(adds_up, "I5", || format!("push {id} is for {len} terminals, but has {counts:?}"))?;
        self.counts = Some(counts);
        self.read_states(tables, coverage)?;
        for (terminal, recipient) in &self.recipients {
            let (history, state) = (&histories[*terminal], recipient.state);
            let has_left = history.current().changes_of_user != recipient.person.changes_of_user;
            let has_opted_out = self.has_category()
                && history.ever(self.at.1, Micros::MAX, |it| it.is_opted_out || it.is_opting_in);
            let is_replaced = recipient.wave.is_some_and(|wave| wave < last_waves[terminal]);
            let has_cause = match state {
                State::Pending => true,
                State::Delivered => acknowledged.contains(&(self.key, *terminal)),
                State::Sent => {
                    has_left
                        || has_opted_out
                        || is_replaced
                        || self.may_expire
                        || self.is_settled_by_another(recipient)
                }
                State::Expired => self.may_expire,
                State::Collapsed => is_replaced,
                State::Dropped(DropReason::LoggedOut) => has_left,
                State::Dropped(DropReason::OtherDevice) => self.is_settled_by_another(recipient),
                State::Dropped(DropReason::OptedOut) => has_opted_out,
                State::Dropped(DropReason::Capped) => {
                    self.has_category() && tables.sending_rules(AppId::DEFAULT).is_some()
                }
                _ => false,
            };
            let is_refuted = recipient.is_excluded && (recipient.text.is_some() || recipient.is_exposed);
            ensure(has_cause && !is_refuted, "status", || {
                format!("push {id} is wrongly {state:?} for {}", message::name(*terminal))
            })?;
        }
        Ok(())
    }

    fn read_states(&mut self, tables: &Tables, coverage: &mut Coverage) -> Checked {
        let id = self.id;
        for recipient in self.recipients.values_mut() {
            let (no, before) = (recipient.no, recipient.state);
            let Some(state) = tables.state_of(id, no).filter(|state| *state != before) else { continue };
            let may_change = before == State::Pending || (before, state) == (State::Sent, State::Delivered);
            ensure(may_change, "I4", || format!("push {id} changed from {before:?} to {state:?} for {no}"))?;
            recipient.state = state;
            recipient.is_excluded = matches!(state, State::Dropped(_) | State::Expired | State::Collapsed);
            if state == State::Dropped(DropReason::OptedOut) {
                coverage.reach(Branch::OptedOut);
            } else if state == State::Dropped(DropReason::OtherDevice) {
                coverage.reach(Branch::OtherDevice);
            } else if state == State::Dropped(DropReason::Capped) {
                coverage.reach(Branch::Capped);
            }
        }
        Ok(())
    }

    fn is_settled_by_another(&self, recipient: &Recipient) -> bool {
        let has = |enough| self.options.contains(&AcceptOption::Enough(enough));
        let user = &recipient.person.user;
        // What a terminal did without a user belongs to the one who signs in next.
        let may_share_user = |it: &Recipient| it.person.user.is_none() || it.person.user == *user;
        let mut others = self.recipients.values().filter(|it| it.no != recipient.no && may_share_user(it));
        user.is_some()
            && others.any(|it| match has(Enough::Delivered) {
                true => it.has_opened || it.state == State::Delivered,
                false => it.has_opened && has(Enough::Opened),
            })
    }
}
