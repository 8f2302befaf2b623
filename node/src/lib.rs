//! Carillon as a library: what the `carillon` binary is made of. I/O and wiring only; decisions are in
//! `fabric-core`, storage is in `raft-store`.

pub mod api;
pub mod cli;
pub mod config;
pub mod node;
mod receipts;
pub mod telemetry;
pub mod webhook;
