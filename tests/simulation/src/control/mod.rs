//! The control group: the product's leaders and tables over a scripted log.
//!
//! The script stands for Raft. It keeps Raft's guarantees, and uses all the freedom that they leave: a commit takes any
//! time, any prefix of a failed leader's proposals is committed by the next one, and a deposed leader may run on.

mod backup;
mod idle_app;
mod log;
mod term;

use std::collections::BTreeMap;

use cluster_proto::{
    TerminalNo, TerminalSet,
    link::{EdgeControl, InboxRequest, LeaderControl},
};
use control::machine::{self, Leader, LinkId, Question};
use edge::stepped::ToLeader;
use net::link::FromLeader;
use raft_store::{Command, CommandBatch, CommandBody};
use tables::Tables;
use tokio::sync::oneshot;

use self::{
    log::{Log, REPLICAS},
    term::{Proposal, Term},
};
use crate::{
    context::Context,
    coverage::Branch,
    edges::address,
    event::{ControlEvent, Event, PhoneCall, TermEvent, ToEdge},
    links::Links,
    plan::operation::{ControlFault, Failure},
    scheduler::{MS, Micros, SECOND},
};

/// A node that has failed as leader is back after so long.
const DOWN_FOR: Micros = 3 * SECOND;

#[derive(Debug)]
pub(crate) struct Control {
    /// The current leader, and deposed ones that do not know it yet. They hold tables, so they are dropped first.
    terms: BTreeMap<u64, Term>,
    log: Log,
    /// The number of the last term, and whether its leader has not failed.
    last_term: (u64, bool),
    /// The proposals of the failed leader that its successor will commit.
    inherited: Vec<Proposal>,
    /// The follower that wins the next election, if it can.
    candidate: usize,
    /// By node: until when it is down, and whether it refuses links meanwhile.
    down: [(Micros, bool); REPLICAS],
    is_applying: [bool; REPLICAS],
    /// The fault that waits for so many more entries.
    failure: Option<(u32, Failure, u64)>,
    hints_lost_until: Micros,
}

impl Control {
    /// Creates a cluster whose first entry has these commands.
    pub(crate) fn bootstrap(cx: &mut Context, bodies: Vec<CommandBody>) -> Self {
        let mut log = Log::new(cx);
        for body in bodies {
            let batch = CommandBatch { at_ms: cx.time.wall_ms(), commands: vec![Command::own(body)] };
            log.commit(cx, 0, 1, Some(batch));
        }
        if cx.profile.has_idle_app {
            log.add_idle_app(cx);
        }
        cx.time.after(0, Event::Control(ControlEvent::Elect));
        Self {
            terms: BTreeMap::new(),
            log,
            last_term: (1, false),
            inherited: Vec::new(),
            candidate: 0,
            down: [(0, false); REPLICAS],
            is_applying: [false; REPLICAS],
            failure: None,
            hints_lost_until: 0,
        }
    }

    fn current(&self) -> Option<&Term> {
        self.terms.get(&self.last_term.0).filter(|_| self.last_term.1)
    }

    fn current_mut(&mut self) -> Option<&mut Term> {
        self.terms.get_mut(&self.last_term.0).filter(|_| self.last_term.1)
    }

    /// Returns the leader that accepts calls, and its tables.
    pub(crate) fn leader(&self, now: Micros) -> Option<(&Leader, &Tables)> {
        let term = self.current().filter(|term| term.is_confirmed(now))?;
        Some((term.leader(), self.log.tables(term.node)))
    }

    /// Returns the term of the leader that can commit.
    pub(crate) fn term_with_quorum(&self, now: Micros) -> Option<u64> {
        self.current().filter(|term| term.has_quorum(now)).map(|term| term.number)
    }

    /// Returns for each node whether it accepts a link, refuses it, or does not respond.
    pub(crate) fn nodes(&self, now: Micros) -> [Option<bool>; REPLICAS] {
        self.down.map(|(until, refuses)| if until <= now { Some(true) } else { refuses.then_some(false) })
    }

    pub(crate) fn propose(&mut self, cx: &mut Context, body: CommandBody, call: usize) {
        if let Some(term) = self.current_mut() {
            term.add_to_batch(cx, body, call);
            term.propose_bundle(cx);
        }
    }

    /// Proposes a sign-in, sign-out, deletion or registration as the API does, with the leader's list of the pushes in flight.
    pub(crate) fn change_user(
        &mut self,
        cx: &mut Context,
        links: &mut Links,
        no: TerminalNo,
        body: CommandBody,
        call: usize,
    ) {
        let (proposing, _open) = oneshot::channel();
        let (reply, mut handed) = oneshot::channel();
        self.ask(cx, links, Question::ChangeUsers(TerminalSet::one(no), proposing, reply));
        if let Ok(handed) = handed.try_recv() {
            self.propose(cx, CommandBody::WithHanded(Box::new(handed), Box::new(body)), call);
        }
    }

