//! The devices that are imported from another push service. Needs [`crate::Level::V0_4`].

use serde::{Deserialize, Serialize};

use super::Address;
use crate::{AppId, TerminalNo, attributes::NewTerminal, profile::ProfileChange, user::RecordChange};

/// Imports devices. Returns `Applied::Imported`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DeviceImport {
    /// The app to import into.
    pub app: AppId,
    /// The id of the key that signed the caller's token, if it has one.
    pub signed_by: Option<String>,
    /// Whether a device is registered again if its terminal was deleted after an import.
    pub restores_deleted: bool,
    /// The devices, with distinct ids.
    pub devices: Vec<Device>,
}

/// One row of an import.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Device {
    /// The id and alias, and the tags to merge.
    pub terminal: NewTerminal,
    /// The language, time zone and quiet hours.
    pub profile: ProfileChange,
    /// `None` keeps the terminal's address.
    pub address: Option<Address>,
    /// Whether the terminal is added to the general opt-out list.
    pub is_opted_out: bool,
    /// The categories to whose opt-out lists it is added, in lower case.
    pub declined_categories: Vec<String>,
    /// The device has only an id and opt-outs. It is not registered, and loses the native address of its last import.
    pub is_unreachable: bool,
    /// The sorted keys of the tags that leave with the user. Only a new terminal gets them.
    pub user_tag_keys: Vec<String>,
    /// The terminal's alias, and the change to that user's record.
    pub record: Option<(String, RecordChange)>,
}

/// What was last imported for an id. A repeated import skips the parts of a [`Device`] that are the same, so that it undoes
/// no sign-out or opt-in, and brings back no dead address or deleted terminal.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportedRow {
    /// The hash of the alias.
    pub user: u64,
    /// The hash of the tags, the profile and the change to the record.
    pub attributes: u64,
    /// The hash of the address, without its [`super::NativeApp`].
    pub address: u64,
    /// As in [`Device`].
    pub is_opted_out: bool,
    /// As in [`Device`].
    pub declined_categories: Vec<String>,
    /// The app has had a Carillon library. A sign-out removes its address, but not the library.
    pub has_library: bool,
}

/// The terminal that has taken another's native address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SuccessorRow {
    /// Its number.
    pub no: TerminalNo,
    /// `false` once the other terminal has had a new address. The row then only links earlier terminals to later ones.
    pub is_current: bool,
}
