//! The oracle. It receives what the parts of the world observe, and keeps the first violation of an invariant.
//!
//! It reads the product's tables and frames, but shares none of its logic.

mod acknowledgements;
mod bundles;
mod clients;
mod collapses;
mod copies;
mod evidence;
mod frames;
mod joins;
mod ledger;
mod levels;
mod notices;
mod people;
mod phones;
mod promptness;
mod receptions;
mod registry;
mod repeats;
mod retained;
mod sizes;
mod streams;
mod unsent;
mod violation;
mod waves;
mod wills;

use chaos_tests::evidence::{Origin, Terminal};
use cluster_proto::{
    AppId, Level, Message, Outcome, PushId, Qos, State, TerminalNo,
    access::AccessChange,
    command::{EventChange, OpenSession, Pace, TerminalChange},
    limits::{QUEUED_PER_TERMINAL_MAX, SHARED_WINDOW_MAX, URGENT_BEYOND_MAX},
    link::{EdgeControl, SessionRequestBody},
};
use control::machine::{Leader, TICK_MS};
use edge::stepped::ToLeader;
use fabric_core::link::Who;
use harness::{Version, packet::Publish};
use raft_store::{Command, CommandBody};
use tables::{Applied, Effect, Refusal, Tables};

pub(crate) use self::promptness::REACHED_WITHIN;
pub use self::violation::Violation;
use self::{
    clients::{Clients, Connection, Since},
    frames::Frames,
    ledger::{Ledger, Member, Sent},
    notices::Notices,
    people::People,
    phones::Phones,
    promptness::Promptness,
    receptions::Receptions,
    streams::Streams,
    violation::{Checked, ensure},
    wills::Wills,
};
use crate::{
    coverage::{Branch, Coverage},
    event::{Conn, Handed, ToEdge},
    message::{self, Key},
    plan::{
        operation::{Push, Target, Will},
        people::TOPIC as PEOPLE_TOPIC,
        profile::Profile,
    },
    scheduler::{MS, Micros},
};

/// A leader that has lost the hint of a revocation or rule notices that at its next tick.
const NOTICED_WITHIN: Micros = 2 * TICK_MS * MS;

#[derive(Debug)]
pub(crate) struct Oracle {
    pub(crate) violation: Option<Violation>,
    pub(crate) coverage: Coverage,
    /// Whether the leader will miss the hints of the next entry.
    pub(crate) are_hints_lost: bool,
    /// The cluster's level, as of the last entry.
    pub(crate) level: Level,
    entries: u64,
    acknowledgements: acknowledgements::Acknowledgements,
    clients: Clients,
    ledger: Ledger,
    receptions: Receptions,
    repeats: repeats::Repeats,
    retained: retained::Retained,
    promptness: Promptness,
    streams: Streams,
    wills: Wills,
    frames: Frames,
    joins: joins::Joins,
    has_phones: bool,
    phones: Phones,
    people: People,
    notices: Notices,
    waves: waves::Waves,
    unsent: unsent::Unsent,
    collapses: collapses::Collapses,
    copies: copies::Copies,
    /// The terminals' messages that exceed a packet limit.
    too_large: std::collections::BTreeSet<Key>,
}

impl Oracle {
    pub(crate) fn new(profile: &Profile) -> Self {
        Self {
            violation: None,
            coverage: Coverage::default(),
            are_hints_lost: false,
            level: profile.level,
            entries: 0,
            acknowledgements: acknowledgements::Acknowledgements::default(),
            clients: Clients::new(profile),
            ledger: Ledger::new(profile),
            receptions: Receptions::default(),
            repeats: repeats::Repeats::default(),
            retained: retained::Retained::default(),
            promptness: Promptness::new(profile.terminals.len()),
            streams: Streams::new(profile),
            wills: Wills::default(),
            frames: Frames::default(),
            joins: joins::Joins::default(),
            has_phones: profile.has_phones,
            phones: Phones::default(),
            people: People::new(profile.terminals.len(), profile.limits.step_rows < tables::STEP_ROWS),
            notices: Notices::default(),
            waves: waves::Waves::default(),
            unsent: unsent::Unsent::default(),
            collapses: collapses::Collapses::default(),
            copies: copies::Copies::default(),
            too_large: Default::default(),
        }
    }

