//! Stores shares (MQTT section 4.8.2). A share is the group of an app's shared subscriptions with the same name and
//! filter.
//!
//! A share has a temporary number, under which it subscribes to the filter without `$share/NAME/`, like a session. So
//! audiences contain the share, its status is exact, and its pushes settle like those of a terminal. Only the leader
//! decides which member receives a push.
//!
//! A share's terminal row has the id `$share/NAME/FILTER`, cut to the length of a terminal id. That id is for display
//! only: a lookup by id never finds a share. When the last member leaves, the share is removed and its pending pushes
//! are dropped (`session-gone`). Those that are recorded as possibly written settle as sent instead.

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

const SHARE: &str = "$share/";

impl Tables {
    pub fn has_shares(&self) -> bool {
        !self.view().shares.is_empty()
    }

    pub fn app_has_shares(&self, app: AppId) -> bool {
        self.view().shares.has_any_of(app)
    }

    pub fn is_share(&self, no: TerminalNo) -> bool {
        !no.is_registered() && self.view().shares.contains(no)
    }

    pub fn share_numbers(&self) -> TerminalSet {
        self.view().shares.numbers()
    }

    /// Returns the shares whose filter matches a topic, sorted by number.
    pub fn shares_matching(&self, app: AppId, topic: &str) -> Vec<TerminalNo> {
        self.view().shares.matching(app, topic)
    }

    /// Returns the members of a share with their granted QoS, sorted by number.
    pub fn share_members(&self, share: TerminalNo) -> Vec<(TerminalNo, Qos)> {
        self.query(|view| members(view, share))
    }

    /// Returns the shares of which a session is a member.
    pub fn shares_of(&self, member: TerminalNo) -> Vec<TerminalNo> {
        self.query(|view| {
            if view.shares.is_empty() {
                return Ok(Vec::new());
            }
            match read::<TerminalRow>(view, &keys::terminal(member))? {
                Some(terminal) => of_member(view, terminal.app, member),
                None => Ok(Vec::new()),
            }
        })
    }

    /// Returns the shares of which a session is a member, each with the session's granted QoS.
    pub fn memberships(&self, member: TerminalNo) -> Vec<(TerminalNo, Qos)> {
        let granted = |share: &TerminalNo| {
            let granted = self.query(|view| read::<Qos>(view, &keys::share_member(*share, member)))?;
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

/// Adds a member or changes its granted QoS. The first member creates the share.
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

/// Removes a member. Returns the share, and whether that was its last member. If it was, the caller must settle the
/// share's pushes and free its number.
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
    // The share is not flagged as QoS 0, so it is owed pushes whatever QoS its members were granted. A member's QoS
    // applies when a push is sent to it.
    filters::index(txn, app, share, filter, Marks::default(), true)?;
    txn.share_changes.push(ShareChange::Added(share, row));
    Ok(share)
}

/// Returns the id that status listings show for a share, cut to length and with control characters replaced.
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

/// Returns the members of a share with their granted QoS, sorted by number.
fn members(tables: &impl Read, share: TerminalNo) -> Result<Vec<(TerminalNo, Qos)>, StoreError> {
    let mut members = Vec::new();
    tables.scan_prefix(&keys::share_members(share), &mut |key, bytes| {
        let member = keys::no_of(key).ok_or_else(|| StoreError::damaged("share member key", key))?;
        members.push((member, Qos::decode(key, bytes)?));
        Ok(true)
    })?;
    Ok(members)
}

/// Returns the shares of which a session is a member, found through its shared subscriptions.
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
