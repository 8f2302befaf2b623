//! Imports the devices of another push service: terminals with their users, tags, profiles, addresses and opt-outs.
//!
//! Only the parts that differ from a terminal's [previous import](ImportedRow) are applied.

use std::collections::BTreeMap;

use cluster_proto::{
    AppId, TerminalNo,
    audience::OptOut,
    profile::{ProfileChange, Registration},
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
    /// Whether the row says that the device has opted out, now or already in the previous import.
    is_opted_out: bool,
    has_library: bool,
    is_same: bool,
    row: ImportedRow,
}

/// Imports all devices, or none.
pub(crate) fn import(txn: &mut Txn<'_>, import: DeviceImport) -> Result<Applied, StoreError> {
    let DeviceImport { app, signed_by, devices } = import;
    let Some(app_revoked_until) = app::find(txn, app)?.map(|row| row.revoked_until) else {
        return Ok(Applied::Refused(Refusal::UnknownApp));
    };
    let (authority, validity) = (WakeAuthority { app_revoked_until, signed_by }, Validity::of(txn, app)?);
    if !validity.covers(&authority) {
        return Ok(Applied::Refused(Refusal::TerminalAccessEnded));
    }
    let changes = devices.into_iter().map(|device| compare(txn, app, &validity, device));
    let changes = changes.collect::<Result<Vec<_>, _>>()?;
    let (general, by_category) = opt_outs(&changes);
    if !categories::has_room(txn, app, by_category.keys().map(String::as_str))? {
        return Ok(Applied::Refused(Refusal::TooManyCategories));
    }
    let registrations = changes.iter().filter(|it| it.registers()).map(|Change { device, .. }| {
        Registration { terminal: device.terminal.clone(), merges_tags: true, profile: device.profile.clone() }
    });
    let mut nos = match profiles::register(txn, app, registrations.collect())? {
        Applied::Registered { nos, .. } => nos.into_iter(),
        refused => return Ok(refused),
    };
    settings::enable(txn, app)?;

    let mut counts = ImportCounts::default();
    for change in changes {
        *match change {
            Change { has_library: true, .. } => &mut counts.have_library,
            Change { no: None, .. } => &mut counts.added,
            Change { is_same: true, .. } => &mut counts.unchanged,
            Change { .. } => &mut counts.changed,
        } += 1;
        let no = if change.registers() { nos.next() } else { change.no };
        let Some(no) = no.filter(|_| !change.is_same) else { continue };
        txn.put(keys::imported(no), &change.row);
        if let Some(address) = change.device.address {
            let is_taken = holder(txn, app, &address)?.is_some_and(|holder| holder != no);
            counts.duplicates += u64::from(is_taken);
            // A reinstalled app leaves an unsubscribed record with its token, which must not silence the current one.
            if !(is_taken && change.is_opted_out) {
                wake_address::put(txn, app, no, &wake_address::new_row(txn, address, authority.clone()))?;
            }
        }
    }
    if !general.is_empty() {
        opt_out::set(txn, app, &general, true)?;
    }
    for (category, names) in by_category {
        opt_out::set_for_category(txn, app, &category, &names, true)?;
    }
    Ok(Applied::Imported(counts))
}

impl Change {
    fn registers(&self) -> bool {
        !self.has_library && !self.is_same
    }
}

/// Compares a device with what was last imported for its terminal.
fn compare(txn: &Txn<'_>, app: AppId, validity: &Validity, mut device: Device) -> Result<Change, StoreError> {
    let no = numbers::find(txn, app, &device.terminal.id)?.filter(|no| no.is_registered());
    let before = no.map(|no| txn.read::<ImportedRow>(&keys::imported(no))).transpose()?.flatten();
    let old = before.unwrap_or_default();
    // A file without a part must not make the next file's part look new.
    let Device { terminal, profile, address, is_opted_out, declined_categories } = &device;
    let has_attributes = terminal.tags.is_some() || !profile.is_empty();
    let row = ImportedRow {
        user: terminal.alias.as_ref().map_or(old.user, hash),
        attributes: if has_attributes { hash(&(&terminal.tags, profile)) } else { old.attributes },
        address: address.as_ref().map_or(old.address, hash),
        opt_outs: hash(&(is_opted_out, declined_categories)),
    };
    let is_opted_out = *is_opted_out;

    // The updated app may have registered the address under another id.
    let holder = address.as_ref().map(|address| holder(txn, app, address)).transpose()?.flatten();
    let mut has_library = false;
    for no in no.into_iter().chain(holder) {
        has_library |= txn.get(&keys::inbox(no))?.is_some();
    }
    // A revocation of the app or a retired key leaves void addresses, which an import restores.
    let stored = holder.filter(|_| holder == no).map(|no| txn.read::<AddressRow>(&keys::wake_address(no)));
    let is_void = stored.transpose()?.flatten().is_some_and(|stored| !validity.covers(&stored.authority));

    if row.user == old.user {
        device.terminal.alias = None;
    }
    if row.attributes == old.attributes {
        (device.terminal.tags, device.profile) = (None, ProfileChange::default());
    }
    if has_library || (row.address == old.address && !is_void) {
        device.address = None;
    }
    if row.opt_outs == old.opt_outs {
        (device.is_opted_out, device.declined_categories) = (false, Vec::new());
    }
    Ok(Change { no, device, is_opted_out, has_library, is_same: before == Some(row) && !is_void, row })
}

fn holder(txn: &Txn<'_>, app: AppId, address: &Address) -> Result<Option<TerminalNo>, StoreError> {
    txn.read(&keys::wake_target(app, &address.target))
}

/// Returns the new entries of the general opt-out list, and those of each category.
fn opt_outs(changes: &[Change]) -> (Vec<OptOut>, BTreeMap<String, Vec<OptOut>>) {
    let (mut general, mut by_category) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
    for Change { device, .. } in changes {
        let name = || OptOut::Terminal(device.terminal.id.clone());
        general.extend(device.is_opted_out.then(name));
        for category in &device.declined_categories {
            by_category.entry(category.clone()).or_default().push(name());
        }
    }
    (general, by_category)
}

fn hash(part: &impl Serialize) -> u64 {
    xxh3_64(&postcard::to_vec(part).expect("the parts of a logged command can be encoded"))
}
