//! Checks the runs with people. Their pushes are not in the ledger, whose rules assume one user and one text.

mod fallback;
mod opt_outs;
mod order;
mod persons;
mod pushes;
mod wakes;

use std::collections::BTreeMap;

use cluster_proto::{
    AppId, Audience, PushId, State, TerminalId,
    audience::OptOut,
    command::{AcceptOption, AcceptPush, AudienceChange, TerminalChange},
    link::PushName,
    rows::QueueId,
    sign_in::SignInChange,
    user::UserChange,
};
use harness::packet::Publish;
use raft_store::CommandBody;
use tables::{Applied, Effect, Tables};

use self::{
    order::EntryOrder,
    persons::History,
    pushes::{Accepted, Reception, Recipient},
};
use super::{
    NOTICED_WITHIN, Oracle,
    clients::{Connection, Since},
    violation::{Checked, ensure},
};
use crate::{
    coverage::Branch,
    event::{Conn, Handed},
    message::{self, Key, PADDING, SENDER},
    plan::people::{CAP, GUEST, MINUTE, TOPIC},
    scheduler::Micros,
};

/// No run lasts this long.
const NEVER_MS: u64 = 600_000;

#[derive(Debug)]
pub(super) struct People {
    /// By terminal: the last wave of a push with a collapse key.
    last_waves: BTreeMap<usize, PushId>,
    histories: Vec<History>,
    pushes: BTreeMap<Key, Accepted>,
    /// A push that waited for a device may then be released some entries after the sign-in.
    has_small_steps: bool,
    has_cap: bool,
    fallbacks: fallback::Fallbacks,
    readiness: opt_outs::Readiness,
}

impl People {
    pub(super) fn new(terminals: usize, has_small_steps: bool) -> Self {
        Self {
            last_waves: BTreeMap::new(),
            histories: (0..terminals).map(History::new).collect(),
            pushes: BTreeMap::new(),
            has_small_steps,
            has_cap: false,
            fallbacks: fallback::Fallbacks::default(),
            readiness: opt_outs::Readiness::default(),
        }
    }

    pub(super) fn state_of(&self, key: Key, terminal: usize) -> Option<(PushId, State)> {
        let push = self.pushes.get(&key)?;
        Some((push.id, push.recipients.get(&terminal)?.state))
    }

    /// Returns a push that is still owed, if there is one.
    pub(super) fn pending(&self) -> Option<String> {
        let pending = self.pushes.values().find_map(|push| {
            let (terminal, _) = push.recipients.iter().find(|(_, it)| it.state == State::Pending)?;
            Some(format!("push {} is pending for {}", push.id, message::name(*terminal)))
        });
        pending.or_else(|| self.unposted())
    }
}

impl Oracle {
    pub(crate) fn newest_personal_push(&self, terminal: usize) -> Option<PushId> {
        let has_it = |push: &&Accepted| push.recipients.get(&terminal).is_some_and(|it| it.text.is_some());
        self.people.pushes.values().rfind(has_it).map(|push| push.id)
    }

    pub(super) fn check_sent_to_people(&self) -> Checked {
        self.people.pushes.values().try_for_each(|push| {
            let mut sent = push.recipients.iter().filter(|(_, it)| it.state == State::Sent && !it.is_claimed);
            sent.try_for_each(|(terminal, _)| {
                self.unsent.check_sent(push.id, push.at, *terminal, Micros::MAX)
            })
        })
    }

    pub(super) fn received_personal(
        &mut self,
        conn: Conn,
        key: Key,
        publish: &Publish,
        (earliest, at): Handed,
    ) -> Checked {
        let Connection { terminal, issued_at, .. } = self.clients.connections[conn];
        let known_until = self.opt_outs_known_until(conn, earliest);
        let push = self.people.pushes.get_mut(&key).expect("only committed pushes are dispatched");
        ensure(!self.clients.was_revoked_before(conn, push.at), "sign-out", || {
            format!("connection {conn} received push {} after its user had left", push.id)
        })?;
        let text = publish.text().rsplit(PADDING).next().unwrap_or_default().to_owned();
        let reception = Reception {
            terminal,
            text,
            issued_at: issued_at.unwrap_or(0),
            at,
            known_until,
            is_repeated: publish.dup && publish.qos == 2,
        };
        push.received(&self.people.histories[terminal], reception, &mut self.coverage)
    }

