//! Takes a batch of pushes from its bytes to its commands without a server, for `make bench-guard`.

use std::time::Duration;

use cluster_grpc::admin::{PushBatchRequest, PushBatchResponse, PushRequest, PushResponse};
use cluster_proto::{
    AppId, Level, Qos,
    command::{AcceptPush, CallBundle, CommandBody},
};
use prost::Message as _;

use crate::{
    intake::wire,
    json, methods, push_results,
    services::pushes::request::{self, PushLimits},
};

const TTL: Duration = Duration::from_secs(60);

/// Counts, decodes and validates a request as gRPC frames it. Returns `None` if any push is refused.
#[doc(hidden)]
pub fn read_batch(framed: &[u8]) -> Option<Vec<AcceptPush>> {
    let limits = PushLimits { ttl_default: TTL, ttl_max: TTL, qos_default: Qos::AtMostOnce };
    decode(framed)?.iter_mut().map(|push| request::push(push, AppId::DEFAULT, limits, 0).ok()).collect()
}

/// Converts a batch in JSON to bundles, and returns them with the JSON of a response that accepts every push. Returns
/// `None` if any push is refused, or cannot join a bundle.
#[doc(hidden)]
pub fn serve_json_batch(body: &[u8]) -> Option<(Vec<CommandBody>, Vec<u8>)> {
    let mut commands = Vec::new();
    let response = json::guard::post("/v1/pushes:batch", body, |framed| {
        let mut requests = decode(framed)?;
        commands = bundles(&mut requests)?;
        let accepted = |index: u64| {
            push_results::of(index, Ok(PushResponse { push: index + 1, audience: 2, ..Default::default() }))
        };
        let results = (0..requests.len() as u64).map(accepted).collect();
        Some(PushBatchResponse { results, failed: 0 }.encode_to_vec())
    })?;
    Some((commands, response))
}

fn decode(framed: &[u8]) -> Option<Vec<PushRequest>> {
    wire::added_cost(&methods::own_api()?.get_message_by_name("carillon.v1.PushBatchRequest")?, framed)
        .ok()?;
    request::batch(PushBatchRequest::decode(framed.get(wire::PREFIX_LEN..)?).ok()?).ok()
}

fn bundles(requests: &mut [PushRequest]) -> Option<Vec<CommandBody>> {
    let limits = PushLimits { ttl_default: TTL, ttl_max: TTL, qos_default: Qos::AtLeastOnce };
    let (mut commands, mut left) = (Vec::new(), requests.len());
    let mut open: Option<CallBundle> = None;
    for asked in requests {
        let options = request::accept_options(asked).ok()?;
        let push = request::push(asked, AppId::DEFAULT, limits, 0).ok()?;
        if !CallBundle::may_hold(Level::NEWEST, &push, &options) {
            return None;
        }
        let mut bundle = open.take().unwrap_or_else(|| CallBundle::with_room(Level::NEWEST, left, &push));
        bundle.add(push, options);
        left -= 1;
        if bundle.is_full() || left == 0 {
            commands.push(bundle.close("shop".to_owned()));
        } else {
            open = Some(bundle);
        }
    }
    Some(commands)
}
