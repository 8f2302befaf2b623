//! Stores terminals: their [`numbers`], the [`registry`] of registered ones, the indexes by which audiences select them
//! ([`attributes`], [`seen`]), the [`revocations`] of their credentials, and each one's [`last_connection`].

pub(super) mod attributes;
pub(crate) mod categories;
pub(crate) mod connected;
pub(super) mod departures;
pub(crate) mod last_connection;
pub(crate) mod new_opt_outs;
pub(super) mod numbers;
pub(crate) mod opt_out;
pub(crate) mod overlay;
pub(crate) mod owners;
pub(crate) mod profile;
pub(super) mod quiet;
pub(super) mod quiet_flag;
pub(crate) mod records;
pub(crate) mod registry;
pub(super) mod revocations;
pub(super) mod seen;
pub(super) mod sign_ins;
mod spellings;
pub(crate) mod users;
pub(super) mod wake_address;
