//! Checks a will against the ACL rules that are in force when it is published.
//!
//! Apply makes this check, because by then the terminal may be offline or its edge may be lost.

use std::sync::Arc;

use cluster_proto::{
    AppId, Feature, TerminalId, TerminalNo, Will,
    login::{LoginCounts, Logins, OwnRules, UserRow},
    rows::TerminalRow,
};
use fabric_core::mqtt::{Permissions, rules::Subject};

use crate::storage::{error::StoreError, keys, txn::Txn};

pub(super) struct DueWill {
    pub(super) will: Will,
    /// The id of the terminal that left the will, or `None` if the terminal is gone.
    pub(super) terminal: Option<TerminalId>,
}

pub(super) fn set(txn: &mut Txn<'_>, no: TerminalNo, own_rules: &OwnRules) {
    txn.put(keys::will_rules(no), own_rules);
}

pub(super) fn remove(txn: &mut Txn<'_>, no: TerminalNo) {
    if txn.has(Feature::WillRules) {
        txn.delete(keys::will_rules(no));
    }
}

/// Returns the will, unless the ACL rules deny it or its login has become invalid.
pub(super) fn check(txn: &mut Txn<'_>, no: TerminalNo, will: Will) -> Result<Option<DueWill>, StoreError> {
    let Some(TerminalRow { app, id, attributes, .. }) = txn.read(&keys::terminal(no))? else {
        return Ok(Some(DueWill { will, terminal: None }));
    };
    let Some(own) = txn.read::<OwnRules>(&keys::will_rules(no))? else {
        return Ok(Some(DueWill { will, terminal: Some(id) }));
    };
    let logins = logins(txn)?;
    let mut permissions = Permissions::everything();
    if !own.is_superuser {
        let subject = Subject { terminal: id.as_str(), user: own.user.as_deref(), attributes: &attributes };
        permissions.set_rules(own.rules.iter().chain(logins.rules_of(app)), &subject);
    }
    if permissions.may_publish(&will.message.topic) && !is_locked_out(txn, &logins, app, &own)? {
        return Ok(Some(DueWill { will, terminal: Some(id) }));
    }
    // Every control node applies this entry, so each of them counts this will.
    metrics::counter!("carillon_wills_refused_total").increment(1);
    tracing::debug!(
        target: "raft_store::tables::session::will_rules",
        %app, terminal = id.as_str(), topic = will.message.topic, "will discarded: the ACL rules deny its topic, or its login step or user has changed"
    );
    Ok(None)
}

/// Returns whether the login step or the password user that admitted a connection is gone, or the user has changed.
fn is_locked_out(txn: &Txn<'_>, logins: &Logins, app: AppId, own: &OwnRules) -> Result<bool, StoreError> {
    if own.step.is_some_and(|id| logins.steps.iter().all(|step| step.id != id)) {
        return Ok(true);
    }
    let Some((name, serial)) = &own.account else { return Ok(false) };
    Ok(txn.read::<UserRow>(&keys::user(app, name))?.is_none_or(|row| row.serial != *serial))
}

/// Returns the login configuration, from a cache while it is unchanged. Its row can have megabytes, and a lost edge can
/// leave a million wills to check.
fn logins(txn: &mut Txn<'_>) -> Result<Arc<Logins>, StoreError> {
    let changes = txn.read::<LoginCounts>(&keys::login_counts())?.unwrap_or_default().changes;
    if let Some((_, logins)) = txn.memory.logins.as_ref().filter(|(known, _)| *known == changes) {
        return Ok(Arc::clone(logins));
    }
    let logins = Arc::new(txn.read::<Logins>(&keys::logins())?.unwrap_or_default());
    txn.memory.logins = Some((changes, Arc::clone(&logins)));
    Ok(logins)
}
