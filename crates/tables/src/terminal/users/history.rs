//! Remembers the users who have left terminals, for as long as any push from before they left is stored.
//!
//! Giving an alias to a terminal that has none is not recorded: what the terminal did without a user is attributed to
//! the user who then signs in.

use std::collections::BTreeMap;

use cluster_proto::{AppId, PushId, TerminalNo, rows::FormerUser};
use roaring::RoaringBitmap;

use super::{aliases, column};
use crate::storage::{blocks::by_block, db::Read, error::StoreError, keys, txn::Txn, value::Stored as _};

/// Up to this many terminals of a block, reading each one's user is faster than scanning the block.
const POINT_READS_MAX: u64 = 32;

/// The [`History`] of one app, for several pushes in tables that do not change meanwhile.
#[derive(Debug, Default)]
pub(crate) struct HistoryCache {
    since: Option<PushId>,
    history: History,
}

impl HistoryCache {
    /// Returns a history that reaches back to `push`. Reads the tables only if `push` is older than in all
    /// earlier calls.
    pub(crate) fn since(
        &mut self,
        tables: &impl Read,
        app: AppId,
        push: PushId,
    ) -> Result<&History, StoreError> {
        if self.since.is_none_or(|since| push < since) {
            *self = Self { since: Some(push), history: History::of_app(tables, app, push)? };
        }
        Ok(&self.history)
    }
}

/// The users who have left terminals since a given push.
#[derive(Debug, Default)]
pub(crate) struct History {
    /// The user who left, by terminal and by the last push id before the change. `None` if the same user has
    /// since returned, and is the terminal's current user.
    changes: BTreeMap<(u32, PushId), Option<FormerUser>>,
    /// The terminals in `changes`.
    terminals: RoaringBitmap,
}

impl History {
    /// Reads the changes of all terminals of an app.
    fn of_app(tables: &impl Read, app: AppId, since: PushId) -> Result<Self, StoreError> {
        let mut history = Self::default();
        let end = keys::prefix_end(&keys::departures());
        tables.scan(&keys::departure(since, TerminalNo(0)), end, &mut |key, bytes| {
            let (push, no) = keys::departure_of(key).ok_or_else(|| damaged(key))?;
            let former = FormerUser::decode(key, bytes)?;
            if former.app == app {
                history.changes.insert((no.0, push), Some(former));
                history.terminals.insert(no.0);
            }
            Ok(true)
        })?;
        for (_, part) in by_block(&history.terminals) {
            if part.len() <= POINT_READS_MAX {
                for no in part {
                    history.set_current(no, column::get(tables, app, TerminalNo(no))?);
                }
            } else {
                let span = column::Span::load(tables, app, &part)?;
                part.iter().for_each(|no| history.set_current(no, span.user(no)));
            }
        }
        Ok(history)
    }

    /// Reads the changes of some terminals, with one search for each.
    pub(crate) fn of_terminals(
        tables: &impl Read,
        app: AppId,
        since: PushId,
        terminals: &RoaringBitmap,
    ) -> Result<Self, StoreError> {
        let mut history = Self::default();
        for no in terminals {
            let [from, end] =
                [since, PushId(u64::MAX)].map(|push| keys::former_user(app, TerminalNo(no), push));
            tables.scan(&from, end, &mut |key, bytes| {
                history.changes.insert((no, keys::push_in(key)?), Some(FormerUser::decode(key, bytes)?));
                history.terminals.insert(no);
                Ok(true)
            })?;
            if history.terminals.contains(no) {
                history.set_current(no, column::get(tables, app, TerminalNo(no))?);
            }
        }
        Ok(history)
    }

    fn set_current(&mut self, no: u32, user: u32) {
        for (_, former) in self.changes.range_mut((no, PushId(0))..=(no, PushId(u64::MAX))) {
            former.take_if(|former| former.user == user);
        }
    }

    /// Returns the terminals that any user has left.
    pub(crate) fn terminals(&self) -> &RoaringBitmap {
        &self.terminals
    }

    /// Returns the user that a terminal had when a push or wave got its id, unless that is its current user.
    pub(crate) fn former(&self, no: u32, id: PushId) -> Option<&FormerUser> {
        self.changes.range((no, id)..=(no, PushId(u64::MAX))).next()?.1.as_ref()
    }
}

/// Returns the terminals that the current users of `terminals` have left.
pub(crate) fn former_devices(
    tables: &impl Read,
    app: AppId,
    terminals: &RoaringBitmap,
) -> Result<RoaringBitmap, StoreError> {
    let (mut users, mut devices) = (RoaringBitmap::new(), RoaringBitmap::new());
    for no in terminals {
        users.insert(column::get(tables, app, TerminalNo(no))?);
    }
    for user in users {
        devices |= left_by(tables, app, user)?;
    }
    Ok(devices)
}

/// Returns the terminals that a user has left.
pub(crate) fn left_by(tables: &impl Read, app: AppId, user: u32) -> Result<RoaringBitmap, StoreError> {
    let mut devices = RoaringBitmap::new();
    tables.scan_prefix(&keys::former_devices(app, user), &mut |key, _| {
        devices.insert(keys::no_of(key).ok_or_else(|| damaged(key))?.0);
        Ok(true)
    })?;
    devices.remove_range(super::NO_TERMINAL_FIRST..);
    Ok(devices)
}