    pub(crate) fn fail(&mut self, check: &'static str, text: String) {
        self.violation.get_or_insert(Violation { check, text });
    }

    fn check(&mut self, check: impl FnOnce(&mut Self) -> Checked) {
        if let Err(Violation { check, text }) = check(self) {
            self.fail(check, text);
        }
    }

    /// Returns the number of a registered terminal.
    pub(crate) fn number_of(&self, terminal: usize) -> Option<TerminalNo> {
        self.clients.terminals[terminal].no
    }

    pub(crate) fn terminal_of(&self, no: TerminalNo) -> Option<usize> {
        self.clients.terminal_of(no)
    }

    pub(crate) fn revoked_until(&self, terminal: usize) -> u64 {
        self.clients.terminals[terminal].revoked_until
    }

    // ------------------------------------------------------------ what back-ends and terminals do

    pub(crate) fn pushed(
        &mut self,
        now: Micros,
        key: Key,
        push: &Push,
        topic: &str,
        not_before_ms: Option<u64>,
    ) {
        let mut sent = Sent {
            push: Some(*push),
            not_before_ms,
            expires_from: push.ttl_ms.map(|ttl_ms| now + (ttl_ms - 1) * MS),
            ..Sent::new(Origin::Identity, topic, push.qos)
        };
        sent.origin = match push.to {
            Target::Topic(_) => Origin::Topic,
            _ if matches!(push.to, Target::Online) || sent.has_late_audience() => Origin::Online,
            _ => Origin::Identity,
        };
        self.ledger.add(key, sent);
    }

    pub(crate) fn publishing(
        &mut self,
        now: Micros,
        key: Key,
        conn: Conn,
        topic: &str,
        qos: Qos,
        retain: bool,
    ) {
        let terminal = Terminal(self.clients.connections[conn].terminal as u32);
        let origin = if retain { Origin::Retain(terminal) } else { Origin::Publish(terminal) };
        let has_level_8 = self.clients.level_8_since.is_some_and(|since| since.at <= now);
        let keeps_order =
            has_level_8 && self.clients.terminals[terminal.0 as usize].kind.version != Version::V5;
        let is_chained = keeps_order && qos != Qos::AtMostOnce && self.unsent.is_at_level_9(conn);
        self.ledger.add(
            key,
            Sent { publisher: Some(conn), keeps_order, is_chained, ..Sent::new(origin, topic, qos) },
        );
    }

    /// A terminal sends a QoS 2 message again, in a session that is certainly the same or not.
    pub(crate) fn repeated(&mut self, key: Key, is_same_session: bool) {
        self.ledger.messages.entry(key).and_modify(|sent| {
            sent.is_resent = true;
            sent.repeats += u32::from(!is_same_session);
        });
    }

    /// The sender has received the confirmation of a message, and a back-end also its id.
    pub(crate) fn confirmed(&mut self, key: Key, id: Option<PushId>) {
        self.check(|it| it.ledger.confirm(key, id));
    }

    /// A terminal has received the refusal of a message.
    pub(crate) fn publish_refused(&mut self, conn: Conn, key: Key, is_for_quota: bool) {
        self.coverage.reach(Branch::PublishRefused);
        if !is_for_quota && self.unsent.has_edge_survived(conn) && !self.clients.may_be_stale(conn) {
            self.fail("MQTT", format!("{key:?} was refused without its reason on connection {conn}"));
        }
        self.check(|it| it.ledger.refuse(key));
    }

