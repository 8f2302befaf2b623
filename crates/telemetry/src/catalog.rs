//! The name, type, labels and description of every metric of every crate.
//!
//! This table is the source of the `# HELP` lines of `/metrics` and of `docs/reference/metrics.md`. To add a metric,
//! record it where the event happens, add it here, and run `make reference`. An end-to-end test compares the generated
//! page with a running server and with the code.

/// The Prometheus type of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A count that only grows.
    Counter,
    /// A value that goes up and down.
    Gauge,
    /// A distribution of durations.
    Histogram,
}

impl Kind {
    /// Returns the type's name in the Prometheus text format.
    pub fn name(self) -> &'static str {
        match self {
            Self::Counter => "counter",
            Self::Gauge => "gauge",
            Self::Histogram => "histogram",
        }
    }
}

/// The documentation of one metric.
#[derive(Debug)]
pub struct Metric {
    /// The name under which the metric is exported.
    pub name: &'static str,
    /// The metric's type.
    pub kind: Kind,
    /// The label names in backticks. A label with fixed values is followed by a colon and those values, and is separated
    /// from other labels by semicolons.
    pub labels: &'static str,
    /// What the metric measures, in full sentences on one line.
    pub description: &'static str,
}

impl Metric {
    /// Returns the text of the `# HELP` line.
    pub(super) fn help(&self) -> String {
        match self.labels {
            "" => self.description.to_owned(),
            labels => format!("{} Labels: {labels}.", self.description),
        }
    }
}

pub(super) fn all() -> impl Iterator<Item = &'static Metric> {
    SECTIONS.iter().flat_map(|(_, metrics)| *metrics)
}

const fn counter(name: &'static str, labels: &'static str, description: &'static str) -> Metric {
    Metric { name, kind: Kind::Counter, labels, description }
}

const fn gauge(name: &'static str, labels: &'static str, description: &'static str) -> Metric {
    Metric { name, kind: Kind::Gauge, labels, description }
}

const fn histogram(name: &'static str, labels: &'static str, description: &'static str) -> Metric {
    Metric { name, kind: Kind::Histogram, labels, description }
}

/// All metrics, under the headings of the reference page.
pub const SECTIONS: &[(&str, &[Metric])] = &[
    ("Node", NODE),
    ("Pushes", PUSHES),
    ("Apps", APPS),
    ("API", API),
    ("Cluster", CLUSTER),
    ("Raft and storage", RAFT),
    ("Receipts, events and webhooks", STREAMS),
    ("Wakes and inboxes", WAKES),
    ("MQTT connections", CONNECTIONS),
    ("MQTT messages", MESSAGES),
    ("Link from an edge to the leader", LINK),
    ("Process", PROCESS),
];

const NODE: &[Metric] = &[
    gauge(
        "carillon_build_info",
        "`version`, `commit`",
        "Always 1. The labels give the version of the program and its commit, which is empty if unknown.",
    ),
    gauge("carillon_ready", "", "1 while `/readyz` responds with 200, otherwise 0."),
    gauge(
        "carillon_health",
        "`code`, `app`, `name`",
        "The health of a background activity or outbound connection: 0 is healthy, 1 a warning, 2 a problem. `code` is \
         that of the finding in `carillon doctor`.",
    ),
    gauge(
        "carillon_setting_fingerprint",
        "`key`",
        "A hash of the value in effect, for each setting that should be equal on all nodes that use it.",
    ),
    gauge("carillon_level", "", "The cluster's level: the number that selects its formats and rules."),
    gauge(
        "carillon_certificate_expires_timestamp",
        "`listener`: `mqtt`, `api`, `link`, `http`; `file`",
        "When a certificate in use expires, in Unix seconds.",
    ),
    counter(
        "carillon_trace_spans_total",
        "`outcome`: `sent`, `failed`, `queue-full`",
        "OpenTelemetry spans. All but `sent` are lost. `failed` counts the spans of a request that failed for \
         good, and the spans that the collector rejected in a partial success.",
    ),
];

