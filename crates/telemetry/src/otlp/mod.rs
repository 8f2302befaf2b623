//! Exports spans to an OpenTelemetry collector, using OTLP over HTTP with protobuf.
//!
//! One request is in flight at a time, and is retried if the collector reports overload. Spans that the collector does not
//! accept are counted and dropped; nothing else in the node waits for the collector.

mod messages;

use std::{path::PathBuf, time::Duration};

use anyhow::Context as _;
use bytes::Bytes;
use cluster_proto::NodeId;
use health::{Check, Kind};
use http::{Request, Uri, header::CONTENT_TYPE};
use http_body_util::{BodyExt as _, Full, Limited};
use metrics::counter;
use net::{
    https, retry_after,
    spans::{self, SPANS_TOTAL, Span},
};
use raft_store::log_throttle::{LogAction, LogThrottle};
use tokio::{
    sync::mpsc,
    time::{Instant, sleep, timeout},
};

const PATH: &str = "/v1/traces";
/// Spans in one post.
const BATCH_MAX: usize = 1_024;
/// After a post that was not full, or failed.
const PAUSE: Duration = Duration::from_millis(250);
const POST_MAX: Duration = Duration::from_secs(10);
/// Retries of one request. Without `Retry-After` they come after 0.5, 1, 2, 4 and 8 s.
const RETRIES: u32 = 5;
/// After this long without spans, an empty request tests the collector.
const PROBE_AFTER: Duration = Duration::from_secs(15);
const ANSWER_LEN_MAX: usize = 64 * 1024;

/// The settings of the span exporter.
#[derive(Debug)]
pub struct Options {
    /// The collector's URL, as [`url`] accepts it.
    pub endpoint: String,
    /// A file of CAs that are trusted for the collector, in addition to the system's.
    pub ca: Option<PathBuf>,
    /// The fraction of pushes without a trace that begin one.
    pub sample: f64,
    /// The name of the cluster.
    pub cluster: String,
    /// This node.
    pub node: NodeId,
    /// Whether an idle collector is tested.
    pub probes: bool,
}

/// Where spans are posted: the endpoint, with OTLP's own path unless it has one. An error text follows the name of the setting.
pub fn url(endpoint: &str) -> Result<Uri, &'static str> {
    const EXPECTED: &str = "must be the URL of a collector's OTLP/HTTP port, like http://collector:4318";
    let uri: Uri = endpoint.parse().map_err(|_| EXPECTED)?;
    let (Some(scheme @ ("http" | "https")), Some(authority)) = (uri.scheme_str(), uri.authority()) else {
        return Err(EXPECTED);
    };
    if authority.as_str().contains('@') {
        return Err("must not contain a user name or password, because they are not sent");
    }
    match uri.path_and_query().is_none_or(|rest| rest == "/") {
        true => format!("{scheme}://{authority}{PATH}").parse().map_err(|_| EXPECTED),
        false => Ok(uri),
    }
}

/// Enables spans, and returns a future that exports them until it is dropped.
pub fn start(options: Options) -> anyhow::Result<impl Future<Output = ()> + Send> {
    let Options { endpoint, ca, sample, cluster, node, probes } = options;
    let url = url(&endpoint).map_err(|why| anyhow::anyhow!("`traces.endpoint` {why}"))?;
    // Health: reported as `Kind::TraceCollector`.
    let client = https::trusting(ca.map(Into::into).as_ref(), POST_MAX).context("`traces.ca`")?;
    let resource = vec![
        ("service.name", "carillon".to_owned()),
        ("service.namespace", cluster),
        ("service.instance.id", node.to_string()),
        ("service.version", net::version::NUMBER.to_owned()),
    ];
    let ended = spans::switch_on(sample).context("span export is already running in this process")?;
    Ok(Exporter { url, client, resource, probes, check: Check::new(Kind::TraceCollector, "") }.run(ended))
}

