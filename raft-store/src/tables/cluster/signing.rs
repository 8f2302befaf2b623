//! The keys that sign and verify credentials.

use cluster_proto::credential::{PublicKey, SigningKey};

use crate::{
    Applied, Effect,
    tables::{
        Tables,
        storage::{db::Read as _, error::StoreError, keys, txn::Txn, value::Stored as _},
    },
};

impl Tables {
    /// The key that signs: the newest.
    pub fn signing_key(&self) -> Option<SigningKey> {
        self.signing_keys().pop()
    }

    /// The keys that verify, oldest first.
    pub fn public_keys(&self) -> Vec<PublicKey> {
        let public = |key: SigningKey| PublicKey { kid: key.kid, ed25519: key.ed25519 };
        self.signing_keys().into_iter().map(public).collect()
    }

    fn signing_keys(&self) -> Vec<SigningKey> {
        self.ask(|view| {
            let mut keys = Vec::new();
            view.scan_prefix(&keys::signing_keys(), &mut |key, bytes| {
                keys.push(SigningKey::decode(key, bytes)?);
                Ok(true)
            })?;
            Ok(keys)
        })
    }
}

pub(crate) fn install_key(txn: &mut Txn<'_>, key: &SigningKey) -> Result<Applied, StoreError> {
    let mut is_known = false;
    txn.scan_prefix(&keys::signing_keys(), &mut |at, bytes| {
        is_known |= SigningKey::decode(at, bytes)?.kid == key.kid;
        Ok(!is_known)
    })?;
    if !is_known {
        txn.head.signing_keys += 1;
        txn.insert(keys::signing_key(txn.head.signing_keys), key);
        txn.effects.push(Effect::KeysChanged);
    }
    Ok(Applied::Done)
}
