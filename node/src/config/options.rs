//! The list of all settings, each with its [`Scope`], its key, its description and its field in [`Config`].
//!
//! The defaults are in [`Config::default`]. The example file and `docs/reference/configuration.md` are generated from
//! both, so run `make reference` after a change.

use super::{
    Config, env,
    scope::{
        Scope,
        Users::{All, Control, Edges},
    },
    value::{Raw, Value},
};

/// One setting.
pub(super) struct Setting {
    /// `section.key`.
    pub key: &'static str,
    /// The description, for the example file and the reference.
    pub doc: &'static str,
    pub scope: Scope,
    pub kind: fn() -> &'static str,
    pub is_pem: fn() -> bool,
    pub set: fn(&mut Config, &Raw) -> Result<(), String>,
    pub get: fn(&Config) -> String,
    /// Like `set` and `get`, for values as the cluster stores them.
    pub set_shared: fn(&mut Config, &str) -> Result<(), String>,
    pub get_shared: fn(&Config) -> Result<String, String>,
}

macro_rules! settings {
    ($($scope:ident$(($users:ident))? $section:ident.$field:ident: $doc:literal;)*) => {
        /// In the order of the example file.
        pub(super) static SETTINGS: &[Setting] = &[$(
            Setting {
                key: concat!(stringify!($section), ".", stringify!($field)),
                doc: $doc,
                scope: Scope::$scope$(($users))?,
                kind: || kind_of(&Config::default().$section.$field),
                is_pem: || is_pem(&Config::default().$section.$field),
                set: |config, raw| {
                    config.$section.$field = Value::read(raw)?;
                    Ok(())
                },
                get: |config| config.$section.$field.print(),
                set_shared: |config, text| {
                    config.$section.$field = Value::from_shared(text)?;
                    Ok(())
                },
                get_shared: |config| config.$section.$field.to_shared(),
            },
        )*];
    };
}

