//! The storage layer under the other modules of this crate: the database, its keys and values, and its caches. It does
//! not interpret commands.
//!
//! Apply reads and writes through a [`txn::Txn`], and queries read a [`view::View`] or a [`db::Snapshot`]. All three
//! implement [`db::Read`].

pub(super) mod blocks;
pub(super) mod budget;
pub(super) mod bundle;
pub(super) mod bundled_messages;
pub(super) mod cache;
mod changes;
pub(super) mod db;
pub(super) mod error;
pub(super) mod full_backlogs;
pub(super) mod garbage;
pub(super) mod handle;
mod inspect;
mod key;
pub(super) mod keys;
mod merge;
pub(super) mod meter;
pub(super) mod noted;
pub(super) mod options;
pub(super) mod position;
mod scan_start;
pub(super) mod txn;
pub(super) mod value;
pub(super) mod view;
pub(super) mod young;
