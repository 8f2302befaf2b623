//! Takes a batch of pushes from its bytes to its commands without a server, for `make bench-guard`.

use std::time::Duration;

use cluster_grpc::admin::PushBatchRequest;
use cluster_proto::{AppId, Qos, command::AcceptPush};
use prost::Message as _;

use crate::{
    intake::wire,
    methods,
    services::pushes::request::{self, PushLimits},
};

/// Counts, decodes and validates a request as gRPC frames it. Returns `None` if any push is refused.
#[doc(hidden)]
pub fn read_batch(framed: &[u8]) -> Option<Vec<AcceptPush>> {
    wire::added_cost(&methods::own_api()?.get_message_by_name("carillon.v1.PushBatchRequest")?, framed)
        .ok()?;
    let mut requests =
        request::batch(PushBatchRequest::decode(framed.get(wire::PREFIX_LEN..)?).ok()?).ok()?;
    let ttl = Duration::from_secs(60);
    let limits = PushLimits { ttl_default: ttl, ttl_max: ttl, qos_default: Qos::AtMostOnce };
    requests.iter_mut().map(|push| request::push(push, AppId::DEFAULT, limits, 0).ok()).collect()
}