const PUSHES: &[Metric] = &[
    counter(
        "carillon_pushes_accepted_total",
        "",
        "New pushes that this node accepted as leader, without refused and repeated ones. The console's \
         history shows its rate.",
    ),
    histogram(
        "carillon_push_on_disk_seconds",
        "",
        "Time from accepting a push (its `accepted_at_ms`) until a quorum has it on disk. One sample for each \
         push in the log, even if it is then refused or recognised as a repeat.",
    ),
    histogram(
        "carillon_push_applied_seconds",
        "",
        "Time from accepting a push until the leader has applied it. One sample for each push in the log, \
         even if it is refused or recognised as a repeat.",
    ),
    histogram(
        "carillon_push_written_seconds",
        "",
        "Time from accepting a push until an edge has written its PUBLISH. One sample for each terminal, \
         exact to a millisecond. A scheduled or paced push is timed from the dispatch of each wave. The edge \
         uses its estimate of the leader's clock, so wrong system clocks do not matter, but up to the link's \
         delay is added.",
    ),
    histogram(
        "carillon_push_acknowledged_seconds",
        "",
        "Time from accepting a push until the leader learns of the acknowledgement. One sample for each \
         terminal, exact to a millisecond. A scheduled or paced push is timed from the dispatch of each wave. \
         Acknowledgements after 5 minutes or after a leader change are not timed.",
    ),
    gauge(
        "carillon_dispatch_position",
        "`position`: `accepted`, `dispatched`",
        "Leader only. The id of the last push that was accepted, and of the last that was dispatched.",
    ),
    gauge(
        "carillon_in_flight_pushes",
        "",
        "Leader only. Pushes that were handed to edges and still lack receipts.",
    ),
    gauge(
        "carillon_in_flight_deliveries",
        "",
        "Leader only. Deliveries that were handed to edges and still lack a receipt.",
    ),
    gauge(
        "carillon_leader_longest_turn_seconds",
        "`turn`: `steps`, `links`, `lanes`, `sessions`, `hints`, `question`, `commits`, `tick`",
        "The CPU time of the longest turn of the leader's task in the last one to two minutes, by what the turn \
         began with. Heartbeats, connections and deliveries wait during a turn. Turns below 1 ms count as 0.",
    ),
    gauge(
        "carillon_quiet_held_terminals",
        "",
        "Leader only. Connected terminals with pushes that are held until their quiet hours end.",
    ),
    counter(
        "carillon_effects_dropped_total",
        "",
        "Notifications from the state machine that were dropped because the leader's queue was full. The \
         leader then reads the stored pushes from its tables instead.",
    ),
    counter(
        "carillon_link_transient_dropped_total",
        "",
        "QoS 0 messages that the leader could not relay to an edge.",
    ),
    counter(
        "carillon_wills_refused_total",
        "",
        "Wills that the ACL rules refused when they were due. Every control node counts the same wills.",
    ),
];

const APPS: &[Metric] = &[
    counter(
        "carillon_app_pushes_total",
        "`app`",
        "Pushes accepted while this node was the leader. A terminal's PUBLISH that is owed to no terminal \
         does not count.",
    ),
    counter(
        "carillon_app_handed_over_total",
        "`app`",
        "Terminals that pushes have handed over to the fallback webhook.",
    ),
    counter(
        "carillon_app_outcomes_total",
        "`app`; `state`: `delivered`, `sent`, `expired`, `cancelled`, `collapsed`, `dropped`",
        "Deliveries, one for each push and terminal, that reached a state while this node was the leader.",
    ),
    gauge("carillon_app_bindings", "`app`", "Leader only. Connected terminals."),
    gauge("carillon_app_terminals", "`app`", "Leader only. Registered terminals."),
    gauge(
        "carillon_app_stored_bytes",
        "`app`",
        "Leader only. Bytes of stored pushes and retained messages, as the app's quota counts them.",
    ),
    gauge(
        "carillon_app_owed_pushes",
        "`app`",
        "Leader only. Released pushes that are pending for at least one terminal. Counted in the background.",
    ),
    gauge(
        "carillon_app_owed_deliveries",
        "`app`",
        "Leader only. Pending deliveries of released pushes, one for each push and terminal. Counted in the \
         background.",
    ),
    gauge(
        "carillon_owed_counted_timestamp",
        "",
        "Leader only. When the last finished count of pending pushes and deliveries began, in Unix seconds. \
         Counts are 5 s apart and use at most a twentieth of a core. With millions of pending pushes, a count \
         takes minutes.",
    ),
];