settings! {
    Node node.id: "The id of this node, from 1. Never reuse it for another machine. Required, except with the certificate of `carillon certs edges`.";
    Node node.roles: "The roles of this node: \"control\" stores the Raft log and the tables, and \"edge\" serves MQTT terminals.";
    Node node.data_dir: "The directory for the Raft log and the tables. Each node needs its own. Only the control role stores data.";

    Alike(All) cluster.name: "The name of the cluster in exported traces. `carillon doctor` reports nodes whose names differ.";
    Node cluster.seeds: "The link addresses (host:port) of control nodes, at which an edge looks for the leader. A control node needs none.";
    Node cluster.control_api: "The API addresses of control nodes, to which a node without the control role forwards API calls.";
    Node cluster.advertise_link: "The address (host:port) at which other nodes reach link.address. Required if that listens on 0.0.0.0.";
    Node cluster.advertise_api: "The address (host:port) at which other nodes and clients reach api.address. Required if that listens on 0.0.0.0.";
    Node cluster.advertise_mqtt: "The address (host:port) that terminals are given for mqtt.address or, if that is disabled, for the first enabled MQTT listener. Required if that listens on 0.0.0.0.";
    Node cluster.advertise_tls: "The address (host:port) at which terminals reach mqtt.tls_address. Needed behind a proxy or a mapped port.";
    Node cluster.advertise_ws: "The address (host:port) at which terminals reach mqtt.ws_address, or the public URL of a TLS proxy in front of it, like `wss://push.example.org`. Needed behind a proxy or a mapped port.";
    Node cluster.advertise_wss: "The address (host:port) at which terminals reach mqtt.wss_address, or the `wss://` URL of a TLS proxy in front of it. Needed behind a proxy or a mapped port.";
    Node cluster.share_settings: "Offer the cluster settings in this node's configuration to other nodes, and use those that they offer. If false, this node uses only its own values and those of `carillon cluster settings`.";
    Node cluster.hold_level: "Keep the cluster at its current level, so that all nodes can run a new version and still be rolled back. One control node suffices. Set the variable CARILLON_HOLD_LEVEL=true instead of this key: versions before 0.4.0 ignore that variable, but refuse the key.";

    Node link.address: "The UDP listen address for QUIC between nodes: the links from edges to the leader, and Raft between control nodes.";

    Node api.address: "The listen address of the API, for gRPC and HTTP/JSON.";
    Private(All) api.tls_cert: "The certificate chain (PEM) that the API presents to clients. If empty, tls.cert is used.";
    Private(All) api.tls_key: "The private key (PEM) of api.tls_cert.";
    Node api.unavailable_until_added: "Until this node belongs to a cluster, respond with NODE_NOT_READY (503), so that clients try another node. If false, a control node responds with CLUSTER_NOT_INITIALISED (400), which clients do not retry, and an edge forwards calls before its first link.";
    Alike(All) api.merge_pushes: "Send concurrent Push calls of one token to the leader as one PushBatch. If false, each is sent alone, and the leader's metrics count it as a call of Push.";

    Alike(All) console.enabled: "Serve the web console. It asks for an API token, and has the permissions of that token.";
    Node console.address: "A separate listen address for the console. It serves HTTP/JSON with the API's certificates, but no gRPC. If empty, the console is served at api.address.";

    Node mqtt.address: "The listen address for MQTT 3.1, 3.1.1 and 5.0 over TCP. Credentials are not encrypted, so use it only in trusted networks. Empty disables the listener.";
    Node mqtt.tls_address: "The listen address for MQTT over TLS, usually :8883. Empty disables the listener.";
    Node mqtt.ws_address: "The listen address for MQTT over WebSocket without TLS, at the path /mqtt, usually :8083. Empty disables the listener.";
    Node mqtt.wss_address: "The listen address for MQTT over WebSocket with TLS, at the path /mqtt, usually :8084. Empty disables the listener.";
    Private(Edges) mqtt.tls_cert: "The certificate chain (PEM) presented to terminals. It may be X.509 version 1. If empty, tls.cert is used. SIGHUP reloads all certificates.";
    Private(Edges) mqtt.tls_key: "The private key (PEM) of mqtt.tls_cert.";
    Private(Edges) mqtt.tls_certs_by_name: "Further certificates, each as \"CERT.pem:KEY.pem\", chosen by the server name that a terminal asks for (SNI). mqtt.tls_cert still serves its own names and unknown ones. A port in the server name is ignored.";
    Cluster(Edges) mqtt.tls_client_ca: "The CAs (PEM) that verify the client certificates of terminals. If empty, no client certificate is requested.";
    Cluster(Edges) mqtt.tls_client_auth: "With mqtt.tls_client_ca: \"required\" refuses terminals without a valid certificate, and \"optional\" refuses only those that present an invalid one.";
    Cluster(Edges) mqtt.tls_client_allow_v1: "With mqtt.tls_client_ca: also accept X.509 version 1 certificates, which `openssl x509 -req` creates without extensions. Issuer, signature, dates and key strength are checked as for version 3.";
    Cluster(Edges) mqtt.tls_client_identity: "With \"common-name\", a client certificate authenticates the terminal of that name in the app `default`. With \"none\", a certificate alone authenticates nobody.";
    Node mqtt.proxy_protocol: "The listeners that expect a PROXY protocol header (v1 or v2): true, false, or some of [\"tcp\", \"tls\", \"ws\", \"wss\"]. Health checks (v2 LOCAL, v1 UNKNOWN) count under the proxy's address.";
    Alike(Edges) mqtt.trusted_proxies: "The addresses or networks of HTTP proxies whose X-Forwarded-For header gives the address of a terminal, for WebSocket and the inbox. Each must append its client's address to that header.";
    Alike(Edges) mqtt.proxy_ping: "The interval of WebSocket pings on connections through a trusted proxy or an advertised TLS proxy, so that the proxy does not close them as idle. 0s disables the pings.";
    Alike(Edges) mqtt.anonymous: "Accept clients without credentials. Use this only for trials.";
    Alike(Edges) mqtt.anonymous_sys: "Let clients without credentials read $SYS topics.";
    Node mqtt.shards: "The number of threads that serve terminals. 0 means one per core.";
    Node mqtt.connections_max: "The maximum number of connections to this node; further ones are closed immediately. The effective maximum is lower if the limit of open files (ulimit -Hn) is too low.";
    Cluster(Edges) mqtt.connections_per_app: "The maximum number of connections of one app to this node. 0 means no limit.";
    Cluster(Edges) mqtt.connections_per_address: "The maximum number of connections from one IP address, or one IPv6 /64 network. This machine's own addresses are exempt. 0 means no limit.";
    Node mqtt.connect_rate: "The rate limit on new connections per second and listener, with a burst of the same size. Further connections are closed before the TLS handshake. 0 means no limit.";
    Cluster(Edges) mqtt.connect_rate_per_address: "Like mqtt.connect_rate, for one IP address or one IPv6 /64 network. This machine's own addresses are exempt. 0 means no limit.";
    Node mqtt.handshakes_max: "The maximum number of connections per listener that are in the PROXY, TLS or WebSocket handshake. Further ones are closed immediately.";
    Cluster(Edges) mqtt.connect_timeout: "The time that a new connection has to complete its handshakes and send CONNECT.";
    Cluster(Edges) mqtt.keep_alive_max: "The maximum Keep Alive. MQTT 5 terminals are informed of it. 0s means no limit.";
    Cluster(Edges) mqtt.packet_size_max: "The maximum size of an MQTT packet that a terminal may send, up to 16MB. More than the default applies only to PUBLISH, and needs cluster level 9.";
    Cluster(Edges) mqtt.publish_rate: "The rate limit on PUBLISH packets per second and connection. A connection that exceeds it is read more slowly. 0 means no limit.";
    Cluster(Edges) mqtt.publish_bytes_rate: "The rate limit on the bytes of PUBLISH packets per second and connection. 0B means no limit.";
    Cluster(Edges) mqtt.receive_max: "The Receive Maximum: how many unacknowledged PUBLISH packets with QoS 1 and 2 a terminal may have in flight.";
    Cluster(Edges) mqtt.inflight_max: "The maximum number of unacknowledged pushes in flight to one terminal. Unless this is lowered, a prompt member of a shared subscription may have 256 with QoS 1.";
    Cluster(Edges) mqtt.strict_receive_maximum: "Disconnect an MQTT 5 terminal that exceeds the Receive Maximum, with reason code 0x93. If false, its connection is read more slowly.";
    Cluster(Edges) mqtt.ordered_qos0: "Keep QoS 0 messages in order: one that is retained, or could overtake a message with QoS 1 or 2, waits for a commit. If false, it is delivered immediately, possibly out of order.";
    Cluster(Edges) mqtt.copy_per_subscription: "Send an MQTT 5 terminal one copy of a message for each matching Subscription Identifier, as Node-RED needs. If false, one copy carries all identifiers.";
    Cluster(Edges) mqtt.fixed_share_window: "Give a member of a shared subscription at most 32 messages whose receipts are not committed. That is slower, but fewer are delivered again after its edge is lost.";
    Cluster(Edges) mqtt.disconnect_on_full_output: "Disconnect a terminal whose output buffer is full. If false, the terminal stays connected as long as it keeps reading.";
    Cluster(Edges) mqtt.topic_alias_max: "The maximum number of topic aliases per connection, in each direction. 0 disables topic aliases.";
    Cluster(Edges) mqtt.subscriptions_per_session: "The maximum number of subscriptions per session, unless the app has its own quota.";
    Cluster(Edges) mqtt.session_expiry_max: "The longest time that a session is kept after its connection ends.";
    Initial mqtt.retained_max: "The maximum number of retained messages per app. The leader's value only initialises a cluster setting; change that with `carillon cluster settings`.";
    Initial mqtt.retained_bytes_max: "The maximum total size of the retained messages of one app. The leader's value only initialises a cluster setting; change that with `carillon cluster settings`.";
    Cluster(Edges) mqtt.response_information: "The Response Information for MQTT 5 terminals that request it: the prefix of their response topics. If empty, none is sent.";
    Cluster(Edges) mqtt.sys_interval: "The interval at which $SYS topics are published. 0s disables them.";

    Alike(Edges) drain.notice: "How long a draining or stopping node still accepts terminals after it reports that it is not ready. Set it to the time that your load balancers need to notice.";
    Alike(Edges) drain.stop_within: "The time after SIGTERM within which all terminals are disconnected. It includes drain.notice, which takes at most half of it. If the other edges are too slow, terminals are disconnected evenly over the remaining time. Let the supervisor wait 30s longer. 0s disconnects all terminals at once.";

    Node http.address: "The listen address for /livez, /readyz and /metrics.";
    Node http.tls_cert: "A certificate chain (PEM). If set, /metrics is served only over TLS, and /livez and /readyz both with and without TLS.";
    Node http.tls_key: "The private key (PEM) of http.tls_cert.";
    Private(All) http.token_file: "A file of bearer tokens, one of which /metrics then requires, with or without http.tls_cert. Each line is a token of at least 16 characters; these are not API tokens. SIGHUP and tls.watch reload the file; unusable files leave the current tokens and certificate in use. If empty, /metrics needs no token.";

    Cluster(Control) health.backup_age_max: "The leader warns when the last completed backup is older than this. 0s disables the warning, as in `carillon dev`.";
    Cluster(Control) health.token_notice: "The leader warns this long before an API token expires. A token that lives no longer than this is reported in its last quarter, or never if it lives less than a day. 0s disables the warning, and the problem about an expired token that is still presented.";
    Cluster(Control) health.lost_edge_retention: "How long the leader warns about an edge that died and has not returned. Shorten it if replaced edges get new ids. 0s disables the warning.";
    Alike(All) health.probes: "Test seeds, idle login hooks, key sets, the trace collector and backup.url. If false, only their use reveals a failure.";

    Private(All) traces.endpoint: "The URL of an OpenTelemetry collector that accepts OTLP over HTTP, like `http://collector:4318`. /v1/traces is appended unless the URL has a path. After 429, 502, 503 or 504 a post is retried five times, respecting Retry-After. Empty disables tracing.";
    Private(All) traces.ca: "CAs (PEM) to trust for the collector, in addition to those of the system.";
    Alike(All) traces.sample: "The fraction of pushes without a traceparent that are traced, from 0 to 1. For a push with a traceparent, the caller's sampling decision applies.";

    Node tls.ca: "The CA certificate of the cluster (PEM), as `carillon certs authority` creates it. Required for `carillon node`.";
    Node tls.cert: "The certificate of this node (PEM), which states its id and roles, as `carillon certs node` creates it. Required.";
    Node tls.key: "The private key (PEM) of tls.cert. Required.";
    Node tls.watch: "Reload all certificates when their files change, without SIGHUP, as mounted secrets need. The files are checked every 2 seconds.";
    Node tls.renew: "Renew this node's certificate automatically, and on an edge follow the addresses of the control nodes. `carillon setup` and `carillon join` turn this on. tls.ca, tls.cert and tls.key must be ca.pem, node.pem and node.key in one directory that the node can write.";
    Alike(All) tls.lifetime: "With tls.renew: the lifetime of the node certificates that this node issues, from 10s to 730d. A node renews its certificate after a third of its lifetime, or of this time if that is shorter.";

    Cluster(Control) acme.domains: "The DNS names for which the cluster obtains and renews a public certificate, for MQTT, WebSocket and the inbox. Setting them accepts the CA's terms of service. Port 80 of each name must lead to the edges. Empty disables ACME.";
    Cluster(Control) acme.directory: "The URL of the ACME directory of the CA.";
    Cluster(Control) acme.contact: "An email address at which the CA may contact you.";
    Cluster(Control) acme.ca: "CAs (PEM) to trust for acme.directory, in addition to those of the system.";
    Cluster(Edges) acme.port: "The port on which edges serve the CA's challenges while acme.domains is set, on the IP address of their MQTT listener. A PROXY protocol header is optional. 0 disables the listener.";
    Cluster(Control) acme.advertise: "Give terminals the first of acme.domains in credentials and redirects. If false, they are given the hosts of the edges, as terminals need that trust only the cluster's CA.";

    Alike(Control) raft.heartbeat: "The interval between the leader's heartbeats.";
    Alike(Control) raft.election_timeout_min: "The lower bound of the election timeout. A follower that hears no leader for a random time between the two bounds starts an election.";
    Alike(Control) raft.election_timeout_max: "The upper bound of the election timeout. A silent leader is replaced after about this time plus the random election timeout.";
    Alike(Control) raft.snapshot_every: "The number of log entries between snapshots.";
    Alike(Control) raft.log_keep: "The number of log entries kept behind a snapshot, so that a slow follower can catch up without one. Fewer are kept if the log grows larger than the tables or disk space is low.";
    Alike(Control) raft.compress_batches: "Whether the leader compresses pushes in the log that one token has sent together: in a batch, a stream or concurrent calls. That saves CPU, but the size of the traffic between control nodes then shows how alike those pushes are.";

    Initial push.ttl_default: "The time to live of a push that does not specify one. The leader's value only initialises a cluster setting; change that with `carillon cluster settings`.";
    Cluster(Control) push.ttl_max: "The longest time to live that a push may request.";
    Initial push.owed_per_terminal_max: "The maximum number of pushes queued for one terminal; further pushes are dropped as over-quota. The leader's value only initialises a cluster setting; change that with `carillon cluster settings`.";
    Cluster(Control) push.retention: "How long the status of a push is kept after no terminal is pending.";
    Cluster(Control) push.publish_retention: "How long a message or will that a terminal or bridge has published is kept, with its status, after no terminal is pending. If empty, and for messages from before level 8, push.retention applies.";

    Cluster(Control) receipts.retention: "How long receipts and events are kept for their streams.";
    Cluster(Control) receipts.bytes_max: "The maximum size of the stored receipts of one app, and separately of its events. Beyond it, the oldest are removed.";

    Cluster(Control) webhook.ca: "CAs (PEM) to trust for webhook receivers, in addition to those of the system.";
    Cluster(Control) webhook.allow_http: "Allow webhook URLs without TLS even if the receiver is on another machine.";
    Cluster(Control) webhook.allow_hosts: "The only hosts that webhooks may call, each as HOST, HOST:PORT or *.DOMAIN. An empty list or * allows any host.";
    Cluster(Control) webhook.timeout: "How long a receiver may take to respond.";
    Cluster(Control) webhook.retry_min: "The delay before the first retry of a failed post. It doubles with every failure.";
    Cluster(Control) webhook.retry_max: "The longest delay between retries.";
    Cluster(Control) webhook.split_failing: "Split a large post that keeps failing, even if the receiver does not respond with 413. If false, every retry has the same body and webhook-id.";

    Cluster(Control) wake.allow_networks: "Private or loopback networks, like 10.1.0.0/16, that Web Push endpoints may lead to, as your own UnifiedPush server needs. Terminals choose their endpoints, so list as little as possible.";
    Cluster(Control) wake.ca: "CAs (PEM) to trust for push services, in addition to those of the system.";
    Private(Control) wake.key_file: "A file with the key that encrypts the keys of push services in the log, the tables and backups. All control nodes need the same. If empty, they are stored unencrypted.";
    Alike(Control) wake.leader_only: "Whether this node sends all wakes itself while it leads, and none otherwise. Set it on every control node to keep wakes on the leader.";
    Alike(Control) wake.collapse_visible: "Give notifications a collapse key at FCM, and every Web Push wake a Topic, as 0.3.0 did. FCM throttles such messages.";
    Cluster(Control) wake.fcm_url: "For tests: the https URL of a server that stands in for FCM, with its OAuth endpoint at /token. If empty, Google is called.";
    Cluster(Control) wake.apns_url: "For tests: the https URL of a server that stands in for APNs. If empty, Apple is called.";

    Cluster(All) egress.proxy: "The HTTP proxy for all outbound HTTP, as http://HOST:PORT. Nodes send it CONNECT requests. If empty, nodes connect directly; variables such as HTTP_PROXY are not read.";
    Cluster(All) egress.no_proxy: "The hosts that nodes call without egress.proxy, each as HOST, *.DOMAIN or a network like 10.0.0.0/8. Loopback hosts are called directly, unless the proxy is on loopback too.";
    Cluster(All) egress.proxy_resolves: "The hosts of Web Push endpoints that egress.proxy may resolve, each as HOST or *.DOMAIN. Nodes cannot check their addresses, so list only push services that you trust. For other endpoints the node resolves the name, and gives the proxy the checked address.";
    Private(All) egress.credentials_file: "A file with the line USER:PASSWORD, for Basic authentication at egress.proxy. SIGHUP and tls.watch reload it.";

    Node storage.disk_reserve: "The free space to keep on the disk of node.data_dir. With less, the node transfers leadership or, if it cannot, refuses new pushes.";
    Node storage.cache: "The memory for caching the terminal sets of recent pushes to large audiences.";

    Cluster(Control) backup.url: "Where the leader stores backups: s3://BUCKET/PREFIX, or file:///DIRECTORY for a directory that exists on every control node. Empty disables scheduled backups.";
    Cluster(Control) backup.recipients: "The public keys (age1…) to which scheduled backups are encrypted, as `carillon backup key` prints them. Required with backup.url.";
    Cluster(Control) backup.every: "The interval between scheduled backups. With 0s, only `carillon backup now` stores one.";
    Cluster(Control) backup.keep: "How many of this cluster's verified backups are kept at backup.url. 0 keeps all.";
    Cluster(Control) backup.s3_endpoint: "The URL of the S3 server, without the bucket. If empty, the variable AWS_ENDPOINT_URL applies, or else AWS is called.";
    Cluster(Control) backup.s3_region: "The region of the bucket. If empty, the variable AWS_REGION applies, or else us-east-1.";
    Cluster(Control) backup.s3_ca: "CAs (PEM) to trust for the S3 server, in addition to those of the system.";
    Cluster(Control) backup.s3_checksums: "Send a SHA-256 checksum with every upload, which a bucket with Object Lock requires. Some S3 servers refuse it.";
    Private(Control) backup.s3_credentials_file: "A file with the lines AWS_ACCESS_KEY_ID=… and AWS_SECRET_ACCESS_KEY=…, or with the profile [default] as in ~/.aws/credentials. It is read for every backup. If empty, the variables of those names apply.";
    Alike(Control) backup.s3_instance_credentials: "Without an access key, ask the metadata service of the cloud or the container platform for credentials.";

    Node log.level: "The log level: error, warn, info, debug, trace, or a filter like \"info,carillon::edge=debug\". At info, openraft logs only errors. `carillon log-level` changes the level temporarily.";
    Node log.format: "The format of log lines: text, or json for one object per line.";
}

