//! The gRPC API, generated from `cluster-proto/proto/carillon.proto`.

#![allow(
    clippy::too_many_lines,
    missing_docs,
    clippy::all,
    unreachable_pub,
    unused_qualifications,
    missing_debug_implementations
)]

tonic::include_proto!("carillon.v1");

/// The encoded descriptors, with options and comments, for reflection, HTTP/JSON, method policies and the reference.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/carillon.bin"));
