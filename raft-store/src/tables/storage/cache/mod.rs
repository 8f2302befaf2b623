//! What is kept in memory beside the database. All of it follows from the log, so no result depends on it.

pub(crate) mod blocks;
pub(crate) mod digests;
pub(crate) mod memory;
pub(crate) mod owed;
pub(crate) mod rows;
pub(crate) mod runs;
pub(crate) mod shares;
mod wildcards;
