//! The ledger of all messages: who sent each, when the log accepted it, and its status in the tables after every entry.
//!
//! It checks that a message is confirmed only after its commit (I1) and accepted once (I13), that delivered means
//! acknowledged (I2), that final states stay (I4), and that the states add up to the audience (I5).

use std::collections::{BTreeMap, BTreeSet};

use chaos_tests::evidence::Origin;
use cluster_proto::{DropReason, Level, PushId, Qos, State, TerminalNo};
use tables::{Counts, Tables};

use super::{
    clients::Clients,
    violation::{Checked, ensure},
};
use crate::{
    coverage::{Branch, Coverage},
    event::Conn,
    message::{self, Key, SECRET},
    plan::{
        operation::{Manner, Push, Target},
        profile::Profile,
    },
    scheduler::{Micros, SECOND},
};

/// How often all pushes are read. Below the shortest retention, so that each is read again after it has settled.
const SWEEP_EVERY: Micros = 10 * SECOND;

#[derive(Debug)]
pub(super) struct Ledger {
    pub(super) messages: BTreeMap<Key, Sent>,
    /// How many of them the log has accepted.
    accepted: usize,
    /// The pushes whose status may still change.
    watched: BTreeSet<Key>,
    /// When the settled pushes were last read too.
    swept_at: Micros,
    keys: BTreeMap<PushId, Key>,
    pub(super) purged: BTreeSet<PushId>,
    /// Who has acknowledged what.
    pub(super) acknowledged: BTreeSet<(Key, usize)>,
    /// The numbers that deleted terminals had.
    pub(super) deleted: BTreeMap<TerminalNo, usize>,
    /// The terminals whose retained message was removed by a refused one, and the entry that last did so.
    pub(super) retained_removed: BTreeMap<usize, u64>,
    /// The number of pushes that a terminal may be owed.
    quota: u64,
    waits_when_full: bool,
}

#[derive(Debug)]
pub(super) struct Sent {
    /// How many messages were sent before it.
    pub(super) nth: usize,
    pub(super) origin: Origin,
    pub(super) topic: String,
    pub(super) qos: Qos,
    /// Set for a back-end's push.
    pub(super) push: Option<Push>,
    /// The wall-clock time of its release, if it has a plan; 0 for at once.
    pub(super) not_before_ms: Option<u64>,
    /// The connection that published it.
    pub(super) publisher: Option<Conn>,
    pub(super) is_confirmed: bool,
    pub(super) is_refused: bool,
    /// Its publisher has sent it again on a later connection.
    pub(super) is_resent: bool,
    /// It was published with MQTT 3 at level 8, so it keeps its place even if it is refused and resent.
    pub(super) keeps_order: bool,
    /// It has QoS 1 or 2, and is from an MQTT 3 connection that was opened at level 9.
    pub(super) is_chained: bool,
    /// The earliest time at which it may expire, if it has a short time to live.
    pub(super) expires_from: Option<Micros>,
    /// How many more times it may be accepted: its publisher has repeated it in a session that may not remember it, or it
    /// is the will of a repeated Bind.
    pub(super) repeats: u32,
    pub(super) logged: Option<Logged>,
}

#[derive(Clone, Debug)]
pub(super) struct Logged {
    /// `None` for a QoS 0 message without status.
    pub(super) id: Option<PushId>,
    pub(super) entry: u64,
    /// Orders the messages as the log does, also within an entry.
    pub(super) position: usize,
    pub(super) at: Micros,
    /// How often it was accepted again.
    copies: u32,
    /// The terminals that must be in its audience, and those of them that need not receive it.
    pub(super) promised: BTreeSet<usize>,
    pub(super) excused: BTreeSet<usize>,
    /// The terminals that were registered during the call, and so perhaps after the audience was resolved.
    pub(super) newcomers: BTreeSet<usize>,
    /// When it was dropped because the member that had begun it lost its session.
    pub(super) abandoned_at: Option<Micros>,
    /// The terminals whose logout has named it, and when.
    pub(super) logouts: Vec<(usize, Micros)>,
    pub(super) counts: Option<Counts>,
    pub(super) members: BTreeMap<TerminalNo, Member>,
}

