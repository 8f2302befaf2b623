//! Erases a user: deletes the user's terminals and what is stored under the user's alias. The [sweep](super::sweep)
//! later removes the user from pushes, events and audit records.

use cluster_proto::{AppId, Audience, TerminalNo, TerminalSet, erasure::ErasedRow, rows::TerminalRow};
use roaring::MultiOps as _;

use super::{sweep, terminals};
use crate::{
    Applied, Refusal, Tables, app, erased,
    events::connections,
    storage::{
        db::Read as _,
        error::StoreError,
        keys::{self, Key},
        txn::Txn,
        value::Stored as _,
    },
    terminal::{
        attributes::aliased,
        users::{self, abandoned, history},
    },
};

/// The maximum number of terminals that one `Erase` command deletes. Apply depends on this.
pub(crate) const TERMINALS_MAX: usize = 64;
/// The most rows that one `Erase` command takes from `abandoned`, and from `history`. Apply depends on this.
const FORMER_MAX: usize = 256;

impl Tables {
    pub fn devices_of(&self, app: AppId, alias: &str) -> TerminalSet {
        self.query(|view| Ok(aliased(view, app, &[alias.to_owned()])?.into_values().union())).into()
    }
}

/// Applies [`cluster_proto::user::UserChange::Erase`]. The result has a `next` if the command must be repeated for
/// more of the user's current or former terminals.
pub(crate) fn user(txn: &mut Txn<'_>, app: AppId, alias: &str) -> Result<Applied, StoreError> {
    if !app::exists(txn, app)? {
        return Ok(Applied::Refused(Refusal::UnknownApp));
    }
    if !users::is_complete(txn)? {
        return Ok(Applied::Refused(Refusal::UsersNotIndexed));
    }
    let devices = aliased(txn, app, &[alias.to_owned()])?.into_values().union();
    let mut rows = Vec::new();
    for no in devices.iter().take(TERMINALS_MAX).map(TerminalNo) {
        rows.extend(txn.read::<TerminalRow>(&keys::terminal(no))?.map(|row| (no, row.id)));
    }
    let deleted = terminals::delete(txn, app, &rows.iter().map(|(no, _)| *no).collect())?;
    let Applied::Changed { changed, next, .. } = deleted else { return Ok(deleted) };
    let next = next.or(devices.select(TERMINALS_MAX as u32).map(TerminalNo));
    let covered: ErasedRow = sweep::newest(txn, app)?;
    for (_, id) in rows.iter().filter(|(no, _)| next.is_none_or(|next| *no < next)) {
        connections::forget(txn, app, id)?;
        txn.put(keys::erased_terminal(app, id.as_str()), &covered);
    }
    let next = if next.is_none() { cover_former(txn, app, alias, covered)? } else { next };
    if next.is_none() {
        users::erase(txn, app, alias)?;
        txn.delete(keys::waiting_for_device(app, alias));
        remove_from_saved_audiences(txn, app, alias)?;
        txn.put(keys::erased_user(app, alias), &covered);
    }
    sweep::request(txn, app)?;
    Ok(Applied::Changed { changed, full: 0, next })
}

/// Removes a user's name from the history, and extends the erasure to the user's former terminals that have had no
/// other user since. The sweep then also removes the events of these terminals, and the pushes to their ids.
///
/// Returns one of the terminals if the command must be repeated for more.
fn cover_former(
    txn: &mut Txn<'_>,
    app: AppId,
    alias: &str,
    covered: ErasedRow,
) -> Result<Option<TerminalNo>, StoreError> {
    let mut terminals = abandoned::take(txn, app, alias, FORMER_MAX)?;
    let mut next = terminals.get(FORMER_MAX - 1).copied();
    if next.is_none() {
        let changes = history::remove_name(txn, app, alias, FORMER_MAX)?;
        next = changes.get(FORMER_MAX - 1).map(|(no, _)| *no);
        // `abandoned` is written only from level 9, so only the history has the terminals that the user left earlier.
        for (no, is_last) in changes {
            if is_last && !abandoned::is_recorded(txn, no)? {
                terminals.push(no);
            }
        }
    }
    for no in terminals {
        if let Some(row) =
            txn.read::<TerminalRow>(&keys::terminal(no))?.filter(|row| row.attributes.alias.is_none())
        {
            txn.put(keys::erased_terminal(app, row.id.as_str()), &covered);
            if txn.get(&keys::former_user(app, no, covered.push))?.is_none() {
                txn.put(keys::erased_history(app, no), &covered);
            }
        }
    }
    Ok(next)
}

fn remove_from_saved_audiences(txn: &mut Txn<'_>, app: AppId, alias: &str) -> Result<(), StoreError> {
    let mut changed = Vec::new();
    txn.scan_prefix(&keys::saved_audience(app, ""), &mut |key, bytes| {
        let mut audience = Audience::decode(key, bytes)?;
        if erased::aliases(&audience).any(|name| name == alias) {
            erased::remove_aliases(&mut audience, |name| name == alias);
            changed.push((Key::from(key), audience));
        }
        Ok(true)
    })?;
    changed.into_iter().for_each(|(key, audience)| txn.put(key, &audience));
    Ok(())
}
