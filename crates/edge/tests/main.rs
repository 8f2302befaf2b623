//! The integration tests of the edge, as one program.

#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "a test fails by panicking and prints its seed")]

mod codec;
mod edge;
mod scripted;
mod support;
mod transports;
