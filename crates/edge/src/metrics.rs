//! The names of an edge's metrics, and the per-shard counters for the hot path.
//!
//! The help texts are in `crates/telemetry/src/catalog.rs`.

use std::collections::BTreeMap;

use cluster_proto::AppId;
use fabric_core::mqtt::CloseCause;
use metrics::{counter, gauge};

/// Open connections, from the end of their PROXY, TLS and WebSocket handshakes until they close.
pub(crate) const CONNECTIONS: &str = "carillon_edge_connections";
/// Terminals that are bound to this edge.
pub(crate) const BINDINGS: &str = "carillon_edge_bindings";
/// The time from accepting a push to writing its PUBLISH to a terminal.
pub(crate) const WRITTEN_SECONDS: &str = "carillon_push_written_seconds";
/// Connections accepted with a CONNACK.
pub(crate) const CONNECTS: &str = "carillon_edge_connects_total";
/// Connections closed before CONNECT, by `listener` and `reason`.
pub(crate) const TURNED_AWAY: &str = "carillon_edge_turned_away_total";
/// Failed TLS handshakes, by `listener` and `cause`.
pub(crate) const TLS_FAILURES: &str = "carillon_edge_tls_failures_total";
/// CONNECTs refused, by `reason`.
pub(crate) const REFUSED: &str = "carillon_edge_connects_refused_total";
/// Results of login steps, by `step` and `outcome`.
pub(crate) const LOGINS: &str = "carillon_edge_logins_total";
/// Messages that bridges have handled, by `bridge` and `outcome`.
pub(crate) const BRIDGED: &str = "carillon_edge_bridge_messages_total";
/// 1 while a bridge is subscribed on both sides, by `bridge`.
pub(crate) const BRIDGE_CONNECTED: &str = "carillon_edge_bridge_connected";
/// QoS 0 messages whose events were dropped.
pub(crate) const EVENTS_DROPPED: &str = "carillon_edge_events_dropped_total";
/// Records of last connections that were dropped for lack of room, by `kind`: `connection`, `refusal`.
const RECORDS_DROPPED: &str = "carillon_connection_records_dropped_total";
/// Connections ended, by `reason`.
pub(crate) const CLOSED: &str = "carillon_edge_closed_total";
/// PUBLISH packets written to terminals, by `qos`.
pub(crate) const DELIVERIES: &str = "carillon_edge_deliveries_total";
/// PUBLISH packets received from terminals, by `qos`.
pub(crate) const PUBLISHES: &str = "carillon_edge_publishes_total";
/// Messages for topics that their terminal may not publish to, by the `setting` of the app.
pub(crate) const PUBLISHES_DENIED: &str = "carillon_edge_publishes_denied_total";
/// Delivery receipts queued for the leader.
pub(crate) const RECEIPTS: &str = "carillon_edge_receipts_total";
/// QoS 0 messages dropped, by `reason`: `slow-reader`, `shard-full`, `hub-full`, `no-leader`, `taken-over`,
/// `quiet-hours`, `refused`.
pub(crate) const TRANSIENT_DROPPED: &str = "carillon_edge_transient_dropped_total";
/// Retained QoS 0 messages that were not stored, because too many were pending or the leader refused them (a quota).
pub(crate) const RETAIN_REFUSED: &str = "carillon_edge_retain_refused_total";
/// Receipts from applications, by `result`: `counted`, or `ignored` if a receipt is malformed, names no push that has
/// the terminal in its audience, or arrives while too many are pending.
pub(crate) const APP_RECEIPTS: &str = "carillon_edge_app_receipts_total";
/// HTTP requests to the inbox, by `route` and `status`.
pub(crate) const INBOX_REQUESTS: &str = "carillon_edge_inbox_requests_total";
/// Times a limit was enforced, by `limit`.
pub(crate) const LIMITED: &str = "carillon_edge_limited_total";
/// Bytes read from terminals.
pub(crate) const BYTES_IN: &str = "carillon_edge_received_bytes_total";
/// Bytes written to terminals.
pub(crate) const BYTES_OUT: &str = "carillon_edge_sent_bytes_total";
/// 1 while the link is live.
pub(crate) const LINK_LIVE: &str = "carillon_edge_link_live";
/// The cluster's level, as the leader reported it.
pub(crate) const LEVEL: &str = "carillon_level";
/// Times the link was lost.
pub(crate) const LINK_LOST: &str = "carillon_edge_link_lost_total";
/// Publishes, receipt batches and session requests that wait for the leader, by `lane`.
pub(crate) const WAITING: &str = "carillon_edge_waiting";
/// Payloads requested from the leader.
pub(crate) const FETCHES: &str = "carillon_edge_payload_fetches_total";
/// The size of the payload cache, in bytes.
pub(crate) const CACHE_BYTES: &str = "carillon_edge_payload_cache_bytes";

/// A counter for per-message events. All shards share the underlying counter and would contend for its cache line, so
/// each shard adds locally and flushes at the end of each batch of work.
pub(crate) struct Gathered {
    counter: metrics::Counter,
    unflushed: u64,
}