const API: &[Metric] = &[
    counter(
        "carillon_api_calls_total",
        "`method`, `code`",
        "gRPC calls that this node responded to, except for the periodic collection of history. `code` is the initial status of the response.",
    ),
    histogram(
        "carillon_api_call_seconds",
        "`method`",
        "Time from the start of a gRPC call until its response began.",
    ),
    counter("carillon_api_forwarded_total", "", "gRPC calls that were forwarded to another node."),
    counter(
        "carillon_api_unknown_outcomes_total",
        "",
        "gRPC calls that ended with an unknown outcome: the change may or may not have taken effect.",
    ),
];

const CLUSTER: &[Metric] = &[
    gauge(
        "carillon_edges",
        "`state`: `linked`, `awaited`",
        "Leader only. Edges that have not been declared dead. An `awaited` edge has no link to the leader at \
         the moment.",
    ),
    gauge(
        "carillon_member_reachable",
        "`member`",
        "Leader only. 1 if the control node responded to the leader's last probe, otherwise 0.",
    ),
    gauge(
        "carillon_member_lag_entries",
        "`member`",
        "Leader only. Replication lag: committed log entries that the control node is not known to have.",
    ),
    gauge(
        "carillon_member_clock_ahead_seconds",
        "`member`",
        "Leader only. How far the control node's clock is ahead of the majority's clocks, or of the leader's \
         clock if no majority agrees.",
    ),
    gauge(
        "carillon_member_voter",
        "`member`",
        "Leader only. 1 if the control node is a voter, 0 if it is a learner.",
    ),
    gauge(
        "carillon_held_releases",
        "",
        "Leader only. The pushes whose releases a restore or recovery holds until an operator decides.",
    ),
    counter(
        "carillon_backups_total",
        "`result`: `stored`, `failed`",
        "Attempts of this node to store a backup at `backup.url`.",
    ),
    gauge(
        "carillon_backup_overdue_seconds",
        "",
        "How long the next scheduled backup has been due, including the time that it takes. 0 unless the node leads.",
    ),
    gauge(
        "carillon_backup_last_timestamp_seconds",
        "",
        "Leader only. When the last backup was completed, whether scheduled or taken by `carillon backup`.",
    ),
    gauge("carillon_backup_size_bytes", "", "Leader only. The size of the last backup at `backup.url`."),
    gauge(
        "carillon_paused",
        "`what`: `outbound`, `delivery`",
        "Leader only. 1 while a restore or recovery has paused outbound traffic or delivery, otherwise 0.",
    ),
    gauge(
        "carillon_task_overdue_seconds",
        "`task`",
        "Leader only. How long the oldest item of a periodic task is overdue; 0 if none is.",
    ),
];