    pub(crate) fn connecting(
        &mut self,
        (now, conn): (Micros, Conn),
        terminal: usize,
        edge: usize,
        issued_at: Option<u64>,
        is_persistent: bool,
        will: Option<Will>,
    ) {
        self.clients.connecting(now, terminal, edge, issued_at, is_persistent);
        // The guarantees of a level need an upgraded edge.
        let level = self.level.min(self.clients.link_levels[edge]);
        self.unsent.connecting(level, conn, terminal, edge);
        if let Some(will) = will {
            let topic = format!("wills/{}", message::name(terminal));
            let sent = Sent::new(Origin::Will(Terminal(terminal as u32)), &topic, will.qos);
            self.ledger.add(message::will_key(conn), sent);
            self.wills.add(conn, will, is_persistent, level);
        }
    }

    pub(crate) fn connected(&mut self, conn: Conn, is_clean: bool, is_session_present: bool) {
        self.clients.connections[conn].accepted_after = self.ledger.messages.len();
        self.check(|it| it.clients.connected(conn, is_clean, is_session_present));
        if !is_session_present {
            let terminal = self.clients.connections[conn].terminal;
            self.clients.terminals[terminal].note_ended(None, self.ledger.messages.len());
            self.repeats.session_began(terminal);
        } else {
            self.retained.session_resumed(conn);
        }
    }

    /// The credential of a connection was refused.
    pub(crate) fn refused(&mut self, conn: Conn) {
        self.check(|it| it.clients.refused(conn));
    }

    pub(crate) fn left(&mut self, conn: Conn, with_disconnect: bool) {
        self.clients.connections[conn].disconnected = Some(with_disconnect);
    }

    pub(crate) fn subscribing(&mut self, terminal: usize, filter: &'static str, qos: Qos) {
        self.clients.terminals[terminal].note_requested(filter, qos);
        self.note_subscribe(terminal, filter, qos);
        self.copies.changing(terminal, filter);
        if qos == Qos::AtMostOnce {
            self.unsubscribing(terminal, filter);
        }
    }

    /// A subscription with QoS 1 or 2 is granted, and no later request concerns its filter.
    pub(crate) fn subscribed(&mut self, terminal: usize, filter: &'static str) {
        let client = &mut self.clients.terminals[terminal];
        if client.kind.is_durable {
            client.held.insert(filter);
            self.copies.subscribed(terminal, filter, self.ledger.messages.len());
        }
    }

    pub(crate) fn unsubscribing(&mut self, terminal: usize, filter: &'static str) {
        self.clients.terminals[terminal].note_ending(filter);
        self.copies.changing(terminal, filter);
        if self.clients.terminals[terminal].held.remove(filter) {
            self.ledger.excuse([terminal].into_iter(), |_, topic| clients::matches(topic, filter));
        }
    }

    /// An UNSUBSCRIBE has succeeded, and no later request concerns its filter.
    pub(crate) fn unsubscribed(&mut self, terminal: usize, filter: &'static str) {
        self.clients.terminals[terminal].note_ended(Some(filter), self.ledger.messages.len());
    }

    pub(crate) fn received(&mut self, conn: Conn, key: Key, publish: &Publish, handed: Handed) {
        self.promptness.reset(self.clients.connections[conn].terminal);
        let is_single = self.ledger.messages.get(&key).is_none_or(|sent| !sent.is_ambiguous());
        if is_single && !publish.retain && self.unsent.is_at_level_9(conn) {
            self.check(|it| it.repeats.add(&it.clients, conn, key, publish));
        }
        if publish.topic == PEOPLE_TOPIC {
            return self.check(|it| it.received_personal(conn, key, publish, handed));
        }
        if !publish.retain {
            self.unsent.received(conn, key);
        }
        self.check(|it| it.check_retained(conn, key, publish));
        let is_further = self.is_further_copy(conn, key, publish);
        self.check(|it| {
            it.receptions.add(
                (&it.clients, &it.unsent),
                (conn, handed),
                (key, &it.ledger.messages[&key]),
                (publish, is_further),
            )?;
            it.check_metadata(it.clients.connections[conn].terminal, key, publish)
        });
    }

    pub(crate) fn acknowledged(&mut self, terminal: usize, key: Key) {
        self.ledger.acknowledged.insert((key, terminal));
    }

    // ------------------------------------------------------------ what edges and leaders do

