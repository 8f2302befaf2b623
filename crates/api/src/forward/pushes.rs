//! Sends concurrent `Push` calls of one token to the leader as one `PushBatch`, and gives each call its own result.
//!
//! The leader then checks the token and the rights once for all of them, and logs one bundle. A batch is tried once. Each
//! push that it certainly has not accepted, for lack of a leader or for a fault of the whole batch, continues as a call of
//! its own.

use std::{convert::Infallible, future::ready};

use bytes::{BufMut as _, Bytes};
use cluster_grpc::admin::{PushBatchResponse, PushResponse};
use cluster_proto::{Feature, trace::TRACEPARENT};
use http::{
    HeaderMap, HeaderValue, Request, Response, Version,
    header::{AUTHORIZATION, CONTENT_TYPE, TE},
};
use http_body_util::{BodyExt as _, Full};
use metrics::counter;
use prost::{
    Message as _,
    encoding::{WireType, encode_key, encode_varint},
};
use telemetry::metrics::API_UNKNOWN_TOTAL;
use tokio::{sync::oneshot, time::Instant};
use tonic::{Code, Status, body::Body};
use tower::Service;

use super::{
    Call, Forward, MERGED_HEADER, QOS_ABSENT_HEADER, Try,
    merger::{Gathering, InFlight, Joined},
};
use crate::{
    intake::{
        Intake,
        wire::{self, PREFIX_LEN, Value},
    },
    methods, push_results, revision, status,
};

const PUSH: &str = "/carillon.v1.Pushes/Push";
const PUSH_BATCH: &str = "/carillon.v1.Pushes/PushBatch";
const GRPC: HeaderValue = HeaderValue::from_static("application/grpc");
/// A call that takes more memory to decode is sent alone. That is a request of about 8 KiB.
const COST_MAX: usize = 32 * 1024;

/// The numbers of protobuf fields.
mod field {
    /// Of `PushBatchRequest`.
    pub(super) const REQUESTS: u32 = 1;
    /// Of `PushRequest`.
    pub(super) const AUDIENCE: u32 = 2;
    pub(super) const NOW_OR_NEVER: u32 = 11;
    pub(super) const RELEASE: u32 = 20;
    /// Of `Audience`.
    pub(super) const TERMINALS: u32 = 1;
    pub(super) const ALIASES: u32 = 4;
    pub(super) const EXPRESSION: u32 = 14;
}

/// A call that waits in a batch.
#[derive(Debug)]
pub(super) struct Waiting {
    message: Bytes,
    /// The digit for [`QOS_ABSENT_HEADER`].
    qos_digit: u8,
    /// The memory that decoding the message takes.
    cost: usize,
    /// Gets `None` if the batch was refused as a whole, which another call may have caused.
    reply: oneshot::Sender<Option<Result<PushResponse, Status>>>,
}

/// What became of a call that may be merged.
pub(super) enum Merged {
    Done(Result<Response<Body>, Status>),
    /// The call must be sent alone. Later calls gather while it holds this.
    Alone(Option<InFlight<Waiting>>),
}

impl Forward {
    pub(super) async fn merge<S>(&self, call: &Call, deadline: Instant, inner: S) -> Merged
    where
        S: Service<Request<Body>, Response = Response<Body>, Error = Infallible> + Clone + Send + 'static,
        S::Future: Send,
    {
        let (Some(merger), Some(token)) = (&self.merger, self.token_to_merge(call)) else {
            return Merged::Alone(None);
        };
        let gather = || {
            let digits = call.parts.headers.get(QOS_ABSENT_HEADER);
            let qos_digit =
                if digits.is_some_and(|it| it.as_bytes().starts_with(b"1")) { b'1' } else { b'0' };
            let (reply, response) = oneshot::channel();
            (Waiting { message: call.bytes.slice(PREFIX_LEN..), qos_digit, cost: call.cost, reply }, response)
        };
        let response = match merger.join(token, call.cost, gather) {
            Joined::Alone(in_flight) => return Merged::Alone(Some(in_flight)),
            Joined::Gathers(response, None) => response,
            Joined::Gathers(response, Some(batch)) => {
                // Health: the caller gets the outcome.
                tokio::spawn(self.clone().send(batch, token.clone(), call.intake.clone(), inner));
                response
            }
        };
        match response.await {
            Ok(Some(Err(why))) if why.code() == Code::Unavailable && Instant::now() < deadline => {
                Merged::Alone(None)
            }
            Ok(Some(result)) => Merged::Done(result.map(|response| unary_response(&response))),
            Ok(None) => Merged::Alone(None),
            Err(_) => Merged::Done(Err(status::unknown("this node stopped while the call was in flight"))),
        }
    }

