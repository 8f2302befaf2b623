//! Findings about a single node: certificates, disk space, open files and settings.

use cluster_grpc::admin::{CertificateInUse, Disk, NodeReport};

use super::{Findings, NOTE, PROBLEM, WARNING, renews, span};

const DAY_S: i64 = 86_400;
/// With a lower limit on open files, RocksDB and MQTT connections compete for file descriptors.
const FILES_FEW: u64 = 8_192;
const MORE_FILES: &str =
    "raise the limit on open files (LimitNOFILE in systemd, or ulimit -Hn) and restart the node";

pub(super) fn judge(report: &NodeReport, found: &mut Findings) {
    report.certificates.iter().for_each(|one| certificate(report, one, found));
    report.disk.iter().for_each(|one| disk(report.id, one, found));
    hosts(report, found);
    files(report, found);
    settings(report, found);
}

/// Checks validity by the node's own clock. A short-lived certificate is renewed late, so its warning comes later too.
fn certificate(report: &NodeReport, certificate: &CertificateInUse, found: &mut Findings) {
    let CertificateInUse { file, is_authority, from_s, until_s } = certificate;
    let now_s = (report.now_ms / 1_000) as i64;
    let left_s = until_s.saturating_sub(now_s);
    let life_s = until_s.saturating_sub(*from_s);
    let (name, soon_s, advice) = match is_authority {
        true => (
            "a CA certificate in",
            90 * DAY_S,
            "rotate the CA on all nodes (see \"Rotate the CA\" in docs/security/tls.md), or remove it if nothing uses it",
        ),
        false if file == net::tls::PUBLIC_FILE => (
            "the public certificate from",
            30 * DAY_S,
            "the leader should have renewed this certificate: `carillon cluster certificate` gives the cause",
        ),
        false if renews(report) && file.rsplit('/').next() == Some("node.pem") => (
            "the certificate",
            30 * DAY_S,
            "the node should have renewed this certificate: the finding `renewal` or the node's log gives the cause",
        ),
        false => (
            "the certificate",
            30 * DAY_S,
            "replace the file and send SIGHUP: until then, the node presents the old certificate",
        ),
    };
    let ends = || format!("expires in {}", span(left_s.unsigned_abs()));
    let (severity, what, advice) = match left_s {
        _ if now_s < *from_s => (
            PROBLEM,
            "is not valid yet".to_owned(),
            "check the clocks of this node and of the machine that issued the certificate",
        ),
        ..=0 => (PROBLEM, format!("expired {} ago", span(left_s.unsigned_abs())), advice),
        _ if left_s < (7 * DAY_S).min(life_s / 10) => (PROBLEM, ends(), advice),
        _ if left_s < soon_s.min(life_s / 4) => (WARNING, ends(), advice),
        _ => return,
    };
    found.add(severity, "certificate", &[report.id], format!("{name} {file} {what}"), advice);
}

fn hosts(report: &NodeReport, found: &mut Findings) {
    let NodeReport { id, unverifiable, .. } = report;
    if unverifiable.is_empty() {
        return;
    }
    let what = format!(
        "the node advertises {}, but serves a certificate without that host",
        unverifiable.join(", ")
    );
    let remedy = match renews(report) {
        true => format!("list all hosts of the node with `carillon cluster hosts {id} HOST...`"),
        false => "install a certificate with that host (`carillon certs node --host`)".to_owned(),
    };
    let advice =
        format!("{remedy}, or correct cluster.advertise_*: until then, clients cannot verify the node");
    found.add(WARNING, "advertised-host", &[*id], what, advice);
}

fn disk(id: u64, disk: &Disk, found: &mut Findings) {
    let Disk { dir, free_bytes, total_bytes, reserve_bytes, error } = disk;
    let free = format!("{} MB of {} MB are free for {dir}", free_bytes >> 20, total_bytes >> 20);
    let advice =
        "free up space or enlarge the disk; to store less, lower push.retention or receipts.retention";
    if !error.is_empty() {
        found.add(
            PROBLEM,
            "disk",
            &[id],
            format!("cannot read the free space of {dir}: {error}"),
            "check the disk and its mount point",
        );
    } else if free_bytes < reserve_bytes {
        let what = format!(
            "{free}, less than storage.disk_reserve: the node leads only if no other voter can, and then refuses pushes"
        );
        found.add(PROBLEM, "disk", &[id], what, advice);
    } else if *free_bytes < reserve_bytes.saturating_mul(2).max(total_bytes / 10) {
        found.add(WARNING, "disk", &[id], format!("only {free}"), advice);
    }
}