    pub(crate) fn edge_sent(&mut self, edge: usize, frame: &ToLeader) {
        if self.frames.edge_sent(edge, frame, &mut self.coverage) {
            self.wills.edge_ended(message::edge_id(edge));
            self.unsent.edge_ended(edge);
        }
        if let ToLeader::Session(request) = frame
            && let SessionRequestBody::Unbind(unbind) = &request.body
        {
            self.check(|it| it.wills.unbind_sent(&it.clients, edge, unbind));
        }
    }

    pub(crate) fn edge_received(&mut self, now: Micros, edge: usize, frame: &ToEdge) {
        self.frames.note_bound(now, frame);
        self.check(|it| frames::edge_received(frame, it.clients.link_levels[edge], &mut it.coverage));
    }

    pub(crate) fn edge_ended(&mut self, edge: usize) {
        self.frames.edge_ended(edge);
        self.unsent.edge_ended(edge);
        self.wills.edge_ended(message::edge_id(edge));
    }

    pub(crate) fn leader_received(&mut self, now: Micros, edge: usize, frame: &ToLeader, is_deposed: bool) {
        if is_deposed {
            self.coverage.reach(Branch::DeposedLeader);
        } else if matches!(frame, ToLeader::Control(EdgeControl::ResumeDone)) {
            self.clients.resumes.push((edge, now));
        }
        let ToLeader::Session(request) = frame else { return };
        if let SessionRequestBody::Unbind(unbind) = &request.body
            && !is_deposed
        {
            self.wills.unbind_received(now, edge, unbind);
        }
        let Some(bind) = request.body.bind() else { return };
        self.wills.bind_received(now, edge, bind);
        // Until its lease ends, a deposed leader admits credentials that its successor revokes.
        if let Some(terminal) = message::index_of(&bind.terminal).filter(|_| is_deposed)
            && (self.level < Level::V0_4 || self.clients.terminals[terminal].is_revoked_within_lease(now))
        {
            self.clients.connections.iter_mut().for_each(|it| it.must_be_refused &= it.terminal != terminal);
        }
    }

    pub(crate) fn hint_lost(&mut self, push: PushId) {
        self.coverage.reach(Branch::LostHint);
        self.promptness.lost_hints.insert(push);
    }

    /// `can_receive`: the terminal is idle, and all nodes are ready.
    pub(crate) fn check_promptness(&mut self, now: Micros, terminal: usize, can_receive: bool) {
        match can_receive {
            true => self.check(|it| it.promptness.check(now, terminal, &it.ledger)),
            false => self.promptness.reset(terminal),
        }
    }

    pub(crate) fn check_receipts(&mut self, edge: usize, kept: usize) {
        self.check(|it| it.frames.check_receipts(edge, kept));
    }

    /// An edge has announced its exit, so the leader would not wait for it to repeat what is `waiting`.
    pub(crate) fn check_exit(&mut self, edge: usize, waiting: Option<(&str, usize)>) {
        // On a link of level 6, the announcement comes when the shutdown begins.
        if let Some((kind, count)) = waiting.filter(|_| self.clients.link_levels[edge] > Level::V0_1) {
            self.fail(
                "drain",
                format!("edge {edge} has announced its exit, but items wait: {kind} ({count})"),
            );
        }
    }

    /// Takes the most pushes that one connection of the edge has queued or in flight, for itself and for shares.
    pub(crate) fn check_queues(
        &mut self,
        profile: &Profile,
        edge: usize,
        [held, held_for_shares]: [usize; 2],
    ) {
        if held >= QUEUED_PER_TERMINAL_MAX {
            self.coverage.reach(Branch::FullQueue);
        }
        let own_max = QUEUED_PER_TERMINAL_MAX + URGENT_BEYOND_MAX + usize::from(profile.limits.in_flight);
        // The copies of the window's last push may overfill it.
        let further_copies = if profile.has_copies { message::NEWS_FILTERS.len() - 1 } else { 0 };
        if held > own_max + further_copies || held_for_shares > SHARED_WINDOW_MAX {
            self.fail(
                "I10",
                format!("a connection of edge {edge} holds {held} pushes, or {held_for_shares} for shares"),
            );
        }
    }

