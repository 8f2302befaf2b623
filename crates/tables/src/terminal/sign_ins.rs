//! Tracks which of a terminal's attributes belong to its user.
//!
//! A change of alias also affects pushes and sessions, but their modules depend on this one. So the change is only
//! noted in the transaction here, and `spanning::sign_in::finish_command` does that work.

use cluster_proto::{
    AppId, PushId, TerminalNo, profile::ProfileChange, rows::Attributes, sign_in::SignInRow,
};

use super::profile;
use crate::{
    Tables,
    app::alias_change,
    storage::{db::read, error::StoreError, keys, txn::Txn},
};

impl Tables {
    /// Returns the sorted keys of the tags that belong to a terminal's user, and are removed when that user leaves.
    pub fn user_tag_keys(&self, no: TerminalNo) -> Vec<String> {
        self.query(|view| Ok(read::<SignInRow>(view, &keys::sign_in(no))?.unwrap_or_default().tag_keys))
    }
}

pub(crate) fn row(txn: &Txn<'_>, no: TerminalNo) -> Result<SignInRow, StoreError> {
    Ok(txn.read(&keys::sign_in(no))?.unwrap_or_default())
}

/// Returns what remains of a terminal's own attributes, `before`, when a command sets `alias`. If the command replaces
/// or removes an alias, the tags from the previous user's sign-in are left out.
pub(crate) fn inherited(
    txn: &Txn<'_>,
    no: TerminalNo,
    before: &Attributes,
    alias: Option<&str>,
) -> Result<Attributes, StoreError> {
    let mut attributes = before.clone();
    if before.alias.as_deref().zip(alias).is_some_and(|(old, new)| old != new) {
        let tag_keys = row(txn, no)?.tag_keys;
        attributes.tags.retain(|(key, _)| !tag_keys.contains(key));
    }
    Ok(attributes)
}

/// Clears a terminal's user tag keys and signed-out flag, and notes the pushes that wait for its new user. If the app
/// signs users out when an alias changes, also removes the previous user's quiet hours and notes the sign-out. Must be
/// called when a registered terminal's alias changes.
pub(super) fn alias_changed(
    txn: &mut Txn<'_>,
    app: AppId,
    no: TerminalNo,
    before: &Attributes,
    after: &Attributes,
) -> Result<(), StoreError> {
    if let Some(row) = txn.read::<SignInRow>(&keys::sign_in(no))? {
        txn.put(keys::sign_in(no), &SignInRow { tag_keys: Vec::new(), is_signed_out: false, ..row });
    }
    if before.alias.is_some() && alias_change::logs_out(txn, app)? {
        forget_quiet_hours(txn, app, no)?;
        txn.users_left.push((app, no));
    }
    note_device(txn, app, after)
}

/// Records that a terminal's last revocation is not a sign-out, so that `is_only_signed_out` returns `false`. Must be
/// called when a terminal is revoked other than by a sign-out.
pub(crate) fn revoked(txn: &mut Txn<'_>, no: TerminalNo) -> Result<(), StoreError> {
    if let Some(row) = txn.read::<SignInRow>(&keys::sign_in(no))? {
        txn.put(keys::sign_in(no), &SignInRow { device_revoked_until: None, ..row });
    }
    Ok(())
}

/// Notes the pushes that wait for a device of the user in `attributes`, so that they are released at the end of the
/// command.
pub(super) fn note_device(txn: &mut Txn<'_>, app: AppId, attributes: &Attributes) -> Result<(), StoreError> {
    if let Some(alias) = &attributes.alias
        && let Some(waiting) = txn.read::<Vec<PushId>>(&keys::waiting_for_device(app, alias))?
    {
        txn.users_found.extend(waiting);
    }
    Ok(())
}

/// Removes a terminal's own quiet hours when its user leaves. They are the user's choice, whereas language and time
/// zone are settings of the device.
pub(crate) fn forget_quiet_hours(txn: &mut Txn<'_>, app: AppId, no: TerminalNo) -> Result<(), StoreError> {
    let removal = ProfileChange { quiet_hours: Some(None), ..ProfileChange::default() };
    profile::change(txn, app, no, &removal).map(drop)
}
