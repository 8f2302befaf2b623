//! Records which API token issued which, so that the tokens that descend from one can be found.
//!
//! If token A issued B and B issued C, the record that A issued B is kept after B has expired. So C is still
//! found as a descendant of A.

use std::collections::BTreeSet;

use cluster_proto::{
    Feature,
    access::{Issuer, IssuerRow, TTL_MAX_S, TokenRow},
};

use super::signing::CLOCKS_DIFFER_MS;
use crate::{
    Tables,
    storage::{
        db::{Read, read},
        error::StoreError,
        keys,
        txn::Txn,
        value::Stored as _,
    },
};

impl Tables {
    /// Returns the API token that issued the token `id`, if that is recorded.
    pub fn token_issuer(&self, id: &str) -> Option<Issuer> {
        self.query(|view| read::<IssuerRow>(view, &keys::token_issuer(id))).map(|row| row.issuer)
    }

    /// Returns the ids of the tokens that have issued others and satisfy `is_meant`, including expired ones. Reads the
    /// issuer of every token.
    pub fn issuers(&self, is_meant: impl Fn(&Issuer) -> bool) -> BTreeSet<String> {
        self.query_snapshot(|tables| {
            let mut ids = BTreeSet::new();
            tables.scan_prefix(&keys::token_issuer(""), &mut |key, bytes| {
                let issuer = IssuerRow::decode(key, bytes)?.issuer;
                ids.extend(is_meant(&issuer).then_some(issuer.id));
                Ok(true)
            })?;
            Ok(ids)
        })
    }

    /// Visits each stored API token that one of `issuers` issued, directly or through other tokens.
    pub fn visit_issued(&self, issuers: &BTreeSet<String>, mut visit: impl FnMut(TokenRow)) {
        self.query_snapshot(|tables| {
            let mut open: Vec<_> = issuers.iter().cloned().collect();
            while let Some(issuer) = open.pop() {
                let prefix = keys::token_issued(&issuer, "");
                tables.scan_prefix(&prefix, &mut |key, _| {
                    let id = key.get(prefix.len()..).and_then(|id| std::str::from_utf8(id).ok());
                    let id = id.ok_or_else(|| StoreError::damaged("key of an issued token", key))?;
                    if let Some(token) = read(tables, &keys::token(id))? {
                        visit(token);
                    }
                    // A token has one issuer, so only those in `issuers` could be queued twice.
                    if !issuers.contains(id) {
                        open.push(id.to_owned());
                    }
                    Ok(true)
                })?;
            }
            Ok(())
        });
    }
}

pub(super) fn note(txn: &mut Txn<'_>, id: &str, issuer: Issuer) -> Result<(), StoreError> {
    let above = keys::token_issuer(&issuer.id);
    if let Some(row) = txn.read::<IssuerRow>(&above)? {
        // Keep the record of who issued `issuer` until every token that exists now has expired.
        let kept_until_ms = txn.now_ms().saturating_add(TTL_MAX_S * 1_000 + CLOCKS_DIFFER_MS);
        txn.put(above, &IssuerRow { kept_until_ms, ..row });
    }
    txn.put(keys::token_issued(&issuer.id, id), &());
    txn.put(keys::token_issuer(id), &IssuerRow { issuer, kept_until_ms: 0 });
    Ok(())
}

/// Removes the record of who issued an expired token. If tokens that it issued may still be valid, keeps the record
/// instead, and schedules another expiry for the token.
pub(super) fn expire(txn: &mut Txn<'_>, id: &str) -> Result<(), StoreError> {
    if !txn.has(Feature::TokenIssuers) {
        return Ok(());
    }
    match txn.read::<IssuerRow>(&keys::token_issuer(id))? {
        Some(row) if row.kept_until_ms > txn.now_ms() => {
            txn.put(keys::token_expiry(row.kept_until_ms, id), &())
        }
        Some(row) => {
            txn.delete(keys::token_issued(&row.issuer.id, id));
            txn.delete(keys::token_issuer(id));
        }
        None => {}
    }
    Ok(())
}
