//! Handles two edge processes with the same node id. The first process stays for as long as it responds.
//!
//! ```text
//!  a second process sends Hello ─► same address, or the first announced its shutdown: a restart ─► accepted
//!                               └► held until the first ─► sends a frame: refused, with the address of the first
//!                                                       └► loses its link, or is silent: accepted
//! ```
//!
//! Without this, each process would end the other's incarnation, and so disconnect its terminals, several times a
//! second.

use cluster_proto::{
    Incarnation,
    link::{Hello, LeaderControl, NodeAddresses},
};

use super::{
    context::Context,
    event::{Caller, LinkId},
};

/// The shortest interval between two warnings about a second process that keeps retrying.
const WARN_EVERY_MS: u64 = 60_000;

/// An edge process that has sent `Hello`.
#[derive(Debug)]
pub(super) struct Process {
    pub(super) link: LinkId,
    pub(super) caller: Caller,
    pub(super) hello: Hello,
    /// The program version, if the edge has sent it while waiting as a duplicate.
    pub(super) version: Option<String>,
}

#[derive(Debug, Default)]
pub(super) struct DuplicateEdge {
    held: Option<Process>,
    warned_ms: Option<u64>,
}

impl DuplicateEdge {
    /// Makes `process` wait until the leader knows whether the first process with its node id still responds. Only one
    /// process can wait: if another was waiting, its link is returned.
    pub(super) fn hold(&mut self, process: Process) -> Option<LinkId> {
        self.held.replace(process).map(|older| older.link)
    }

    pub(super) fn note_version(&mut self, link: LinkId, version: String) {
        if let Some(process) = self.held.as_mut().filter(|process| process.link == link) {
            process.version = Some(version);
        }
    }

    pub(super) fn link_closed(&mut self, link: LinkId) {
        self.held.take_if(|process| process.link == link);
    }

    /// Takes the waiting second process, to replace a first process that has lost its link.
    pub(super) fn take(&mut self) -> Option<Process> {
        self.held.take()
    }

    /// Refuses the waiting second process, if any, because the first one, with this `incarnation`, is alive. Returns
    /// the closed link.
    pub(super) fn refuse(
        &mut self,
        cx: &mut Context,
        incarnation: Incarnation,
        first: Caller,
        addresses: &NodeAddresses,
    ) -> Option<LinkId> {
        let Process { link, caller, hello, .. } = self.held.take()?;
        let node = hello.edge;
        let first = place(first, addresses);
        if self.warned_ms.is_none_or(|warned_ms| cx.now.mono_ms >= warned_ms + WARN_EVERY_MS) {
            self.warned_ms = Some(cx.now.mono_ms);
            let second = place(caller, &hello.addresses);
            tracing::warn!(edge = %node, first, second, "two processes use this node id; the second one is refused");
        }
        let reason = format!(
            "node {node} runs already, at {first}: stop that process, or give this process its own node.id and certificate"
        );
        // If the second process has the older incarnation, it has been replaced and must disconnect its terminals.
        let incarnation_over = hello.incarnation < incarnation;
        cx.out.control(link, LeaderControl::Refused { reason, incarnation_over });
        cx.out.close(link);
        Some(link)
    }
}

fn place(caller: Caller, advertised: &NodeAddresses) -> String {
    caller.address.map_or_else(|| advertised.link.clone(), |address| address.to_string())
}
