//! Imports the devices of another push service: terminals with their users, tags, profiles, addresses and opt-outs.
//!
//! Normally, only the parts that differ from an id's [previous import](ImportedRow) are applied. A device's opt-outs
//! also apply to the terminal that has its wake address, because one device can have several ids.

use std::collections::{BTreeMap, BTreeSet};

use cluster_proto::{
    AppId, TerminalNo,
    profile::{ProfileChange, Registration},
    rows::TerminalRow,
    sign_in::SignInRow,
    wake::{Address, AddressRow, Device, DeviceImport, ImportedRow, Target, WakeAuthority},
};
use serde::Serialize;
use xxhash_rust::xxh3::xxh3_64;

use super::profiles;
use crate::{
    Applied, ImportCounts, Refusal, app,
    storage::{db::Read as _, error::StoreError, keys, txn::Txn},
    terminal::{
        categories,
        new_opt_outs::NewOptOuts,
        numbers, records, sign_ins,
        wake_address::{self, Validity},
    },
    wake::settings,
};

struct Change {
    no: Option<TerminalNo>,
    /// The device, without the fields that this import must leave unchanged.
    device: Device,
    /// The target of the device's wake address, kept even if the address was removed from `device`.
    target: Option<Target>,
    /// The terminal that had this address before the command.
    address_owner: Option<TerminalNo>,
    outcome: Outcome,
    /// The record of this import for the device's id, or `None` if the stored one needs no change.
    row: Option<ImportedRow>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Outcome {
    Added,
    Changed,
    Unchanged,
    HasLibrary,
    Deleted,
    Unreachable { loses_address: bool },
}

/// Imports devices. A refusal changes nothing.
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
    let mut changed_records = BTreeMap::new();
    for (alias, change) in changes.iter().flat_map(|it| &it.device.record) {
        let before = changed_records.remove(alias).map_or_else(|| records::of(txn, app, alias), Ok)?;
        match records::check(&before, alias, change) {
            Ok(after) => changed_records.insert(alias.clone(), after),
            Err(refusal) => return Ok(Applied::Refused(refusal)),
        };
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
    changed_records.iter().try_for_each(|(alias, record)| records::store(txn, app, alias, record))?;

    let (mut counts, mut opt_outs) = (ImportCounts::default(), NewOptOuts::default());
    let (mut of_targets, mut assigned) = (Vec::new(), BTreeSet::new());
    for Change { no, device, target, address_owner, outcome, row } in changes {
        match outcome {
            Outcome::Added => counts.added += 1,
            Outcome::Changed => counts.changed += 1,
            Outcome::Unchanged => counts.unchanged += 1,
            Outcome::HasLibrary => counts.have_library += 1,
            Outcome::Deleted => counts.deleted += 1,
            Outcome::Unreachable { loses_address } => {
                if let Some(no) = no.filter(|_| loses_address) {
                    counts.removed_addresses += 1;
                    wake_address::void(txn, app, no)?;
                }
            }
        }
        let is_taken = device.address.is_none() && address_owner.is_some() && address_owner != no;
        counts.address_taken +=
            u64::from(is_taken && matches!(outcome, Outcome::Changed | Outcome::Unchanged));
        let (id, no) = (&device.terminal.id, if outcome.registers() { nos.next() } else { no });
        if let Some(row) = row {
            txn.put(keys::imported(app, id), &row);
        }
        if let Some(no) = no.filter(|_| outcome == Outcome::Added && !device.user_tag_keys.is_empty()) {
            txn.put(keys::sign_in(no), &SignInRow { tag_keys: device.user_tag_keys, ..SignInRow::default() });
        }
        let lists: BTreeSet<_> = device
            .declined_categories
            .into_iter()
            .map(Some)
            .chain(device.is_opted_out.then_some(None))
            .collect();
        of_targets.extend(target.filter(|_| !lists.is_empty()).map(|target| (target, lists.clone())));
        opt_outs.add(id, lists);
        if let Some((address, no)) = device.address.zip(no) {
            let is_free = assigned.insert(keys::wake_target(app, &address.target)) && address_owner.is_none();
            let row = wake_address::new_row(txn, address, authority.clone());
            if is_free && outcome == Outcome::Added {
                wake_address::insert(txn, app, no, &row)?;
            } else if let Some(previous) = wake_address::put(txn, app, no, &row)? {
                counts.duplicates += 1;
                opt_outs.copy(txn, previous.no, id)?;
            }
        }
    }
    for (target, lists) in of_targets {
        if let Some(no) = txn.read(&keys::wake_target(app, &target))?
            && let Some(address_owner) = txn.read::<TerminalRow>(&keys::terminal(no))?
        {
            opt_outs.add(&address_owner.id, lists);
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
    let Device {
        terminal, profile, address, is_opted_out, declined_categories, is_unreachable, record, ..
    } = &device;
    let last = txn.read::<ImportedRow>(&keys::imported(app, &terminal.id))?;
    let target = address.as_ref().map(|address| address.target.clone());
    let is_native = address.as_ref().is_some_and(Address::is_native);
    let stored = no.map(|no| address_of(txn, no)).transpose()?.flatten();
    let is_updated =
        no.is_some() && last.as_ref().is_some_and(|row| row.has_library) || uses_library(txn, no, is_native)?;
    // Check the address's owner too. After an update that adds a Carillon library, the device may have registered the
    // address under another id.
    let address_owner =
        target.as_ref().map(|target| txn.read(&keys::wake_target(app, target))).transpose()?.flatten();
    let has_library = is_updated || (address_owner != no && uses_library(txn, address_owner, is_native)?);
    let address_hash = address.as_ref().map(hash_address);
    // The previous import is ignored if its terminal was deleted and is to be added again: because the device
    // has a new address, or because of `restores_deleted`.
    let before = last.filter(|old| {
        no.is_some()
            || has_library
            || (!restores_deleted && address_hash.is_none_or(|new| new == old.address))
    });
    let old = before.clone().unwrap_or_default();
    let loses_address = *is_unreachable
        && stored.as_ref().is_some_and(|AddressRow { address, authority, .. }| {
            address.is_native() && hash_address(address) == old.address && validity.covers(authority)
        });
    // If the file omits the user, attributes or address, keep the old hash. Otherwise that field would look
    // changed in the next file that has it.
    let has_attributes = terminal.tags.is_some() || !profile.is_empty() || record.is_some();
    let row = ImportedRow {
        user: terminal.alias.as_ref().map_or(old.user, hash),
        attributes: if has_attributes { hash(&(&terminal.tags, profile, record)) } else { old.attributes },
        address: address_hash.unwrap_or(old.address),
        is_opted_out: *is_opted_out,
        declined_categories: declined_categories.clone(),
        has_library: is_updated,
    };
    let is_stale = match (stored, address_owner) {
        // The terminal still has the address. Import it again if its details differ or a revocation has
        // voided it.
        (Some(stored), _) if address_owner == no => {
            Some(&stored.address) != address.as_ref() || !validity.covers(&stored.authority)
        }
        // Another terminal has taken the address. Import it again only if a revocation has voided it there.
        (None, Some(address_owner)) => {
            address_of(txn, address_owner)?.is_some_and(|it| !validity.covers(&it.authority))
        }
        _ => false,
    };
    let is_same = row == old && (before.is_some() || *is_unreachable);
    let outcome = match (no, &before) {
        _ if *is_unreachable => Outcome::Unreachable { loses_address },
        _ if has_library => Outcome::HasLibrary,
        (None, None) => Outcome::Added,
        (None, Some(_)) => Outcome::Deleted,
        _ if is_same && !is_stale => Outcome::Unchanged,
        _ => Outcome::Changed,
    };

    let is_signed_in =
        no.map(|no| sign_ins::row(txn, no)).transpose()?.is_some_and(|row| row.issued_at.is_some());
    if row.user == old.user || is_signed_in {
        device.terminal.alias = None;
    }
    if row.attributes == old.attributes {
        (device.terminal.tags, device.profile) = (None, ProfileChange::default());
    }
    if !outcome.registers() || row.attributes == old.attributes {
        device.record = None;
    }
    if !outcome.registers() || (row.address == old.address && !is_stale) {
        device.address = None;
    }
    device.is_opted_out &= !old.is_opted_out;
    device.declined_categories.retain(|category| !old.declined_categories.contains(category));
    Ok(Change { no, device, target, address_owner, outcome, row: (!is_same).then_some(row) })
}

/// Returns whether a terminal uses a Carillon library. It does if it has an inbox. If the imported address
/// `is_native`, a stored address that is not native counts too, because the import must not replace it.
fn uses_library(txn: &Txn<'_>, no: Option<TerminalNo>, is_native: bool) -> Result<bool, StoreError> {
    let Some(no) = no else { return Ok(false) };
    Ok(txn.get(&keys::inbox(no))?.is_some()
        || is_native && address_of(txn, no)?.is_some_and(|row| !row.address.is_native()))
}

fn address_of(txn: &Txn<'_>, no: TerminalNo) -> Result<Option<AddressRow>, StoreError> {
    txn.read(&keys::wake_address(no))
}

fn hash_address(address: &Address) -> u64 {
    hash(&(address.target.bare(), &address.key))
}

fn hash(part: &impl Serialize) -> u64 {
    xxh3_64(&postcard::to_vec(part).expect("the parts of a logged command can be encoded"))
}
