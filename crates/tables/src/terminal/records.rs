//! Stores the records of users, and passes their changes on to the users' devices.

use cluster_proto::{
    AppId, TerminalNo, TerminalSet,
    limits::TAGS_MAX,
    profile::Profile,
    rows::{QueueId, Work},
    user::{RecordChange, UserRecord},
};
use roaring::MultiOps as _;

use super::{attributes::aliased, profile, quiet_flag, registry, users::aliases};
use crate::{
    Applied, Refusal, Tables, app,
    deferred::{self, Rest},
    storage::{
        db::{Read, read},
        error::StoreError,
        keys::{self, Key},
        txn::Txn,
    },
};

/// The cost, in rows, of applying a record to one device. Apply depends on this.
const ROWS_PER_DEVICE: usize = 4;
/// If a user has at most this many devices, they are updated at once, even if the entry's budget is spent. This number
/// also limits the devices that `profile_of` reads. Apply depends on this.
const FEW_DEVICES: u64 = 8;

impl Tables {
    /// Returns a user's record, which is empty for an unknown user.
    pub fn user_record(&self, app: AppId, alias: &str) -> UserRecord {
        self.query(|view| of(view, app, alias))
    }
}

pub(crate) fn of(tables: &impl Read, app: AppId, alias: &str) -> Result<UserRecord, StoreError> {
    Ok(read(tables, &keys::record(app, alias))?.unwrap_or_default())
}

/// Returns the time zones that the records of an app's users have ever had.
pub(crate) fn zones(tables: &impl Read, app: AppId) -> Result<Vec<String>, StoreError> {
    let prefix = keys::record_zone(app, "");
    let all = tables.keys(&prefix, usize::MAX)?;
    Ok(all.iter().map(|key| String::from_utf8_lossy(&key[prefix.len()..]).into_owned()).collect())
}

/// Returns a user's profile. Each value comes from the user's record, or else from `device`, or else from the first of
/// the user's `FEW_DEVICES` newest devices that has one.
pub(crate) fn profile_of(
    tables: &impl Read,
    app: AppId,
    alias: &str,
    device: Option<TerminalNo>,
) -> Result<Profile, StoreError> {
    let mut found = of(tables, app, alias)?.profile;
    let devices = aliased(tables, app, &[alias.to_owned()])?.into_values().union();
    for no in device.into_iter().chain(devices.iter().rev().take(FEW_DEVICES as usize).map(TerminalNo)) {
        let Profile { language, time_zone, quiet_hours } = profile::of(tables, no)?;
        found = Profile {
            language: found.language.or(language),
            time_zone: found.time_zone.or(time_zone),
            quiet_hours: found.quiet_hours.or(quiet_hours),
        };
    }
    Ok(found)
}

/// Returns a user's record after a change, or the refusal of that change.
pub(crate) fn check(record: &UserRecord, alias: &str, change: &RecordChange) -> Result<UserRecord, Refusal> {
    let after = record.changed(change);
    if after.tags.len() > TAGS_MAX { Err(Refusal::TooManyUserTags(alias.to_owned())) } else { Ok(after) }
}

pub(crate) fn set(
    txn: &mut Txn<'_>,
    app: AppId,
    alias: &str,
    change: &RecordChange,
) -> Result<Applied, StoreError> {
    if !app::exists(txn, app)? {
        return Ok(Applied::Refused(Refusal::UnknownApp));
    }
    match check(&of(txn, app, alias)?, alias, change) {
        Ok(record) => store(txn, app, alias, &record).map(|()| Applied::Done),
        Err(refusal) => Ok(Applied::Refused(refusal)),
    }
}

pub(crate) fn store(
    txn: &mut Txn<'_>,
    app: AppId,
    alias: &str,
    record: &UserRecord,
) -> Result<(), StoreError> {
    if of(txn, app, alias)? == *record {
        return Ok(());
    }
    if !std::mem::replace(&mut txn.agreed.has_records, true) {
        txn.put(keys::has_records(), &());
    }
    if *record == UserRecord::default() {
        txn.delete(keys::record(app, alias));
        aliases::update(txn, app, alias, |_| ())?;
    } else {
        txn.put(keys::record(app, alias), record);
        aliases::add(txn, app, alias, 0)?;
        // Note the time zone and quiet hours for the app even if the user has no device, because fallbacks obey them.
        record.profile.time_zone.iter().for_each(|zone| txn.put(keys::record_zone(app, zone), &()));
        if record.profile.quiet_hours.is_some_and(|hours| !hours.is_off()) {
            quiet_flag::set(txn, app);
        }
    }
    let devices = TerminalSet::from(aliased(txn, app, &[alias.to_owned()])?.into_values().union());
    if devices.len() <= FEW_DEVICES {
        return devices.iter().try_for_each(|no| registry::apply_record(txn, no));
    }
    deferred::append(txn, QueueId::Users(app), Work::ApplyRecords(devices))
}

/// Continues [`Work::ApplyRecords`].
pub(crate) fn step(txn: &mut Txn<'_>, terminals: &TerminalSet, cursor: &Key) -> Result<Rest, StoreError> {
    for no in terminals.bitmap().range(keys::no_of(cursor).map_or(0, |no| no.0)..).map(TerminalNo) {
        if txn.budget.is_spent() {
            return Ok(Some(keys::terminal(no)));
        }
        txn.budget.charge(ROWS_PER_DEVICE);
        txn.charged(|txn| registry::apply_record(txn, no))?;
    }
    Ok(None)
}
