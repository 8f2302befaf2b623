//! Checks a push that waits for its user's next device.

use cluster_proto::{
    Audience, Qos,
    command::{AcceptOption, AcceptPush},
};
use tonic::Status;

use crate::{reason::Reason, services::validate::wrong};

pub(super) fn check(push: &AcceptPush, options: &[AcceptOption]) -> Result<(), Status> {
    let why = if !matches!(&push.audience, Audience::Aliases(aliases) if aliases.len() == 1) {
        "the audience must be one user, such as alias:user-7; for several, send a batch with one push for each"
    } else if push.message.qos == Qos::AtMostOnce || options.contains(&AcceptOption::NowOrNever) {
        "a push that is only for connected terminals cannot wait; use QoS 1 or 2 and a time to live"
    } else if options.contains(&AcceptOption::LateAudience) && push.options.collapse_key.is_some() {
        "a newer push cannot replace a scheduled one that has no audience yet; leave out release or collapse_key"
    } else {
        return Ok(());
    };
    Err(wrong(Reason::FieldsConflict, "wait_for_device", why))
}
