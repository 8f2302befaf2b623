//! Carries the link between an edge and the leader (`cluster_proto::link`).
//!
//! ```text
//!  in one process:  hub ── LinkStreams ── queues ── Duties ── leader
//!  between two:     hub ── LinkStreams ── queues ── Duties ══ QUIC streams ══ Duties ── leader
//! ```
//! The hub sees queues and the leader sees [`Duties`], whatever lies between them.

mod dial;
mod duties;
mod pipe;
mod streams;

pub use self::{
    dial::Dialler,
    duties::{Duties, Duty},
    pipe::{FromLeader, Sink, Source, carry},
    streams::{LinkStreams, local},
};
