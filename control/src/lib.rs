//! The control role: what a member does besides replicating.
//!
//! - `leader`: the decisions of the leader, without I/O: presence, binds, dispatch, settling.
//! - `actor`: the task that owns the leader while this node is one, and carries out what it decides.
//! - `link_server`: QUIC connections of edges, one set of streams each.
//! - `leadership`: who leads, as this node may say it.
//! - `handle`, `backend`: what the API asks of the control group.
//!
//! Everybody applies, only the leader acts. Everything in here is rebuilt from the tables and from what edges
//! report, so losing it costs time and never a push (I7).

mod actor;
mod answers;
mod handle;
mod leader;
mod leadership;
mod link_server;
mod local_link;
pub mod raft;

pub use self::{
    answers::{EdgeInfo, Holding},
    handle::ControlHandle,
    leader::Settings,
    link_server::serve as serve_link,
    local_link::opener as local_links,
};