/// A terminal or share in the audience of a push.
#[derive(Clone, Copy, Debug)]
pub(super) struct Member {
    /// `None` for a share.
    pub(super) terminal: Option<usize>,
    pub(super) state: State,
    pub(super) since: Micros,
    /// The id under which a push with a plan was released to it, from level 9.
    pub(super) wave: Option<PushId>,
}

impl Sent {
    pub(super) fn new(origin: Origin, topic: &str, qos: Qos) -> Self {
        Self {
            nth: 0,
            origin,
            topic: topic.to_owned(),
            qos,
            push: None,
            not_before_ms: None,
            publisher: None,
            is_confirmed: false,
            is_refused: false,
            is_resent: false,
            keeps_order: false,
            is_chained: false,
            expires_from: None,
            repeats: 0,
            logged: None,
        }
    }

    /// Returns whether it may exist more than once.
    pub(super) fn is_ambiguous(&self) -> bool {
        self.repeats > 0
    }

    /// Returns whether the first attempt may have been refused while later messages were accepted.
    pub(super) fn may_be_overtaken(&self, clients: &Clients) -> bool {
        self.is_resent && clients.may_refuse && !self.keeps_order
    }

    pub(super) fn has_late_audience(&self) -> bool {
        matches!(self.push, Some(Push { manner: Manner::Scheduled { late_audience: true, .. }, .. }))
    }

    /// Returns whether `--when-full wait` refuses it instead of dropping it.
    fn waits_for_room(&self) -> bool {
        let is_plain_topic_push =
            |push: Push| matches!((push.to, push.manner), (Target::Topic(_), Manner::Plain));
        self.qos != Qos::AtMostOnce
            && (self.publisher.is_some() || self.push.is_some_and(is_plain_topic_push))
    }

    fn check_refusal(&self, key: Key) -> Checked {
        let is_both = self.is_refused && self.logged.is_some() && !self.is_ambiguous();
        ensure(!is_both, "I13", || format!("{key:?} was refused, but is in the committed log"))
    }

    fn promised(&self, clients: &Clients) -> BTreeSet<usize> {
        let is_promised = |index: &usize| {
            let client = &clients.terminals[*index];
            match self.push.map(|push| push.to) {
                _ if self.has_late_audience() || (self.topic == SECRET && clients.was_denied) => false,
                Some(Target::Terminal(terminal)) => terminal == *index,
                Some(Target::Alias(terminal)) => terminal == *index && client.has_alias,
                Some(Target::Tag) => client.no.is_some() && index.is_multiple_of(2),
                Some(Target::All) => client.no.is_some(),
                Some(Target::Online) => false,
                Some(Target::Topic(_)) | None => client.certainly_subscribes_to(&self.topic),
            }
        };
        (0..clients.terminals.len()).filter(is_promised).collect()
    }
}

impl Ledger {
    pub(super) fn new(profile: &Profile) -> Self {
        let quota = profile.limits.owed_per_terminal;
        Self {
            messages: BTreeMap::new(),
            accepted: 0,
            watched: BTreeSet::new(),
            swept_at: 0,
            keys: BTreeMap::new(),
            acknowledged: BTreeSet::new(),
            purged: BTreeSet::new(),
            deleted: BTreeMap::new(),
            retained_removed: BTreeMap::new(),
            quota,
            waits_when_full: profile.waits_when_full,
        }
    }

    pub(super) fn add(&mut self, key: Key, sent: Sent) {
        self.messages.insert(key, Sent { nth: self.messages.len(), ..sent });
    }

