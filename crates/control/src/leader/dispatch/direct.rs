//! Dispatches pushes that are for one terminal each, with one frame per edge and without decoding their messages.
//!
//! A push that needs anything more is decoded, and dispatched like any other.

use cluster_proto::{
    Level, TerminalSet,
    encoded::EncodedMessage,
    link::{Deliver, DirectPush, DirectPushes},
};
use net::spans;
use tables::effect::AcceptedPush;

use super::{Dispatcher, before};
use crate::leader::{event::LinkId, timings::Dispatching};

/// A push that is dispatched but not sent yet, with its index in the hint.
type Unsent = (LinkId, (usize, DirectPush));

/// Where a push goes.
enum Route {
    Link(LinkId),
    /// The target is a share, which chooses a member.
    Share,
    /// The terminal is offline or catching up, and will pull the push.
    Nowhere,
}

impl Dispatcher<'_> {
    pub(in crate::leader) fn accepted_direct(&mut self, all: &DirectPushes) {
        let mut unsent = Vec::with_capacity(all.pushes.len());
        let has_quiet_hours = self.cx.tables.has_quiet_hours();
        for (index, (push, message)) in all.pushes.iter().enumerate() {
            let is_plain = self.is_next(push) && !(has_quiet_hours && self.may_be_held(push, message));
            let Some(route) = is_plain.then(|| self.route(push, message)).flatten() else {
                self.send_direct(all, &mut unsent);
                self.flight.shares.flush(self.cx);
                self.accepted(&AcceptedPush::direct(all.accepted_at_ms, push, message));
                continue;
            };
            self.state.hinted = self.state.hinted.max(push.push);
            self.state.last = push.push;
            // A member may have subscriptions of its own, so the two kinds of bundle must not overtake each other.
            match route {
                Route::Link(link) => {
                    self.flight.shares.flush(self.cx);
                    let target = TerminalSet::one(push.target);
                    self.flight.handed.add(push.push, &target);
                    let dispatching = Dispatching::untraced(push.push, all.accepted_at_ms);
                    self.cx.timings.handed(self.cx.now.wall_ms, dispatching, target);
                    unsent.push((link, (index, *push)));
                }
                Route::Share => {
                    self.send_direct(all, &mut unsent);
                    let flight = &mut self.flight;
                    flight.shares.dispatch_direct(self.cx, flight.roster, flight.handed, push, message);
                }
                Route::Nowhere => {}
            }
        }
        self.send_direct(all, &mut unsent);
        self.flight.shares.flush(self.cx);
    }

    /// Returns whether nothing must be read, decided or sent before this push.
    fn is_next(&mut self, &DirectPush { push, target, expires_at_ms, .. }: &DirectPush) -> bool {
        let target = TerminalSet::one(target);
        self.state.last == before(push)
            && !self.state.waits
            && !self.cx.is_delivery_paused
            && self.state.following.front().is_none_or(|(after, _)| *after >= push)
            && !self.has_expired(expires_at_ms)
            && !self.state.is_outdated(push, &target)
            && !self.withheld.is_from_any(push, &target)
            && !self.flight.roster.connected.holds_back(&self.cx.tables, &target)
    }

    fn may_be_held(&self, push: &DirectPush, message: EncodedMessage<'_>) -> bool {
        let app = message.app();
        if push.urgent || !self.cx.tables.app_has_quiet_hours(app) {
            return false;
        }
        let fields = message.fields();
        let is_shown = || push.best_effort && self.relay.is_shown(message, |_| true);
        let is_closed = || {
            self.flight.roster.is_bound(push.target) && self.state.quiet.is_closed(self.cx, app, push.target)
        };
        fields.publisher.is_none()
            && (is_shown() || is_closed())
            && self.obeys_quiet_hours(app, fields.kind, push.head())
    }

    /// Returns `None` if the push may be traced, or must go to a second edge or to one that takes no bundle.
    fn route(&self, push: &DirectPush, message: EncodedMessage<'_>) -> Option<Route> {
        let roster = self.flight.roster;
        let binding = roster.presence().numbered(push.target).filter(|binding| binding.live || push.urgent);
        let node = binding.map(|binding| binding.edge);
        let is_share = self.flight.shares.numbers().contains(push.target);
        let is_shown_elsewhere =
            push.best_effort && self.relay.is_shown(message, |edge| is_share || Some(edge) != node);
        let may_be_traced = spans::are_on() && !message.fields().user_properties.is_empty();
        if is_shown_elsewhere || may_be_traced {
            return None;
        }
        if is_share {
            return Some(Route::Share);
        }
        let Some(node) = node else { return Some(Route::Nowhere) };
        roster.edges.get(node).filter(|edge| edge.speaks(Level::V0_3))?.live_link().map(Route::Link)
    }

    fn send_direct(&mut self, all: &DirectPushes, unsent: &mut Vec<Unsent>) {
        unsent.sort_by_key(|(link, _)| *link);
        for of_link in unsent.chunk_by(|one, other| one.0 == other.0) {
            let pushes = all.pushes.select(of_link.iter().map(|(_, push)| *push));
            self.cx.out.deliver(of_link[0].0, Deliver::Bundle(DirectPushes { pushes, ..*all }));
        }
        unsent.clear();
    }
}