const RAFT: &[Metric] = &[
    gauge("carillon_raft_term", "", "The current Raft term."),
    gauge(
        "carillon_raft_is_leader",
        "",
        "1 while this node is the leader, is ready to serve, and gets responses from a quorum, otherwise 0.",
    ),
    gauge(
        "carillon_raft_index",
        "`position`: `last_log`, `committed`, `applied`, `snapshot`, `purged`",
        "Raft log indexes on this node.",
    ),
    counter("carillon_proposed_entries_total", "", "Log entries that this node proposed."),
    counter("carillon_proposed_commands_total", "", "Commands in the log entries that this node proposed."),
    histogram(
        "carillon_log_write_seconds",
        "",
        "Duration of one write to the Raft log, including its fsync.",
    ),
    histogram("carillon_apply_seconds", "", "Time to apply one batch of committed log entries."),
    gauge(
        "carillon_apply_longest_seconds",
        "",
        "The CPU time of the longest log entry in the one to two minutes before the last entry. Small entries \
         that were applied together with it are included. All apps wait while an entry is applied.",
    ),
    gauge("carillon_disk_free_bytes", "", "Free space on the file system of the data directory."),
    gauge(
        "carillon_replica_differs",
        "",
        "1 while this node's replica is known to have diverged from the others, otherwise 0.",
    ),
    counter(
        "carillon_replica_mended_total",
        "",
        "Times that this node's replica had diverged and was repaired by replacing its tables.",
    ),
    gauge(
        "carillon_clock_ahead_seconds",
        "",
        "How far this control node's clock is ahead of the majority's clocks; negative if it is behind.",
    ),
];

const STREAMS: &[Metric] = &[
    gauge("carillon_receipts_rows", "", "Records (deltas) stored in the receipt streams of all apps."),
    gauge("carillon_receipts_bytes", "", "Bytes stored in the receipt streams of all apps."),
    gauge("carillon_events_bytes", "", "Bytes stored in the event streams of all apps."),
    gauge(
        "carillon_webhook_lag_ms",
        "`app`",
        "Age in milliseconds of the oldest receipt that the webhook has not accepted yet; 0 on followers. \
         `app` is the app's number.",
    ),
    gauge(
        "carillon_webhook_failures",
        "`app`",
        "Consecutive failed requests to the webhook for receipts; 0 on followers. `app` is the app's number.",
    ),
    counter(
        "carillon_webhook_posts_total",
        "`app`; `outcome`: `taken`, `failed`, `gone`",
        "Requests to the webhook for receipts. `taken` is a 2xx response, and `gone` is 410. `app` is the \
         app's number.",
    ),
    counter(
        "carillon_webhook_skipped_total",
        "`app`",
        "Receipts that were skipped because they are too large for the webhook's receiver. `app` is the app's \
         number.",
    ),
    gauge(
        "carillon_events_webhook_lag_ms",
        "`app`",
        "Age in milliseconds of the oldest event that the webhook has not accepted yet; 0 on followers. `app` \
         is the app's number.",
    ),
    gauge(
        "carillon_events_webhook_failures",
        "`app`",
        "Consecutive failed requests to the webhook for events; 0 on followers. `app` is the app's number.",
    ),
    counter(
        "carillon_events_webhook_posts_total",
        "`app`; `outcome`: `taken`, `failed`, `gone`",
        "Requests to the webhook for events. `taken` is a 2xx response, and `gone` is 410. `app` is the app's \
         number.",
    ),
    counter(
        "carillon_events_webhook_skipped_total",
        "`app`",
        "Events that were skipped because they are too large for the webhook's receiver. `app` is the app's \
         number.",
    ),
    counter(
        "carillon_edge_events_dropped_total",
        "",
        "QoS 0 messages that were not stored as events, because a queue was full or a quota was reached.",
    ),
];

