//! The messages, clients and servers of the gRPC API.
//!
//! They are a crate of their own so that a change of the API recompiles neither the tables, the leader nor the edge.

pub mod admin;