    pub(crate) fn check_bindings(&mut self, now: Micros, term: u64, leader: &Leader, tables: &Tables) {
        let is_bound = |index: &usize| {
            let no =
                self.number_of(*index).or_else(|| tables.terminal_no(AppId::DEFAULT, &message::id(*index)));
            no.is_some_and(|no| leader.binding(&Who::Numbered(no)).is_some())
        };
        let bound: Vec<_> = (0..self.clients.terminals.len()).filter(is_bound).collect();
        self.unsent.follow_leader(now, term, bound.into_iter());
        self.check(|it| {
            for (index, client) in it.clients.terminals.iter().enumerate() {
                let Some(no) = client.no else {
                    it.frames.check_binding(
                        term,
                        leader,
                        Who::Unnumbered(AppId::DEFAULT, message::id(index)),
                    )?;
                    continue;
                };
                it.frames.check_binding(term, leader, Who::Numbered(no))?;
            }
            // Each anonymous terminal and the share may have a temporary number.
            let count = it.clients.terminals.iter().filter(|client| client.no.is_none()).count() as u32;
            (0..=count)
                .map(|nth| Who::Numbered(TerminalNo(TerminalNo::UNREGISTERED_FIRST.0 + nth)))
                .try_for_each(|who| it.frames.check_binding(term, leader, who))
        });
    }

    /// An entry was applied for the first time.
    pub(crate) fn applied(
        &mut self,
        now: Micros,
        tables: &Tables,
        commands: &[Command],
        results: &[Applied],
        hints: &[Effect],
    ) {
        self.entries += 1;
        self.waves.follow(tables);
        if std::mem::replace(&mut self.level, tables.level()) < self.level && now > 0 {
            self.coverage.reach(Branch::LevelRaised);
        }
        if self.level >= Level::V0_4 {
            self.unsent.level_9_since.get_or_insert(self.entries);
            self.clients.follow_sessions(tables);
        }
        commands.iter().for_each(|command| bundles::count_edge_bundle(&command.body, &mut self.coverage));
        let (commands, results) = &bundles::unbundle_calls(commands, results, &mut self.coverage);
        let body_of = |command: &Command| match command.body.clone() {
            CommandBody::WithHanded(_, body)
            | CommandBody::WithResolved(_, body)
            | CommandBody::Behind(_, body)
            | CommandBody::InTurns(_, body) => *body,
            CommandBody::AcceptPart(_, bundle) => CommandBody::AcceptBundle(bundle),
            body => body.into_current(),
        };
        let mut bodies: Vec<_> = commands.iter().map(body_of).collect();
        self.check(|it| {
            for ((command, body), result) in commands.iter().zip(&bodies).zip(results) {
                it.follow_registry(now, tables, body, result);
                it.follow_command(now, body, result)?;
                command
                    .origin
                    .iter()
                    .filter(|_| *result == Applied::Done)
                    .for_each(|origin| it.frames.committed(origin));
            }
            it.follow_wills(now, &bodies, hints)?;
            let marks = it.streams.follow(tables);
            it.ledger.follow(now, tables, false, &mut it.coverage)?;
            it.collapses.follow(&it.ledger, tables)?;
            it.copies.follow(&it.ledger)?;
            it.follow_people(now, tables, &mut bodies, results, hints)?;
            if it.has_phones {
                it.follow_phones(tables, &bodies, results, &marks)?;
            }
            commands.iter().try_for_each(|command| it.check_not_written(now, tables, command))
        });
    }

