//! Finds apps whose phones and browsers cannot use the inbox, because they do not trust its certificate.

use cluster_grpc::admin::ExaminedNode;

use super::{Findings, WARNING, reports};

pub(super) fn judge(nodes: &[ExaminedNode], found: &mut Findings) {
    let Some(apps) = reports(nodes).map(|report| &report.apps_with_wakes).find(|apps| !apps.is_empty())
    else {
        return;
    };
    let edges = || reports(nodes).filter(|report| report.edge);
    let private: Vec<u64> =
        edges().filter(|edge| edge.inbox_certificate == "cluster").map(|edge| edge.id).collect();
    // An older edge does not report its certificate, which may be a public one.
    let has_other = edges().any(|edge| !["cluster", "none"].contains(&edge.inbox_certificate.as_str()));
    if private.is_empty() || has_other {
        return;
    }
    found.add(
        WARNING,
        "inbox-certificate",
        &private,
        format!(
            "the inbox has only the cluster's private certificate, which phones and browsers do not trust; apps with \
             wake services: {}",
            apps.join(", ")
        ),
        "get a public certificate by ACME, set mqtt.tls_cert, or set cluster.advertise_ws to the wss:// URL of a TLS \
         proxy (docs/devices/inbox.md)",
    );
}
