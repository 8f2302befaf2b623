//! Sends spans to a collector: OTLP over HTTP, as protobuf.
//!
//! One post at a time, and none twice. What a collector does not take is counted and lost; nothing else waits for it.

mod messages;

use std::{path::PathBuf, time::Duration};

use anyhow::Context as _;
use cluster_proto::NodeId;
use http::{Request, Uri, header::CONTENT_TYPE};
use http_body_util::{BodyExt as _, Full, Limited};
use metrics::{counter, describe_counter};
use net::{
    https,
    spans::{self, SPANS_TOTAL, Span},
};
use raft_store::alarm::{Alarm, Say};
use tokio::{
    sync::mpsc,
    time::{Instant, sleep, timeout},
};

use crate::status::chain;

const PATH: &str = "/v1/traces";
/// Spans in one post.
const BATCH_MAX: usize = 1_024;
/// After a post that was not full, or failed.
const PAUSE: Duration = Duration::from_millis(250);
const POST_MAX: Duration = Duration::from_secs(10);
/// Of an answer, so that its connection can be used again.
const ANSWER_LEN_MAX: usize = 64 * 1024;

/// Whose spans go where.
#[derive(Debug)]
pub struct Options {
    /// See [`url`].
    pub endpoint: String,
    /// Authorities of the collector, beside those of the system.
    pub ca: Option<PathBuf>,
    /// The fraction of pushes without a trace that begin one.
    pub sample: f64,
    /// The name of the cluster.
    pub cluster: String,
    /// This node.
    pub node: NodeId,
}

/// Where spans are posted: the endpoint, with OTLP's own path unless it has one. An error goes on "The endpoint …".
pub fn url(endpoint: &str) -> Result<Uri, &'static str> {
    const EXPECTED: &str = "must be the URL of a collector's OTLP/HTTP port, like http://collector:4318";
    let uri: Uri = endpoint.parse().map_err(|_| EXPECTED)?;
    let (Some(scheme @ ("http" | "https")), Some(authority)) = (uri.scheme_str(), uri.authority()) else {
        return Err(EXPECTED);
    };
    if authority.as_str().contains('@') {
        return Err("has a user name or password, which is not sent: leave it out");
    }
    match uri.path_and_query().is_none_or(|rest| rest == "/") {
        true => format!("{scheme}://{authority}{PATH}").parse().map_err(|_| EXPECTED),
        false => Ok(uri),
    }
}

/// Switches spans on; what is answered sends them until it is dropped.
pub fn start(options: Options) -> anyhow::Result<impl Future<Output = ()> + Send> {
    let Options { endpoint, ca, sample, cluster, node } = options;
    let url = url(&endpoint).map_err(|why| anyhow::anyhow!("`traces.endpoint` {why}"))?;
    let client = https::trusting(ca.as_deref(), POST_MAX).context("`traces.ca`")?;
    let resource = vec![
        ("service.name", "carillon".to_owned()),
        ("service.namespace", cluster),
        ("service.instance.id", node.to_string()),
        ("service.version", net::version::NUMBER.to_owned()),
    ];
    describe_counter!(SPANS_TOTAL, "spans of traces, by what became of them");
    let ended = spans::switch_on(sample).context("this process sends spans already")?;
    Ok(Exporter { url, client, resource }.run(ended))
}

struct Exporter {
    url: Uri,
    client: https::Client,
    resource: Vec<(&'static str, String)>,
}

impl Exporter {
    async fn run(self, mut ended: mpsc::Receiver<Span>) {
        let (sent, failed) =
            (counter!(SPANS_TOTAL, "outcome" => "sent"), counter!(SPANS_TOTAL, "outcome" => "failed"));
        let (mut batch, mut alarm) = (Vec::new(), Alarm::default());
        while let count @ 1.. = ended.recv_many(&mut batch, BATCH_MAX).await {
            let post = self.post(messages::encode(&self.resource, batch.drain(..)));
            let why = timeout(POST_MAX, post).await.unwrap_or_else(|_| Err("no answer".to_owned())).err();
            (if why.is_some() { &failed } else { &sent }).increment(count as u64);
            match alarm.look(Instant::now(), why.is_some()) {
                Some(Say::Wrong { seconds, .. }) => {
                    tracing::warn!(
                        seconds,
                        why,
                        "the collector at traces.endpoint takes no spans: they are dropped"
                    );
                }
                Some(Say::RightAgain { .. }) => tracing::info!("the collector takes spans again"),
                None => {}
            }
            if count < BATCH_MAX || why.is_some() {
                sleep(PAUSE).await;
            }
        }
    }

    async fn post(&self, body: Vec<u8>) -> Result<(), String> {
        let request = Request::post(&self.url).header(CONTENT_TYPE, "application/x-protobuf");
        let request = request.body(Full::from(body)).map_err(|error| error.to_string())?;
        let (head, body) = self.client.request(request).await.map_err(|error| chain(&error))?.into_parts();
        // Whatever it says: only the connection is of interest.
        drop(Limited::new(body, ANSWER_LEN_MAX).collect().await);
        if head.status.is_success() { Ok(()) } else { Err(format!("the answer was {}", head.status)) }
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