/// The settings whose files a running node reads again on SIGHUP, or when `tls.watch` sees them change.
const RELOADED_FILES: [&str; 13] = [
    "api.tls_cert",
    "api.tls_key",
    "egress.credentials_file",
    "http.tls_cert",
    "http.tls_key",
    "http.token_file",
    "mqtt.tls_cert",
    "mqtt.tls_certs_by_name",
    "mqtt.tls_client_ca",
    "mqtt.tls_key",
    "tls.ca",
    "tls.cert",
    "tls.key",
];

/// One setting, as the configuration reference lists it.
#[derive(Debug)]
pub struct SettingInfo {
    /// `section.key`.
    pub key: &'static str,
    /// Whether the setting is the cluster's or the node's.
    pub scope: Scope,
    /// The name of its type, such as `duration`.
    pub kind: &'static str,
    /// Whether a node names a file of CA certificates, and the cluster stores its content.
    pub is_pem: bool,
    /// The default value, as TOML.
    pub default: String,
    /// The environment variable that overrides the file.
    pub variable: String,
    /// What the setting does.
    pub description: &'static str,
    /// Whether a running node reloads the file that the setting names.
    pub reloads: bool,
}

/// Returns all settings, in the order of the example file.
pub fn settings() -> Vec<SettingInfo> {
    let defaults = Config::default();
    let info = |setting: &Setting| SettingInfo {
        key: setting.key,
        scope: setting.scope,
        kind: (setting.kind)(),
        is_pem: (setting.is_pem)(),
        default: (setting.get)(&defaults),
        variable: env::variable(setting.key),
        description: setting.doc,
        reloads: RELOADED_FILES.contains(&setting.key),
    };
    SETTINGS.iter().map(info).collect()
}

fn kind_of<T: Value>(_: &T) -> &'static str {
    T::KIND
}

fn is_pem<T: Value>(_: &T) -> bool {
    T::IS_PEM
}

/// The setting of this key.
pub(super) fn find(key: &str) -> Option<&'static Setting> {
    SETTINGS.iter().find(|setting| setting.key == key)
}

/// The section and the name of a key.
pub(super) fn split(key: &str) -> (&str, &str) {
    key.split_once('.').unwrap_or((key, ""))
}
