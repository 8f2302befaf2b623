//! Sets up access control for `/metrics`, and the export of traces, from the configuration.

use telemetry::{Access, otlp};
use tokio::task::JoinHandle;

use crate::config::Config;

/// Reads the certificate and the tokens that protect `/metrics`.
pub(super) fn access(config: &Config) -> anyhow::Result<Access> {
    let http = config.http.clone();
    Access::read(http.tls_cert.zip(http.tls_key), http.token_file)
}

/// The task that sends spans, if there is a collector.
pub(super) fn send_spans(config: &Config) -> anyhow::Result<Option<JoinHandle<()>>> {
    let traces = config.traces.clone();
    let Some(endpoint) = traces.endpoint else { return Ok(None) };
    let cluster = config.cluster.name.clone();
    let node = config.node_id();
    let options = otlp::Options {
        endpoint,
        ca: traces.ca,
        sample: traces.sample,
        cluster,
        node,
        probes: config.health.probes,
    };
    Ok(Some(tokio::spawn(health::task("trace_export", otlp::start(options)?))))
}
