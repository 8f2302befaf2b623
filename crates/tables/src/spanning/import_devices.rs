//! Imports the devices of another push service: terminals with their users, tags, profiles, addresses and opt-outs.
//!
//! Only the parts that differ from an id's [previous import](ImportedRow) are applied. Opt-outs follow the address,
//! because one device can have several ids.

use std::collections::{BTreeMap, BTreeSet};

use cluster_proto::{
    AppId, TerminalId, TerminalNo,
    audience::OptOut,
    profile::{ProfileChange, Registration},
    rows::TerminalRow,
    wake::{Address, AddressRow, Device, DeviceImport, ImportedRow, WakeAuthority},
};
use serde::Serialize;
use xxhash_rust::xxh3::xxh3_64;

use super::profiles;
use crate::{
    Applied, ImportCounts, Refusal, app,
    storage::{db::Read as _, error::StoreError, keys, txn::Txn},
    terminal::{
        categories, numbers, opt_out,
        wake_address::{self, Validity},
    },
    wake::settings,
};

/// What an import changes for one device.
struct Change {
    /// The terminal's number, if it is registered.
    no: Option<TerminalNo>,
    /// The device, without the parts that are not applied.
    device: Device,
    /// The terminal that had the device's address before this command.
    holder: Option<TerminalNo>,
    outcome: Outcome,
    /// `None` if the stored row stays.
    row: Option<ImportedRow>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Outcome {
    Added,
    Changed,
    Unchanged,
    HasLibrary,
    Deleted,
}

/// The opt-out lists that each terminal joins. `None` is the general list.
#[derive(Default)]
struct OptOuts(BTreeMap<TerminalId, BTreeSet<Option<String>>>);

/// Imports all devices, or none.
pub(crate) fn import(txn: &mut Txn<'_>, import: DeviceImport) -> Result<Applied, StoreError> {
    let DeviceImport { app, signed_by, restores_deleted, devices } = import;
    let Some(app_revoked_until) = app::find(txn, app)?.map(|row| row.revoked_until) else {
        return Ok(Applied::Refused(Refusal::UnknownApp));
    };
    let (authority, validity) = (WakeAuthority { app_revoked_until, signed_by }, Validity::of(txn, app)?);
    if !validity.covers(&authority) {
        return Ok(Applied::Refused(Refusal::TerminalAccessEnded));
    }
    let changes = devices.into_iter().map(|device| compare(txn, app, &validity, restores_deleted, device));
    let changes = changes.collect::<Result<Vec<_>, _>>()?;
    let declined = changes.iter().flat_map(|it| &it.device.declined_categories).map(String::as_str);
    if !categories::has_room(txn, app, declined.collect::<BTreeSet<_>>())? {
        return Ok(Applied::Refused(Refusal::TooManyCategories));
    }
    let registrations =
        changes.iter().filter(|it| it.outcome.registers()).map(|Change { device, .. }| Registration {
            terminal: device.terminal.clone(),
            merges_tags: true,
            profile: device.profile.clone(),
        });
    let mut nos = match profiles::register(txn, app, registrations.collect())? {
        Applied::Registered { nos, .. } => nos.into_iter(),
        refused => return Ok(refused),
    };
    settings::enable(txn, app)?;

    let (mut counts, mut opt_outs) = (ImportCounts::default(), OptOuts::default());
    for Change { no, device, holder, outcome, row } in changes {
        *match outcome {
            Outcome::Added => &mut counts.added,
            Outcome::Changed => &mut counts.changed,
            Outcome::Unchanged => &mut counts.unchanged,
            Outcome::HasLibrary => &mut counts.have_library,
            Outcome::Deleted => &mut counts.deleted,
        } += 1;
        let (id, no) = (&device.terminal.id, if outcome.registers() { nos.next() } else { no });
        if let Some(row) = row {
            txn.put(keys::imported(app, id), &row);
        }
        let lists: BTreeSet<_> = device
            .declined_categories
            .into_iter()
            .map(Some)
            .chain(device.is_opted_out.then_some(None))
            .collect();
        if let Some(holder) = other_id(txn, holder, no)? {
            opt_outs.add(&holder, lists.clone());
        }
        opt_outs.add(id, lists);
        if let Some((address, no)) = device.address.zip(no) {
            if let Some(previous) = other_id(txn, holder_of(txn, app, &address)?, Some(no))? {
                counts.duplicates += 1;
                opt_outs.add(id, opt_outs.of(txn, app, &previous)?);
            }
            wake_address::put(txn, app, no, &wake_address::new_row(txn, address, authority.clone()))?;
        }
    }
    opt_outs.store(txn, app)?;
    Ok(Applied::Imported(counts))
}

impl Outcome {
    fn registers(self) -> bool {
        matches!(self, Self::Added | Self::Changed)
    }
}

/// Compares a device with what was last imported for its id.
fn compare(
    txn: &Txn<'_>,
    app: AppId,
    validity: &Validity,
    restores_deleted: bool,
    mut device: Device,
) -> Result<Change, StoreError> {
    let no = numbers::find(txn, app, &device.terminal.id)?.filter(|no| no.is_registered());
    let Device { terminal, profile, address, is_opted_out, declined_categories } = &device;
    // The updated app may have registered the address under another id.
    let holder = address.as_ref().map(|address| holder_of(txn, app, address)).transpose()?.flatten();
    let mut has_library = false;
    for no in no.into_iter().chain(holder) {
        has_library |= txn.get(&keys::inbox(no))?.is_some();
    }
    // A deleted terminal starts afresh if it has a new address.
    let is_kept = |old: &ImportedRow| {
        no.is_some()
            || has_library
            || (!restores_deleted && address.as_ref().is_none_or(|it| hash(it) == old.address))
    };
    let before = txn.read::<ImportedRow>(&keys::imported(app, &terminal.id))?.filter(is_kept);
    let old = before.unwrap_or_default();
    // A file without a part must not make the next file's part look new.
    let has_attributes = terminal.tags.is_some() || !profile.is_empty();
    let row = ImportedRow {
        user: terminal.alias.as_ref().map_or(old.user, hash),
        attributes: if has_attributes { hash(&(&terminal.tags, profile)) } else { old.attributes },
        address: address.as_ref().map_or(old.address, hash),
        opt_outs: hash(&(is_opted_out, declined_categories)),
    };
    // A revocation of the app or a retired key leaves void addresses, which an import restores.
    let stored = holder.filter(|_| holder == no).map(|no| txn.read::<AddressRow>(&keys::wake_address(no)));
    let is_void = stored.transpose()?.flatten().is_some_and(|stored| !validity.covers(&stored.authority));
    let outcome = match (no, before) {
        _ if has_library => Outcome::HasLibrary,
        (None, None) => Outcome::Added,
        (None, Some(_)) => Outcome::Deleted,
        _ if before == Some(row) && !is_void => Outcome::Unchanged,
        _ => Outcome::Changed,
    };

    if row.user == old.user {
        device.terminal.alias = None;
    }
    if row.attributes == old.attributes {
        (device.terminal.tags, device.profile) = (None, ProfileChange::default());
    }
    if !outcome.registers() || (row.address == old.address && !is_void) {
        device.address = None;
    }
    if row.opt_outs == old.opt_outs {
        (device.is_opted_out, device.declined_categories) = (false, Vec::new());
    }
    Ok(Change { no, device, holder, outcome, row: (before != Some(row)).then_some(row) })
}

fn holder_of(txn: &Txn<'_>, app: AppId, address: &Address) -> Result<Option<TerminalNo>, StoreError> {
    txn.read(&keys::wake_target(app, &address.target))
}

/// Returns the id of `holder`, unless that is the terminal `own`.
fn other_id(
    txn: &Txn<'_>,
    holder: Option<TerminalNo>,
    own: Option<TerminalNo>,
) -> Result<Option<TerminalId>, StoreError> {
    let Some(no) = holder.filter(|_| holder != own) else { return Ok(None) };
    Ok(txn.read::<TerminalRow>(&keys::terminal(no))?.map(|row| row.id))
}

impl OptOuts {
    fn add(&mut self, id: &TerminalId, lists: BTreeSet<Option<String>>) {
        if !lists.is_empty() {
            self.0.entry(id.clone()).or_default().extend(lists);
        }
    }

    /// Returns the lists that have an id, or get it in this command.
    fn of(&self, txn: &Txn<'_>, app: AppId, id: &TerminalId) -> Result<BTreeSet<Option<String>>, StoreError> {
        let general = txn.get(&keys::opt_out(app, &OptOut::Terminal(id.clone())))?.map(|_| None);
        let stored = categories::of_id(txn, app, id)?.into_iter().map(Some).chain(general);
        Ok(stored.chain(self.0.get(id).into_iter().flatten().cloned()).collect())
    }

    fn store(self, txn: &mut Txn<'_>, app: AppId) -> Result<(), StoreError> {
        let mut by_list = BTreeMap::<_, Vec<_>>::new();
        for (id, lists) in self.0 {
            for list in lists {
                by_list.entry(list).or_default().push(OptOut::Terminal(id.clone()));
            }
        }
        for (list, names) in by_list {
            match list {
                None => opt_out::set(txn, app, &names, true)?,
                Some(category) => opt_out::set_for_category(txn, app, &category, &names, true)?,
            };
        }
        Ok(())
    }
}

fn hash(part: &impl Serialize) -> u64 {
    xxh3_64(&postcard::to_vec(part).expect("the parts of a logged command can be encoded"))
}
