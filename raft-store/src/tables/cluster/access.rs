//! API tokens: which there are, when they were used, and which are void.
//!
//! What is forgotten when goes by the time of the log: a clock that jumps ahead and back brings no revoked token back.

use cluster_proto::access::{AccessChange, Revocation, RevocationsRow, TokenRow};

use super::signing::{self, CLOCKS_DIFFER_MS};
use crate::{
    Applied, Effect,
    tables::{
        Tables,
        storage::{
            db::{Read, read},
            error::StoreError,
            keys::{self, Key},
            txn::Txn,
            value::Stored as _,
        },
    },
};

impl Tables {
    /// One API token.
    pub fn token(&self, id: &str) -> Option<TokenRow> {
        self.ask(|view| read(view, &keys::token(id)))
    }

    /// The API tokens whose ids come after `after`, in that order.
    pub fn tokens(&self, after: &str, limit: usize) -> Vec<TokenRow> {
        self.answered(self.scan_all(|tables| {
            let (from, end) = (keys::after(keys::token(after)), keys::prefix_end(&keys::token("")));
            let mut rows = Vec::new();
            tables.scan(&from, end, &mut |key, bytes| {
                rows.push(TokenRow::decode(key, bytes)?);
                Ok(rows.len() < limit)
            })?;
            Ok(rows)
        }))
    }

    /// The API tokens that are void.
    pub fn revocations(&self) -> Vec<Revocation> {
        self.ask(standing).into_iter().map(|(revocation, _)| revocation).collect()
    }

    /// Changes whenever [`Self::revocations`] does, and is cheap to ask for.
    pub fn revocations_version(&self) -> u64 {
        self.ask(|view| read(view, &keys::revocations_version())).unwrap_or(0)
    }

    /// Whether [`AccessChange::Expire`] has anything to do.
    pub fn access_due(&self, now_ms: u64) -> bool {
        self.ask(|view| {
            Ok(!due(view, now_ms, 1)?.is_empty()
                || standing(view)?.iter().any(|(_, until_ms)| *until_ms <= now_ms)
                || !signing::expired(view, now_ms)?.is_empty())
        })
    }
}

pub(crate) fn change(txn: &mut Txn<'_>, change: AccessChange) -> Result<Applied, StoreError> {
    match change {
        AccessChange::NoteTokens(tokens) => tokens.iter().try_for_each(|token| note(txn, token))?,
        AccessChange::Revoke { revocation, expires_s } => revoke(txn, revocation, expires_s)?,
        AccessChange::AnnounceKey(key) => signing::announce(txn, &key),
        AccessChange::RetireKey(kid) => signing::retire(txn, &kid)?,
        AccessChange::Expire { limit } => expire(txn, limit as usize)?,
    }
    Ok(Applied::Done)
}

fn note(txn: &mut Txn<'_>, token: &TokenRow) -> Result<(), StoreError> {
    let key = keys::token(&token.id);
    match txn.read::<TokenRow>(&key)? {
        Some(known) if known.used_s >= token.used_s => {}
        Some(_) => txn.put(key, token),
        None => {
            txn.put(key, token);
            txn.put(keys::token_expiry(log_ms(txn, token.expires_s), &token.id), &());
        }
    }
    Ok(())
}

fn revoke(txn: &mut Txn<'_>, revocation: Revocation, expires_s: u64) -> Result<(), StoreError> {
    let mut all = standing(txn)?;
    all.retain(|(earlier, _)| !revocation.includes(earlier));
    all.push((revocation, log_ms(txn, expires_s).saturating_add(CLOCKS_DIFFER_MS)));
    set_standing(txn, all);
    Ok(())
}

fn expire(txn: &mut Txn<'_>, limit: usize) -> Result<(), StoreError> {
    let now_ms = txn.now_ms();
    for key in due(txn, now_ms, limit)? {
        txn.delete(keys::token(
            keys::expiring_token(&key).ok_or_else(|| StoreError::damaged("token key", &key))?,
        ));
        txn.delete(key);
    }
    let (over, rest): (Vec<_>, _) = standing(txn)?.into_iter().partition(|(_, until_ms)| *until_ms <= now_ms);
    if !over.is_empty() {
        set_standing(txn, rest);
    }
    signing::expired(txn, now_ms)?.iter().try_for_each(|kid| signing::retire(txn, kid))
}

fn due(tables: &impl Read, now_ms: u64, limit: usize) -> Result<Vec<Key>, StoreError> {
    let mut found = Vec::new();
    tables.scan(&keys::token_expiry(0, ""), keys::token_expiry(now_ms, ""), &mut |key, _| {
        found.push(Key::from(key));
        Ok(found.len() < limit)
    })?;
    Ok(found)
}

fn standing(tables: &impl Read) -> Result<Vec<(Revocation, u64)>, StoreError> {
    Ok(read::<RevocationsRow>(tables, &keys::revoked_tokens())?.unwrap_or_default().0)
}

fn set_standing(txn: &mut Txn<'_>, all: Vec<(Revocation, u64)>) {
    let version = txn.head.commands;
    txn.put(keys::revoked_tokens(), &RevocationsRow(all));
    txn.put(keys::revocations_version(), &version);
    txn.effects.push(Effect::KeysChanged);
}

/// The time of the log at a true time that is to come; now, for one that is past.
fn log_ms(txn: &Txn<'_>, true_s: u64) -> u64 {
    txn.now_ms().saturating_add(true_s.saturating_mul(1_000).saturating_sub(txn.true_ms()))
}
