//! Dispatches pushes that are for a few terminals each, in bundles and without decoding their messages.
//!
//! A push that cannot be bundled, for example because it is withheld or may be traced, is decoded and dispatched alone.

use cluster_proto::{
    AppId, Feature, TerminalSet,
    bundle::{BUNDLE_BYTES, BUNDLE_LEN_MAX},
    encoded::EncodedMessage,
    link::{Deliver, DirectPush, DirectPushes},
};
use net::spans;
use tables::effect::{AcceptedPush, DIRECT_TARGETS_MAX};

use super::{Dispatcher, before};
use crate::leader::{event::LinkId, quiet_profiles::AppHours, timings::Dispatching};

/// One target of a dispatched push, waiting to be sent in a bundle.
struct Unsent {
    link: LinkId,
    head: DirectPush,
    /// The index of its message in the hint.
    index: usize,
    message_len: usize,
}

#[derive(Clone, Copy)]
enum Route {
    Link(LinkId),
    /// The target is a share, which chooses a member.
    Share,
    /// The terminal will pull the push after its quiet hours.
    Held,
    /// The terminal is offline or catching up, and will pull the push.
    Nowhere,
}

/// The route for each target of a push, in the order of its `DirectPush` heads.
type Routes = [Route; DIRECT_TARGETS_MAX];