    /// Checks that an edge does not call a push unwritten that the terminal's last connection there has received. What an
    /// earlier connection received may be forgotten.
    fn check_not_written(&self, now: Micros, tables: &Tables, command: &Command) -> Checked {
        let (Some(origin), CommandBody::RecordReceipts { items, .. }) = (&command.origin, &command.body)
        else {
            return Ok(());
        };
        for item in items.iter().filter(|it| it.outcome == Outcome::NotWritten) {
            let Some((_, push)) = tables.app_and_own_id(item.push) else { continue };
            for &(conn, key, (handed_at, _)) in &self.receptions.tracked {
                let Connection { terminal, edge, .. } = self.clients.connections[conn];
                let Some(logged) =
                    self.ledger.messages[&key].logged.as_ref().filter(|it| it.id == Some(push))
                else {
                    continue;
                };
                let is_last = message::edge_id(edge) == origin.edge
                    && self.clients.connections[conn + 1..].iter().all(|it| it.terminal != terminal);
                let is_wrong = |(no, member): (&TerminalNo, &Member)| {
                    (member.terminal, member.since) == (Some(terminal), now)
                        && matches!(member.state, State::Expired | State::Cancelled | State::Collapsed)
                        && item.terminals.contains(*no)
                        && self.frames.bound_at(*no) <= handed_at
                };
                ensure(!(is_last && logged.members.iter().any(is_wrong)), "status", || {
                    format!("{key:?} counts as not written, although connection {conn} has received it")
                })?;
            }
        }
        Ok(())
    }