impl Gathered {
    pub(crate) fn add(&mut self, count: u64) {
        self.unflushed += count;
    }

    fn flush(&mut self) {
        if self.unflushed > 0 {
            self.counter.increment(std::mem::take(&mut self.unflushed));
        }
    }
}

impl From<metrics::Counter> for Gathered {
    fn from(counter: metrics::Counter) -> Self {
        Self { counter, unflushed: 0 }
    }
}

/// Events that are also counted per app. The recorder passes them to the console's history, and does not export them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum AppEvent {
    Connect,
    Refusal,
    Drop,
}

impl AppEvent {
    fn counter_name(self) -> &'static str {
        match self {
            Self::Connect => "history_connects",
            Self::Refusal => "history_refusals",
            Self::Drop => "history_drops",
        }
    }
}

/// The counters of one shard, registered once so that the hot path only increments them.
pub(crate) struct ShardCounters {
    pub(crate) connections: metrics::Gauge,
    pub(crate) connects: metrics::Counter,
    pub(crate) delivered: [Gathered; 3],
    pub(crate) published: [Gathered; 3],
    pub(crate) receipts: Gathered,
    pub(crate) dropped_slow: metrics::Counter,
    pub(crate) dropped_shard_full: metrics::Counter,
    pub(crate) dropped_quiet: metrics::Counter,
    pub(crate) dropped_hub_full: metrics::Counter,
    pub(crate) retain_refused: metrics::Counter,
    pub(crate) app_receipts_ignored: metrics::Counter,
    pub(crate) bytes_in: Gathered,
    pub(crate) bytes_out: Gathered,
    /// The counts since the last flush.
    by_app: BTreeMap<(AppId, AppEvent), u64>,
}

impl ShardCounters {
    pub(crate) fn new() -> Self {
        let by_qos = |name: &'static str| ["0", "1", "2"].map(|qos| counter!(name, "qos" => qos).into());
        Self {
            connections: gauge!(CONNECTIONS),
            connects: counter!(CONNECTS),
            delivered: by_qos(DELIVERIES),
            published: by_qos(PUBLISHES),
            receipts: counter!(RECEIPTS).into(),
            dropped_slow: counter!(TRANSIENT_DROPPED, "reason" => "slow-reader"),
            dropped_shard_full: counter!(TRANSIENT_DROPPED, "reason" => "shard-full"),
            dropped_quiet: counter!(TRANSIENT_DROPPED, "reason" => "quiet-hours"),
            dropped_hub_full: counter!(TRANSIENT_DROPPED, "reason" => "hub-full"),
            retain_refused: counter!(RETAIN_REFUSED),
            app_receipts_ignored: counter!(APP_RECEIPTS, "result" => "ignored"),
            bytes_in: counter!(BYTES_IN).into(),
            bytes_out: counter!(BYTES_OUT).into(),
            by_app: BTreeMap::new(),
        }
    }

    /// Flushes the local counts to the shared counters.
    pub(crate) fn tell(&mut self) {
        let Self { delivered, published, receipts, bytes_in, bytes_out, .. } = self;
        for counter in delivered.iter_mut().chain(published).chain([receipts, bytes_in, bytes_out]) {
            counter.flush();
        }
        while let Some(((app, event), count)) = self.by_app.pop_first() {
            counter!(event.counter_name(), "app" => app.0.to_string()).increment(count);
        }
    }

    pub(crate) fn count_for(&mut self, app: AppId, event: AppEvent, count: u64) {
        *self.by_app.entry((app, event)).or_default() += count;
    }

    pub(crate) fn closed(&self, cause: CloseCause) {
        counter!(CLOSED, "reason" => close_reason(cause)).increment(1);
        if let (CloseCause::Refused(_) | CloseCause::Denied(_), Some(reason)) =
            (cause, cause.connack_reason())
        {
            counter!(REFUSED, "reason" => reason.name()).increment(1);
        }
    }
}

impl std::fmt::Debug for ShardCounters {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ShardCounters")
    }
}

/// Counts a record of a last connection that was dropped for lack of room.
pub(crate) fn record_dropped(kind: &'static str) {
    counter!(RECORDS_DROPPED, "kind" => kind).increment(1);
}

/// Returns the `reason` label for a close. The set of values is small, whatever terminals send.
fn close_reason(cause: CloseCause) -> &'static str {
    match cause {
        CloseCause::Disconnected => "disconnect",
        CloseCause::ConnectionLost => "connection-lost",
        CloseCause::ConnectTimeout => "connect-timeout",
        CloseCause::Refused(_) | CloseCause::Denied(_) => "refused",
        CloseCause::Peer(_) => "peer",
        CloseCause::KeepAliveTimeout => "keep-alive",
        CloseCause::CredentialExpired => "credential-expired",
        CloseCause::Unbound(_) => "unbound",
        CloseCause::ServerShuttingDown => "shutting-down",
        CloseCause::ServerUnavailable => "unavailable",
        CloseCause::TooSlow => "too-slow",
        CloseCause::UseAnotherServer => "use-another-server",
        CloseCause::ServerMoved => "server-moved",
    }
}