impl Dispatcher<'_> {
    pub(in crate::leader) fn accepted_direct(&mut self, all: &DirectPushes) {
        let mut unsent = Vec::with_capacity(all.pushes.len());
        let has_quiet_hours = self.cx.tables.has_quiet_hours();
        let mut last_app = None;
        let mut routes = [Route::Nowhere; DIRECT_TARGETS_MAX];
        all.for_each_push(|heads, message, index| {
            let push = heads[0].push;
            let may_be_held = has_quiet_hours && !heads[0].urgent;
            let hours = may_be_held.then(|| self.hours_of(message.app(), &mut last_app)).flatten();
            if !self.find_routes(heads, message, hours, &mut routes) {
                self.send_direct(all, &mut unsent);
                self.flight.shares.flush(self.cx);
                return self.accepted(&AcceptedPush::direct(all.accepted_at_ms, heads, message));
            }
            self.state.precedence.accepted_direct(push, message);
            self.state.hinted = self.state.hinted.max(push);
            self.state.last = push;
            let mut handed = TerminalSet::new();
            for (head, route) in heads.iter().zip(&routes) {
                // A share's member may also have subscriptions of its own, so the bundles for shares and those for
                // terminals must not overtake each other.
                match *route {
                    Route::Link(link) => {
                        self.flight.shares.flush(self.cx);
                        handed.insert(head.target);
                        unsent.push(Unsent {
                            link,
                            head: *head,
                            index,
                            message_len: message.as_bytes().len(),
                        });
                    }
                    Route::Share => {
                        self.send_direct(all, &mut unsent);
                        let flight = &mut self.flight;
                        flight.shares.dispatch_direct(self.cx, flight.roster, flight.handed, head, message);
                    }
                    Route::Held => self.state.quiet.hold(head.target),
                    Route::Nowhere => {}
                }
            }
            if !handed.is_empty() {
                self.flight.handed.add(push, &handed);
                let dispatching = Dispatching::untraced(push, all.accepted_at_ms);
                self.cx.timings.handed(self.cx.now.log_ms, dispatching, handed);
            }
        });
        self.send_direct(all, &mut unsent);
        self.flight.shares.flush(self.cx);
    }

    /// Returns an app's default quiet hours. `last` caches them for consecutive pushes of the same app.
    fn hours_of(&mut self, app: AppId, last: &mut Option<(AppId, Option<AppHours>)>) -> Option<AppHours> {
        last.take_if(|(last, _)| *last != app);
        last.get_or_insert_with(|| (app, self.state.quiet.hours_of(self.cx, app))).1
    }

    /// Fills `routes` with the route for each target of a push. Returns `false` if the push cannot be dispatched in
    /// bundles.
    fn find_routes(
        &mut self,
        heads: &[DirectPush],
        message: EncodedMessage<'_>,
        hours: Option<AppHours>,
        routes: &mut Routes,
    ) -> bool {
        let needs_mute = hours.is_some()
            && heads[0].best_effort
            && self.relay.has_best_effort_subscribers(message, |_| true)
            && self.waits_for_quiet_hours(&heads[0], message);
        // A bundle repeats the message for each head.
        let is_large = heads.len() > 1 && heads.len() * message.as_bytes().len() > BUNDLE_BYTES;
        if needs_mute || is_large || heads.len() > routes.len() {
            return false;
        }
        for (head, route) in heads.iter().zip(routes) {
            *route = match self.is_next(head).then(|| self.route(head, message)).flatten() {
                None => return false,
                Some(Route::Share) if heads.len() > 1 => return false,
                Some(Route::Link(_)) if hours.is_some_and(|hours| self.is_held(head, message, hours)) => {
                    Route::Held
                }
                Some(route) => route,
            };
        }
        true
    }

    /// Returns whether this push is next in order, and can be sent now exactly as its hint describes it.
    fn is_next(&mut self, &DirectPush { push, target, expires_at_ms, .. }: &DirectPush) -> bool {
        let target = TerminalSet::one(target);
        self.state.last == before(push)
            && !self.state.waits
            && !self.cx.is_delivery_paused
            && self.state.following.front().is_none_or(|(after, _)| *after >= push)
            && !self.has_expired(expires_at_ms)
            && !self.state.is_outdated(push, &target)
            && !self.withheld.withholds_from_any(push, &target)
            && !self.flight.roster.connected.holds_back(&self.cx.tables, &target)
    }

    fn is_held(&mut self, push: &DirectPush, message: EncodedMessage<'_>, hours: AppHours) -> bool {
        self.state.quiet.is_closed_under(self.cx, hours, push.target)
            && self.waits_for_quiet_hours(push, message)
    }

    fn waits_for_quiet_hours(&self, push: &DirectPush, message: EncodedMessage<'_>) -> bool {
        let fields = message.fields();
        fields.publisher.is_none() && self.obeys_quiet_hours(fields.app, fields.kind, push.head())
    }

    /// Returns the route for one target, or `None` if the push needs ordinary dispatch: it may be traced, another edge
    /// has best-effort subscribers for it, or the target's edge is not live or does not support bundles.
    fn route(&self, push: &DirectPush, message: EncodedMessage<'_>) -> Option<Route> {
        let roster = self.flight.roster;
        let binding = roster.presence().numbered(push.target).filter(|binding| binding.live || push.urgent);
        let node = binding.map(|binding| binding.edge);
        let is_share = self.flight.shares.numbers().contains(push.target);
        let has_best_effort_elsewhere = push.best_effort
            && self.relay.has_best_effort_subscribers(message, |edge| is_share || Some(edge) != node);
        let may_be_traced = spans::are_on() && !message.fields().user_properties.is_empty();
        if has_best_effort_elsewhere || may_be_traced {
            return None;
        }
        if is_share {
            return Some(Route::Share);
        }
        let Some(node) = node else { return Some(Route::Nowhere) };
        roster.edges.get(node).filter(|edge| edge.supports(Feature::Bundles))?.live_link().map(Route::Link)
    }

    fn send_direct(&mut self, all: &DirectPushes, unsent: &mut Vec<Unsent>) {
        unsent.sort_by_key(|it| it.link);
        for mut of_link in unsent.chunk_by(|one, other| one.link == other.link) {
            while let Some(&Unsent { link, .. }) = of_link.first() {
                let (of_frame, rest) = of_link.split_at(frame_len(of_link));
                of_link = rest;
                let pushes = all.pushes.select(of_frame.iter().map(|it| (it.index, it.head)));
                let pushes = DirectPushes { pushes, ..*all };
                let frame = match self.flight.roster.edges.carries_metadata(link) {
                    true => Deliver::DescribedBundle(pushes, self.cx.tables.time().ahead_ms),
                    false => Deliver::Bundle(pushes),
                };
                self.cx.out.deliver(link, frame);
            }
        }
        unsent.clear();
    }
}

/// Returns how many entries from the start of `unsent` fit in one frame. The entries of one push stay together, and
/// each counts with a copy of the message.
fn frame_len(unsent: &[Unsent]) -> usize {
    const _: () = assert!(DIRECT_TARGETS_MAX <= BUNDLE_LEN_MAX);
    let (mut len, mut bytes) = (0, 0);
    for of_push in unsent.chunk_by(|one, other| one.index == other.index) {
        if len + of_push.len() > BUNDLE_LEN_MAX || bytes >= BUNDLE_BYTES {
            break;
        }
        len += of_push.len();
        bytes += of_push.len() * of_push[0].message_len;
    }
    len
}
