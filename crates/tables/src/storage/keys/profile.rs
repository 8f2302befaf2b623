//! Keys for the profiles of terminals, and for their indexes.

use cluster_proto::{AppId, TerminalNo};

use super::{Builder, Key, tag};

const TERMINAL: u8 = 0;
const DEFAULTS: u8 = 1;
const INDEX: u8 = 2;
const COUNT: u8 = 3;

/// An indexed part of a profile.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ProfileField {
    Language = 0,
    TimeZone = 1,
    QuietHours = 2,
}

/// terminal → its profile. Absent if that is empty.
pub(crate) fn profile(no: TerminalNo) -> Key {
    Builder::new(tag::PROFILE).u8(TERMINAL).u32(no.0).done()
}

/// app → the defaults for its terminals.
pub(crate) fn profile_defaults(app: AppId) -> Key {
    Builder::new(tag::PROFILE).u8(DEFAULTS).u32(app.0).done()
}

/// The prefix of all [`profile_defaults`] rows.
pub(crate) fn all_profile_defaults() -> Key {
    Builder::new(tag::PROFILE).u8(DEFAULTS).done()
}

/// (app, field, block, value) → the terminals with that value. A terminal is also listed under the more general forms
/// of its language tag. An empty `value` gives the prefix of the block.
pub(crate) fn profile_index(app: AppId, field: ProfileField, block: u16, value: &[u8]) -> Key {
    let mut key = Builder::new(tag::PROFILE).u8(INDEX).u32(app.0).u8(field as u8).u16(block).done();
    key.extend(value);
    key
}

/// (app, field, value) → the number of [`profile_index`] rows with that value. Languages are not counted. An empty
/// `value` gives the prefix.
pub(crate) fn profile_value(app: AppId, field: ProfileField, value: &[u8]) -> Key {
    let mut key = Builder::new(tag::PROFILE).u8(COUNT).u32(app.0).u8(field as u8).done();
    key.extend(value);
    key
}
