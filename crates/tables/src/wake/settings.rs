//! Changes an app's wake settings, such as its push service accounts, and its terminals' wake addresses.

use cluster_proto::{
    AppId, TerminalNo,
    rows::TerminalRow,
    wake::{
        Address, ImportedRow, InboxAccess, InboxRow, Registrant, Service, ServiceRow, WakeAppRow,
        WakeAuthority,
    },
};

use crate::{
    Applied, Refusal, Tables, app,
    storage::{
        db::{Read as _, read},
        error::StoreError,
        keys,
        txn::Txn,
    },
    terminal::{
        new_opt_outs::NewOptOuts,
        wake_address::{self, PreviousHolder},
    },
};

impl Tables {
    pub fn wake_settings(&self, app: AppId) -> WakeAppRow {
        self.query(|view| read(view, &keys::wake_app(app))).unwrap_or_default()
    }

    pub fn has_wake_service(&self, app: AppId) -> bool {
        let has_wakes = self.view().agreed.has_wakes;
        has_wakes && !self.wake_settings(app).services.is_empty()
    }

    /// Returns whether an app's notifications wake their terminals if the request does not specify it.
    pub fn wakes_by_default(&self, app: AppId) -> bool {
        self.query(|view| Ok(view.with_value(&keys::wakes_by_default(app), |_| ())?.is_some()))
    }

    /// Returns the existing apps that have a `WakeAppRow`, in ascending order.
    pub fn waking_apps(&self) -> Vec<AppId> {
        self.query(|view| {
            let all =
                if view.agreed.has_wakes { view.keys(&keys::wake_apps(), usize::MAX)? } else { Vec::new() };
            Ok(all
                .iter()
                .filter_map(|key| keys::app_of(key))
                .filter(|app| view.app(*app).is_some())
                .collect())
        })
    }
}

/// Records that wakes are in use, and creates the app's `WakeAppRow` if it is missing. Must be called before the app
/// gets a wake address, an inbox or a job.
pub(crate) fn enable(txn: &mut Txn<'_>, app: AppId) -> Result<(), StoreError> {
    if !std::mem::replace(&mut txn.agreed.has_wakes, true) {
        txn.put(keys::has_wakes(), &());
    }
    if txn.with_value(&keys::wake_app(app), |_| ())?.is_none() {
        txn.put(keys::wake_app(app), &WakeAppRow::default());
    }
    Ok(())
}

pub(super) fn update(
    txn: &mut Txn<'_>,
    app: AppId,
    change: impl FnOnce(&mut WakeAppRow),
) -> Result<Applied, StoreError> {
    if !app::exists(txn, app)? {
        return Ok(Applied::Refused(Refusal::UnknownApp));
    }
    enable(txn, app)?;
    let mut row = txn.read(&keys::wake_app(app))?.unwrap_or_default();
    change(&mut row);
    txn.put(keys::wake_app(app), &row);
    Ok(Applied::Done)
}

pub(super) fn set_default(txn: &mut Txn<'_>, app: AppId, wakes: bool) -> Result<Applied, StoreError> {
    if !app::exists(txn, app)? {
        return Ok(Applied::Refused(Refusal::UnknownApp));
    }
    match wakes {
        true => txn.put(keys::wakes_by_default(app), &()),
        false => txn.delete(keys::wakes_by_default(app)),
    }
    Ok(Applied::Done)
}

pub(super) fn set_service(
    txn: &mut Txn<'_>,
    app: AppId,
    service: Service,
    account: Option<ServiceRow>,
) -> Result<Applied, StoreError> {
    let version = txn.head.commands;
    update(txn, app, |row| {
        row.services.retain(|(other, _)| other.service != service);
        row.pauses.retain(|pause| pause.service != service);
        row.services.extend(account.map(|account| (account, version)));
        row.services.sort_by_key(|(account, _)| account.service);
    })
}

pub(super) fn set_address(
    txn: &mut Txn<'_>,
    app: AppId,
    no: TerminalNo,
    by: Registrant,
    signed_by: Option<String>,
    address: Option<Address>,
    secret_hash: Option<[u8; 32]>,
) -> Result<Applied, StoreError> {
    let Some(app_revoked_until) = app::find(txn, app)?.map(|row| row.revoked_until) else {
        return Ok(Applied::Refused(Refusal::UnknownApp));
    };
    let terminal =
        txn.read::<TerminalRow>(&keys::terminal(no))?.filter(|row| row.app == app && no.is_registered());
    let Some(terminal) = terminal else { return Ok(Applied::Refused(Refusal::TerminalAccessEnded)) };
    let own = WakeAuthority { app_revoked_until, signed_by };
    let authority = match by {
        Registrant::BackEnd => Some(own),
        Registrant::Credential(issued_at) => {
            let revoked = txn.read::<u64>(&keys::revoked(app, &terminal.id))?;
            let logged_out = txn.read::<u64>(&keys::logged_out_at(no))?;
            (issued_at > revoked.max(logged_out).unwrap_or(0).max(app_revoked_until)).then_some(own)
        }
        Registrant::Inbox(secret_hash) => {
            wake_address::inbox_authority(txn, &InboxAccess { no, secret_hash })?
        }
    };
    let validity = wake_address::Validity::of(txn, app)?;
    let Some(authority) = authority.filter(|authority| validity.covers(authority)) else {
        return Ok(Applied::Refused(Refusal::TerminalAccessEnded));
    };
    let Some(address) = address else { return wake_address::forget(txn, app, no).map(|()| Applied::Done) };
    enable(txn, app)?;
    let imported = keys::imported(app, &terminal.id);
    if let Some(row) =
        txn.read::<ImportedRow>(&imported)?.filter(|row| row.has_library == address.is_native())
    {
        txn.put(imported, &ImportedRow { has_library: !address.is_native(), ..row });
    }
    let row = wake_address::new_row(txn, address, authority);
    if let Some(PreviousHolder { no: from, was_native: true }) = wake_address::put(txn, app, no, &row)? {
        // The address was a native one of another terminal. After an update that adds a Carillon library, a
        // device may register under a new id, and must keep the opt-outs of its imported id.
        let mut opt_outs = NewOptOuts::default();
        opt_outs.copy(txn, from, &terminal.id)?;
        opt_outs.store(txn, app)?;
    }
    if let Some(secret_hash) = secret_hash {
        txn.put(keys::inbox(no), &InboxRow { secret_hash, authority: row.authority });
    }
    Ok(Applied::Done)
}
