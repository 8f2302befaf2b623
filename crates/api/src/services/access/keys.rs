//! `Access/ListKeys`, `RotateKey` and `RetireKey`: manages the signing keys.

use std::time::Duration;

use cluster_grpc::admin;
use cluster_proto::access::{AccessChange, KEYS_MAX};
use control::Timeouts;
use net::tokens;
use raft_store::CommandBody;
use tables::KeyRecord;
use tonic::Status;

use crate::{
    auth::Caller,
    reason::Reason,
    services::{Services, validate::invalid},
};

/// Between a key's announcement and its first signature. An edge that has not heard of it by then has lost its lease, and
/// asks terminals with an unknown key to try again instead of refusing them.
const ANNOUNCED_FOR: Duration = Duration::from_millis(Timeouts::PRODUCTION.edge_lost_ms());

impl Services {
    pub(super) fn keys(&self) -> admin::KeysResponse {
        let true_ms = |log_ms: Option<u64>| log_ms.map_or(0, |log_ms| self.tables.true_ms(log_ms));
        let told = |KeyRecord { kid, signed, expires_at_ms }| admin::Key {
            id: kid,
            state: "verifies".to_owned(),
            signs_from_ms: true_ms(signed.from_ms),
            signs_until_ms: true_ms(signed.until_ms),
            expires_at_ms: true_ms(expires_at_ms),
        };
        let mut keys: Vec<_> = self.tables.key_records().into_iter().map(told).collect();
        if let Some(newest) = keys.last_mut() {
            newest.state = "signs".to_owned();
        }
        keys.extend(self.tables.next_kid().map(|id| admin::Key {
            id,
            state: "next".to_owned(),
            ..Default::default()
        }));
        admin::KeysResponse { keys }
    }

    pub(super) async fn rotate(&self, caller: &Caller) -> Result<(), Status> {
        let _alone = self.keys_change.lock().await;
        if self.tables.key_records().len() >= KEYS_MAX {
            return Err(Reason::QuotaExceeded.status_with(
                [("quota", "keys".to_owned()), ("max", KEYS_MAX.to_string())],
                format!(
                    "the cluster has the maximum of {KEYS_MAX} keys: retire the oldest (carillon key list)"
                ),
            ));
        }
        let key = tokens::generate_key(&mut rand::rng());
        let key = if self.tables.is_rehearsal() { key.for_rehearsal() } else { key };
        let announce = CommandBody::Access(AccessChange::AnnounceKey(key.clone()));
        self.commit_as(caller.act("key.announce", "", &key.kid), announce).await?;
        tokio::time::sleep(ANNOUNCED_FOR).await;
        self.commit_as(caller.act("key.rotate", "", &key.kid), CommandBody::InstallKey(key)).await
    }

    /// `own_key` signed the token of the caller.
    pub(super) async fn retire(
        &self,
        caller: &Caller,
        own_key: Option<String>,
        asked: admin::RetireKeyRequest,
    ) -> Result<(), Status> {
        let _alone = self.keys_change.lock().await;
        let admin::RetireKeyRequest { id, confirm } = asked;
        if !self.tables.public_keys().iter().any(|key| key.kid == id) {
            return Err(Reason::KeyNotFound
                .status(format!("there is no key {id:?}: `carillon key list` lists the keys")));
        }
        if self.tables.signing_key().is_some_and(|key| key.kid == id) {
            return Err(Reason::KeyInUse
                .status(format!("key {id} is the current signing key: run `carillon key rotate` first")));
        }
        if own_key.as_ref() == Some(&id) {
            return Err(Reason::TokenInUse.status(format!(
                "key {id} signed the token that the call is made with: issue a new one (carillon token NAME --scope admin \
                 --all-apps) and retire the key with that, or use an operator's certificate"
            )));
        }
        let listed = self.find(caller, |token| token.kid == id).await?.count;
        if !confirm {
            let why = format!(
                "retiring the key invalidates every API token ({listed} listed) and every terminal credential \
                 that key {id} signed, with the wake addresses and inbox secrets that they registered, and \
                 disconnects those terminals: issue new ones and export native addresses first, then confirm it (--confirm)"
            );
            return Err(invalid(Reason::FieldMissing, "confirm", why));
        }
        let act = caller.act("key.retire", "", format_args!("{id}, with {listed} listed tokens"));
        self.commit_as(act, CommandBody::Access(AccessChange::RetireKey(id))).await?;
        // As after a revocation.
        self.authorizer.keyring().replace(self.tables.public_keys());
        Ok(())
    }
}