    pub(super) fn confirm(&mut self, key: Key, id: Option<PushId>) -> Checked {
        let sent = self.messages.get_mut(&key).expect("only sent messages are confirmed");
        sent.is_confirmed = true;
        ensure(sent.logged.is_some(), "I1", || {
            format!("{key:?} was confirmed, but is not in the committed log")
        })?;
        let logged = sent.logged.as_ref().and_then(|logged| logged.id);
        ensure(id.is_none() || id == logged, "once", || {
            format!("{key:?} was confirmed as {id:?}, but accepted as {logged:?}")
        })
    }

    pub(super) fn refuse(&mut self, key: Key) -> Checked {
        let sent = self.messages.get_mut(&key).expect("only sent messages are refused");
        sent.is_refused = true;
        sent.check_refusal(key)
    }

    /// Records that an entry has accepted a message.
    pub(super) fn accept(
        &mut self,
        key: Key,
        id: Option<PushId>,
        (entry, at): (u64, Micros),
        clients: &Clients,
    ) -> Checked {
        self.check_no_gap(key)?;
        let sent = self.messages.get_mut(&key).expect("the log has only messages that were sent");
        if let Some(first) = &mut sent.logged {
            first.copies += 1;
            return ensure(first.copies <= sent.repeats, "I13", || {
                format!("{key:?} was accepted by entries {} and {entry}", first.entry)
            });
        }
        let promised = if id.is_some() { sent.promised(clients) } else { BTreeSet::new() };
        let may_skip = sent.qos == Qos::AtMostOnce
            || sent.push.is_some_and(|push| matches!(push.manner, Manner::NowOrNever | Manner::Staged));
        let excused = if may_skip { promised.clone() } else { BTreeSet::new() };
        let is_new =
            |index: &usize| sent.push.is_some() && sent.nth < clients.terminals[*index].registered_at;
        self.accepted += 1;
        sent.logged = Some(Logged {
            newcomers: promised.iter().copied().filter(is_new).collect(),
            id,
            entry,
            position: self.accepted,
            at,
            copies: 0,
            promised,
            excused,
            abandoned_at: None,
            logouts: Vec::new(),
            counts: None,
            members: BTreeMap::new(),
        });
        self.keys.extend(id.map(|id| (id, key)));
        self.watched.extend(id.map(|_| key));
        sent.check_refusal(key)
    }

    /// An MQTT 3 client resends what was refused, so none of its connection's later messages may be accepted first.
    fn check_no_gap(&self, key: Key) -> Checked {
        let is_chained = |it: &&Sent| it.is_chained && it.topic != SECRET;
        let Some(sent) = self.messages.get(&key).filter(is_chained).filter(|it| !it.is_resent) else {
            return Ok(());
        };
        let missing = self.messages.iter().find(|(_, it)| {
            is_chained(it) && it.publisher == sent.publisher && it.nth < sent.nth && it.logged.is_none()
        });
        ensure(missing.is_none(), "order", || {
            format!("{key:?} was accepted without its connection's earlier {:?}", missing.map(|it| it.0))
        })
    }

    pub(super) fn logged(&self, push: PushId) -> Option<&Logged> {
        self.messages.get(self.keys.get(&push)?)?.logged.as_ref()
    }

    pub(super) fn logged_mut(&mut self, push: PushId) -> Option<&mut Logged> {
        self.messages.get_mut(self.keys.get(&push)?)?.logged.as_mut()
    }

    /// Makes the next [`Self::follow`] read a push, even if it has settled.
    pub(super) fn watch(&mut self, push: PushId) {
        self.watched.extend(self.keys.get(&push));
    }

    pub(super) fn note_purged(&mut self, tables: &Tables) {
        self.purged =
            self.keys.keys().copied().filter(|push| tables.app_and_own_id(*push).is_none()).collect();
    }

    /// Excuses terminals from the open pushes for which `applies` holds.
    pub(super) fn excuse(
        &mut self,
        terminals: impl Iterator<Item = usize> + Clone,
        applies: impl Fn(PushId, &str) -> bool,
    ) {
        for key in &self.watched {
            if let Some(Sent { logged: Some(logged), topic, .. }) = self.messages.get_mut(key)
                && logged.id.is_some_and(|id| applies(id, topic))
            {
                logged.excused.extend(terminals.clone());
            }
        }
    }

