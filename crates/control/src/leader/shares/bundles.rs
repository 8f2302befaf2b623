//! Collects the pushes that are assigned to members of shares during one event into bundles, separately for each link.

use std::collections::BTreeMap;

use cluster_proto::{
    bundle::OpenBundle,
    link::{AssignedPush, Deliver},
};

use crate::leader::{context::Context, event::LinkId};

/// The bundles that still take pushes. Empty between two events.
#[derive(Debug, Default)]
pub(super) struct Unsent(BTreeMap<LinkId, OpenBundle<AssignedPush>>);

impl Unsent {
    /// Returns the link's open bundle, after sending the previous one if it is full. The caller must add a push to it.
    pub(super) fn of_link(&mut self, cx: &mut Context, link: LinkId) -> &mut OpenBundle<AssignedPush> {
        let open = self.0.entry(link).or_default();
        if open.is_full() {
            cx.out.deliver(link, Deliver::AssignedBundle(std::mem::take(open).close()));
        }
        open
    }

    pub(super) fn flush(&mut self, cx: &mut Context) {
        while let Some((link, open)) = self.0.pop_first() {
            cx.out.deliver(link, Deliver::AssignedBundle(open.close()));
        }
    }
}
