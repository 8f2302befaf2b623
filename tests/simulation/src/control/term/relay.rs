//! Does for the product's `LinkRelay` what a link's task does in a real node.

use cluster_proto::{
    Feature,
    link::{Order, Transient},
};
use control::machine::{self, LinkId};

use super::Term;
use crate::{context::Context, coverage::Branch, event::TermEvent, links::Links};

impl Term {
    pub(super) fn relay(&mut self, cx: &mut Context, links: &mut Links, id: LinkId, mut frame: Transient) {
        let order = match links.level(cx, id).has(Feature::MessageOrder) {
            true => frame.take_order().expect("an edge sends the order on this link"),
            false => Order::default(),
        };
        let relay = self.relays.get_mut(&id).expect("the link began with Hello");
        let send = |to, frame, order| links.send_transient(cx, to, frame, order);
        let Some(event) = relay.relay([(frame, order)], send).pop() else {
            return self.count_relayed(cx, links, id);
        };
        cx.reach(Branch::Detour);
        let (delay, event) = (cx.thread_delay("detour"), self.event(TermEvent::Detour(id, Box::new(event))));
        cx.time.send(&mut self.detours, delay, event);
    }

    /// A real node counts the message when it enters the leader's queue, which later publishes cannot overtake.
    pub(crate) fn end_detour(
        &mut self,
        cx: &mut Context,
        links: &mut Links,
        id: LinkId,
        event: machine::Event,
    ) {
        self.handle(cx, links, event);
        self.count_relayed(cx, links, id);
    }

    fn count_relayed(&mut self, cx: &mut Context, links: &mut Links, id: LinkId) {
        links.get(id).transients += 1;
        self.read_publishes(cx, links, id);
    }
}
