//! Posts wakes to a channel of an app's webhook, and reads the verdict for each.

use std::{collections::HashMap, time::Duration};

use cluster_proto::{
    TerminalId,
    wake::{AddressRow, Unwakeable},
};
use serde_json::{Value, json};
use wake::{Content, Receiver, Response, Verdict};

use crate::webhook::{NoReply, Reply, Secret, Webhooks};

/// The most wakes in one request. The verdicts for them fit into the part of a response that is read.
pub(super) const WAKES_PER_POST: usize = 100;
const RETRY: Duration = Duration::from_secs(10);
/// The wait after a refusal that an operator probably has to fix.
const REFUSED_RETRY: Duration = Duration::from_secs(60);
const RETRY_MAX_S: u64 = 24 * 3600;

/// One request's receiver and heading.
pub(super) struct Channel<'a> {
    pub(super) webhooks: &'a Webhooks,
    pub(super) receiver: &'a Receiver,
    pub(super) app: &'a str,
    pub(super) name: &'a str,
    pub(super) now_ms: u64,
}

/// Returns the JSON of one wake.
pub(super) fn item(
    terminal: &TerminalId,
    to: &AddressRow,
    content: &Content,
    now_ms: u64,
) -> Result<Value, Response> {
    let mut item = content.webhook_item(to, now_ms)?;
    item["key"] = format!("{}/{terminal}", content.envelope.id).into();
    item["terminal"] = terminal.as_str().into();
    Ok(item)
}

impl Channel<'_> {
    /// Returns a response for each item, in their order.
    pub(super) async fn post(&self, items: &[Value]) -> Vec<Response> {
        let (mut responses, mut len) = (Vec::with_capacity(items.len()), items.len());
        while responses.len() < items.len() {
            let rest = &items[responses.len()..];
            let some = &rest[..len.min(rest.len())];
            match self.post_once(some).await {
                Ok(reply) if reply.status == 413 && some.len() > 1 => len = some.len() / 2,
                Ok(reply) if reply.status.is_success() => responses.extend(verdicts(&reply.body, some)),
                Ok(reply) if reply.status == 413 => {
                    responses.push(
                        Verdict::Failed(Unwakeable::MessageRejected)
                            .because("the webhook finds the wake too large"),
                    );
                }
                failed => {
                    responses.extend(vec![failure(failed); some.len()]);
                    responses.resize(
                        items.len(),
                        Verdict::RetryAddress(RETRY).because("the webhook has just failed"),
                    );
                }
            }
        }
        responses
    }

    async fn post_once(&self, items: &[Value]) -> Result<Reply, NoReply> {
        let timestamp = jiff::Timestamp::from_millisecond(self.now_ms as i64).unwrap_or_default().to_string();
        let data = json!({ "app": self.app, "channel": self.name, "wakes": items });
        let body = json!({ "type": "carillon.wakes", "timestamp": timestamp, "data": data });
        // Every request is new, because a retry has other wakes beside it. Their keys tell repetitions.
        let id = format!("wake_{:032x}", rand::random::<u128>());
        let secret = Secret(self.receiver.secret.clone());
        self.webhooks.post_once(&self.receiver.url, secret, &id, body.to_string().into()).await
    }
}

fn failure(result: Result<Reply, NoReply>) -> Response {
    match result {
        Err(NoReply { why, may_have_arrived: true }) => {
            Verdict::Unknown(RETRY).because(format!("the webhook failed: {why}"))
        }
        Err(NoReply { why, .. }) => {
            Verdict::RetryService(RETRY).because(format!("cannot reach the webhook: {why}")).local()
        }
        Ok(Reply { status, retry_after, .. }) => {
            let verdict = match status.as_u16() {
                429 | 503 => Verdict::RetryService(retry_after.unwrap_or(RETRY)),
                500.. => Verdict::Unknown(RETRY),
                _ => Verdict::RetryService(REFUSED_RETRY),
            };
            verdict.because(format!("the webhook responded with {status}"))
        }
    }
}

/// A wake without a result that is understood may have been passed on.
fn verdicts(body: &[u8], items: &[Value]) -> Vec<Response> {
    let json: Value = serde_json::from_slice(body).unwrap_or_default();
    let results = json["results"].as_array().into_iter().flatten();
    let results: HashMap<_, _> =
        results.filter_map(|result| Some((result["key"].as_str()?, result))).collect();
    let of = |item: &Value| {
        let result = results.get(item["key"].as_str()?)?;
        let wait =
            result["retry_after_s"].as_u64().map_or(RETRY, |s| Duration::from_secs(s.clamp(1, RETRY_MAX_S)));
        let name = result["result"].as_str()?;
        let verdict = match name {
            "accepted" => Verdict::Accepted,
            "address-gone" => Verdict::Failed(Unwakeable::AddressGone),
            "address-rejected" => Verdict::Failed(Unwakeable::AddressRejected),
            "message-rejected" => Verdict::Failed(Unwakeable::MessageRejected),
            "over-quota" => Verdict::Failed(Unwakeable::OverQuota),
            "retry" => Verdict::RetryAddress(wait),
            "retry-channel" => Verdict::RetryService(wait),
            "unknown" => Verdict::Unknown(wait),
            _ => return None,
        };
        Some(verdict.because(format!("the webhook's result is {name}")))
    };
    let missing =
        "the webhook's response has no known result for the wake's key: see docs/operate/wake-webhook.md";
    items.iter().map(|item| of(item).unwrap_or_else(|| Verdict::Unknown(RETRY).because(missing))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_wake_gets_the_result_with_its_key_and_any_other_is_unknown() {
        let items = ["a", "b", "c", "d", "e"].map(|key| json!({ "key": key }));
        let body = json!({ "results": [
            { "key": "c", "result": "retry", "retry_after_s": u64::MAX }, { "key": "a", "result": "accepted" },
            { "key": "b", "result": "over-quota" }, { "key": "d", "result": "ok" }, { "key": "x", "result": "accepted" },
        ] });
        let read = |body: &[u8]| verdicts(body, &items).iter().map(|it| it.verdict).collect::<Vec<_>>();
        let (day, unknown) = (Duration::from_secs(RETRY_MAX_S), Verdict::Unknown(RETRY));
        assert_eq!(
            read(body.to_string().as_bytes()),
            [
                Verdict::Accepted,
                Verdict::Failed(Unwakeable::OverQuota),
                Verdict::RetryAddress(day),
                unknown,
                unknown
            ]
        );
        assert_eq!(read(b"<html>"), [unknown; 5]);
    }
}