    /// Proposes a push as `PushBatch` does, together with the others of this instant.
    pub(crate) fn propose_in_batch(&mut self, cx: &mut Context, body: CommandBody, call: usize) {
        if let Some(term) = self.current_mut() {
            term.add_to_batch(cx, body, call);
        }
    }

    pub(crate) fn ask(&mut self, cx: &mut Context, links: &mut Links, question: Question) {
        if let Some(term) = self.current_mut() {
            term.handle(cx, links, machine::Event::Ask(question));
        }
    }

    /// A leader without a quorum does not respond, because it cannot confirm that its tables are current.
    pub(crate) fn serve_inbox(&mut self, cx: &mut Context, call: PhoneCall, request: &InboxRequest) {
        if let Some(term) = self.current_mut().filter(|term| term.has_quorum(cx.now())) {
            term.serve_inbox(cx, call, request);
        }
    }

    pub(crate) fn compare_replicas(&mut self, cx: &mut Context) {
        self.log.compare(cx);
    }

    // ------------------------------------------------------------ links

    pub(crate) fn receive(&mut self, cx: &mut Context, links: &mut Links, id: LinkId, frame: ToLeader) {
        let (node, served_by) = (links.get(id).node, links.get(id).term);
        let is_hello = matches!(frame, ToLeader::Control(EdgeControl::Hello(_)));
        let leader = self.current().map(|term| term.node).filter(|leader| *leader != node);
        let serves = |term: &&mut Term| match is_hello {
            true => term.node == node && term.is_confirmed(cx.now()),
            false => Some(term.number) == served_by,
        };
        if let Some(term) = self.terms.values_mut().find(serves) {
            let is_deposed = term.number != self.last_term.0;
            cx.oracle.leader_received(cx.time.now(), links.get(id).edge, &frame, is_deposed);
            term.receive(cx, links, id, frame);
        } else if is_hello && self.down[node].0 <= cx.now() {
            let redirect = LeaderControl::Redirect { leader: leader.map(address) };
            links.send_down(cx, id, ToEdge::Frame(FromLeader::Control(redirect)));
            links.close(cx, id);
        }
    }

    pub(crate) fn link_closed(&mut self, cx: &mut Context, links: &mut Links, id: LinkId) {
        if let Some(term) = links.get(id).term.and_then(|number| self.terms.get_mut(&number)) {
            term.handle(cx, links, machine::Event::LinkClosed(id));
        }
    }

    // ------------------------------------------------------------ the log

    pub(crate) fn handle(&mut self, cx: &mut Context, links: &mut Links, event: ControlEvent) {
        match event {
            ControlEvent::Elect => self.elect(cx),
            ControlEvent::Apply(node) => {
                self.is_applying[node] = false;
                if self.is_follower(node) {
                    self.log.apply_slice(cx, node);
                }
                self.schedule_followers(cx);
            }
            ControlEvent::Term(number, event) => {
                let Some(term) = self.terms.get_mut(&number) else { return };
                match event {
                    TermEvent::Tick => term.tick(cx, links),
                    TermEvent::Turn => term.take_turn(cx, links),
                    TermEvent::Detour(link, event) => term.end_detour(cx, links, link, *event),
                    TermEvent::Restore => term.restore(cx, links),
                    TermEvent::Hint(hint) => term.hint(cx, links, hint),
                    TermEvent::Answer(token, answer) => {
                        term.handle(cx, links, machine::Event::Applied(token, answer))
                    }
                    TermEvent::Sender(event) => term.run_sender(cx, links, event),
                    TermEvent::InboxAnswer(commit, answer) => term.inbox_committed(cx, links, commit, answer),
                    TermEvent::InboxRetry(commit) => term.propose_for_inbox(cx, commit),
                    TermEvent::BatchEnd => term.propose_bundle(cx),
                    TermEvent::WaitEnd => term.schedule_commit(cx),
                    TermEvent::Commit => self.commit(cx, links, number),
                    TermEvent::StepDown => {
                        cx.note(|| format!("the leader of term {number} steps down"));
                        self.terms.remove(&number);
                        links
                            .find(|link| link.term == Some(number))
                            .into_iter()
                            .for_each(|id| links.close(cx, id));
                    }
                }
            }
        }
    }

    fn is_follower(&self, node: usize) -> bool {
        self.terms.values().all(|term| term.node != node)
    }

    fn commit(&mut self, cx: &mut Context, links: &mut Links, number: u64) {
        let Some(term) = self.terms.get_mut(&number) else { return };
        let proposals = term.take_entry(cx);
        if proposals.is_empty() {
            return;
        }
        let is_full = cx.now() < self.hints_lost_until;
        cx.oracle.are_hints_lost = is_full;
        let commands = proposals.iter().flat_map(|proposal| proposal.commands.iter().cloned()).collect();
        let at_ms = proposals.iter().map(|proposal| proposal.at_ms).max().unwrap_or_default();
        let (results, hints) = self.log.commit(cx, term.node, number, Some(CommandBatch { at_ms, commands }));
        term.pass_on(cx, hints, is_full);
        let mut results = results.into_iter();
        for Proposal { commands, callers, .. } in proposals {
            if callers.is_empty() {
                cx.reach(Branch::UnknownOutcome);
            }
            let own: Vec<_> = results.by_ref().take(commands.len()).collect();
            callers.into_iter().zip(own).for_each(|(caller, result)| term.answer(cx, caller, Ok(result)));
        }
        term.schedule_commit(cx);
        self.schedule_followers(cx);
        match &mut self.failure {
            Some(_) if cx.is_calm => {}
            Some((entries @ 2.., ..)) => *entries -= 1,
            Some((_, how, election_ms)) => {
                let (how, election_ms) = (*how, *election_ms);
                self.fail(cx, links, how, election_ms);
            }
            None => {}
        }
    }