    /// Returns the call's token, if the call means the same in a batch and is too small to delay the others.
    fn token_to_merge<'a>(&self, call: &'a Call) -> Option<&'a HeaderValue> {
        let headers = &call.parts.headers;
        let may_merge = call.method.path == PUSH
            && call.hops == 0
            && call.operator.is_none()
            && !headers.contains_key(TRACEPARENT)
            && !headers.contains_key(revision::CONDITION_HEADER)
            && call.cost <= COST_MAX
            && is_immediate_to_one_name(&call.bytes)
            // Older leaders gain nothing from a batch, and 0.1.0 gives no reasons in its results.
            && self.version_guard.level().is_some_and(|level| level.has(Feature::Bundles));
        headers.get(AUTHORIZATION).filter(|_| may_merge)
    }

    async fn send<S>(self, batch: Gathering<Waiting>, token: HeaderValue, intake: Intake, inner: S)
    where
        S: Service<Request<Body>, Response = Response<Body>, Error = Infallible> + Clone + Send + 'static,
        S::Future: Send,
    {
        let (mut calls, in_flight) = batch.finish().await;
        calls.retain(|call| !call.reply.is_closed());
        let Some(batch) = batch_call(&calls, token, intake) else { return };
        let abandoned = async {
            for call in &mut calls {
                call.reply.closed().await;
            }
        };
        let results = tokio::select! {
            biased;
            results = self.try_batch(&batch, inner) => results,
            // As for a single call, what is still queued is then not proposed.
            () = abandoned => return,
        };
        drop(in_flight);
        // A caller that has left needs no result.
        match results {
            Ok(Some(batch)) => {
                for (call, result) in calls.into_iter().zip(batch.results) {
                    drop(call.reply.send(Some(push_results::into_response(result))));
                }
            }
            Ok(None) => calls.into_iter().for_each(|call| drop(call.reply.send(None))),
            Err(status) => {
                calls.into_iter().for_each(|call| drop(call.reply.send(Some(Err(status.clone())))))
            }
        }
    }

    /// Returns a result for each push, or `None` if the batch is refused. An error is UNAVAILABLE or UNKNOWN.
    async fn try_batch<S>(&self, batch: &Call, inner: S) -> Result<Option<PushBatchResponse>, Status>
    where
        S: Service<Request<Body>, Response = Response<Body>, Error = Infallible> + Clone + Send + 'static,
        S::Future: Send,
    {
        let target = self.target.borrow().clone();
        let response = match self.try_once(batch, &target, &mut None, inner).await {
            Ok(Try::Answer(response)) => response,
            Ok(Try::NotDone(why)) if why.code() == Code::Unavailable => return Err(why),
            Ok(Try::NotDone(_)) | Err(_) => return Ok(None),
            Ok(Try::Lost) => return Err(batch.lost()),
        };
        // A batch is refused as a whole only before any of its pushes is proposed.
        match Status::from_header_map(response.headers()) {
            Some(unknown) if unknown.code() == Code::Unknown => return Err(unknown),
            Some(refusal) if refusal.code() != Code::Ok => return Ok(None),
            _ => {}
        }
        let framed = response.into_body().collect().await.map(|body| body.to_bytes()).unwrap_or_default();
        let message = framed.get(PREFIX_LEN..).filter(|_| wire::framed_len(&framed) == Some(framed.len()));
        match message.and_then(|message| PushBatchResponse::decode(message).ok()) {
            Some(response) if response.results.len() as u64 == batch.count => Ok(Some(response)),
            _ => {
                counter!(API_UNKNOWN_TOTAL).increment(batch.count);
                Err(batch.broken())
            }
        }
    }
}

/// Returns whether a framed request is one push that goes at once to one user or terminal. Any other may wait for its
/// audience, or need its caller's address for an audit record.
fn is_immediate_to_one_name(framed: &[u8]) -> bool {
    if wire::framed_len(framed) != Some(framed.len()) {
        return false;
    }
    let (mut message, mut has_name) = (&framed[PREFIX_LEN..], false);
    while let Some(field) = wire::next_field(&mut message) {
        match field {
            (field::AUDIENCE, Value::Delimited(audience)) if !has_name && is_one_name(audience) => {
                has_name = true
            }
            (field::AUDIENCE | field::NOW_OR_NEVER | field::RELEASE, _) => return false,
            _ => {}
        }
    }
    has_name
}

