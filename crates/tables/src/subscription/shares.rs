//! Stores shares (MQTT section 4.8.2). A share is the group of an app's shared subscriptions with the same name and
//! filter.
//!
//! A share has a temporary number, and subscribes to the plain filter under it, like a session. So audiences contain
//! the share, its status is exact, and its pushes settle like those of a terminal. Only the leader decides which member
//! receives a push.
//!
//! A share's terminal row is named `$share/NAME/FILTER`, cut to the length of a terminal id. It has no row by id, so no
//! client can be found by that name. When the last member leaves, the share is removed and its pending pushes are
//! dropped (`session-gone`).

use cluster_proto::{
    AppId, Qos, TerminalId, TerminalNo, TerminalSet,
    limits::TERMINAL_ID_LEN_MAX,
    rows::{ShareRow, TerminalRow},
};
use fabric_core::subscriptions::filter::{Filter, validate_filter};

use super::filters::{self, Marks};
use crate::{
    Tables,
    storage::{
        cache::shares::ShareChange,
        db::{Read, read},
        error::StoreError,
        keys,
        txn::Txn,
        value::Stored as _,
    },
    terminal::numbers,
};

/// How every filter of a shared subscription begins.
const SHARE: &str = "$share/";

impl Tables {
    /// Whether there is any share.
    pub fn has_shares(&self) -> bool {
        !self.view().shares.is_empty()
    }

    /// Whether an app has any share.
    pub fn app_has_shares(&self, app: AppId) -> bool {
        self.view().shares.has_any_of(app)
    }

    /// Whether a number is a share's.
    pub fn is_share(&self, no: TerminalNo) -> bool {
        !no.is_registered() && self.view().shares.contains(no)
    }

    /// The numbers of all shares.
    pub fn share_numbers(&self) -> TerminalSet {
        self.view().shares.numbers()
    }

    /// The shares whose filter matches a topic, by number.
    pub fn shares_matching(&self, app: AppId, topic: &str) -> Vec<TerminalNo> {
        self.view().shares.matching(app, topic)
    }

    /// The members of a share and what each is granted, by number.
    pub fn share_members(&self, share: TerminalNo) -> Vec<(TerminalNo, Qos)> {
        self.ask(|view| members(view, share))
    }

    /// The shares a session is a member of.
    pub fn shares_of(&self, member: TerminalNo) -> Vec<TerminalNo> {
        self.ask(|view| {
            if view.shares.is_empty() {
                return Ok(Vec::new());
            }
            match read::<TerminalRow>(view, &keys::terminal(member))? {
                Some(terminal) => of_member(view, terminal.app, member),
                None => Ok(Vec::new()),
            }
        })
    }

    /// The shares a session is a member of, and what it is granted by each.
    pub fn memberships(&self, member: TerminalNo) -> Vec<(TerminalNo, Qos)> {
        let granted = |share: &TerminalNo| {
            let granted = self.ask(|view| read::<Qos>(view, &keys::share_member(*share, member)))?;
            Some((*share, granted))
        };
        self.shares_of(member).iter().filter_map(granted).collect()
    }
}

/// Returns the shares that have any of `terminals` as a member. This reads the members of all shares.
pub(crate) fn with_any_of(txn: &Txn<'_>, terminals: &TerminalSet) -> Result<Vec<TerminalNo>, StoreError> {
    let mut shares = Vec::new();
    for key in txn.keys(&keys::shares(), usize::MAX)? {
        let share = keys::no_of(&key).ok_or_else(|| StoreError::damaged("share key", &key))?;
        if members(txn, share)?.iter().any(|(member, _)| terminals.contains(*member)) {
            shares.push(share);
        }
    }
    Ok(shares)
}

/// Adds a member, or changes what it is granted.
pub(super) fn join(
    txn: &mut Txn<'_>,
    app: AppId,
    (name, filter): (&str, &str),
    member: TerminalNo,
    granted: Qos,
) -> Result<(), StoreError> {
    let share = match txn.read(&keys::share_no(app, name, filter))? {
        Some(share) => share,
        None => create(txn, app, name, filter)?,
    };
    txn.put(keys::share_member(share, member), &granted);
    Ok(())
}

/// Removes a member. Returns the share, and whether that was its last member: the caller must then settle the share's
/// pushes and free its number.
pub(super) fn leave(
    txn: &mut Txn<'_>,
    app: AppId,
    (name, filter): (&str, &str),
    member: TerminalNo,
) -> Result<Option<(TerminalNo, bool)>, StoreError> {
    let Some(share) = txn.read::<TerminalNo>(&keys::share_no(app, name, filter))? else { return Ok(None) };
    txn.delete(keys::share_member(share, member));
    if !txn.keys(&keys::share_members(share), 1)?.is_empty() {
        return Ok(Some((share, false)));
    }
    txn.delete(keys::share_no(app, name, filter));
    txn.delete(keys::share(share));
    filters::unindex(txn, app, share, filter)?;
    txn.share_changes.push(ShareChange::Removed(share));
    Ok(Some((share, true)))
}

fn create(txn: &mut Txn<'_>, app: AppId, name: &str, filter: &str) -> Result<TerminalNo, StoreError> {
    let share = numbers::assign_temporary(txn)?;
    numbers::insert_unnamed(txn, app, &shown_id(name, filter)?, share);
    let row = ShareRow { app, name: name.to_owned(), filter: filter.to_owned() };
    txn.put(keys::share_no(app, name, filter), &share);
    txn.put(keys::share(share), &row);
    // What its members are granted decides when they get it: for the share it is owed whatever they are granted.
    filters::index(txn, app, share, filter, Marks::default(), true)?;
    txn.share_changes.push(ShareChange::Added(share, row));
    Ok(share)
}

/// What status listings show. A filter may be longer than an id, and may have control characters.
fn shown_id(name: &str, filter: &str) -> Result<TerminalId, StoreError> {
    let mut id = String::with_capacity(TERMINAL_ID_LEN_MAX);
    for c in SHARE.chars().chain(name.chars()).chain(['/']).chain(filter.chars()) {
        let c = if c.is_control() { char::REPLACEMENT_CHARACTER } else { c };
        if id.len() + c.len_utf8() > TERMINAL_ID_LEN_MAX {
            break;
        }
        id.push(c);
    }
    TerminalId::new(id).map_err(|_| StoreError::damaged("shared subscription", filter.as_bytes()))
}

/// The members of a share and what each is granted, by number.
fn members(tables: &impl Read, share: TerminalNo) -> Result<Vec<(TerminalNo, Qos)>, StoreError> {
    let mut members = Vec::new();
    tables.scan_prefix(&keys::share_members(share), &mut |key, bytes| {
        let member = keys::no_of(key).ok_or_else(|| StoreError::damaged("share member key", key))?;
        members.push((member, Qos::decode(key, bytes)?));
        Ok(true)
    })?;
    Ok(members)
}

/// The shares a session is a member of, by its filters.
fn of_member(tables: &impl Read, app: AppId, member: TerminalNo) -> Result<Vec<TerminalNo>, StoreError> {
    let mut shares = Vec::new();
    tables.scan_prefix(&keys::subscription(member, SHARE), &mut |key, _| {
        let filter = keys::text_of(key).ok_or_else(|| StoreError::damaged("subscription key", key))?;
        if let Ok(Filter::Shared { name, filter }) = validate_filter(filter) {
            shares.extend(read::<TerminalNo>(tables, &keys::share_no(app, name, filter))?);
        }
        Ok(true)
    })?;
    Ok(shares)
}
