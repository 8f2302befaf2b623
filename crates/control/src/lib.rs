//! The control role: everything that a control node does besides replicating the log.
//!
//! - `leader`: the leader's decisions, without I/O: which terminal is connected where, which edge gets which push, and
//!   when a push is finished.
//! - `actor`: the task that owns that state while this node is the leader, and executes its decisions.
//! - `receipt_waits`: which receipts may wait for the next log entry.
//! - `link`, `queues`: the connections from edges, over QUIC or within the process.
//! - `relay`: the queues into which links relay QoS 0 messages, outside that task.
//! - `inbox`: the HTTP requests of terminals, which edges forward.
//! - `wakes`: which wakes are claimed, and which node sends them.
//! - `reported_settings`: what nodes report about their own configurations.
//! - `quiet`: who is in their quiet hours.
//! - `leadership`: which node is the leader, as far as recent evidence shows.
//! - `handle`, `answers`: the API's queries to the leader, and their results.
//! - `live_trace`: the leader's events for `carillon trace`.
//! - [`raft`]: Raft's RPCs over QUIC.
//!
//! Every node applies the log, but only the leader acts on it. All state in this crate is rebuilt from the tables and
//! from what edges report, so losing it costs time but never a push (I7).

mod actor;
mod answers;
mod batch;
mod handle;
mod inbox;
mod late_audience;
mod leader;
mod leadership;
mod link;
mod live_trace;
mod queues;
mod quiet;
pub mod raft;
mod receipt_waits;
mod relay;
mod reported_settings;
mod wakes;

/// The leader's state machines without their tasks and links, for the simulation and the sender of wakes.
pub mod machine {
    pub use crate::{
        inbox::{
            InboxRates,
            plan::{InboxPlan, PendingReply, delivered_waves, plan_inbox},
        },
        leader::{
            Action, Caller, Event, Leader, LinkId, LinkRelay, Now, ProposalResult, Question, Routes, TICK_MS,
            Token,
        },
        link::read_payload,
        receipt_waits::ReceiptWaits,
        wakes::{
            Ticket, Wake, WakeOutcome, WakeSender,
            assignments::{Assignments, WAKE_CALL_TIMEOUT_MS},
            placement::{CallFailure, Placement},
        },
    };
}

pub use self::{
    answers::{
        BridgePlace, DrainInfo, DrainState, EdgeInfo, InFlightStatus, Load, Moves, RebalanceInfo,
        UnregisteredFrom, UnregisteredPart,
    },
    handle::ControlHandle,
    leader::{ACCESS_UPKEEP_EVERY, Settings, Timeouts},
    link::{local::local_links, quic::serve_link},
    reported_settings::ReportedSettings,
};
