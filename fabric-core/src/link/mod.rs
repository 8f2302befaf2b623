//! The machines at both ends of the link (see `cluster_proto::link` for the conversation).
//!
//! The edge's side:
//! - [`edge`]: finding the leader, greeting, resuming, heartbeats.
//! - [`lane`], [`outbox`], [`requests`]: what is kept until it is answered.
//! - [`lease`]: how long the edge may act without hearing from the leader.
//! - [`leader_clock`]: what the leader's clock says, for expiries.
//! - [`backoff`]: delays between attempts.
//! - [`departure`]: when an edge refuses terminals, and sends them away by itself.
//!
//! The leader's memory:
//! - [`presence`]: which terminal is on which edge.
//! - [`handed`]: what is in flight.
//! - [`edge_filters`]: which edges have subscribers for a topic.
//! - [`shares`]: which member of a share is to get which push.
//! - [`pace`]: how many terminals may be sent away, and where to.
//!
//! On both sides, [`gathered`] holds records of connections until they are passed on.

pub mod backoff;
pub mod departure;
pub mod edge;
pub mod edge_filters;
pub mod gathered;
pub mod handed;
pub mod lane;
pub mod leader_clock;
pub mod lease;
pub mod outbox;
pub mod pace;
pub mod presence;
pub mod requests;
pub mod shares;

pub use edge::{EdgeLink, EdgeLinkOptions, EdgeOutput, EdgeState, SessionAnswer};
pub use edge_filters::{EdgeFilters, PerUse};
pub use handed::Handed;
pub use leader_clock::LeaderClock;
pub use presence::{Binding, Presence, Who};
pub use shares::ShareTurns;
