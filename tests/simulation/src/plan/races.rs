//! Adds short sequences of operations whose timing a random plan rarely meets.

use cluster_proto::Qos;
use rand::{RngExt as _, rngs::ChaCha12Rng};

use super::{
    Step,
    operation::{BackEndOp, EdgeFault, Farewell, Manner, Operation, Push, Target, TerminalOp, Will},
    profile::{Profile, one_of},
};
use crate::{
    message::NEWS,
    scheduler::{MS, Micros, SECOND},
};

/// Each sequence has ended within this time, and the cluster has recovered from its fault.
const APART: Micros = 12 * SECOND;

/// Appends the sequences to a plan.
pub(super) fn append(random: &mut ChaCha12Rng, profile: &Profile, steps: &mut Vec<Step>) {
    for sequence in [unreported_disconnect, unanswered_refusals, logout_during_exchange] {
        let start = steps.last().map_or(0, |step| step.at) + APART;
        for (after, operation) in sequence(random, profile) {
            steps.push(Step { number: steps.len(), at: start + after, operation });
        }
    }
}

/// A terminal with a will says DISCONNECT to an edge that cannot report that, and connects to another.
fn unreported_disconnect(random: &mut ChaCha12Rng, profile: &Profile) -> Vec<(Micros, Operation)> {
    let terminal = random.random_range(0..profile.active());
    let connect =
        |edge| Operation::Terminal(terminal, TerminalOp::Connect { edge, old: Farewell::Disconnect });
    let will = Will { qos: Qos::AtLeastOnce, delay_s: 0 };
    let for_ms = one_of(random, &[1_000, 3_000, 4_000, 7_000]);
    vec![
        (0, Operation::Terminal(terminal, TerminalOp::Will(Some(will)))),
        (MS, connect(0)),
        (
            SECOND,
            Operation::Edge(0, one_of(random, &[EdgeFault::Pause { for_ms }, EdgeFault::Isolate { for_ms }])),
        ),
        (SECOND + 10 * MS, connect(profile.edges - 1)),
    ]
}

/// A link is lost while the leader commits the refusals of a burst that exceeds the app's rate.
fn unanswered_refusals(random: &mut ChaCha12Rng, profile: &Profile) -> Vec<(Micros, Operation)> {
    let terminal = random.random_range(0..profile.active());
    let qos = one_of(random, &[Qos::AtLeastOnce, Qos::ExactlyOnce]);
    let burst = TerminalOp::Publish { topic: Some(NEWS[0]), qos, count: 50, padding: 0 };
    let cut = EdgeFault::CutLink { after_frames: 0, is_silent: false };
    vec![
        (0, Operation::Terminal(terminal, TerminalOp::Connect { edge: 0, old: Farewell::Close })),
        (SECOND, Operation::Terminal(terminal, burst)),
        (SECOND + random.random_range(1..2 * profile.timing.commit), Operation::Edge(0, cut)),
    ]
}

/// A user logs out while the terminal's session has begun a QoS 2 delivery, and the next user resumes that session.
fn logout_during_exchange(_: &mut ChaCha12Rng, profile: &Profile) -> Vec<(Micros, Operation)> {
    let mut kinds = profile.terminals.iter().take(profile.active());
    let Some(terminal) = kinds.position(|kind| kind.is_durable && kind.is_registered) else {
        return Vec::new();
    };
    let push = Push {
        to: Target::Alias(terminal),
        qos: Qos::ExactlyOnce,
        count: 1,
        padding: 0,
        is_urgent: false,
        ttl_ms: None,
        manner: Manner::Plain,
        wake: None,
        fallback: None,
    };
    let connect = Operation::Terminal(terminal, TerminalOp::Connect { edge: 0, old: Farewell::Close });
    vec![
        (0, connect),
        (SECOND, Operation::Terminal(terminal, TerminalOp::HoldAcknowledgements { for_ms: 1_500 })),
        (SECOND + MS, Operation::BackEnd(BackEndOp::Push(push))),
        (
            2 * SECOND,
            Operation::Terminal(terminal, TerminalOp::Leave { how: Farewell::Close, for_ms: 2_000 }),
        ),
        (3 * SECOND, Operation::BackEnd(BackEndOp::LogOut { terminal, everything: true })),
        (4 * SECOND, connect),
    ]
}