fn files(report: &NodeReport, found: &mut Findings) {
    let &NodeReport { id, files_open, files_max, connections, connections_max, connections_wanted, .. } =
        report;
    if let Some(severity) = fullness(files_open, files_max) {
        found.add(
            severity,
            "files",
            &[id],
            format!("{files_open} of {files_max} files are open"),
            MORE_FILES,
        );
    }
    if connections_max < connections_wanted {
        let what = format!(
            "the limit of {files_max} open files allows only {connections_max} MQTT connections, but mqtt.connections_max is \
             {connections_wanted}"
        );
        found.add(WARNING, "files", &[id], what, MORE_FILES);
    } else if (1..FILES_FEW).contains(&files_max) {
        found.add(WARNING, "files", &[id], format!("the node may open only {files_max} files"), MORE_FILES);
    }
    if let Some(severity) = fullness(connections, connections_max) {
        let what = format!("{connections} of {connections_max} allowed MQTT connections are in use");
        found.add(
            severity,
            "connections",
            &[id],
            what,
            "add an edge, or raise mqtt.connections_max and the limit on open files",
        );
    }
}

/// Returns the severity of using so much of a limit. A `limit` of 0 means that there is none.
fn fullness(used: u64, limit: u64) -> Option<&'static str> {
    match used.saturating_mul(100).checked_div(limit)? {
        95.. => Some(PROBLEM),
        80.. => Some(WARNING),
        _ => None,
    }
}

fn settings(report: &NodeReport, found: &mut Findings) {
    let id = &[report.id];
    for key in &report.ignored {
        let what =
            format!("{key} in the node's configuration differs from the cluster setting, and is ignored");
        found.add(
            WARNING,
            "setting-ignored",
            id,
            what,
            "remove it from the configuration; use `carillon cluster settings` to change it for all nodes",
        );
    }
    for key in &report.overriding {
        let what =
            format!("{key} in the node's configuration overrides the value of `carillon cluster settings`");
        let advice = "remove the key or its variable, and restart the node";
        found.add(WARNING, "setting-overridden", id, what, advice);
    }
    for setting in &report.missing {
        let what = format!("the node's configuration lacks {setting}, which other or former nodes have");
        let advice = "add the setting, with its file if it names one, and restart the node; if no node needs the \
                      setting any more, run `carillon cluster settings --reset KEY`";
        found.add(WARNING, "setting-missing", id, what, advice);
    }
    if report.settings.get("mqtt.anonymous").is_some_and(|value| value == "true") {
        found.add(
            WARNING,
            "anonymous",
            id,
            "anyone can connect without a credential",
            "in production, set mqtt.anonymous = false",
        );
    }
    if report.apps > 1 && report.settings.get("webhook.allow_hosts").is_some_and(|value| value == "[]") {
        let what = "the administrator of any app can make the leader send webhook requests to any address that it can reach";
        found.add(
            WARNING,
            "webhook-hosts",
            id,
            what,
            "list the allowed hosts in webhook.allow_hosts, or set it to [\"*\"] if this is intended",
        );
    }
    for key in &report.open_keys {
        found.add(
            WARNING,
            "open-key",
            id,
            format!("the private key {key} is readable by every user of the machine"),
            "restrict the file with `chmod 600`",
        );
    }
    if let Some(log) = report.log.as_ref().filter(|log| log.left_ms > 0) {
        let what = format!(
            "the temporary log filter {:?} is active for another {}",
            log.filter,
            span(log.left_ms / 1_000)
        );
        found.add(NOTE, "log-level", id, what, "to end it early, run `carillon log-level --reset`");
    }
}