    /// Replaces each change of user among `bodies` with the revocation that it is for connections and addresses.
    pub(super) fn follow_people(
        &mut self,
        now: Micros,
        tables: &Tables,
        bodies: &mut [CommandBody],
        results: &[Applied],
        hints: &[Effect],
    ) -> Checked {
        let mut order = EntryOrder::new(hints);
        for (body, result) in bodies.iter_mut().zip(results) {
            match &*body {
                CommandBody::AcceptPushWith(push, options) => {
                    self.accept_personal(now, tables, push, options, result)?
                }
                CommandBody::Wake(change) => self.follow_personal_wake(tables, change, result)?,
                CommandBody::Terminal(TerminalChange::SignIn(change)) => {
                    let revocation = match change {
                        SignInChange::In(it) => {
                            self.change_user(now, tables, &mut order, &it.terminal, Some(&it.user))
                        }
                        SignInChange::Out(it) => {
                            self.change_user(now, tables, &mut order, &it.terminal, None)
                        }
                        _ => None,
                    };
                    *body = revocation.unwrap_or(CommandBody::Nothing);
                }
                _ => self.follow_person(now, body),
            }
        }
        self.people.fallbacks.check_hidden(tables)?;
        let People { histories, pushes, last_waves, .. } = &mut self.people;
        if tables.deferred_by(QueueId::OptOuts(AppId::DEFAULT)).is_none() {
            for history in histories.iter_mut().filter(|it| it.current().is_opting_in) {
                history.change(now, |it| it.is_opting_in = false);
            }
        }
        for push in pushes.values_mut().filter(|it| it.has_collapse_key) {
            push.follow_waves(tables, last_waves);
        }
        for push in pushes.values_mut() {
            push.follow(
                tables,
                (&histories[..], &*last_waves),
                &self.ledger.acknowledged,
                &mut self.coverage,
            )?;
        }
        let mut counts = BTreeMap::<&str, u8>::new();
        pushes
            .values()
            .flat_map(Accepted::counted_users)
            .for_each(|user| *counts.entry(user).or_default() += 1);
        ensure(counts.values().all(|count| *count <= CAP), "caps", || {
            format!("a cap is exceeded: {counts:?}")
        })
    }

    fn accept_personal(
        &mut self,
        now: Micros,
        tables: &Tables,
        push: &AcceptPush,
        options: &[AcceptOption],
        result: &Applied,
    ) -> Checked {
        let Some(key) = message::key_of(&push.message.payload).filter(|_| push.message.topic == TOPIC) else {
            return Ok(());
        };
        let Applied::Accepted { push: id, repeated: false, .. } = *result else {
            return ensure(matches!(result, Applied::Accepted { .. }), "API", || {
                format!("{key:?} got {result:?}")
            });
        };
        let user = if let Audience::Aliases(users) = &push.audience { users.first().cloned() } else { None };
        let has_category = options.iter().any(|it| matches!(it, AcceptOption::Category(_)));
        if user.as_deref() == Some(GUEST) {
            self.people.fallbacks.accept_for_guest(id, !has_category && push.options.collapse_key.is_none());
            return Ok(());
        }
        let sender = tables.push_source(id).and_then(|source| source.provenance).map(|it| it.sender);
        ensure(sender.as_deref() == Some(SENDER), "status", || {
            format!("push {id} has the sender {sender:?}")
        })?;
        let persons = self.people.histories.iter().map(History::current).enumerate();
        let recipients: BTreeMap<_, _> = persons
            .filter(|(_, person)| user.is_none() || person.user == user)
            .filter_map(|(terminal, person)| {
                Some((terminal, Recipient::new(self.number_of(terminal)?, person)))
            })
            .collect();
        let mut histories = recipients.keys().map(|terminal| &self.people.histories[*terminal]);
        if MINUTE <= now && histories.any(|it| it.was_quiet(MINUTE, now) && !it.was_quiet(MINUTE - 1, now)) {
            self.coverage.reach(Branch::QuietByClock);
        }
        let accepted = Accepted {
            id,
            key,
            at: (self.entries, now),
            user: user.clone(),
            may_expire: push.ttl_ms < NEVER_MS,
            has_collapse_key: push.options.collapse_key.is_some(),
            options: options.to_vec(),
            is_under_cap: self.people.has_cap && has_category,
            waits_for: user.filter(|user| {
                // It must not overtake a push whose release was deferred.
                let is_behind = self.people.pushes.values().any(|it| it.waits_for.as_ref() == Some(user));
                options.contains(&AcceptOption::WaitForDevice) && (recipients.is_empty() || is_behind)
            }),
            recipients,
            counts: None,
        };
        ensure(self.people.pushes.insert(key, accepted).is_none(), "I13", || {
            format!("{key:?} was accepted twice")
        })
    }

