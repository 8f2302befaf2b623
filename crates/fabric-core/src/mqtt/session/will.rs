//! Validates the will of a CONNECT packet, and converts it to the form that the leader stores.

use cluster_proto::{Message, PushKind, Will as StoredWill, limits::PAYLOAD_LEN_MAX};

use super::publish::{is_response_topic_valid, payload_matches_format, properties_len_allowed};
use crate::{
    mqtt::{action::Grant, packet::Will, reason::Reason},
    subscriptions::filter,
};

/// Checks a will for the errors that refuse a CONNECT regardless of its sender.
pub(super) fn check(will: &Will) -> Result<(), Reason> {
    if filter::validate_topic(&will.topic).is_err() || filter::is_share_topic(&will.topic) {
        return Err(Reason::TOPIC_NAME_INVALID);
    }
    if !is_response_topic_valid(&will.properties) {
        return Err(Reason::PROTOCOL_ERROR);
    }
    if will.payload.len() > PAYLOAD_LEN_MAX {
        return Err(Reason::PACKET_TOO_LARGE);
    }
    if !properties_len_allowed(&will.properties) {
        return Err(Reason::QUOTA_EXCEEDED);
    }
    if !payload_matches_format(&will.properties, &will.payload) {
        return Err(Reason::PAYLOAD_FORMAT_INVALID);
    }
    Ok(())
}

pub(super) fn is_denied(will: &Will, grant: &Grant) -> bool {
    filter::is_sys_topic(&will.topic)
        || filter::is_own_topic(&will.topic)
        || !grant.permissions.may_publish(&will.topic)
}

/// Converts a will to its stored form. Fails if the terminal may not publish it.
pub(super) fn keep(will: Will, grant: &Grant) -> Result<StoredWill, Reason> {
    if is_denied(&will, grant) {
        return Err(Reason::NOT_AUTHORIZED);
    }
    let ttl_ms = will.expiry_s.map(|seconds| u64::from(seconds) * 1_000);
    let message = Message {
        app: grant.app,
        kind: PushKind::Topic,
        topic: will.topic,
        qos: will.qos,
        payload: will.payload,
        properties: will.properties,
        retain: will.retain,
        tells_expiry: will.expiry_s.is_some(),
        publisher: grant.no,
    };
    Ok(StoredWill { message, delay_s: will.delay_s, ttl_ms })
}
