//! In-memory caches and indexes in front of the database.
//!
//! All of them are derived from the log. Members cache different things, so no result of apply may depend on what is
//! cached (I8).

pub(crate) mod blocks;
pub(crate) mod devices;
pub(crate) mod digests;
pub(crate) mod filter_costs;
pub(crate) mod memory;
mod numbers;
pub(super) mod opt_outs;
pub(crate) mod owed;
pub(crate) mod profile_changes;
pub(crate) mod rows;
pub(crate) mod runs;
pub(crate) mod shares;
mod wildcards;
