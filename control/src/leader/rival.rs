//! Two processes with one node id: the one that was first stays as long as it answers.
//!
//! ```text
//!  a second process says Hello ─► from where the first one ran, or that one is leaving: it was restarted ─► greeted
//!                               └► held until the first one ─► says something: refused, and told where that runs
//!                                                            └► has no link any more, or is silent: greeted
//! ```
//! Otherwise each would end the other's life, and close the terminals of that, several times a second.

use cluster_proto::{
    NodeId,
    link::{EdgeControl, Hello, LeaderControl},
};

use super::{Action, Caller, Edge, Leader, LinkId, Now};

/// While the second one asks again and again, the log says so this often.
const TOLD_EVERY_MS: u64 = 60_000;

/// A process that said Hello.
#[derive(Debug)]
pub(super) struct Rival {
    pub(super) link: LinkId,
    pub(super) caller: Caller,
    pub(super) hello: Hello,
    /// Told right after Hello.
    pub(super) release: Option<String>,
}

impl Edge {
    /// Whether the process that is linked may still run. Two cannot speak from the same address.
    pub(super) fn may_run_beside(&self, other: &Rival) -> bool {
        self.link.is_some()
            && !self.draining
            && self.incarnation != other.hello.incarnation
            && self.caller.address != other.caller.address
    }
}

impl Leader {
    pub(super) fn hold_rival(&mut self, rival: Rival) {
        let Some(edge) = self.edges.get_mut(&rival.hello.edge) else { return };
        self.links.insert(rival.link, rival.hello.edge);
        if let Some(older) = edge.rival.replace(rival) {
            self.links.remove(&older.link);
            self.actions.push(Action::Close(older.link));
        }
    }

    /// A frame on a link that is not an edge's, or not yet.
    pub(super) fn note_of_rival(&mut self, link: LinkId, frame: EdgeControl) {
        let edge = self.links.get(&link).and_then(|node| self.edges.get_mut(node));
        let rival = edge.and_then(|edge| edge.rival.as_mut()).filter(|rival| rival.link == link);
        if let (Some(rival), EdgeControl::Release(release)) = (rival, frame) {
            rival.release = Some(release);
        }
    }

    /// The first process answers.
    pub(super) fn refuse_rival(&mut self, now: Now, node: NodeId) {
        let Some(edge) = self.edges.get_mut(&node) else { return };
        let Some(Rival { link, caller, hello, .. }) = edge.rival.take() else { return };
        let place = |caller: Caller, advertised: &str| {
            caller.address.map_or_else(|| advertised.to_owned(), |address| address.to_string())
        };
        let first = place(edge.caller, &edge.addresses.link);
        if edge.rival_told_ms.is_none_or(|told_ms| now.mono_ms >= told_ms + TOLD_EVERY_MS) {
            edge.rival_told_ms = Some(now.mono_ms);
            let second = place(caller, &hello.addresses.link);
            tracing::warn!(edge = %node, first, second, "two processes have this node id: the second is refused");
        }
        let reason = format!(
            "node {node} runs already, at {first}: stop that process, or give this one a node.id and a certificate of its own"
        );
        // An older life has been replaced, and holds terminals in vain.
        let incarnation_over = hello.incarnation < edge.incarnation;
        self.links.remove(&link);
        self.actions.push(Action::Control(link, LeaderControl::Refused { reason, incarnation_over }));
        self.actions.push(Action::Close(link));
    }
}
