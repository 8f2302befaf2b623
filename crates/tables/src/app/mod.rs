//! Creates, finds and deletes apps.
//!
//! Deleting an app only hides it. `spanning::remove_app` then removes its data in bounded steps.

pub(super) mod alias_change;
pub(super) mod denied_publish;
pub(super) mod quotas;
pub(crate) mod rules;
pub(super) mod strict;
pub(super) mod unknown_ids;
pub(super) mod when_full;

use cluster_proto::{
    AppId, Feature, PushId,
    command::Quotas,
    rows::{AppRow, Head, Removal},
};

use super::{
    Tables,
    storage::{
        db::{Read, read},
        error::StoreError,
        keys::{self, Key},
        txn::Txn,
        value::Stored as _,
    },
};
use crate::{Applied, Effect, Refusal};

impl Tables {
    pub fn app_name(&self, app: AppId) -> Option<String> {
        self.query(|view| Ok(find(view, app)?.map(|row| row.name)))
    }

    /// Returns the app with this name, unless it is deleted.
    pub fn app_by_name(&self, name: &str) -> Option<AppId> {
        let view = self.view();
        view.app_names.get(name).copied().filter(|app| view.app(*app).is_some())
    }

    /// Returns the number and name of every app that is not deleted, in ascending order of number.
    pub fn apps(&self) -> Vec<(AppId, String)> {
        let view = self.view();
        let live = view.apps.iter().filter(|(_, row)| row.removal.is_none());
        live.map(|(app, row)| (*app, row.name.clone())).collect()
    }

    /// Returns whether the app exists and is not deleted.
    pub fn has_app(&self, app: AppId) -> bool {
        self.view().app(app).is_some()
    }

    /// Returns whether a deleted app still holds this name.
    pub fn is_app_being_removed(&self, name: &str) -> bool {
        let view = self.view();
        view.apps.values().any(|row| row.removal.is_some() && row.name == name)
    }

    /// Returns the deleted apps whose data is still being removed.
    pub fn apps_being_removed(&self) -> Vec<AppId> {
        let view = self.view();
        view.apps.iter().filter(|(_, row)| row.removal.is_some()).map(|(app, _)| *app).collect()
    }
}

/// Returns an app's row, unless the app is deleted.
pub(super) fn find(tables: &impl Read, app: AppId) -> Result<Option<AppRow>, StoreError> {
    Ok(read::<AppRow>(tables, &keys::app(app))?.filter(|row| row.removal.is_none()))
}

pub(super) fn exists(txn: &Txn<'_>, app: AppId) -> Result<bool, StoreError> {
    Ok(find(txn, app)?.is_some())
}

/// Returns all apps, including deleted ones that are still being removed.
pub(super) fn all(tables: &impl Read) -> Result<Vec<(AppId, AppRow)>, StoreError> {
    let mut apps = Vec::new();
    tables.scan_prefix(&keys::apps(), &mut |key, bytes| {
        let app = keys::app_of(key).ok_or_else(|| StoreError::damaged("app key", key))?;
        apps.push((app, AppRow::decode(key, bytes)?));
        Ok(true)
    })?;
    Ok(apps)
}

/// Writes the default app, which every cluster has before its first command, and returns the initial head.
pub(super) fn create_default(put: &mut dyn FnMut(Key, Vec<u8>)) -> Head {
    let name = "default".to_owned();
    put(keys::app_name(&name), AppId::DEFAULT.encode());
    let row = AppRow { name, revoked_until: 0, quotas: Quotas::default(), removal: None };
    put(keys::app(AppId::DEFAULT), row.encode());
    Head { last_app: AppId::DEFAULT.0, oldest_push: 1, ..Head::default() }
}

pub(super) fn create(txn: &mut Txn<'_>, name: String, quotas: Quotas) -> Result<Applied, StoreError> {
    let by_name = keys::app_name(&name);
    if let Some(app) = txn.read::<AppId>(&by_name)? {
        return Ok(match find(txn, app)? {
            Some(_) => Applied::App(app),
            None => Applied::Refused(Refusal::AppBeingRemoved),
        });
    }
    txn.head.last_app += 1;
    let app = AppId(txn.head.last_app);
    txn.insert(by_name, &app);
    txn.insert(keys::app(app), &AppRow { name, revoked_until: 0, quotas, removal: None });
    strict::initialise(txn, app)?;
    txn.effects.push(Effect::AppsChanged);
    Ok(Applied::App(app))
}

/// Hides the app. [`cluster_proto::command::CommandBody::RemoveApp`] then removes its data step by step, and its name
/// and row last. Its number is never reused, so no credential that was issued for it can become valid again.
pub(super) fn delete(txn: &mut Txn<'_>, app: AppId) -> Result<Applied, StoreError> {
    if app == AppId::DEFAULT {
        return Ok(Applied::Refused(Refusal::DefaultApp));
    }
    let Some(mut row) = find(txn, app)? else { return Ok(Applied::Refused(Refusal::UnknownApp)) };
    row.removal =
        Some(if txn.has(Feature::BoundedRemoval) { Removal::Pending(PushId(0)) } else { Removal::Terminals });
    txn.put(keys::app(app), &row);
    txn.effects.push(Effect::Revoked { app, terminal: None, issued_until: u64::MAX });
    txn.effects.push(Effect::AppsChanged);
    Ok(Applied::Done)
}
