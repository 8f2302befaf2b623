//! Stores the wake address and the inbox secret of a terminal. Its logout, revocation or deletion removes both. An
//! address is *void* if it is still stored but no longer valid, as after a revocation of the whole app.
//!
//! A *native* address, that of a device application without a Carillon library, stays when its user leaves. Such an
//! application could not register it again, and has no key or secret that the previous user could keep.

pub(crate) mod index;

use cluster_proto::{
    AppId, Feature, TerminalNo,
    rows::TerminalRow,
    wake::{Address, AddressRow, InboxAccess, InboxRow, SuccessorRow, Target, WakeAppRow, WakeAuthority},
};

use super::{revocations, sign_ins};
use crate::{
    Tables, app,
    storage::{
        db::{Read, read},
        error::StoreError,
        keys,
        txn::Txn,
        value::Stored as _,
    },
};

/// Scanning past this many rows costs about as much as looking one up.
const SCAN_GAP_MAX: u32 = 8;
/// The fewest addresses for which a scan is cheaper than separate lookups.
const SCAN_LEN_MIN: usize = 8;
/// The longest chain of terminals that `successors` follows. Apply depends on this.
const SUCCESSORS_MAX: usize = 8;
/// An authority that no app's [`Validity`] covers, which makes an address void.
const NO_AUTHORITY: WakeAuthority = WakeAuthority { app_revoked_until: u64::MAX, signed_by: None };

impl Tables {
    /// Returns the wake addresses of these terminals of an app. Omits the terminals whose address is missing or void.
    pub fn wake_addresses(
        &self,
        app: AppId,
        nos: impl IntoIterator<Item = TerminalNo>,
    ) -> Vec<(TerminalNo, AddressRow)> {
        if !self.view().agreed.has_wakes {
            return Vec::new();
        }
        let nos: Vec<_> = nos.into_iter().collect();
        self.query_snapshot(|tables| {
            let mut found = Vec::with_capacity(nos.len());
            for run in nos.chunk_by(|a, b| a < b && b.0 - a.0 <= SCAN_GAP_MAX) {
                read_run(tables, run, &mut found)?;
            }
            let validity = Validity::of(tables, app)?;
            found.retain(|(_, row)| validity.covers(&row.authority));
            Ok(found)
        })
    }

    /// Returns the terminal whose address is `target`, even if that address is void.
    pub fn terminal_with_address(&self, app: AppId, target: &Target) -> Option<TerminalNo> {
        self.query(|view| read(view, &keys::wake_target(app, target)))
    }

    /// Returns the latest issue time that a credential of the terminal's previous user can have, in seconds since the
    /// Unix epoch.
    pub fn logged_out_at(&self, no: TerminalNo) -> Option<u64> {
        self.query(|view| read(view, &keys::logged_out_at(no)))
    }

    /// Returns the terminal's app if the inbox secret is valid.
    pub fn inbox_app(&self, access: &InboxAccess) -> Option<AppId> {
        self.query(|view| inbox_app(view, access))
    }
}

/// Reads the addresses of terminals whose numbers are close and ascending.
fn read_run(
    tables: &impl Read,
    run: &[TerminalNo],
    found: &mut Vec<(TerminalNo, AddressRow)>,
) -> Result<(), StoreError> {
    let mut wanted = run.iter().map(|no| (*no, keys::wake_address(*no))).peekable();
    if run.len() < SCAN_LEN_MIN {
        for (no, key) in wanted {
            found.extend(read(tables, &key)?.map(|row| (no, row)));
        }
        return Ok(());
    }
    let end = keys::prefix_end(&keys::wake_address(run[run.len() - 1]));
    tables.scan(&keys::wake_address(run[0]), end, &mut |key, bytes| {
        while let Some((no, its_key)) = wanted.next_if(|(_, its_key)| its_key[..] <= *key) {
            if its_key[..] == *key {
                found.push((no, AddressRow::decode(key, bytes)?));
            }
        }
        Ok(true)
    })
}

/// Decides which addresses and inbox secrets of an app are still valid.
pub(crate) struct Validity {
    /// `None` if the app does not exist.
    app_revoked_until: Option<u64>,
    retired_keys: Vec<String>,
}

impl Validity {
    pub(crate) fn of(tables: &impl Read, app: AppId) -> Result<Self, StoreError> {
        Ok(Self {
            app_revoked_until: app::find(tables, app)?.map(|row| row.revoked_until),
            retired_keys: read::<WakeAppRow>(tables, &keys::wake_app(app))?.unwrap_or_default().retired_keys,
        })
    }

    pub(crate) fn covers(&self, authority: &WakeAuthority) -> bool {
        self.app_revoked_until == Some(authority.app_revoked_until)
            && authority.signed_by.as_ref().is_none_or(|kid| !self.retired_keys.contains(kid))
    }
}

/// Returns the authority under which an inbox secret was issued, or `None` if it is not the terminal's secret.
pub(crate) fn inbox_authority(
    tables: &impl Read,
    access: &InboxAccess,
) -> Result<Option<WakeAuthority>, StoreError> {
    let inbox = read::<InboxRow>(tables, &keys::inbox(access.no))?;
    // The duration of this comparison reveals at most a part of the hash, which does not lead to the secret.
    Ok(inbox.filter(|row| row.secret_hash == access.secret_hash).map(|row| row.authority))
}

pub(crate) fn inbox_app(tables: &impl Read, access: &InboxAccess) -> Result<Option<AppId>, StoreError> {
    let Some(authority) = inbox_authority(tables, access)? else { return Ok(None) };
    let Some(terminal) = read::<TerminalRow>(tables, &keys::terminal(access.no))? else { return Ok(None) };
    Ok(Validity::of(tables, terminal.app)?.covers(&authority).then_some(terminal.app))
}