    fn follow_command(&mut self, now: Micros, body: &CommandBody, result: &Applied) -> Checked {
        let (entry, level) = (self.entries, self.level);
        let grace = if self.are_hints_lost { NOTICED_WITHIN } else { 0 };
        self.clients.applied(Since { entry, at: now + grace }, level, body, result);
        let mut accept = |message: &Message, id| {
            if message.topic == PEOPLE_TOPIC {
                return Ok(());
            }
            let key = message::key_of(&message.payload).expect("the log has only messages that were sent");
            self.ledger.accept(key, id, (entry, now), &self.clients)
        };
        match (body, result) {
            (_, Applied::Duplicate) => self.coverage.reach(Branch::RepeatedCommand),
            (_, Applied::Gap(_)) => self.coverage.reach(Branch::LaneGap),
            (_, Applied::Refused(Refusal::BacklogFull(_))) => self.coverage.reach(Branch::BacklogFull),
            (_, Applied::Accepted { repeated: true, .. }) => self.coverage.reach(Branch::RepeatedPush),
            (
                CommandBody::AcceptPush(it) | CommandBody::AcceptPushWith(it, _),
                Applied::Accepted { push, .. },
            ) => {
                return accept(&it.message, Some(*push));
            }
            (CommandBody::Events(EventChange::Publish(_, it)), Applied::Accepted { push, .. }) => {
                return accept(&it.message, Some(*push));
            }
            (CommandBody::Access(AccessChange::Join(change)), _) => {
                if matches!(result, Applied::Joined(_)) {
                    self.coverage.reach(Branch::Joined);
                }
                return self.joins.follow(change, result);
            }
            (CommandBody::AfterExchange(_, body), _) => return self.follow_command(now, body, result),
            (CommandBody::AcceptBundle(bundle), Applied::Bundle(results)) => {
                if bundle.refused != 0 && !results.is_empty() {
                    self.coverage.reach(Branch::BundlePartlyRefused);
                }
                let mut pushes = bundle.unbundled().zip(results);
                return pushes.try_for_each(|(body, result)| self.follow_command(now, &body, result));
            }
            (CommandBody::Relay { message, publisher, .. }, Applied::Relayed { is_refused, .. }) => {
                let removed = message::index_of(publisher).filter(|_| *is_refused && level >= Level::V0_4);
                // The publisher does not know that its acknowledgements may wait behind such messages.
                message::index_of(publisher).into_iter().for_each(|terminal| self.promptness.reset(terminal));
                accept(message, None)?;
                self.ledger.retained_removed.extend(removed.map(|terminal| (terminal, entry)));
            }
            (CommandBody::CancelPush { push, .. }, _) => {
                self.ledger.excuse(0..self.clients.terminals.len(), |id, _| id == *push);
                self.ledger.watch(*push);
            }
            (CommandBody::Terminal(TerminalChange::LogOut { no, pushes }), _) => {
                let terminal = self.terminal_of(*no);
                self.ledger.excuse(terminal.into_iter(), |id, _| pushes.iter().any(|(push, _)| *push == id));
                for (push, _) in pushes {
                    if let Some(logged) = self.ledger.logged_mut(*push) {
                        logged.logouts.extend(terminal.map(|terminal| (terminal, now)));
                    }
                }
            }
            (CommandBody::RecordReceipts { items, .. }, _) => {
                items.iter().for_each(|item| self.ledger.watch(item.push));
            }
            (CommandBody::Login(_), _) if self.clients.denied_since.is_some() => {
                self.ledger.excuse(0..self.clients.terminals.len(), |_, topic| topic == message::SECRET)
            }
            (CommandBody::PublishWills { .. }, _) => self.coverage.reach(Branch::DelayedWill),
            (CommandBody::EdgeEnded { edge, incarnation }, _) => {
                self.coverage.reach(Branch::EdgeDeclaredDead);
                if self.frames.is_current(*edge, *incarnation) {
                    self.wills.edge_ended(*edge);
                    self.unsent.edge_ended((edge.0 - message::edge_id(0).0) as usize);
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn follow_wills(&mut self, now: Micros, bodies: &[CommandBody], hints: &[Effect]) -> Checked {
        let opened: Vec<&OpenSession> = bodies
            .iter()
            .filter_map(|body| match body {
                CommandBody::OpenSession(open) | CommandBody::OpenSessionWithRules(open, _) => Some(open),
                _ => None,
            })
            .collect();
        for key in opened.iter().filter_map(|open| self.wills.stored(open)) {
            self.ledger.messages.entry(key).and_modify(|sent| sent.repeats += 1);
        }
        for hint in hints {
            if let Effect::Accepted(push) = hint
                && let Some(key) = push.will_of.as_ref().and(message::key_of(&push.message.payload))
            {
                self.coverage.reach(Branch::WillPublished);
                self.ledger.accept(key, Some(push.of), (self.entries, now), &self.clients)?;
                self.wills.published(&self.clients, now, key, &opened)?;
            }
        }
        Ok(())
    }

    // ------------------------------------------------------------ the end

    /// Returns the staged pushes that were dropped for as many terminals as they are released to, and so reach nobody.
    pub(crate) fn stuck_stages(&self, tables: &Tables) -> Vec<PushId> {
        let if_stuck = |(_, sent): (Key, &Sent)| {
            let logged = sent.logged.as_ref()?;
            let record = tables.push(logged.id?)?;
            let dropped = logged.members.values().filter(|it| matches!(it.state, State::Dropped(_))).count();
            let is_stuck = matches!(record.options.release?.pace, Pace::StagesOfReached { .. })
                && (1..=dropped as u64).contains(&record.release?.released);
            logged.id.filter(|_| is_stuck)
        };
        self.ledger.watched().filter_map(if_stuck).collect()
    }

    /// Returns something that is still owed, if there is anything.
    pub(crate) fn unsettled(&self) -> Option<String> {
        self.ledger
            .pending()
            .or_else(|| self.collapses.pending())
            .or_else(|| self.people.pending())
            .or_else(|| self.wills.overdue(&self.clients, &self.ledger))
            .or_else(|| self.notices.untold(&self.ledger.purged))
    }

    /// Runs the checks that need the whole run. `probe`: a push to everybody after the run had settled.
    pub(crate) fn finish(&mut self, now: Micros, tables: &Tables, probe: Key) {
        self.check(|it| {
            it.ledger.follow(now, tables, true, &mut it.coverage)?;
            it.wills.check_order(&it.clients, &it.ledger)?;
            it.streams.check(&it.ledger, tables)?;
            it.unsent.check(&it.ledger, it.has_phones)?;
            it.check_sent_to_people()?;
            it.people.check_erased(tables, &mut it.coverage)?;
            it.check_acknowledgements(tables)?;
            it.check_sizes()?;
            evidence::check(&it.clients, &it.ledger, &it.receptions, &it.phones, probe)
        });
    }
}
