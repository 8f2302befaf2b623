//! Keeps pushes for a user who has no terminal yet.
//!
//! Such a push has a late audience of one alias. If its release is due and the user has no terminal, the push
//! is *parked*: it leaves the release queue, but its release stays due. The command that gives the user a
//! terminal finds the push in the user's list of waiting pushes, and releases it or puts it back into the queue.
//! Expiry, recall and hold do not update that list, so it may name pushes that have stopped waiting.

use cluster_proto::{
    AppId, Audience, Feature, PushId, Qos,
    command::{AcceptPush, ReleasePlan},
    rows::{AudienceFilterRow, ReleasePhase},
    sign_in::WAITING_PER_USER_MAX,
};

use super::sets::PushSets;
use crate::{
    Refusal, Tables,
    storage::{
        db::{Read, read},
        error::StoreError,
        keys,
        txn::Txn,
    },
    terminal::attributes::aliased,
};

impl Tables {
    /// Returns whether a push waits for a user who has no terminal.
    pub fn waits_for_device(&self, push: PushId) -> bool {
        self.query_push(push, |view, push| match awaited_user(view, push)? {
            Some(user) => Ok(!has_device(view, push.row.app, &user)?),
            None => Ok(false),
        })
        .unwrap_or(false)
    }
}

/// The position of a new push in its user's list of waiting pushes.
pub(crate) struct Place {
    app: AppId,
    user: String,
    ahead: Vec<PushId>,
    /// The waiting pushes with the same collapse key.
    replaced: Vec<PushSets>,
}

impl Place {
    /// Gives a new push a late audience, and returns its position in its user's list. Returns `None` if the push is not
    /// for exactly one alias, or if its audience is not late, the user has a terminal and `has_unreleased` is false.
    pub(crate) fn find(
        txn: &Txn<'_>,
        push: &mut AcceptPush,
        filter: &mut AudienceFilterRow,
    ) -> Result<Option<Self>, StoreError> {
        let app = push.message.app;
        let Some(user) = only_user(&push.audience) else { return Ok(None) };
        if filter.late.is_none() && has_device(txn, app, user)? && !has_unreleased(txn, app, user)? {
            return Ok(None);
        }
        let mut place = Self { app, user: user.clone(), ahead: Vec::new(), replaced: Vec::new() };
        let key = &push.options.collapse_key;
        for id in list(txn, app, user)? {
            match PushSets::open(txn, id)?.filter(lacks_audience) {
                Some(older) if key.is_some() && older.row.options.collapse_key == *key => {
                    place.replaced.push(older)
                }
                Some(_) => place.ahead.push(id),
                None => {}
            }
        }
        push.options.release.get_or_insert(ReleasePlan::IMMEDIATE);
        filter.late = Some(push.audience.clone());
        filter.awaits_audience = true;
        Ok(Some(place))
    }

    pub(crate) fn refusal(&self) -> Option<Refusal> {
        (self.ahead.len() >= WAITING_PER_USER_MAX)
            .then_some(Refusal::TooManyWaiting(WAITING_PER_USER_MAX as u64))
    }

    /// Appends the accepted push to the user's list. The waiting pushes that it replaces settle with an empty audience.
    pub(crate) fn take(mut self, txn: &mut Txn<'_>, push: PushId) -> Result<(), StoreError> {
        for mut older in self.replaced {
            txn.delete(keys::audience_filter(older.id));
            older.row.replaced_by = Some(push);
            older.close(txn)?;
        }
        self.ahead.push(push);
        txn.put(keys::waiting_for_device(self.app, &self.user), &self.ahead);
        Ok(())
    }
}