    fn follow_person(&mut self, now: Micros, body: &CommandBody) {
        match body {
            CommandBody::Terminal(TerminalChange::UpdateProfiles { terminals, profile, .. }) => {
                let Some(terminal) = terminals.only().and_then(|no| self.terminal_of(no)) else { return };
                self.people.histories[terminal].change(now, |it| it.profile = it.profile.changed(profile));
            }
            CommandBody::Audience(AudienceChange::SetCategoryOptOuts { names, is_out, .. }) => {
                let [OptOut::Terminal(id)] = &names[..] else { return };
                let Some(terminal) = message::index_of(id) else { return };
                self.people.histories[terminal].change(now, |it| {
                    it.is_opting_in |= it.is_opted_out && !is_out;
                    it.is_opted_out = *is_out;
                });
            }
            CommandBody::User(change) => match &**change {
                UserChange::SetRules(_, rules) => self.people.has_cap |= rules.caps.is_some(),
                UserChange::Erase(..) => self.people.fallbacks.erase_guest(),
                _ => {}
            },
            CommandBody::RecordAppReceipts(report) => {
                let Some(terminal) = self.terminal_of(report.no) else { return };
                for push in
                    self.people.pushes.values_mut().filter(|it| report.pushes.contains(&PushName::Id(it.id)))
                {
                    push.recipients.entry(terminal).and_modify(|it| it.has_opened = true);
                }
            }
            _ => {}
        }
    }

    /// Returns the equivalent revocation, if the user has changed.
    fn change_user(
        &mut self,
        now: Micros,
        tables: &Tables,
        order: &mut EntryOrder<'_>,
        id: &TerminalId,
        user: Option<&str>,
    ) -> Option<CommandBody> {
        let terminal = message::index_of(id)?;
        let no = self.number_of(terminal)?;
        let history = &mut self.people.histories[terminal];
        if user.is_some() && history.current().user.as_deref() == user {
            return None;
        }
        let released = order.next_change(id, no);
        let issued_until = tables.revoked_until(AppId::DEFAULT, id);
        history.change(now, |it| {
            (it.user, it.revoked_until, it.profile.quiet_hours) =
                (user.map(str::to_owned), issued_until, None);
            it.changes_of_user += 1;
        });
        for push in self.people.pushes.values_mut() {
            if push.recipients.get(&terminal).is_some_and(|it| it.is_exposed && it.state == State::Pending) {
                self.coverage.reach(Branch::UserLeftAfterWake);
            }
            if push.pass_on(tables, terminal, history.current()) {
                self.coverage.reach(Branch::KeptForNextUser);
            }
            if user.is_some() && push.waits_for.as_deref() == user && !released.contains(&push.id) {
                push.waits_for.take_if(|_| !self.people.has_small_steps);
                self.coverage.reach(Branch::WaitedForDevice);
                push.recipients.insert(terminal, Recipient::new(no, history.current()));
            }
        }
        let revoke = CommandBody::Revoke { app: AppId::DEFAULT, terminal: Some(id.clone()), issued_until };
        let since =
            Since { entry: self.entries, at: now + if self.are_hints_lost { NOTICED_WITHIN } else { 0 } };
        self.clients.applied(since, self.level, &revoke, &Applied::Done);
        Some(revoke)
    }
}
