//! The integration tests of the state machines, as one program.

#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "a test fails by panicking and prints its seed")]

mod audience;
mod session;
mod shares;
