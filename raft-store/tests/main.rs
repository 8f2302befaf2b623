//! The integration tests of the replicated store, as one program.

#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "a test fails by panicking and prints its seed")]

mod clocks;
mod control_group;
mod levels;
mod lost_logs;
mod replicas;
mod support;
