//! The rows that describe an app's users, which are its aliases.

use serde::{Deserialize, Serialize};

use crate::AppId;

/// An alias that has a record, or that terminals have, or had while a stored push went out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AliasRow {
    /// The user's number within the app, from 1.
    pub user: u32,
    /// The number of terminals that have the alias.
    pub devices: u32,
    /// The number of [`FormerUser`] records that name it.
    pub departures: u64,
}

/// The user who has left a terminal.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FormerUser {
    /// The terminal's app.
    pub app: AppId,
    /// The user's number.
    pub user: u32,
    /// The user's alias.
    pub alias: String,
}