const WAKES: &[Metric] = &[
    gauge(
        "carillon_fallback_webhook_lag_ms",
        "`app`",
        "Age in milliseconds of the oldest item that the fallback webhook has not accepted yet; 0 on followers. \
         `app` is the app's number.",
    ),
    gauge(
        "carillon_fallback_webhook_failures",
        "`app`",
        "Consecutive failed requests to the fallback webhook; 0 on followers. `app` is the app's number.",
    ),
    counter(
        "carillon_fallback_webhook_posts_total",
        "`app`; `outcome`: `taken`, `failed`, `gone`",
        "Requests to the fallback webhook. `taken` is a 2xx response, and `gone` is 410. `app` is the app's number.",
    ),
    gauge(
        "carillon_fallback_paused",
        "`app`",
        "1 while the app's fallback is paused. The leader reports this and the next four for the apps that have \
         used `carillon fallback`. `app` is the app's number.",
    ),
    gauge(
        "carillon_fallback_budget_items",
        "`app`",
        "The items that the fallback budget allows in one period.",
    ),
    gauge("carillon_fallback_budget_used", "`app`", "The items of the fallback budget's current period."),
    gauge(
        "carillon_fallback_waiting",
        "`app`",
        "Fallback items that wait to be posted. Only the oldest 2,000 pushes or waves are counted, divided among the apps.",
    ),
    counter(
        "carillon_fallback_discarded_total",
        "`app`",
        "Items that `carillon fallback discard` has discarded.",
    ),
    counter(
        "carillon_wake_attempts_total",
        "`service`, `result`",
        "Attempts to wake a terminal through `webpush`, `fcm` or `apns`. The result is `accepted`, `retry`, \
         `unknown`, or the reason for which the terminal is unwakeable.",
    ),
    counter(
        "carillon_wake_node_attempts_total",
        "",
        "Attempts to wake a terminal that this node has begun, as the leader or for it.",
    ),
    counter(
        "carillon_wake_node_failures_total",
        "`node`; `reason`: `not-sent`, `lost`",
        "Wakes that the leader has taken back from a control node. `not-sent`: the node could not send the wake. \
         `lost`: it stopped responding, so the wake may arrive twice.",
    ),
    gauge("carillon_wakes_waiting", "`app`", "Wakes that the leader has still to send, by app number."),
    counter(
        "carillon_edge_inbox_requests_total",
        "`route`: `fetch`, `report`, `address`, `profile`, `preflight`, `other`; `status`",
        "HTTP requests to the inbox, by the status code of the response.",
    ),
];

const CONNECTIONS: &[Metric] = &[
    gauge("carillon_edge_connections", "", "Open MQTT connections."),
    gauge("carillon_edge_bindings", "", "Open MQTT connections whose CONNECT was accepted."),
    counter(
        "carillon_edge_turned_away_total",
        "`listener`: `tcp`, `tls`, `ws`, `wss`; `reason`: `connect-rate`, `handshakes`, `address-rate`, \
         `address-connections`, `full`, `proxy-header`, `tls`, `websocket`, `handshake-timeout`, `accept`",
        "Connections that were closed before CONNECT. The reason `accept` means that the system call failed, \
         usually for lack of file descriptors.",
    ),
    counter(
        "carillon_edge_tls_failures_total",
        "`listener`: `tls`, `wss`; `cause`: `not-tls`, `version`, `cipher-suite`, `group`, \
         `signature-algorithm`, `server-name`, `no-certificate`, `certificate-version`, `certificate-key`, \
         `certificate-algorithm`, `certificate-usage`, `certificate-dates`, `certificate-issuer`, \
         `certificate-signature`, `certificate-invalid`, `client-alert`, `closed`, `silent`, `protocol`, \
         `not-served`",
        "Failed TLS handshakes of terminals.",
    ),
    counter("carillon_edge_connects_total", "", "CONNECT packets that were accepted."),
    counter(
        "carillon_edge_connects_refused_total",
        "`reason`",
        "CONNECT packets that were refused, by the reason in the CONNACK.",
    ),
    counter(
        "carillon_edge_closed_total",
        "`reason`: `disconnect`, `connection-lost`, `connect-timeout`, `refused`, `peer`, `keep-alive`, \
         `credential-expired`, `unbound`, `shutting-down`, `unavailable`, `too-slow`, `use-another-server`, \
         `server-moved`",
        "MQTT connections that were closed.",
    ),
    counter(
        "carillon_edge_logins_total",
        "`step`; `outcome`: `allow`, `pass`, `deny`, `failed`, `busy`",
        "Results of login steps, which authenticate terminals.",
    ),
    counter(
        "carillon_edge_limited_total",
        "`limit`: `connections-per-app`, `publish-rate`, `publish-bytes-rate`, `output`, `packet-size`, \
         `large-packets`, `slow-packet`, `login-guesses`, `terminal-owner`",
        "Times that a rate limit or another limit was enforced.",
    ),
    counter(
        "carillon_connection_records_dropped_total",
        "`kind`: `connection`, `refusal`",
        "Records of a terminal's last connection or last refusal that an edge or the leader dropped.",
    ),
];

