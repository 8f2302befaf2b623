//! Derives the events of `carillon trace` for a terminal or a push from the leader's inputs and outputs. Nothing here is
//! called while no trace is running.

use cluster_proto::{
    AppId, NodeId, PushId, TerminalId, TerminalNo, TerminalSet,
    link::{Deliver, DirectPushes, LeaderControl, SessionRequestBody, UnbindReason},
};
use net::live_trace::{About, LiveTraces, Subject, Target};
use tables::{Tables, effect::AcceptedPush};

const STORED: &str = "stored on the disks of a quorum";

/// The live traces of this node, and the tables that resolve terminal numbers and waves.
pub(crate) struct LeaderTracer<'a> {
    pub(crate) live_traces: &'a LiveTraces,
    pub(crate) tables: Tables,
}

/// The terminals that a frame names.
#[derive(Clone, Copy)]
enum Recipients<'a> {
    One(TerminalNo),
    Many(&'a TerminalSet),
}

impl LeaderTracer<'_> {
    pub(crate) fn asked(&self, edge: NodeId, request: &SessionRequestBody) {
        if let Some(bind) = request.bind() {
            self.live_traces.tell(about(bind.app, &bind.terminal), "bind", || {
                format!("node {edge} asks the leader to bind the terminal")
            });
        }
    }

    pub(crate) fn accepted(&self, push: &AcceptedPush) {
        let kind = if push.head.id() == push.of { "accepted" } else { "released" };
        self.tell(push.head.id(), Recipients::Many(&push.pending), kind, STORED);
    }

    pub(crate) fn accepted_direct(&self, all: &DirectPushes) {
        for (push, targets) in all.targets() {
            self.tell(push, Recipients::Many(&targets), "accepted", STORED);
        }
    }

    pub(crate) fn ordered(&self, edge: NodeId, frame: &LeaderControl) {
        let LeaderControl::Unbind { app, terminal, reason, .. } = frame else { return };
        let kind = if *reason == UnbindReason::TakenOver { "takeover" } else { "unbind" };
        self.live_traces.tell(about(*app, terminal), kind, || {
            format!("node {edge} is asked to close the terminal's connection")
        });
    }

    /// Traces a frame. Returns the `Wave` frames that must precede it, which map waves to traced pushes for the edge.
    pub(crate) fn delivered(&self, edge: NodeId, frame: &Deliver) -> Vec<Deliver> {
        let (kind, how) = match frame {
            Deliver::Push(_) | Deliver::Timed(..) | Deliver::Bundle(_) | Deliver::DescribedBundle(..) => {
                ("dispatched", "to")
            }
            Deliver::Owed(_) => ("dispatched", "as owed, to"),
            Deliver::Shared(_) | Deliver::Assigned(..) | Deliver::AssignedBundle(_) => {
                ("dispatched", "for a shared subscription, to")
            }
            _ => ("withdrawn", "from"),
        };
        let bundled;
        let pushes = match frame {
            Deliver::Push(delivery) | Deliver::Timed(delivery, _) => {
                vec![(delivery.push, Recipients::Many(&delivery.targets))]
            }
            Deliver::Bundle(all) | Deliver::DescribedBundle(all, _) => {
                bundled = all.targets();
                bundled.iter().map(|(push, targets)| (*push, Recipients::Many(targets))).collect()
            }
            Deliver::Owed(owed) => {
                owed.pushes.iter().map(|one| (one.push, Recipients::One(owed.no))).collect()
            }
            Deliver::OwedMany(many) => {
                let pages = many.pages().into_iter().flatten();
                return pages.flat_map(|page| self.delivered(edge, &Deliver::Owed(page))).collect();
            }
            Deliver::Shared(delivery) | Deliver::Assigned(delivery, _) => {
                vec![(delivery.to.push, Recipients::One(delivery.to.member))]
            }
            Deliver::AssignedBundle(all) => {
                all.heads().map(|one| (one.to.push, Recipients::One(one.to.member))).collect()
            }
            Deliver::Withdraw { push, targets } => vec![(*push, Recipients::Many(targets))],
            Deliver::WithdrawShared(held)
            | Deliver::WithdrawAssigned(held, _)
            | Deliver::Reclaim(held, _) => {
                vec![(held.push, Recipients::One(held.member))]
            }
            Deliver::Behind(_)
            | Deliver::Rewind(_)
            | Deliver::Mute(_)
            | Deliver::OtherAudience(..)
            | Deliver::Wave { .. }
            | Deliver::UsersVoided(_)
            | Deliver::Attributes(_)
            | Deliver::Logins(..)
            | Deliver::Revoke(..)
            | Deliver::Transient(..)
            | Deliver::Relayed(..)
            | Deliver::Published(..)
            | Deliver::Reply(..)
            | Deliver::Lookup(_)
            | Deliver::Metadata(_)
            | Deliver::Close(..) => Vec::new(),
        };
        let detail = format!("{how} node {edge}");
        let wave = |(wave, recipients)| {
            Some(Deliver::Wave { wave, of: self.tell(wave, recipients, kind, &detail)? })
        };
        pushes.into_iter().filter_map(wave).collect()
    }

    /// Emits an event to the matching traces. Returns the push of which `id` is a wave, if that push is traced.
    fn tell(
        &self,
        id: PushId,
        recipients: Recipients<'_>,
        kind: &'static str,
        detail: &str,
    ) -> Option<PushId> {
        let mut whole = None;
        for subject in self.live_traces.subjects() {
            match subject.target {
                Target::Terminal(ref terminal) if self.names(recipients, subject.app, terminal) => {
                    self.live_traces.tell_of(&subject, Some(id), kind, detail);
                }
                Target::Push(push) if self.is_part(id, push) => {
                    self.tell_of_push(&subject, id, recipients, kind, detail);
                    whole = Some(push).filter(|push| *push != id);
                }
                _ => {}
            }
        }
        whole
    }

    fn tell_of_push(
        &self,
        subject: &Subject,
        id: PushId,
        recipients: Recipients<'_>,
        kind: &'static str,
        detail: &str,
    ) {
        let len = match recipients {
            Recipients::One(_) => 1,
            Recipients::Many(set) => set.len(),
        };
        let terminals = if len == 1 { "terminal" } else { "terminals" };
        self.live_traces.tell_of(subject, Some(id), kind, &format!("{detail}, for {len} {terminals}"));
    }

    fn names(&self, recipients: Recipients<'_>, app: AppId, terminal: &TerminalId) -> bool {
        self.tables.terminal_no(app, terminal).is_some_and(|no| match recipients {
            Recipients::One(one) => one == no,
            Recipients::Many(set) => set.contains(no),
        })
    }

    /// Returns whether `id` is `push` or one of its waves, which have higher ids.
    fn is_part(&self, id: PushId, push: PushId) -> bool {
        id == push || (id > push && self.tables.app_and_own_id(id).is_some_and(|(_, whole)| whole == push))
    }
}

fn about(app: AppId, terminal: &TerminalId) -> About<'_> {
    About { app, terminal: Some(terminal), push: None }
}
