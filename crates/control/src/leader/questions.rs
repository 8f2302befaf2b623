//! Routes the API's questions to the parts of the leader that can answer them.

use super::{Leader, event::Question, in_flight::InFlightPushes, unregistered};
use crate::Load;

impl Leader {
    pub(super) fn answer(&mut self, question: Question) {
        let Self { cx, roster, handed, shares, .. } = self;
        let flight = InFlightPushes::new(roster, handed, shares);
        // Send errors are ignored, because the caller may have stopped waiting.
        match question {
            Question::Presence(app, terminal, reply) => {
                let bound = roster.bound_as(&cx.tables, app, &terminal);
                let _ = reply.send(bound.map(|(_, binding)| binding.edge));
            }
            Question::Online(reply) => {
                let _ = reply.send(flight.online());
            }
            Question::Kick(app, terminal, reason, reply) => {
                // Until every edge is live, the bindings may be incomplete, so the caller gets no response.
                if roster.edges.all_live() {
                    let kick =
                        |(_, binding)| roster.close_on_both_streams(&mut cx.out, &terminal, binding, reason);
                    let _ = reply.send(roster.bound_as(&cx.tables, app, &terminal).is_some_and(kick));
                }
            }
            Question::Cancel(app, push, act, reply) => {
                self.recaller().cancel(app, push, act.map(|act| *act), reply)
            }
            Question::DeliveredByInbox(no, waves) => self.recaller().withdraw_delivered(no, &waves),
            // For a connected terminal, `Declined` finds and settles these pushes itself.
            Question::DeclinedAtInbox(no, _) if roster.is_bound(no) => {}
            Question::DeclinedAtInbox(no, waves) => {
                for wave in waves.into_iter().filter(|wave| *wave <= self.dispatch.last()) {
                    self.pulls.declined.add(wave, no);
                }
                self.pulls.declined.settle(&mut self.cx, &self.roster, &self.handed, &mut self.withheld);
            }
            Question::SeenAtInbox(no) => self.roster.seen.note(no),
            Question::LogOut(no, pushes, reply) => self.recaller().log_out(no, pushes, reply),
            Question::ChangeUsers(terminals, proposing, reply) => {
                let changes = &mut self.withheld.user_changes;
                let dispatched = self.dispatch.last();
                // Leave out shares, which may have been given a terminal's temporary number since the caller read it.
                let terminals = terminals - flight.shares.numbers();
                let _ = reply.send(changes.begin(
                    cx,
                    flight.roster,
                    flight.handed,
                    dispatched,
                    terminals,
                    proposing,
                ));
            }
            Question::InFlightStatus(app, terminal, push, reply) => {
                let _ = reply.send(flight.status_of(&cx.tables, app, &terminal, push));
            }
            Question::Admit(app, reply) => {
                let _ = reply.send(self.quotas.admit(app, cx.now.mono_ms));
            }
            Question::Connected(app, reply) => {
                let _ = reply.send(roster.presence().connected(app));
            }
            Question::Unregistered(app, from, limit, reply) => {
                let _ = reply.send(unregistered::part(roster, app, &from, limit));
            }
            Question::Load(reply) => {
                let _ = reply.send(Load {
                    dispatched: self.dispatch.last(),
                    pushes_in_flight: handed.len() as u64,
                    deliveries_in_flight: handed.deliveries(),
                    quiet_terminals: self.dispatch.quiet.held_terminals(),
                    bindings: roster.presence().by_app().clone(),
                    has_all_bindings: roster.edges.longest_silence_ms(cx.now).is_some(),
                    edges: roster.edge_infos(),
                    overdue: self.backlog.overdue(cx, &self.settling, &roster.seen),
                });
            }
            Question::Edges(reply) => {
                let _ = reply.send(roster.edge_infos());
            }
            Question::UnlistedSubscribers(app, topic, reply) => {
                let _ = reply.send(self.relay.best_effort_edges(app, &topic).collect());
            }
            Question::Bridges(reply) => {
                let _ = reply.send(self.bridges.states());
            }
            Question::Moves(reply) => {
                let _ = reply.send(self.drains.moves(cx, roster));
            }
        }
    }
}
