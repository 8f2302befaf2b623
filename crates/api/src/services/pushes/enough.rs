//! Validates and reports the option `enough`, with which one device of a user settles the others.

use cluster_grpc::admin;
use cluster_proto::{Qos, command::AcceptPush, enough::Enough};
use tonic::Status;

use crate::{reason::Reason, services::validate::wrong};

pub(super) fn read(request: &admin::PushRequest) -> Result<Option<Enough>, Status> {
    match admin::Enough::try_from(request.enough) {
        Ok(admin::Enough::Unspecified) => Ok(None),
        Ok(admin::Enough::Delivered) => Ok(Some(Enough::Delivered)),
        Ok(admin::Enough::Opened) => Ok(Some(Enough::Opened)),
        Err(_) => Err(wrong(Reason::FieldInvalid, "enough", "must be ENOUGH_DELIVERED or ENOUGH_OPENED")),
    }
}

pub(super) fn check(push: &AcceptPush, enough: Enough) -> Result<(), Status> {
    let why = if push.audience.mentions_topic() {
        "the subscribers of a topic are sessions, not users: select terminals by id, alias or tag"
    } else if enough == Enough::Delivered && push.message.qos == Qos::AtMostOnce {
        "no terminal acknowledges a push with QoS 0: set qos to 1 or 2"
    } else {
        return Ok(());
    };
    Err(wrong(Reason::FieldsConflict, "enough", why))
}

pub(super) fn to_proto(enough: Enough) -> admin::Enough {
    match enough {
        Enough::Delivered => admin::Enough::Delivered,
        Enough::Opened => admin::Enough::Opened,
    }
}