/// Returns whether a new push has the collapse key of a push that waits for the same user. The new push may then have
/// to wait in that push's place. Always `false` for a push with a plan or with QoS 0.
pub(crate) fn is_replacement(txn: &Txn<'_>, push: &AcceptPush) -> Result<bool, StoreError> {
    let key = &push.options.collapse_key;
    if key.is_none() || push.options.release.is_some() || push.message.qos == Qos::AtMostOnce {
        return Ok(false);
    }
    let Some(user) = only_user(&push.audience) else { return Ok(false) };
    for id in list(txn, push.message.app, user)? {
        let older = PushSets::open(txn, id)?.filter(lacks_audience);
        if older.is_some_and(|older| older.row.options.collapse_key == *key) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Parks a due push that is waiting in its user's list, and returns whether it did. The push is parked if the user
/// still has no terminal, or if the push has expired.
pub(super) fn park(txn: &mut Txn<'_>, push: &mut PushSets) -> Result<bool, StoreError> {
    let Some(user) = awaited_user(txn, push)? else { return Ok(false) };
    let must_wait = push.row.expires_at_ms <= txn.now_ms() || !has_device(txn, push.row.app, &user)?;
    if must_wait {
        push.set_phase(txn, ReleasePhase::Waiting);
    }
    Ok(must_wait)
}

/// Returns whether a push's release is due, but the push is still waiting in its user's list, without an audience.
pub(crate) fn is_parked(txn: &Txn<'_>, push: &PushSets) -> Result<bool, StoreError> {
    let is_due =
        push.row.release.is_some_and(|it| it.phase == ReleasePhase::Waiting && it.due_ms <= txn.now_ms());
    Ok(is_due && awaited_user(txn, push)?.is_some())
}

/// Removes a purged push from its user's list. Must precede the removal of its audience filter.
pub(crate) fn forget(txn: &mut Txn<'_>, push: &PushSets) -> Result<(), StoreError> {
    let Some(user) = listed_user(txn, push)? else { return Ok(()) };
    let mut others = list(txn, push.row.app, &user)?;
    others.retain(|id| *id != push.id);
    let key = keys::waiting_for_device(push.row.app, &user);
    match others.is_empty() {
        true => txn.delete(key),
        false => txn.put(key, &others),
    }
    Ok(())
}

/// Returns whether a push in the user's list is due and still in the release queue, for example because its release did
/// not fit into the entry that gave the user a terminal. A newer push must then wait too, or it would overtake the
/// older push and fail to replace it. Always `false` below level 9.
fn has_unreleased(txn: &Txn<'_>, app: AppId, user: &str) -> Result<bool, StoreError> {
    for id in list(txn, app, user)?.into_iter().rev() {
        let release = PushSets::open(txn, id)?.filter(lacks_audience).and_then(|push| push.row.release);
        if let Some(release) = release.filter(|release| release.due_ms <= txn.now_ms())
            && txn.get(&keys::release_due(release.due_ms, id))?.is_some()
        {
            return Ok(txn.has(Feature::CollapseByRelease));
        }
    }
    Ok(false)
}

fn awaited_user(tables: &impl Read, push: &PushSets) -> Result<Option<String>, StoreError> {
    if lacks_audience(push) { listed_user(tables, push) } else { Ok(None) }
}

/// Returns the user whose list of waiting pushes contains this push.
fn listed_user(tables: &impl Read, push: &PushSets) -> Result<Option<String>, StoreError> {
    if push.row.release.is_none() {
        return Ok(None);
    }
    let late = read::<AudienceFilterRow>(tables, &keys::audience_filter(push.id))?.and_then(|row| row.late);
    let Some(user) = late.as_ref().and_then(only_user) else { return Ok(None) };
    Ok(list(tables, push.row.app, user)?.contains(&push.id).then(|| user.clone()))
}

fn lacks_audience(push: &PushSets) -> bool {
    push.row.audience_len == 0 && push.row.settled_at_ms.is_none()
}

fn list(tables: &impl Read, app: AppId, user: &str) -> Result<Vec<PushId>, StoreError> {
    Ok(read(tables, &keys::waiting_for_device(app, user))?.unwrap_or_default())
}

fn has_device(tables: &impl Read, app: AppId, user: &str) -> Result<bool, StoreError> {
    Ok(aliased(tables, app, &[user.to_owned()])?.values().any(|terminals| !terminals.is_empty()))
}

fn only_user(audience: &Audience) -> Option<&String> {
    let Audience::Aliases(aliases) = audience else { return None };
    aliases.first().filter(|_| aliases.len() == 1)
}