    /// Reads the status of the pushes that may have changed, or of all.
    pub(super) fn follow(
        &mut self,
        now: Micros,
        tables: &Tables,
        all: bool,
        coverage: &mut Coverage,
    ) -> Checked {
        let keys: Vec<Key> = if all || self.swept_at + SWEEP_EVERY <= now {
            self.swept_at = now;
            self.messages.keys().copied().collect()
        } else {
            self.watched.iter().copied().collect()
        };
        let may_be_over_quota = self.may_be_over_quota();
        for key in keys {
            let Some(sent) = self.messages.get_mut(&key) else { continue };
            let (may_grow, may_be_acknowledged) = (sent.has_late_audience(), sent.qos != Qos::AtMostOnce);
            let must_not_drop = self.waits_when_full && sent.waits_for_room();
            let Some(logged @ &mut Logged { id: Some(id), .. }) = sent.logged.as_mut() else { continue };
            let is_acknowledged = |terminal: Option<usize>| match terminal {
                Some(terminal) => self.acknowledged.contains(&(key, terminal)),
                None => self.acknowledged.range((key, 0)..=(key, usize::MAX)).next().is_some(),
            };
            let exists = logged.follow(now, (tables, &self.deleted), may_grow, is_acknowledged, coverage)?;
            if sent.not_before_ms.is_some() && tables.level() >= Level::V0_4 {
                // A recall names such a push by its wave, even to a terminal that was no longer pending at the release.
                let is_keyed = sent.push.is_some_and(|push| matches!(push.manner, Manner::Collapse(_)));
                let unreleased = |it: &Member| (is_keyed || it.state == State::Pending) && it.wave.is_none();
                for (no, member) in logged.members.iter_mut().filter(|(_, it)| unreleased(it)) {
                    member.wave = tables.dispatched_to(id, *no);
                }
            }
            let is_unfounded = |(no, it): &(&TerminalNo, &Member)| match it.state {
                State::Expired => sent.expires_from.is_none_or(|from| it.since < from),
                State::Dropped(DropReason::OverQuota) => {
                    !may_be_over_quota || (must_not_drop && exists && !tables.marked(id).contains(**no))
                }
                _ => false,
            };
            let unfounded = logged.members.iter().find(is_unfounded);
            ensure(unfounded.is_none(), "status", || format!("{key:?} ended without cause: {unfounded:?}"))?;
            let may_change =
                |it: &Member| it.state == State::Pending || (it.state == State::Sent && may_be_acknowledged);
            if !(exists && (may_grow || logged.members.values().any(may_change))) {
                self.watched.remove(&key);
            }
        }
        Ok(())
    }

    pub(super) fn may_be_over_quota(&self) -> bool {
        self.messages.len() as u64 > self.quota
    }

    /// Returns the pushes whose status may still change.
    pub(super) fn watched(&self) -> impl Iterator<Item = (Key, &Sent)> {
        self.watched.iter().map(|key| (*key, &self.messages[key]))
    }

    /// Returns a push that is still owed, if there is one.
    pub(super) fn pending(&self) -> Option<String> {
        self.watched().find_map(|(key, sent)| {
            let logged = sent.logged.as_ref()?;
            let (no, member) = logged.members.iter().find(|(_, member)| member.state == State::Pending)?;
            let whom = member.terminal.map_or_else(|| format!("share {no}"), message::name);
            Some(format!("push {} ({key:?}) is pending for {whom}", logged.id?))
        })
    }
}

impl Logged {
    /// Returns the entry that accepted it, and its time.
    pub(super) fn accepted(&self) -> (u64, Micros) {
        (self.entry, self.at)
    }

    pub(super) fn member(&self, terminal: usize) -> Option<&Member> {
        self.members.values().find(|member| member.terminal == Some(terminal))
    }

