//! The setting `publish-ttl`: how long a PUBLISH or will without an expiry is kept.
//!
//! `ttl-default` applies instead below level 8, or if an operator has set `ttl-default` but not `publish-ttl`.

use cluster_proto::{
    Feature,
    limits::{PUSH_TTL_DEFAULT, PUSH_TTL_MAX},
    settings::publish_lifetime_ms,
};

use crate::{
    Applied, Effect, Tables,
    storage::{
        db::{Read, read},
        error::StoreError,
        keys,
        txn::{Agreed, Txn},
    },
};

impl Tables {
    /// Returns the `publish-ttl` in force. 0 means that a message is kept as long as the session that is owed it.
    pub fn publish_ttl_ms(&self) -> u64 {
        self.query(|view| in_force(view, &view.agreed))
    }
}

fn in_force(tables: &impl Read, agreed: &Agreed) -> Result<u64, StoreError> {
    let default_ms = agreed.settings.ttl_default_ms;
    if !agreed.level.has(Feature::PublishTtl) {
        return Ok(default_ms);
    }
    if let Some(ttl_ms) = read(tables, &keys::publish_ttl())? {
        return Ok(ttl_ms);
    }
    let is_changed = u128::from(default_ms) != PUSH_TTL_DEFAULT.as_millis()
        || tables.get(&keys::ttl_default_is_set())?.is_some();
    Ok(if is_changed { default_ms } else { 0 })
}

/// Returns the time to live of a will whose message expiry is `asked_ms`. Without an expiry, `publish-ttl` applies.
/// `PUSH_TTL_MAX` stands in for `push.ttl_max`, because apply cannot depend on a node's configuration.
pub(crate) fn of_will(txn: &Txn<'_>, asked_ms: Option<u64>) -> Result<u64, StoreError> {
    let max_ms = PUSH_TTL_MAX.as_millis() as u64;
    match asked_ms {
        Some(asked_ms) => Ok(asked_ms.min(max_ms)),
        None => Ok(publish_lifetime_ms(in_force(txn, &txn.agreed)?, max_ms)),
    }
}

pub(crate) fn set(txn: &mut Txn<'_>, ttl_ms: u64) -> Result<Applied, StoreError> {
    txn.put(keys::publish_ttl(), &ttl_ms);
    txn.effects.push(Effect::AgreementChanged);
    Ok(Applied::Done)
}
