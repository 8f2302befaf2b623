//! Stores pushes, their audiences, and the delivery state of each terminal.
//!
//! [`sets::PushSets`] represents one push, and changes its states. It builds on the two forms of an audience
//! ([`small`], [`broad`]) and their indexes, and hides whether the push is stored in a bundle. A fast path for
//! receipts, `Txn::settle_young`, bypasses it.
//!
//! The lifecycle of a push is in [`accept`], [`release`], [`audience_filter`], [`collapse`], [`withdraw`], [`log_out`]
//! and [`cut_off`]. The queries are in [`status`] for API callers, [`dispatch`] for the leader, [`owed`] for a
//! terminal's backlog, and [`pending_count`] for metrics.

pub(super) mod abandon;
pub(super) mod accept;
pub(super) mod audience_filter;
pub(super) mod broad;
pub(crate) mod by_user;
pub(super) mod campaigns;
pub(crate) mod caps;
pub(super) mod collapse;
mod collapse_keys;
pub(super) mod cut_off;
pub(super) mod deadlines;
pub(crate) mod direct;
mod dismissals;
mod dispatch;
pub(super) mod edition;
pub(super) mod enough;
mod erasure;
mod frozen;
pub(super) mod full;
pub(crate) mod funnel;
pub(super) mod handed_out;
pub(super) mod index_by_app;
pub(super) mod labels;
pub(super) mod late_reports;
pub(super) mod listing;
pub(crate) mod local_time;
pub(crate) mod localized;
pub(super) mod log_out;
#[cfg(test)]
mod long_read_tests;
pub(super) mod members;
mod outdated;
pub(super) mod overdue;
pub(super) mod owed;
pub(super) mod owed_count;
#[cfg(test)]
mod owed_tests;
pub(super) mod pending_count;
pub(super) mod prefetch;
pub(super) mod provenance;
pub(super) mod recalls;
pub(crate) mod recipients;
pub(super) mod release;
pub(super) mod resolved;
pub(super) mod scheduled;
mod search;
pub(super) mod sets;
mod small;
pub(super) mod spans;
mod spread;
pub(super) mod stale_rows;
pub(super) mod status;
pub(crate) mod stored;
pub(super) mod supersede;
pub(super) mod take_back;
mod taken_sets;
pub(super) mod texts;
pub(crate) mod totals;
pub(crate) mod variants;
pub(crate) mod waiting;
pub(super) mod wake_sets;
mod wave_writer;
mod waves;
pub(crate) mod withdraw;
mod zone_groups;
mod zone_steps;
