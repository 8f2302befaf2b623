//! Indexes wake addresses, from level 9 on: by service, and whether they are native or muted (notifications denied).
//!
//! Each [`WakeAuthority`](cluster_proto::wake::WakeAuthority) has sets of its own, so that a command can void addresses
//! without changing the index.

use cluster_proto::{
    AppId, Feature, TerminalNo,
    rows::{QueueId, TerminalRow, Work},
    wake::{AddressKind, AddressRow, Service},
};
use roaring::RoaringBitmap;

use super::Validity;
use crate::{
    Tables,
    deferred::{self, Rest},
    storage::{
        db::{Read, read},
        error::StoreError,
        keys::{self, Key},
        txn::Txn,
        value::decode_set,
    },
};

/// The cost, in rows, of indexing one address: reading it and its terminal, and changing a set. Apply depends on this.
const ROWS_EACH: usize = 3;

impl Tables {
    /// Returns whether audiences can select terminals by their address.
    pub fn are_addresses_indexed(&self) -> bool {
        self.query(is_complete)
    }

    /// Returns `false` if no terminal of the app has a native address.
    pub fn may_have_native_addresses(&self, app: AppId) -> bool {
        self.query(|view| {
            Ok(view.agreed.has_wakes
                && !view.keys(&keys::address_index(app, AddressKind::Native), 1)?.is_empty())
        })
    }
}

/// Adds an address to the index (`is_stored`) or removes it. Must be called whenever an address is stored or removed.
pub(super) fn follow(
    txn: &mut Txn<'_>,
    app: AppId,
    no: TerminalNo,
    row: &AddressRow,
    is_stored: bool,
) -> Result<(), StoreError> {
    if !txn.has(Feature::DeviceImport) {
        return Ok(());
    }
    let target = &row.address.target;
    let special =
        target.native().map(|_| AddressKind::Native).or(target.is_muted().then_some(AddressKind::Muted));
    for kind in [AddressKind::At(target.service())].into_iter().chain(special) {
        let key = keys::indexed_addresses(keys::address_index(app, kind), no.block(), &row.authority);
        let set = txn.set_mut(key)?;
        if is_stored {
            set.insert(no.0);
        } else {
            set.remove(no.0);
        }
    }
    Ok(())
}

/// Returns the terminals of a block that have a valid address of this kind.
pub(crate) fn of_kind(
    tables: &impl Read,
    app: AppId,
    kind: AddressKind,
    block: u16,
) -> Result<RoaringBitmap, StoreError> {
    let indexes = match kind {
        AddressKind::Any => Service::ALL.map(AddressKind::At).to_vec(),
        one => vec![one],
    };
    let mut sets = Vec::new();
    for index in indexes {
        let prefix = keys::in_block(keys::address_index(app, index), block);
        tables.scan_prefix(&prefix, &mut |key, bytes| {
            let authority = keys::authority_of(&prefix, key);
            sets.push((
                authority.ok_or_else(|| StoreError::damaged("address index", key))?,
                decode_set(key, bytes)?,
            ));
            Ok(true)
        })?;
    }
    if !sets.is_empty() {
        let validity = Validity::of(tables, app)?;
        sets.retain(|(authority, _)| validity.covers(authority));
    }
    Ok(sets.into_iter().fold(RoaringBitmap::new(), |all, (_, set)| all | set))
}

/// Returns whether the index has every address. Native addresses need level 9, so it always has those.
pub(crate) fn is_complete(tables: &impl Read) -> Result<bool, StoreError> {
    let level = read::<u32>(tables, &keys::format())?.unwrap_or(0);
    let is_indexed = level >= Feature::DeviceImport.level().number();
    Ok(is_indexed && deferred::ordinals(tables, QueueId::Addresses)?.is_empty())
}

/// Begins to index the existing addresses. Must be called when the cluster reaches level 9.
pub(crate) fn begin(txn: &mut Txn<'_>) -> Result<(), StoreError> {
    if txn.agreed.has_wakes && step(txn, &Key::new())?.is_some() {
        deferred::append(txn, QueueId::Addresses, Work::IndexAddresses)?;
    }
    Ok(())
}

/// Continues indexing the addresses from before level 9.
pub(crate) fn step(txn: &mut Txn<'_>, cursor: &Key) -> Result<Rest, StoreError> {
    let (page, rest) = deferred::page(txn, &keys::wake_addresses(), cursor, txn.budget.items(ROWS_EACH))?;
    txn.budget.charge(page.len() * ROWS_EACH);
    for key in page {
        let no = keys::no_of(&key).ok_or_else(|| StoreError::damaged("wake address", &key))?;
        let terminal = txn.read::<TerminalRow>(&keys::terminal(no))?;
        if let Some((terminal, row)) = terminal.zip(txn.read::<AddressRow>(&key)?) {
            follow(txn, terminal.app, no, &row, true)?;
        }
    }
    Ok(rest)
}
