//! Findings about push services and fallback webhooks that fail.

use cluster_proto::admin::{ExaminedNode, NodeReport, WakeService, Webhook};

use super::{Findings, PROBLEM, WARNING, reports, span};

/// A fallback webhook that fails is a problem once it is this far behind.
const LAG_MAX_MS: u64 = 300_000;

pub(super) fn judge(nodes: &[ExaminedNode], found: &mut Findings) {
    for report in reports(nodes) {
        services(report, found);
        fallback_webhooks(report, found);
    }
}

fn services(report: &NodeReport, found: &mut Findings) {
    let unreadable = &report.unreadable_wake_services;
    for WakeService { app, service, last_error, .. } in unreadable {
        let what = format!("app {app:?}: the key for {service} cannot be read: {last_error}");
        let advice = "give the node the wake.key_file with which the service was set, or run `carillon wake set` again";
        found.add(PROBLEM, "wake-key", &[report.id], what, advice);
    }
    for WakeService { app, service, failures, last_error, .. } in &report.failing_wake_services {
        if unreadable.iter().any(|other| other.app == *app && other.service == *service) {
            continue;
        }
        let what = format!("app {app:?}: wakes through {service} fail ({failures} in a row): {last_error}");
        let advice = format!(
            "check the account and outbound access, and try `carillon wake test --app {app} TERMINAL`"
        );
        found.add(WARNING, "wake-service", &[report.id], what, advice);
    }
}

fn fallback_webhooks(report: &NodeReport, found: &mut Findings) {
    for Webhook { app, failures, last_error, lag_ms, gone, .. } in &report.failing_fallback_webhooks {
        let what = if *gone {
            format!("app {app:?}: the fallback webhook is stopped, because its receiver responded with 410")
        } else {
            let lag = span(lag_ms / 1_000);
            format!(
                "app {app:?}: the fallback webhook fails ({failures} in a row), and is {lag} behind: {last_error}"
            )
        };
        let severity = if *gone || *lag_ms > LAG_MAX_MS { PROBLEM } else { WARNING };
        let advice = format!(
            "repair the receiver; `carillon webhook set --fallback --app {app} URL` then retries at once"
        );
        found.add(severity, "fallback-webhook", &[report.id], what, advice);
    }
}
