//! Every setting there is, once: its key, what it means, and where it lives in [`Config`]. The defaults are
//! [`Config::default`]; the example file and the table in the docs are made from both.

use super::{
    Config,
    value::{Raw, Value},
};

/// One setting.
pub(super) struct Setting {
    /// `section.key`.
    pub key: &'static str,
    /// For the example file.
    pub doc: &'static str,
    pub set: fn(&mut Config, &Raw) -> Result<(), String>,
    pub get: fn(&Config) -> String,
}

macro_rules! settings {
    ($($section:ident.$field:ident: $doc:literal;)*) => {
        /// In the order of the example file.
        pub(super) static SETTINGS: &[Setting] = &[$(
            Setting {
                key: concat!(stringify!($section), ".", stringify!($field)),
                doc: $doc,
                set: |config, raw| {
                    config.$section.$field = Value::read(raw)?;
                    Ok(())
                },
                get: |config| config.$section.$field.print(),
            },
        )*];
    };
}

settings! {
    node.id: "Number of this node, from 1; never reused for another machine. Required, except with the certificate of `carillon certs edges`.";
    node.roles: "What it does: \"control\" keeps the log and the tables, \"edge\" serves MQTT terminals.";
    node.data_dir: "Where the log and the tables live. One node per directory.";

    cluster.name: "Told in logs and in `cluster status`.";
    cluster.seeds: "Link addresses (host:port) of control nodes, for edges to find the leader. A control node needs none.";
    cluster.control_api: "gRPC addresses of control nodes: where a node without the control role passes calls on to.";
    cluster.advertise_link: "Where other nodes reach link.address, host:port. Needed when that is 0.0.0.0.";
    cluster.advertise_api: "Where other nodes and clients reach api.address, host:port.";
    cluster.advertise_mqtt: "Where terminals are told to connect to, host:port: mqtt.address, or else the first of the other listeners.";
    cluster.advertise_tls: "Where terminals reach mqtt.tls_address, host:port. Needed behind a proxy or a mapped port.";
    cluster.advertise_ws: "Where terminals reach mqtt.ws_address, host:port. Needed behind a proxy or a mapped port.";
    cluster.advertise_wss: "Where terminals reach mqtt.wss_address, host:port. Needed behind a proxy or a mapped port.";

    link.address: "UDP: the link between edges and the leader, and Raft between control nodes (QUIC).";

    api.address: "gRPC.";
    api.tls_cert: "Certificate chain (PEM) that clients see. Empty: the node's own, tls.cert.";
    api.tls_key: "Its key (PEM).";

    console.enabled: "Serves the console, for browsers. It asks for a token, and can do what that may.";
    console.address: "An address of its own for the console, with HTTP/JSON and the certificates of the API, without gRPC. Empty: api.address.";

    mqtt.address: "MQTT 3.1, 3.1.1 and 5.0 over TCP. Credentials travel in clear: for trusted networks. Empty: off.";
    mqtt.tls_address: "MQTT over TLS, usually :8883. Empty: off.";
    mqtt.ws_address: "MQTT over WebSocket, path /mqtt, usually :8083; in clear, as over TCP. Empty: off.";
    mqtt.wss_address: "MQTT over WebSocket over TLS, path /mqtt, usually :8084. Empty: off.";
    mqtt.tls_cert: "Certificate chain (PEM) that terminals see. Empty: the node's own, tls.cert. SIGHUP reads all certificates again.";
    mqtt.tls_key: "Its key (PEM).";
    mqtt.tls_certs_by_name: "More certificates, each \"CERT.pem:KEY.pem\", for terminals that ask for one of their names (SNI).";
    mqtt.tls_client_ca: "Authorities (PEM) of the certificates that terminals show. Empty: they are asked for none.";
    mqtt.tls_client_auth: "With tls_client_ca: \"required\" refuses terminals without a certificate, \"optional\" those with a bad one.";
    mqtt.tls_client_allow_v1: "With tls_client_ca: also accept certificates of X.509 version 1, which `openssl x509 -req` makes without extensions.";
    mqtt.tls_client_identity: "\"none\": a client certificate lets nobody in by itself. \"common-name\": it does, as the terminal of that name in the app `default`.";
    mqtt.proxy_protocol: "Listeners behind a proxy that sends the PROXY protocol (v1 or v2): true, false, or some of [\"tcp\", \"tls\", \"ws\", \"wss\"].";
    mqtt.anonymous: "Let clients in without credentials. For trials only.";
    mqtt.anonymous_sys: "Let clients without credentials read $SYS topics.";
    mqtt.shards: "Threads that serve terminals. 0: one per core.";
    mqtt.connections_max: "Most connections at a time; more are closed at once. Fewer where the limit of open files (ulimit -Hn) has no room for them.";
    mqtt.connections_per_app: "Most connections of one app on this node. 0: any number.";
    mqtt.connections_per_address: "Most connections from one address (IPv6: /64 network). This machine's own have no such limit. 0: any number.";
    mqtt.connect_rate: "New connections per second and listener, after a burst of as many; more are closed before TLS. 0: any number.";
    mqtt.connect_rate_per_address: "The same from one address (IPv6: /64 network). This machine's own have no such limit. 0: any number.";
    mqtt.handshakes_max: "Connections per listener within PROXY header, TLS or WebSocket handshake; more are closed at once.";
    mqtt.connect_timeout: "How long a connection may take until its CONNECT is complete, handshakes included.";
    mqtt.keep_alive_max: "Longest keep alive; MQTT 5 terminals are told. 0s: any.";
    mqtt.packet_size_max: "Largest MQTT packet a terminal may send.";
    mqtt.publish_rate: "PUBLISH packets per second of one connection; beyond, it is read more slowly. 0: any number.";
    mqtt.publish_bytes_rate: "Bytes of these per second. 0B: any number.";
    mqtt.receive_max: "PUBLISH packets of QoS 1 and 2 a terminal may have under way.";
    mqtt.inflight_max: "Pushes on their way to one terminal and not acknowledged.";
    mqtt.strict_receive_maximum: "Disconnect an MQTT 5 terminal that exceeds the Receive Maximum (0x93). Otherwise it is read more slowly.";
    mqtt.ordered_qos0: "A QoS 0 message that is retained, or could overtake one with QoS 1 or 2, waits for a commit. Otherwise it is delivered at once, out of order.";
    mqtt.disconnect_on_full_output: "Disconnect a terminal whose output is full. Otherwise it stays while it reads.";
    mqtt.topic_alias_max: "Topic aliases of one connection, in each direction. 0: none.";
    mqtt.subscriptions_per_session: "Most subscriptions of one session, unless its app has a quota of them.";
    mqtt.session_expiry_max: "Longest time a session outlives its connection.";
    mqtt.retained_max: "Most retained messages of one app. The cluster begins with the leader's; then `carillon cluster settings` changes it.";
    mqtt.retained_bytes_max: "Most bytes of these; as above.";
    mqtt.response_information: "What MQTT 5 terminals that ask for response information are told: the start of their response topics. Empty: nothing.";
    mqtt.sys_interval: "How often $SYS topics are published. 0s: never.";

    drain.notice: "How long a node that is drained or stops goes on taking terminals after it turned unready: the time load balancers need to notice.";
    drain.stop_within: "After SIGTERM its terminals are gone within this time, the notice included. Let its supervisor wait 30s longer. 0s: all at once.";

    http.address: "/livez, /readyz and /metrics.";
    http.tls_cert: "Certificate chain (PEM). With it /metrics is served over TLS only; /livez and /readyz in clear too. Empty: no TLS.";
    http.tls_key: "Its key (PEM).";
    http.token_file: "A file of bearer tokens, one a line; /metrics needs one of them. SIGHUP reads it again. Empty: it needs none.";

    traces.endpoint: "A collector that takes OTLP over HTTP, like http://collector:4318. Empty: no traces.";
    traces.ca: "Authorities (PEM) of the collector, beside those of the system. Empty: none.";
    traces.sample: "The fraction of pushes without a traceparent that are traced, 0 to 1. Of the others their caller decides.";

    tls.ca: "Authority of the cluster (PEM); `carillon certs authority` makes one. Required for `carillon node`.";
    tls.cert: "Certificate of this node, with its id and roles; `carillon certs node` makes it. Required.";
    tls.key: "Its key. Required.";
    tls.watch: "Read all certificates again when their files change, without SIGHUP: for mounted secrets.";

    raft.heartbeat: "How often the leader tells that it lives.";
    raft.election_timeout_min: "A follower that hears nothing for a random time between these two stands for election.";
    raft.election_timeout_max: "See election_timeout_min. A silent leader is replaced after about this plus the random time.";
    raft.snapshot_every: "Log entries between snapshots.";
    raft.log_keep: "Log entries kept behind a snapshot, so that a slow follower needs no snapshot; fewer if the log outgrows the tables or the disk is tight.";

    push.ttl_default: "How long pushes stay deliverable that do not say. The cluster begins with the leader's; then `carillon cluster settings` changes it.";
    push.ttl_max: "The longest a push may ask for.";
    push.owed_per_terminal_max: "Most pushes kept for one terminal; more are settled as dropped(over-quota). As ttl_default, a setting of the cluster.";
    push.retention: "How long the status of a settled push is kept.";

    receipts.retention: "How long the deltas of receipt streams are kept, and events.";
    receipts.bytes_max: "Most bytes of each for one app; beyond, the oldest are removed.";

    webhook.ca: "Authorities (PEM) of receivers, beside those of the system. Empty: none.";
    webhook.allow_http: "Let webhooks be posted to without TLS, to other machines too.";
    webhook.allow_hosts: "The only hosts that webhooks may call, as HOST, HOST:PORT or *.DOMAIN. Empty or *: any.";
    webhook.timeout: "How long a receiver may take to answer.";
    webhook.retry_min: "Pause before a failed post is tried again; it doubles with every failure.";
    webhook.retry_max: "The longest pause.";
    webhook.split_failing: "Split a large post that keeps failing without a 413. False: every retry has the same body and webhook-id.";

    storage.disk_reserve: "With less free on the disk of node.data_dir, the node gives up the lead, or refuses new pushes.";
    storage.cache: "Memory for the terminal sets of recent broad pushes.";

    log.level: "error, warn, info (of openraft only warnings), debug, trace, or a filter like \"info,carillon::edge=debug\".";
    log.format: "text, or json for machines.";
}

/// The setting of this key.
pub(super) fn find(key: &str) -> Option<&'static Setting> {
    SETTINGS.iter().find(|setting| setting.key == key)
}

/// The section and the name of a key.
pub(super) fn split(key: &str) -> (&str, &str) {
    key.split_once('.').unwrap_or((key, ""))
}