const MESSAGES: &[Metric] = &[
    counter("carillon_edge_deliveries_total", "`qos`", "PUBLISH packets written to terminals."),
    counter("carillon_edge_publishes_total", "`qos`", "PUBLISH packets received from terminals."),
    counter(
        "carillon_edge_publishes_denied_total",
        "`setting`: `disconnect`, `drop`",
        "PUBLISH packets and dropped wills for a topic that the terminal may not publish to. `setting` is the \
         reaction that the app has chosen.",
    ),
    counter(
        "carillon_edge_transient_dropped_total",
        "`reason`: `slow-reader`, `shard-full`, `hub-full`, `no-leader`, `taken-over`, `quiet-hours`, `refused`",
        "QoS 0 messages that this edge dropped.",
    ),
    counter("carillon_edge_retain_refused_total", "", "Retained QoS 0 messages that could not be stored."),
    counter("carillon_edge_receipts_total", "", "Delivery receipts that this edge queued for the leader."),
    counter(
        "carillon_edge_app_receipts_total",
        "`result`: `counted`, `ignored`",
        "Application receipts (displayed, opened) from terminals. A receipt is ignored if it is malformed, if \
         the terminal is not in the push's audience, or if the queue is full.",
    ),
    counter("carillon_edge_received_bytes_total", "", "Bytes received from terminals."),
    counter("carillon_edge_sent_bytes_total", "", "Bytes sent to terminals."),
    gauge(
        "carillon_edge_bridge_connected",
        "`bridge`",
        "1 while this edge runs the bridge and the bridge is subscribed on both sides, otherwise 0. The series ends when the bridge is removed.",
    ),
    counter(
        "carillon_edge_bridge_messages_total",
        "`bridge`; `outcome`: `inward`, `outward`, `refused`, `looped`",
        "Messages that a bridge forwarded or dropped. `carillon bridge list` shows all losses.",
    ),
];

const LINK: &[Metric] = &[
    gauge("carillon_edge_link_live", "", "1 while this edge has a working link to the leader, otherwise 0."),
    counter("carillon_edge_link_lost_total", "", "Times that this edge lost its link to the leader."),
    gauge(
        "carillon_edge_waiting",
        "`lane`: `publish`, `receipts`, `session`",
        "Commands of this edge that are waiting for the leader, by queue.",
    ),
    counter("carillon_edge_payload_fetches_total", "", "Payloads that this edge requested from the leader."),
    gauge("carillon_edge_payload_cache_bytes", "", "Bytes in this edge's payload cache."),
];

const PROCESS: &[Metric] = &[
    counter("process_cpu_seconds_total", "", "User and system CPU time of the process."),
    gauge("process_resident_memory_bytes", "", "Resident memory of the process."),
    gauge("process_virtual_memory_bytes", "", "Virtual address space that the process uses."),
    gauge("process_open_fds", "", "Open file descriptors, including sockets."),
    gauge("process_max_fds", "", "The limit on open file descriptors."),
    gauge("process_threads", "", "Threads of the process."),
    gauge("process_start_time_seconds", "", "When the process started, in Unix seconds."),
];
