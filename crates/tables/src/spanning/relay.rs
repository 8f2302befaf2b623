//! Relays a QoS 0 message through the log, so that it is ordered with pushes and retained messages.

use cluster_proto::{Feature, Message, TerminalId};

use crate::{
    Applied, Effect, Refusal, app,
    effect::RelayedMessage,
    push::accept,
    retained::{self, Live},
    storage::{error::StoreError, txn::Txn},
};

/// Tells the leader to relay a message. The message uses up a push id, which orders it among the pushes. If it has the
/// RETAIN flag, it is also retained. If a quota refuses that, it is still relayed.
pub(crate) fn relay(
    txn: &mut Txn<'_>,
    publisher: TerminalId,
    message: Message,
    ttl_ms: Option<u64>,
    is_over_rate: bool,
) -> Result<Applied, StoreError> {
    if !app::exists(txn, message.app)? {
        return Ok(Applied::Refused(Refusal::UnknownApp));
    }
    let is_refused =
        message.retain && (is_over_rate || retained::keep(txn, &message, ttl_ms, Live::Relay, 0)?.is_err());
    if is_refused && txn.has(Feature::LoggedRefusals) {
        // Remove the topic's old retained message, so that a later subscriber does not get an outdated value
        // (MQTT 3.1.1, [MQTT-3.3.1-7]).
        let removal = Message { payload: Default::default(), ..message.clone() };
        _ = retained::keep(txn, &removal, None, Live::Relay, 0)?;
    }
    let position = txn.take_push_id();
    accept::not_kept(txn);
    let expires_at_ms = ttl_ms.map(|ttl_ms| txn.now_ms().saturating_add(ttl_ms));
    txn.effects.push(Effect::Relayed(Box::new(RelayedMessage {
        position,
        publisher,
        message,
        expires_at_ms,
    })));
    Ok(Applied::Relayed { position, is_refused })
}
