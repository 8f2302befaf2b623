//! Reports the end of a binding to the leader, and tracks it until the leader has responded.
//!
//! The edge reports an end with the request `Unbind`. If the leader has ordered the close, the edge also confirms that
//! with `Unbound`. Neither may overtake the connection's earlier commands. This module, [`super::binds`] and
//! [`super::events`] apply these rules:
//!
//! - If a connection ends while its messages are uncommitted, both frames wait for the commit of its disconnect
//!   event. From level 8, a `Mark` (an empty command behind those messages) stands in if there is no such event.
//! - If the leader orders the close of a connection that has already ended, `Unbound` waits for the response to
//!   that connection's `Unbind`, which decides what happens to the will and the session. Otherwise `Unbound`
//!   could arrive first, because it travels on another stream.
//! - If a connection ends while the terminal's next connection waits for its Bind, a resume still reports the old
//!   binding. The leader then treats the Bind as a takeover, and so waits for the old connection's `Unbind`.
//!
//! `EdgeLink` also holds each `Unbind` until the earlier receipts are committed. Later requests wait behind it,
//! except those that a new link does not resend, such as `Pull`.

use std::collections::BTreeMap;

use cluster_proto::{
    Epoch,
    link::{BindingReport, SessionRequestBody, Unacknowledged, Unbind},
};
use fabric_core::link::EdgeLink;

/// The frames that report the end of a connection to the leader.
#[derive(Debug)]
pub(super) struct CloseFrames {
    /// The contents of the Unbound, if the leader ordered the close and the Unbound need not wait for the response to
    /// the Unbind.
    pub(super) unbound: Option<(Epoch, Option<Vec<Unacknowledged>>)>,
    /// `None` if another connection of this edge has taken the binding, or there never was one.
    pub(super) unbind: Option<Unbind>,
    /// The binding's epoch, if the leader waits for an Unbound that must follow the response to the Unbind.
    pub(super) asked: Option<Epoch>,
    /// See [`crate::messages::ClosedPart::has_messages_under_way`].
    pub(super) follows_messages: bool,
}

/// The bindings whose Unbind has no response yet.
#[derive(Debug, Default)]
pub(super) struct Ends {
    requests: foldhash::HashMap<u64, Epoch>,
    /// For each of these bindings, whether an Unbound must be sent after the response to its Unbind.
    asked: foldhash::HashMap<Epoch, bool>,
    /// The bindings that ended after the terminal's next connection had queued its Bind. A resume still
    /// reports each, unless its terminal is bound here again.
    overtaken: BTreeMap<Epoch, BindingReport>,
}

impl Ends {
    pub(super) fn len(&self) -> usize {
        self.asked.len() + self.overtaken.len()
    }

    /// Records that an Unbind for this binding is or will be sent, so that any Unbound waits for its
    /// response.
    pub(super) fn announce(&mut self, epoch: Epoch) {
        self.asked.entry(epoch).or_insert(false);
    }

    pub(super) fn note_overtaken(&mut self, binding: BindingReport) {
        self.overtaken.insert(binding.epoch, binding);
    }

    pub(super) fn overtaken(&self) -> impl Iterator<Item = &BindingReport> {
        self.overtaken.values()
    }

    /// Schedules an Unbound to follow the response to the binding's Unbind. Returns `false` if no Unbind is
    /// outstanding; the caller must then send the Unbound itself.
    pub(super) fn defer_unbound(&mut self, epoch: Epoch) -> bool {
        self.asked.get_mut(&epoch).map(|asked| *asked = true).is_some()
    }

    pub(super) fn send_close_frames(
        &mut self,
        link: &mut EdgeLink,
        CloseFrames { unbound, unbind, asked, .. }: CloseFrames,
    ) {
        if let Some((epoch, unacknowledged)) = unbound {
            link.unbound(epoch, unacknowledged);
        }
        if let Some(unbind) = unbind {
            self.unbind(link, unbind);
        }
        if let Some(epoch) = asked {
            self.defer_unbound(epoch);
        }
    }

    pub(super) fn unbind(&mut self, link: &mut EdgeLink, unbind: Unbind) {
        let epoch = unbind.epoch;
        // The link never refuses an Unbind.
        if let Some(request) = link.request(SessionRequestBody::Unbind(unbind)) {
            self.requests.insert(request, epoch);
            self.announce(epoch);
        }
    }

    /// Handles the response to `request`, if it was an Unbind.
    pub(super) fn answered(&mut self, link: &mut EdgeLink, request: u64) {
        let Some(epoch) = self.requests.remove(&request) else { return };
        self.overtaken.remove(&epoch);
        if self.asked.remove(&epoch) == Some(true) {
            link.unbound(epoch, None);
        }
    }
}
