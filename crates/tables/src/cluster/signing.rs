//! Stores the keys that sign and verify credentials.
//!
//! A key has three phases. Once announced, it verifies. Once installed, it also signs. Once replaced, it only verifies,
//! until everything that it signed has expired or the key is retired.

use cluster_proto::{
    Feature,
    access::{KeyRow, TTL_MAX_S},
    credential::{PublicKey, REHEARSAL_KEY_PREFIX, SigningKey},
};

use crate::{
    Applied, Effect, Tables,
    storage::{
        db::{Read, read},
        error::StoreError,
        keys::{self, Key},
        txn::Txn,
        value::Stored as _,
    },
};

/// How long keys and revocations are kept after their tokens have expired, because a node's clock may be behind.
pub(super) const CLOCKS_DIFFER_MS: u64 = 24 * 3_600_000;

/// An installed signing key, without its secret. All times are log times.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyRecord {
    pub kid: String,
    /// The period in which the key signed.
    pub signed: KeyRow,
    /// When the key is removed, or `None` if `signed` has no end, as for the key that currently signs.
    pub expires_at_ms: Option<u64>,
}

impl Tables {
    /// Returns the key that signs, which is the newest installed key.
    pub fn signing_key(&self) -> Option<SigningKey> {
        self.query(installed).pop().map(|(_, key)| key)
    }

    /// Returns the keys that verify, oldest first: the installed keys, and then the announced one.
    pub fn public_keys(&self) -> Vec<PublicKey> {
        self.query(|view| {
            let all = installed(view)?.into_iter().map(|(_, key)| key).chain(read(view, &keys::next_key())?);
            Ok(all.map(|key| PublicKey { kid: key.kid, ed25519: key.ed25519 }).collect())
        })
    }

    /// Returns the installed keys, oldest first.
    pub fn key_records(&self) -> Vec<KeyRecord> {
        self.query(records)
    }

    pub fn next_kid(&self) -> Option<String> {
        self.query(|view| read::<SigningKey>(view, &keys::next_key())).map(|key| key.kid)
    }
}

fn installed(tables: &impl Read) -> Result<Vec<(Key, SigningKey)>, StoreError> {
    let mut found = Vec::new();
    tables.scan_prefix(&keys::signing_keys(), &mut |key, bytes| {
        found.push((Key::from(key), SigningKey::decode(key, bytes)?));
        Ok(true)
    })?;
    Ok(found)
}

fn records(tables: &impl Read) -> Result<Vec<KeyRecord>, StoreError> {
    let record = |(_, SigningKey { kid, .. })| {
        let signed: KeyRow = read(tables, &keys::key_times(&kid))?.unwrap_or_default();
        let expires_at_ms = signed.until_ms.map(|until_ms| until_ms + TTL_MAX_S * 1_000 + CLOCKS_DIFFER_MS);
        Ok(KeyRecord { kid, signed, expires_at_ms })
    };
    installed(tables)?.into_iter().map(record).collect()
}

/// Removes the private half of every stored key. The keys still verify but cannot sign, so the caller must install a
/// new key next.
pub(crate) fn erase_secrets(txn: &mut Txn<'_>) -> Result<(), StoreError> {
    let next = txn.read::<SigningKey>(&keys::next_key())?.map(|key| (keys::next_key(), key));
    for (at, key) in installed(&*txn)?.into_iter().chain(next) {
        txn.put(at, &SigningKey { pkcs8: Default::default(), ..key });
    }
    Ok(())
}

/// Returns the ids of the installed and announced keys that were created in the rehearsal of a restore.
pub(crate) fn of_rehearsals(tables: &impl Read) -> Result<Vec<String>, StoreError> {
    let all = installed(tables)?.into_iter().map(|(_, key)| key).chain(read(tables, &keys::next_key())?);
    Ok(all.map(|key| key.kid).filter(|kid| kid.starts_with(REHEARSAL_KEY_PREFIX)).collect())
}

/// Returns the ids of the replaced keys that are due to be removed.
pub(super) fn expired(tables: &impl Read, now_ms: u64) -> Result<Vec<String>, StoreError> {
    let is_over = |key: &KeyRecord| key.expires_at_ms.is_some_and(|at_ms| at_ms <= now_ms);
    Ok(records(tables)?.into_iter().filter(is_over).map(|key| key.kid).collect())
}

pub(crate) fn install_key(txn: &mut Txn<'_>, key: &SigningKey) -> Result<Applied, StoreError> {
    let mut before = records(txn)?;
    if before.iter().any(|known| known.kid == key.kid) {
        return Ok(Applied::Done);
    }
    txn.head.signing_keys += 1;
    txn.insert(keys::signing_key(txn.head.signing_keys), key);
    txn.effects.push(Effect::KeysChanged);
    if txn.has(Feature::AccessRecords) {
        let now_ms = Some(txn.now_ms());
        if let Some(replaced) = before.pop() {
            txn.put(keys::key_times(&replaced.kid), &KeyRow { until_ms: now_ms, ..replaced.signed });
        }
        txn.put(keys::key_times(&key.kid), &KeyRow { from_ms: now_ms, until_ms: None });
        withdraw(txn, &key.kid)?;
    }
    Ok(Applied::Done)
}

pub(super) fn announce(txn: &mut Txn<'_>, key: &SigningKey) {
    txn.put(keys::next_key(), key);
    txn.effects.push(Effect::KeysChanged);
}

pub(super) fn retire(txn: &mut Txn<'_>, kid: &str) -> Result<(), StoreError> {
    let mut replaced = installed(txn)?;
    replaced.pop();
    if let Some((at, _)) = replaced.into_iter().find(|(_, key)| key.kid == kid) {
        txn.delete(at);
        txn.delete(keys::key_times(kid));
    }
    txn.effects.push(Effect::KeysChanged);
    withdraw(txn, kid)
}

/// Removes the announced key if it has this id.
fn withdraw(txn: &mut Txn<'_>, kid: &str) -> Result<(), StoreError> {
    if txn.read::<SigningKey>(&keys::next_key())?.is_some_and(|next| next.kid == kid) {
        txn.delete(keys::next_key());
    }
    Ok(())
}