/// Returns the user that a terminal had when a push or wave got its id, if that user has left the terminal since, with
/// the last push id before the change. The alias of an [erased](remove_name) user is empty.
pub(crate) fn first_to_leave(
    tables: &impl Read,
    app: AppId,
    no: TerminalNo,
    id: PushId,
) -> Result<Option<(PushId, FormerUser)>, StoreError> {
    let [from, end] = [id, PushId(u64::MAX)].map(|push| keys::former_user(app, no, push));
    let mut former = None;
    tables.scan(&from, end, &mut |key, bytes| {
        former = Some((keys::push_in(key)?, FormerUser::decode(key, bytes)?));
        Ok(false)
    })?;
    Ok(former)
}

/// Records that a user leaves a terminal, unless no push is stored, or none has been accepted since the previous user
/// left it.
pub(super) fn record(txn: &mut Txn<'_>, no: TerminalNo, former: &FormerUser) -> Result<(), StoreError> {
    let last_push = txn.push_id(txn.head.last_push);
    let key = keys::departure(last_push, no);
    if txn.head.oldest_push > txn.head.last_push || txn.get(&key)?.is_some() {
        return Ok(());
    }
    txn.put(key, former);
    txn.put(keys::former_device(former.app, former.user, last_push, no), &());
    txn.put(keys::former_user(former.app, no, last_push), former);
    aliases::update(txn, former.app, &former.alias, |row| row.departures += 1)
}

/// Removes a user's alias from up to `limit` of the changes that name it. The user's number stays, so that earlier
/// pushes are not attributed to the next user of a device.
///
/// Returns the terminal of each change, and whether the history has no later change of that terminal. [`record`] skips
/// some changes.
pub(crate) fn remove_name(
    txn: &mut Txn<'_>,
    app: AppId,
    alias: &str,
    limit: usize,
) -> Result<Vec<(TerminalNo, bool)>, StoreError> {
    let user = aliases::number(txn, app, alias)?;
    let (prefix, mut changes) = (keys::former_devices(app, user), Vec::new());
    let nameless = FormerUser { app, user, alias: String::new() };
    for key in txn.keys(&prefix, limit)? {
        let push = key[prefix.len()..].first_chunk().map(|bytes| PushId(u64::from_be_bytes(*bytes)));
        let (push, no) = push.zip(keys::no_of(&key)).ok_or_else(|| damaged(&key))?;
        txn.put(keys::departure(push, no), &nameless);
        txn.put(keys::former_user(app, no, push), &nameless);
        txn.delete(key);
        let [later, end] = [push.0 + 1, u64::MAX].map(|push| keys::former_user(app, no, PushId(push)));
        let mut is_last = true;
        txn.scan(&later, end, &mut |_, _| {
            is_last = false;
            Ok(false)
        })?;
        changes.push((no, is_last));
    }
    // `forget` will not find the alias of a nameless change.
    let count = changes.len() as u64;
    aliases::update(txn, app, alias, |row| row.departures = row.departures.saturating_sub(count))?;
    Ok(changes)
}

/// Returns up to `limit` of the oldest changes of user that were made before `push` was accepted.
pub(super) fn before(
    tables: &impl Read,
    push: PushId,
    limit: usize,
) -> Result<Vec<(PushId, TerminalNo)>, StoreError> {
    let mut changes = Vec::new();
    tables.scan(&keys::departures(), keys::departure(push, TerminalNo(0)), &mut |key, _| {
        changes.push(keys::departure_of(key).ok_or_else(|| damaged(key))?);
        Ok(changes.len() < limit)
    })?;
    Ok(changes)
}

/// Removes changes that are older than every stored push.
pub(super) fn purge(txn: &mut Txn<'_>, limit: usize) -> Result<(), StoreError> {
    let oldest = txn.push_id(txn.head.oldest_push);
    before(txn, oldest, limit)?.into_iter().try_for_each(|change| forget(txn, change))
}

/// Removes changes of a deleted app, and returns how many.
pub(super) fn forget_app(txn: &mut Txn<'_>, app: AppId, limit: usize) -> Result<usize, StoreError> {
    let rows = txn.keys(&keys::former_users(app), limit)?;
    for key in &rows {
        forget(txn, keys::former_user_of(key).ok_or_else(|| damaged(key))?)?;
    }
    Ok(rows.len())
}

fn forget(txn: &mut Txn<'_>, (last_push, no): (PushId, TerminalNo)) -> Result<(), StoreError> {
    let key = keys::departure(last_push, no);
    let former = txn.read::<FormerUser>(&key)?.ok_or_else(|| damaged(&key))?;
    txn.delete(key);
    txn.delete(keys::former_device(former.app, former.user, last_push, no));
    txn.delete(keys::former_user(former.app, no, last_push));
    aliases::update(txn, former.app, &former.alias, |row| row.departures = row.departures.saturating_sub(1))
}

fn damaged(key: &[u8]) -> StoreError {
    StoreError::damaged(FormerUser::NAME, key)
}