/// Returns the row of an address that the current command registers.
pub(crate) fn new_row(txn: &Txn<'_>, address: Address, authority: WakeAuthority) -> AddressRow {
    let (version, set_at_ms) = (txn.head.commands, txn.true_ms());
    AddressRow { address, version, set_at_ms, authority, suspended_for: None, back_off: None }
}

/// The terminal from which [`put`] has taken an address.
pub(crate) struct PreviousHolder {
    pub(crate) no: TerminalNo,
    pub(crate) was_native: bool,
}

/// Stores a terminal's address, and returns the other terminal that had it, if any. That terminal loses the address and
/// its inbox secret, because the device now uses a different terminal id.
pub(crate) fn put(
    txn: &mut Txn<'_>,
    app: AppId,
    no: TerminalNo,
    row: &AddressRow,
) -> Result<Option<PreviousHolder>, StoreError> {
    remove(txn, app, no)?;
    let mut previous = None;
    if let Some(holder) = txn.read(&keys::wake_target(app, &row.address.target))? {
        let was_native = is_native(txn, holder)?;
        if was_native {
            txn.put(keys::successor(app, holder), &SuccessorRow { no, is_current: true });
            // `holder` now links to `no`. Remove the link from `no`, so that `successors` finds no cycle.
            txn.delete(keys::successor(app, no));
        }
        previous = Some(PreviousHolder { no: holder, was_native });
        forget(txn, app, holder)?;
    }
    if let Some(link) = txn.read::<SuccessorRow>(&keys::successor(app, no))? {
        txn.put(keys::successor(app, no), &SuccessorRow { is_current: false, ..link });
    }
    if row.address.is_native() {
        txn.delete(keys::inbox(no));
    }
    insert(txn, app, no, row)?;
    Ok(previous)
}

/// If another terminal took this terminal's last address, and that address was native, returns the later terminals of
/// the same device, in order.
pub(crate) fn successors(
    tables: &impl Read,
    app: AppId,
    no: TerminalNo,
) -> Result<Vec<(TerminalNo, TerminalRow)>, StoreError> {
    let mut link = read::<SuccessorRow>(tables, &keys::successor(app, no))?.filter(|link| link.is_current);
    let mut found = Vec::new();
    for _ in 0..SUCCESSORS_MAX {
        let Some(SuccessorRow { no, .. }) = link else { break };
        found.extend(read(tables, &keys::terminal(no))?.map(|row| (no, row)));
        link = read(tables, &keys::successor(app, no))?;
    }
    Ok(found)
}

/// Like [`put`], for an address that no terminal has, and a terminal without an address or inbox.
pub(crate) fn insert(
    txn: &mut Txn<'_>,
    app: AppId,
    no: TerminalNo,
    row: &AddressRow,
) -> Result<(), StoreError> {
    txn.put(keys::wake_target(app, &row.address.target), &no);
    txn.put(keys::wake_address(no), row);
    index::follow(txn, app, no, row, true)
}

/// Makes a terminal's address unusable. The address stays stored, so that this terminal's opt-outs can be copied to the
/// next terminal that registers the address.
pub(crate) fn void(txn: &mut Txn<'_>, app: AppId, no: TerminalNo) -> Result<(), StoreError> {
    if let Some(row) = txn.read::<AddressRow>(&keys::wake_address(no))? {
        let row = new_row(txn, row.address, NO_AUTHORITY);
        put(txn, app, no, &row)?;
    }
    Ok(())
}

/// Removes the address, and keeps the inbox secret.
pub(crate) fn remove(txn: &mut Txn<'_>, app: AppId, no: TerminalNo) -> Result<(), StoreError> {
    if let Some(row) = txn.read::<AddressRow>(&keys::wake_address(no))? {
        txn.delete(keys::wake_target(app, &row.address.target));
        txn.delete(keys::wake_address(no));
        index::follow(txn, app, no, &row, false)?;
    }
    Ok(())
}

/// Removes the address and the inbox secret.
pub(crate) fn forget(txn: &mut Txn<'_>, app: AppId, no: TerminalNo) -> Result<(), StoreError> {
    if txn.agreed.has_wakes {
        remove(txn, app, no)?;
        txn.delete(keys::inbox(no));
    }
    Ok(())
}

/// Like [`forget`], but keeps a native address. Called when a user leaves the terminal.
pub(crate) fn forget_user(txn: &mut Txn<'_>, app: AppId, no: TerminalNo) -> Result<(), StoreError> {
    if is_native(txn, no)? { Ok(()) } else { forget(txn, app, no) }
}

fn is_native(txn: &Txn<'_>, no: TerminalNo) -> Result<bool, StoreError> {
    Ok(txn.agreed.has_wakes
        && txn.read::<AddressRow>(&keys::wake_address(no))?.is_some_and(|row| row.address.is_native()))
}

/// Like [`forget_user`]. From level 8, also prevents the previous user's credentials from registering an address.
pub(crate) fn log_out(txn: &mut Txn<'_>, app: AppId, no: TerminalNo) -> Result<(), StoreError> {
    if txn.has(Feature::SignIns)
        && let Some(terminal) = txn.read::<TerminalRow>(&keys::terminal(no))?
    {
        // After a revocation or a change of user, a credential's issue time can be ahead of the clock. The
        // current time would not cover such a credential.
        let issued_until = match txn.has(Feature::UserRecords) {
            true => revocations::credential_date(txn, app, &terminal.id, &sign_ins::row(txn, no)?)?,
            false => txn.true_ms() / 1_000,
        };
        txn.put(keys::logged_out_at(no), &issued_until);
    }
    forget_user(txn, app, no)
}