    fn schedule_followers(&mut self, cx: &mut Context) {
        for node in 0..REPLICAS {
            if self.log.is_behind(node) && !std::mem::replace(&mut self.is_applying[node], true) {
                cx.time.after(
                    1 + cx.time.below(4 * SECOND, ("apply", node)),
                    Event::Control(ControlEvent::Apply(node)),
                );
            }
        }
    }

    // ------------------------------------------------------------ faults

    pub(crate) fn inject(&mut self, cx: &mut Context, links: &mut Links, fault: ControlFault) {
        let now = cx.now();
        let follower =
            (0..REPLICAS).map(|n| (self.candidate + n) % REPLICAS).find(|node| self.is_follower(*node));
        match (fault, self.current_mut(), follower) {
            (ControlFault::ChangeLeader { after_entries: 0, how, election_ms }, Some(_), _) => {
                self.fail(cx, links, how, election_ms);
            }
            (ControlFault::ChangeLeader { after_entries, how, election_ms }, Some(_), _) => {
                self.failure = Some((after_entries, how, election_ms));
            }
            (ControlFault::LoseQuorum { for_ms }, Some(term), _) if term.has_quorum(now) => {
                term.without_quorum = (now, now + for_ms * MS);
                cx.oracle.quorum_lost(now, now + for_ms * MS);
            }
            (ControlFault::RefuseProposals { count }, Some(term), _) => term.to_refuse = count,
            (ControlFault::LoseResponses { count }, Some(term), _) => term.responses_to_lose = count,
            (ControlFault::LoseHints { for_ms }, ..) => self.hints_lost_until = now + for_ms * MS,
            (ControlFault::Checkpoint, _, Some(node)) => self.log.checkpoint(node),
            (ControlFault::RestartFollower, _, Some(node)) => {
                self.log.restart(cx, node);
                self.candidate = node;
                self.schedule_followers(cx);
            }
            _ => {}
        }
    }

    fn fail(&mut self, cx: &mut Context, links: &mut Links, how: Failure, election_ms: u64) {
        let now = cx.now();
        let Some(term) = self.current_mut() else { return };
        let (number, node) = (term.number, term.node);
        cx.note(|| format!("the leader of term {number} on node {node} fails: {how:?}"));
        cx.reach(Branch::LeaderFailed);
        let kept = cx.time.below(term.proposals.len() as u64 + 1, "replicated") as usize;
        if kept < term.proposals.len() {
            cx.reach(Branch::LostProposal);
        }
        let copy =
            |it: &Proposal| Proposal { at_ms: it.at_ms, commands: it.commands.clone(), callers: Vec::new() };
        let inherited = term.proposals.iter().take(kept).map(copy).collect();
        if let Failure::Partition { for_ms } = how {
            term.without_quorum =
                (if term.has_quorum(now) { now } else { term.without_quorum.0 }, Micros::MAX);
            cx.time.after(for_ms * MS, term.event(TermEvent::StepDown));
        } else {
            self.terms.remove(&number);
            self.down[node] = (now + DOWN_FOR, how == Failure::Crash);
            links
                .find(|link| link.node == node)
                .into_iter()
                .for_each(|id| links.cut(cx, id, how == Failure::Vanish));
        }
        (self.inherited, self.failure, self.last_term.1) = (inherited, None, false);
        cx.time.after(election_ms * MS, Event::Control(ControlEvent::Elect));
    }

    fn elect(&mut self, cx: &mut Context) {
        let can_lead = |node: &usize| self.is_follower(*node) && self.down[*node].0 <= cx.now();
        let Some(node) = (0..REPLICAS).map(|n| (self.candidate + n) % REPLICAS).find(can_lead) else {
            return cx.time.after(SECOND, Event::Control(ControlEvent::Elect));
        };
        let number = self.last_term.0 + 1;
        cx.note(|| format!("node {node} is elected for term {number}"));
        cx.oracle.are_hints_lost = false;
        self.log.catch_up(cx, node);
        for Proposal { at_ms, commands, .. } in std::mem::take(&mut self.inherited) {
            self.log.commit(cx, node, number - 1, Some(CommandBatch { at_ms, commands }));
        }
        self.log.commit(cx, node, number, None);
        self.terms.insert(number, Term::begin(cx, number, node, self.log.tables(node).clone()));
        (self.last_term, self.candidate) = ((number, true), (node + 1) % REPLICAS);
    }
}