fn is_one_name(audience: &[u8]) -> bool {
    match only_field(audience) {
        Some((field::TERMINALS | field::ALIASES, Value::Delimited(list))) => only_field(list).is_some(),
        Some((field::EXPRESSION, Value::Delimited(text))) => {
            match text.strip_prefix(b"alias:").or_else(|| text.strip_prefix(b"terminal:")) {
                Some([b'"', quoted @ .., b'"']) => !quoted.contains(&b'"'),
                Some(bare) => bare.iter().all(|byte| byte.is_ascii_alphanumeric() || b"-_.@".contains(byte)),
                None => false,
            }
        }
        _ => false,
    }
}

fn only_field(mut message: &[u8]) -> Option<(u32, Value<'_>)> {
    wire::next_field(&mut message).filter(|_| message.is_empty())
}

/// Returns `None` if there is nothing to send.
fn batch_call(calls: &[Waiting], token: HeaderValue, intake: Intake) -> Option<Call> {
    let method = methods::find(PUSH_BATCH).filter(|_| !calls.is_empty())?;
    // A key and a length take at most four bytes.
    let mut framed =
        Vec::with_capacity(PREFIX_LEN + calls.iter().map(|call| 4 + call.message.len()).sum::<usize>());
    framed.put_bytes(0, PREFIX_LEN);
    for Waiting { message, .. } in calls {
        encode_key(field::REQUESTS, WireType::LengthDelimited, &mut framed);
        encode_varint(message.len() as u64, &mut framed);
        framed.put_slice(message);
    }
    let len = (framed.len() - PREFIX_LEN) as u32;
    framed[1..PREFIX_LEN].copy_from_slice(&len.to_be_bytes());
    let request = Request::post(PUSH_BATCH)
        .version(Version::HTTP_2)
        .header(CONTENT_TYPE, GRPC)
        .header(TE, HeaderValue::from_static("trailers"))
        .header(AUTHORIZATION, token)
        .header(MERGED_HEADER, HeaderValue::from_static("1"))
        .header(QOS_ABSENT_HEADER, calls.iter().map(|call| call.qos_digit).collect::<Vec<_>>())
        .extension(method);
    let (parts, ()) = request.body(()).ok()?.into_parts();
    let (cost, count) = (calls.iter().map(|call| call.cost).sum(), calls.len() as u64);
    Some(Call { parts, bytes: framed.into(), method, operator: None, hops: 0, intake, cost, count })
}

fn unary_response(message: &PushResponse) -> Response<Body> {
    let len = message.encoded_len();
    let mut framed = Vec::with_capacity(PREFIX_LEN + len);
    framed.put_u8(0);
    framed.put_u32(len as u32);
    message.encode_raw(&mut framed);
    let trailers = HeaderMap::from_iter([(Status::GRPC_STATUS, HeaderValue::from_static("0"))]);
    let body = Full::new(Bytes::from(framed)).with_trailers(ready(Some(Ok(trailers))));
    let mut response = Response::new(Body::new(body));
    response.headers_mut().insert(CONTENT_TYPE, GRPC);
    response
}

#[cfg(test)]
mod tests {
    use cluster_grpc::admin::{self, PushRequest, audience::Of};

    use super::*;

    fn may_merge(request: &PushRequest) -> bool {
        let message = request.encode_to_vec();
        is_immediate_to_one_name(&[&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat())
    }

    fn to(of: Of) -> PushRequest {
        PushRequest { audience: Some(admin::Audience { of: Some(of) }), ..PushRequest::default() }
    }

    #[test]
    fn only_immediate_pushes_to_one_name_are_merged() {
        let expression = |text: &str| to(Of::Expression(text.to_owned()));
        let ids =
            |count: usize| to(Of::Terminals(admin::TerminalList { ids: vec!["tv-1".to_owned(); count] }));
        let user = to(Of::Aliases(admin::AliasList { names: vec!["ada".to_owned()] }));
        assert!(
            [expression("alias:\"ada l\""), expression("terminal:tv-1"), ids(1), user].iter().all(may_merge)
        );
        for other in [
            PushRequest::default(),
            expression("all"),
            expression("alias:ada or tag:os=tv"),
            expression("alias:\"ada\",\"bob\""),
            ids(2),
            PushRequest { now_or_never: true, ..ids(1) },
            PushRequest { release: Some(Default::default()), ..ids(1) },
        ] {
            assert!(!may_merge(&other), "{other:?}");
        }
    }
}
