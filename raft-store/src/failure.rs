//! The end of a member that was running.

use std::path::PathBuf;

/// Why a member is of no use any more, and its process must exit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// Another cluster has taken the place of its own: this data directory never starts again.
    Fenced(PathBuf),
    /// Anything else, in words.
    Broken(String),
}
