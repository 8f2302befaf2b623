//! The state machines at both ends of the link between an edge and the leader. `cluster_proto::link` defines the
//! protocol.
//!
//! The edge's side:
//! - [`edge`]: finds the leader, resumes, and sends heartbeats.
//! - [`lane`], [`outbox`], [`requests`]: keep commands, receipts and requests until the leader responds.
//! - [`lease`]: limits how long the edge may serve without hearing from the leader.
//! - [`leader_clock`]: estimates the leader's clock, for expiry times.
//! - [`backoff`]: computes the delays between retries.
//! - [`departure`]: decides when an edge refuses and disconnects terminals by itself.
//!
//! The leader's in-memory state:
//! - [`presence`]: which terminal is connected to which edge.
//! - [`in_flight_deliveries`]: which pushes are in flight, in a [`push_map`].
//! - [`edge_filters`]: which edges have subscribers for a topic.
//! - [`shares`]: which member of a shared subscription gets which push.
//! - [`pace`]: how many terminals a drain may move, and to which edges.
//!
//! On both sides, [`record_buffer`] buffers records of connections until they are forwarded, and [`unanswered`]
//! stores a value for each numbered request until its response arrives.

pub mod backoff;
pub mod departure;
pub mod edge;
pub mod edge_filters;
mod edge_output;
mod edge_state;
pub mod in_flight_deliveries;
pub mod lane;
pub mod leader_clock;
pub mod lease;
pub mod outbox;
pub mod pace;
pub mod presence;
pub mod push_map;
pub mod record_buffer;
mod report_frames;
pub mod requests;
pub mod shares;
pub mod unanswered;

pub use edge::{EdgeLink, EdgeLinkOptions};
pub use edge_filters::{EdgeFilters, PerUse};
pub use edge_output::{EdgeOutput, SessionAnswer};
pub use edge_state::EdgeState;
pub use in_flight_deliveries::InFlightDeliveries;
pub use leader_clock::LeaderClock;
pub use presence::{Binding, Presence, Who};
pub use push_map::PushMap;
pub use report_frames::chunks_of_sets;
pub use shares::ShareTurns;
pub use unanswered::Unanswered;