struct Exporter {
    url: Uri,
    client: https::Client,
    resource: Vec<(&'static str, String)>,
    probes: bool,
    check: Check,
}

/// Spans that a collector did not accept.
struct Failure {
    why: String,
    /// How many spans a partial success rejected; `None` means all.
    count: Option<usize>,
    /// If the post may be retried: after how long at the earliest.
    retry_in: Option<Duration>,
}

impl From<String> for Failure {
    fn from(why: String) -> Self {
        Self { why, count: None, retry_in: None }
    }
}

impl Exporter {
    async fn run(self, mut ended: mpsc::Receiver<Span>) {
        let sent = counter!(SPANS_TOTAL, "outcome" => "sent");
        let failed = counter!(SPANS_TOTAL, "outcome" => "failed");
        let mut batch = Vec::new();
        let mut throttle = LogThrottle::default();
        while let count @ 1.. = self.next_batch(&mut ended, &mut batch).await {
            let failure = self.export(messages::encode(&self.resource, batch.drain(..)).into()).await.err();
            let lost = failure.as_ref().map_or(0, |failure| failure.count.unwrap_or(count).min(count));
            sent.increment((count - lost) as u64);
            failed.increment(lost as u64);
            let (why, wait) = failure.map(|failure| (failure.why, failure.retry_in)).unzip();
            match throttle.look(Instant::now(), why.is_some()) {
                Some(LogAction::Failing { seconds, .. }) => {
                    tracing::warn!(
                        target: "api::telemetry::otlp",
                        seconds,
                        why,
                        "the collector at traces.endpoint does not accept spans; dropping them"
                    );
                }
                Some(LogAction::Recovered { .. }) => tracing::info!(
                    target: "api::telemetry::otlp",
                    "the collector accepts spans again"
                ),
                None => {}
            }
            if count < BATCH_MAX || why.is_some() {
                sleep(wait.flatten().unwrap_or_default().max(PAUSE)).await;
            }
        }
    }

    /// Waits for spans, and tests the collector meanwhile. Returns their number, or 0 when no more will come.
    async fn next_batch(&self, ended: &mut mpsc::Receiver<Span>, batch: &mut Vec<Span>) -> usize {
        loop {
            let probe = async {
                sleep(PROBE_AFTER).await;
                self.attempt(messages::encode(&self.resource, std::iter::empty()).into()).await
            };
            tokio::select! {
                count = ended.recv_many(batch, BATCH_MAX) => return count,
                _ = probe, if self.probes => {}
            }
        }
    }

    async fn export(&self, body: Bytes) -> Result<(), Failure> {
        let mut retries = 0;
        loop {
            match self.attempt(body.clone()).await {
                Err(Failure { retry_in: Some(wait), .. }) if retries < RETRIES => {
                    retries += 1;
                    sleep(wait.max(PAUSE * (1 << retries))).await;
                }
                done => return done,
            }
        }
    }

    async fn attempt(&self, body: Bytes) -> Result<(), Failure> {
        let result = timeout(POST_MAX, self.post(body)).await;
        let result = result.unwrap_or_else(|_| Err("the request timed out".to_owned().into()));
        self.check.record(&result.as_ref().map_err(|failure| &failure.why));
        result
    }

    async fn post(&self, body: Bytes) -> Result<(), Failure> {
        let request = Request::post(&self.url).header(CONTENT_TYPE, "application/x-protobuf");
        let request = request.body(Full::from(body)).map_err(|error| error.to_string())?;
        let (head, body) =
            self.client.request(request).await.map_err(|error| net::error_chain(&error))?.into_parts();
        let body = Limited::new(body, ANSWER_LEN_MAX)
            .collect()
            .await
            .map(|body| body.to_bytes())
            .unwrap_or_default();
        if !head.status.is_success() {
            let is_retryable = matches!(head.status.as_u16(), 429 | 502..=504);
            let retry_in = is_retryable.then(|| retry_after::of(&head.headers).unwrap_or_default());
            return Err(Failure {
                retry_in,
                ..format!("the collector responded with {}", head.status).into()
            });
        }
        match messages::rejected(&body) {
            Some((count, why)) => Err(Failure {
                count: Some(count),
                ..format!("the collector rejected {count} spans: {why:?}").into()
            }),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_without_a_path_gets_that_of_otlp() {
        let url = |endpoint| url(endpoint).map(|url| url.to_string());
        assert_eq!(url("http://collector:4318").as_deref(), Ok("http://collector:4318/v1/traces"));
        assert_eq!(url("https://collector/").as_deref(), Ok("https://collector/v1/traces"));
        assert_eq!(
            url("https://collector/otlp/v1/traces").as_deref(),
            Ok("https://collector/otlp/v1/traces")
        );
        for wrong in
            ["collector:4318", "grpc://collector:4317", "http://", "http://me:secret@collector", "a b"]
        {
            assert!(url(wrong).is_err(), "{wrong}");
        }
    }
}
