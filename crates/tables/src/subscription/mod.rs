//! Stores subscriptions, keyed by the terminal number of their session.
//!
//! A non-shared subscription is entered in the index of [`filters`]. A shared subscription makes its session a member
//! of one of the [`shares`], and the share is entered in the index instead.

pub(super) mod filters;
pub(super) mod pages;
pub(crate) mod shares;

use cluster_proto::{AppId, Qos, TerminalNo, link::Subscription, rows::SubscriptionRow};
use fabric_core::subscriptions::filter::{Filter, validate_filter};

use self::filters::Marks;
use super::{
    Tables,
    storage::{db::Read, error::StoreError, keys, txn::Txn, value::Stored as _},
};

impl Tables {
    /// Returns a session's subscriptions, sorted by filter.
    pub fn subscriptions(&self, no: TerminalNo) -> Vec<Subscription> {
        self.query(|view| list(view, no, None, usize::MAX))
    }

    /// Returns up to `limit` of a session's subscriptions whose filters follow `after`.
    pub fn subscriptions_after(&self, no: TerminalNo, after: &str, limit: usize) -> Vec<Subscription> {
        self.query(|view| list(view, no, Some(after), limit))
    }
}

/// Returns whether a filter is valid. Edges refuse invalid filters, but one that reaches apply must do no harm.
pub(super) fn is_valid(filter: &str) -> bool {
    validate_filter(filter).is_ok()
}

/// Adds or replaces a subscription, and returns whether its filter is new to the session.
pub(super) fn insert(
    txn: &mut Txn<'_>,
    app: AppId,
    no: TerminalNo,
    subscription: &Subscription,
) -> Result<bool, StoreError> {
    let filter = subscription.filter.as_str();
    let key = keys::subscription(no, filter);
    let before = txn.read::<SubscriptionRow>(&key)?;
    let row = SubscriptionRow { qos: subscription.qos, options: subscription.options };
    if before.as_ref() == Some(&row) {
        return Ok(false);
    }
    txn.put(key, &row);
    if let Ok(Filter::Shared { name, filter }) = validate_filter(filter) {
        shares::join(txn, app, (name, filter), no, row.qos)?;
    } else {
        let marks = Marks { qos0: row.qos == Qos::AtMostOnce, no_local: row.options.no_local };
        filters::index(txn, app, no, filter, marks, before.is_none())?;
    }
    Ok(before.is_none())
}

#[derive(Debug, Default)]
pub(crate) struct Removed {
    /// Whether the session had the subscription.
    pub(crate) was_there: bool,
    /// The share that lost its last member. The caller must settle its pushes and free its number.
    pub(crate) emptied: Option<TerminalNo>,
    /// The share that lost a member, and still has others.
    pub(crate) remaining: Option<TerminalNo>,
}

/// Removes a subscription, and its entry in the filter index or its membership of a share.
pub(super) fn remove(
    txn: &mut Txn<'_>,
    app: AppId,
    no: TerminalNo,
    filter: &str,
) -> Result<Removed, StoreError> {
    let key = keys::subscription(no, filter);
    if txn.get(&key)?.is_none() {
        return Ok(Removed::default());
    }
    txn.delete(key);
    let left = if let Ok(Filter::Shared { name, filter }) = validate_filter(filter) {
        shares::leave(txn, app, (name, filter), no)?
    } else {
        filters::unindex(txn, app, no, filter)?;
        None
    };
    Ok(Removed {
        was_there: true,
        emptied: left.and_then(|(share, was_last)| was_last.then_some(share)),
        remaining: left.and_then(|(share, was_last)| (!was_last).then_some(share)),
    })
}

/// Returns up to `limit` of a session's subscriptions whose filters follow `after`, sorted by filter.
pub(super) fn list(
    tables: &impl Read,
    no: TerminalNo,
    after: Option<&str>,
    limit: usize,
) -> Result<Vec<Subscription>, StoreError> {
    let (mut subscriptions, all) = (Vec::new(), keys::subscriptions(no));
    let from = after.map_or_else(|| all.clone(), |filter| keys::after(keys::subscription(no, filter)));
    tables.scan(&from, keys::prefix_end(&all), &mut |key, bytes| {
        let filter =
            keys::text_of(key).ok_or_else(|| StoreError::damaged("subscription key", key))?.to_owned();
        let SubscriptionRow { qos, options } = SubscriptionRow::decode(key, bytes)?;
        subscriptions.push(Subscription { filter, qos, options });
        Ok(subscriptions.len() < limit)
    })?;
    Ok(subscriptions)
}
