//! Recognises the retry of a push that 0.1.0 accepted with a time to live of 0.
//!
//! The command line of 0.1.0 sent `--ttl 0s` as no time to live, and later ones send `now_or_never` with 10 s. The
//! digest that is stored with an idempotency key covers both fields, so the retry has to be put back into its original
//! form.

use cluster_grpc::admin;
use cluster_proto::{limits::PUSH_TTL_NOW, raft_rpc::ClusterId};
use tables::Tables;

use crate::services::validate;

/// Changes only a request whose key belongs to a push that was accepted at the first level without a time to live. Apply
/// still compares all other fields.
pub(super) fn restore_original(tables: &Tables, request: &mut admin::PushRequest) {
    if !request.now_or_never || u128::from(request.ttl_ms) != PUSH_TTL_NOW.as_millis() {
        return;
    }
    let original = tables
        .app_by_name(validate::app_name(&request.app))
        .and_then(|app| tables.push_by_key(app, &request.idempotency_key))
        .and_then(|push| tables.push(push));
    if original
        .is_some_and(|push| !push.message.tells_expiry && push.accepted_at_ms <= first_level_ended_ms(tables))
    {
        (request.now_or_never, request.ttl_ms) = (false, 0);
    }
}

/// In the time of the log. A cluster gets its id when it leaves the first level, by an upgrade or by a restore.
fn first_level_ended_ms(tables: &Tables) -> u64 {
    match tables.lineage() {
        None => u64::MAX,
        Some(restored) if restored.origin == ClusterId::UNNAMED => tables.log_ms(restored.id.0),
        Some(upgraded) => upgraded.origin.0,
    }
}