    /// Returns whether the tables have the push.
    fn follow(
        &mut self,
        now: Micros,
        (tables, deleted): (&Tables, &BTreeMap<TerminalNo, usize>),
        may_grow: bool,
        is_acknowledged: impl Fn(Option<usize>) -> bool,
        coverage: &mut Coverage,
    ) -> Result<bool, super::Violation> {
        let id = self.id.expect("only pushes have a status");
        let Some(counts) = tables.counts(id) else {
            let is_settled = self.members.values().all(|member| member.state != State::Pending);
            return ensure(is_settled, "I1", || format!("push {id} was removed while it was pending"))
                .map(|()| false);
        };
        if self.counts.as_ref() == Some(&counts) {
            return Ok(true);
        }
        let audience = tables.audience(id).unwrap_or_default();
        let mut listed = BTreeMap::from([(State::Pending, 0)]);
        for no in audience.iter() {
            let state = tables.state_of(id, no).unwrap_or(State::Pending);
            *listed.entry(state).or_default() += 1;
            let terminal = || match &tables.terminal_ids(&[no])[0] {
                _ if tables.is_share(no) => None,
                Some(id) => message::index_of(id),
                None => deleted.get(&no).copied(),
            };
            let member = self.members.entry(no).or_insert_with(|| Member {
                terminal: terminal(),
                state: State::Pending,
                since: now,
                wave: None,
            });
            if member.state == state {
                continue;
            }
            let (before, terminal) = (member.state, member.terminal);
            let may_change = before == State::Pending || (before, state) == (State::Sent, State::Delivered);
            ensure(may_change, "I4", || format!("push {id} changed from {before:?} to {state:?} for {no}"))?;
            let is_true = state != State::Delivered || is_acknowledged(terminal);
            ensure(is_true, "I2", || {
                format!("push {id} is delivered to {no}, which has not acknowledged it")
            })?;
            (member.state, member.since) = (state, now);
            branch(before, state).into_iter().for_each(|branch| coverage.reach(branch));
            if tables.is_share(no) && is_abandoned(tables, id, state) {
                // A push that is `sent` may still reach the member that has begun it.
                self.abandoned_at = (state != State::Sent).then_some(now);
                coverage.reach(Branch::MemberSessionGone);
            }
            self.excused.extend(terminal.filter(|_| state == State::Dropped(DropReason::OverQuota)));
        }
        let is_fixed =
            may_grow || self.counts.as_ref().is_none_or(|before| before.audience == counts.audience);
        let adds_up = counts.audience == audience.len()
            && counts.by_state.iter().copied().collect::<BTreeMap<_, _>>() == listed;
        ensure(is_fixed && adds_up, "I5", || {
            format!("push {id} has {counts:?}, but its terminals are {listed:?}")
        })?;
        self.counts = Some(counts);
        Ok(true)
    }
}

fn branch(before: State, now: State) -> Option<Branch> {
    Some(match now {
        State::Delivered if before == State::Sent => Branch::LateAcknowledgement,
        State::Expired => Branch::Expired,
        State::Cancelled => Branch::Cancelled,
        State::Collapsed => Branch::Collapsed,
        State::Dropped(DropReason::LoggedOut) => Branch::LoggedOut,
        State::Dropped(DropReason::OverQuota) => Branch::OverQuota,
        State::Dropped(DropReason::SessionGone) => Branch::SessionGone,
        State::Dropped(DropReason::Refused) => Branch::RefusedByRule,
        _ => return None,
    })
}

/// Returns whether a share's push has ended with the session of the member that had begun it.
fn is_abandoned(tables: &Tables, id: PushId, state: State) -> bool {
    match state {
        // Below level 9.
        State::Dropped(DropReason::SessionGone) => true,
        State::Sent => tables
            .push(id)
            .is_some_and(|push| push.message.qos == Qos::ExactlyOnce && push.withdrawn.is_none()),
        _ => false,
    }
}
