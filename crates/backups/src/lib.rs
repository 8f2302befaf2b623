//! Stores encrypted backups in a directory or an S3 bucket on a schedule, and finds them for a restore.
//!
//! ```text
//!  schedule ──► job ──► store ──► a directory or a bucket
//!                └────► catalog
//! ```
//! - `schedule` is the task of each control node. It decides when to back up, and reports failures.
//! - `job` writes, verifies and prunes. It blocks, and runs on a thread with a low priority.
//! - `catalog` derives all knowledge about stored backups from file names, so a restore needs nothing else.
//! - `store` hides the differences between a directory and a bucket.
//!
//! `raft_store::recovery::backup` defines what a backup contains.

mod catalog;
mod job;
mod location;
mod name;
mod schedule;
mod settings;
mod stop;
mod store;

pub use self::{
    catalog::{Catalog, Entry},
    location::Location,
    name::Name,
    schedule::{Backups, Error},
    settings::{S3Options, Settings},
    stop::Stop,
    store::{Download, Store, Upload, open},
};
