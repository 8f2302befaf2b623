//! Transports the link between an edge and the leader, whose frames `cluster_proto::link` defines.
//!
//! ```text
//!  in one process:  hub ── LinkStreams ── queues ── Duties ── leader
//!  between two:     hub ── LinkStreams ── queues ── Duties ══ QUIC streams ══ Duties ── leader
//! ```
//! The hub always uses queues, and the leader always uses [`Duties`], whether or not they run in the same process.

pub mod cluster_id;
mod dial;
mod duties;
mod pipe;
mod streams;

pub use self::{
    dial::Dialler,
    duties::{Duties, Duty},
    pipe::{FromLeader, Sink, Source, carry, carry_some},
    streams::{LinkStreams, local},
};
