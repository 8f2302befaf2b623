//! Checks that released interfaces still work: the commands, settings and tokens that programs and scripts rely on.
//! [`recorded::kept`] explains the recorded files.
//!
//! The API is checked in `crates/api/src/tests/released/`, and whatever needs running processes in
//! `tests/e2e/tests/released/`.

mod cli;
mod config;
mod tokens;
