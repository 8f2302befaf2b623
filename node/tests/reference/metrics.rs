//! Generates `docs/reference/metrics.md` from the catalog of metrics.
//!
//! `tests/e2e/tests/released/metrics.rs` reads the tables of that page, and compares them with a running server.

use telemetry::catalog::{Metric, SECTIONS};

use super::{assert_current, table};

const INTRODUCTION: &str = "\
# Metrics

Every node serves its Prometheus metrics at `/metrics`.
[Monitoring](../operate/monitoring.md) covers access, alerts and the dashboard.

- Metrics marked *Leader only* disappear when the node stops being the leader, so `sum` over all nodes gives the cluster's value.
  The series of a deleted app or a removed member disappear too.
- In `carillon_app_*`, the oldest 100 apps appear under their names, and the rest are summed as `(others)`.
- The four `carillon_push_*_seconds` histograms have the same buckets, from 0.5 ms to 120 s; see [push latency](../operate/monitoring.md#push-latency).
- A scrape takes no longer with more terminals.

Other pages explain [levels](../operate/upgrade.md#levels), [periodic tasks](limits.md#periodic-tasks),
[diverged replicas](../operate/failures.md#diverged-replicas), [clock skew](../operate/failures.md#clock-skew),
[paused traffic](../operate/backup-restore.md#paused-outbound-traffic), [events](../backend/events.md),
[skipped webhook items](../backend/webhooks.md#skipped-items), [failed TLS handshakes](../security/tls.md#failed-handshakes),
[login steps](../security/authentication.md#login-steps), [denied PUBLISH packets](../security/acl.md#denied-publish)
and [bridge losses](../migrate/bridges.md#lost-messages).
";

#[test]
fn the_metrics_page_is_current() {
    let mut body = INTRODUCTION.to_owned();
    for (heading, metrics) in SECTIONS {
        let rows = table(["name", "type", "labels", "description"], metrics.iter().map(row));
        body += &format!("\n## {heading}\n\n{rows}");
    }
    assert_current("metrics", "crates/telemetry/src/catalog.rs", &body);
}

fn row(metric: &Metric) -> [String; 4] {
    let Metric { name, kind, labels, description } = *metric;
    [format!("`{name}`"), kind.name().to_owned(), labels.to_owned(), description.to_owned()]
}
