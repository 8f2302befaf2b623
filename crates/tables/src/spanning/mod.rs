//! Commands that change several domains of the tables, such as accepting a push or removing an app.

mod accept_bundle;
pub(super) mod accept_push;
pub(super) mod admit;
pub(super) mod bridge_losses;
pub(super) mod bridges;
pub(super) mod bundle_parts;
pub(super) mod edge_incarnations;
pub(super) mod erase;
pub(super) mod import;
pub(super) mod import_devices;
mod keep_totals;
pub(super) mod log_out;
pub(super) mod lost_entries;
pub(super) mod profiles;
pub(super) mod purge;
pub(super) mod raise;
pub(super) mod recovery;
pub(super) mod relay;
pub(super) mod remove_app;
pub(super) mod sign_in;
mod sign_out;
pub(super) mod steps;
pub(super) mod sweep;
pub(super) mod terminals;
pub(super) mod time;
