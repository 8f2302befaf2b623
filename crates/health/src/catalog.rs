//! Every kind of activity that reports its health. docs/operate/troubleshooting.md lists the codes.

/// A threshold that is never reached.
const NEVER: u64 = u64::MAX;

/// How the failures of one kind are judged and explained.
#[derive(Debug)]
pub(crate) struct Rules {
    /// The finding's code and the metric's label. A released code never changes.
    pub(crate) code: &'static str,
    /// Begins the finding. `{name}` stands for the subject's name.
    pub(crate) subject: &'static str,
    /// How long the subject must have failed, without a success, to be a warning.
    pub(crate) warning_s: u64,
    /// The same for a problem.
    pub(crate) problem_s: u64,
    /// What to do. `{app}` and `{name}` stand for those of the subject.
    pub(crate) advice: &'static str,
}

macro_rules! kinds {
    ($($(#[$doc:meta])+ $kind:ident { $($rules:tt)* })*) => {
        /// A kind of background activity or outbound connection.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Kind {
            $($(#[$doc])+ $kind,)*
        }

        impl Kind {
            /// Every kind.
            pub const ALL: &[Self] = &[$(Self::$kind,)*];

            /// The code of its findings.
            pub fn code(self) -> &'static str {
                self.rules().code
            }

            /// What to do about a failure, with `{app}` and `{name}` not filled in.
            pub fn advice(self) -> &'static str {
                self.rules().advice
            }

            pub(crate) fn rules(self) -> Rules {
                match self {
                    $(Self::$kind => Rules { $($rules)* },)*
                }
            }
        }
    };
}

kinds! {
    /// A task or thread that runs as long as the node.
    Task {
        code: "task",
        subject: "the background task {name}",
        warning_s: 30,
        problem_s: 120,
        advice: "check the node's disk, CPU and log; if they do not explain this, save `carillon doctor --bundle FILE` for a bug report and restart the node",
    }
    /// The automatic renewal of this node's certificate.
    Renewal {
        code: "renewal",
        subject: "the renewal of the node certificate",
        warning_s: 120,
        problem_s: 86_400,
        advice: "check that the node can write the directory of tls.cert, and reaches the API of a control node that has an issuer",
    }
    /// The intermediate CA with which a control node signs certificates.
    Issuer {
        code: "issuer",
        subject: "the certificate issuer",
        warning_s: 0,
        problem_s: NEVER,
        advice: "sign the node's issuer.csr with `carillon certs issuer` (docs/security/tls.md); until then, joins and renewals depend on other control nodes",
    }
    /// The leader's orders of the public certificate, and whether it reaches the CA.
    Acme {
        code: "acme",
        subject: "the public certificate",
        warning_s: 0,
        problem_s: NEVER,
        advice: "check that the leader reaches acme.directory, and that port 80 of each name in acme.domains leads to the edges; the last certificate stays in use, and `carillon cluster certificate --renew` retries at once",
    }
    /// An edge's listener for the challenges of the CA.
    AcmePort {
        code: "acme-port",
        subject: "the listener for ACME challenges",
        warning_s: 0,
        problem_s: NEVER,
        advice: "free the port, give the node CAP_NET_BIND_SERVICE, or forward port 80 to another acme.port; set acme.port = 0 on an edge that the CA never calls",
    }
    /// An edge's updates of the addresses of the control nodes.
    ControlAddresses {
        code: "control-addresses",
        subject: "the update of the control nodes' addresses",
        warning_s: 120,
        problem_s: NEVER,
        advice: "check that the edge reaches the leader's API over TCP; if all control nodes have moved, set cluster.control_api and restart the edge",
    }
    /// A control node that has joined and that the leader has yet to add, named by its id.
    Join {
        code: "join",
        subject: "the join of node {name}",
        warning_s: 120,
        problem_s: NEVER,
        advice: "start the node, and open its API port (TCP) and link port (UDP) to the other nodes; to give the join up, run `carillon cluster remove {name}`",
    }
    /// The leader's promotion of joined learners.
    Promotion {
        code: "promotion",
        subject: "the promotion of joined nodes",
        warning_s: 60,
        problem_s: NEVER,
        advice: "check the learners with `carillon cluster status`, or promote them with `carillon cluster promote`",
    }
    /// A bridge to another broker.
    Bridge {
        code: "bridge",
        subject: "the bridge {name}",
        warning_s: 5,
        problem_s: 60,
        advice: "check the other broker, and the address and login that `carillon bridge list` shows; if the bridge is obsolete, run `carillon bridge remove {name}`",
    }
    /// What a bridge has lost within the last day.
    BridgeLoss {
        code: "bridge-loss",
        subject: "the bridge {name}",
        warning_s: 0,
        problem_s: NEVER,
        advice: "`carillon bridge list` gives the remedy for each kind of loss; this finding ends a day after the last loss",
    }
    /// The pushes that were dropped for a terminal or share within the last hour, because its backlog was full.
    BacklogDrops {
        code: "backlog-drops",
        subject: "the backlog of {name}",
        warning_s: 0,
        problem_s: NEVER,
        advice: "start the consumer or make it faster; `carillon app update {app} --when-full wait` slows publishers instead of dropping their messages; this finding ends an hour after the last drop",
    }
    /// A terminal or share for which publishers are slowed or refused.
    BacklogFull {
        code: "backlog-full",
        subject: "the backlog of {name}",
        warning_s: 60,
        problem_s: NEVER,
        advice: "start the consumer, make it faster or add members to its share; if it is obsolete, end its session by connecting once with Clean Start",
    }
    /// An app's webhook for receipts.
    ReceiptWebhook {
        code: "receipt-webhook",
        subject: "the receipt webhook",
        warning_s: 0,
        problem_s: 300,
        advice: "repair the receiver; `carillon webhook set --app {app} URL` then retries at once, and `carillon webhook remove --app {app}` gives up",
    }
    /// An app's webhook for events.
    EventWebhook {
        code: "event-webhook",
        subject: "the event webhook",
        warning_s: 0,
        problem_s: 300,
        advice: "repair the receiver; `carillon webhook set --events --app {app} URL` then retries at once, and `carillon webhook remove --events --app {app}` gives up",
    }
    /// An app's webhook for fallbacks.
    FallbackWebhook {
        code: "fallback-webhook",
        subject: "the fallback webhook",
        warning_s: 0,
        problem_s: 300,
        advice: "repair the receiver; `carillon webhook set --fallback --app {app} URL` then retries at once, and `carillon webhook remove --fallback --app {app}` gives up",
    }
    /// An app's fallback items that wait because its budget is used up.
    FallbackBudget {
        code: "fallback-budget",
        subject: "the fallback budget",
        warning_s: 0,
        problem_s: NEVER,
        advice: "the items are posted in the next periods; raise the budget with `carillon fallback set --app {app}`, or drop them with `carillon fallback discard --app {app}`",
    }
    /// An app's fallback that an operator has paused.
    FallbackPaused {
        code: "fallback-paused",
        subject: "the fallback",
        warning_s: 0,
        problem_s: NEVER,
        advice: "`carillon fallback resume --app {app}` posts the items that are still needed; run `carillon fallback discard --app {app}` first to drop them",
    }
    /// An app's fallbacks that a restore or a loss of data has held.
    FallbackHeld {
        code: "fallback-held",
        subject: "the fallback",
        warning_s: 0,
        problem_s: NEVER,
        advice: "list them with `carillon fallback show --app {app}`, then run `carillon fallback send-held` or `carillon fallback discard-held`",
    }
    /// An app's account at a push service.
    WakeService {
        code: "wake-service",
        subject: "the push service {name}",
        warning_s: 0,
        problem_s: NEVER,
        advice: "check the account and outbound access, and try `carillon wake test --app {app} TERMINAL`",
    }
    /// The recent wakes of such an account whose endpoints are in a network that is not allowed.
    WakeForbidden {
        code: "wake-forbidden",
        subject: "the push service {name}",
        warning_s: 0,
        problem_s: NEVER,
        advice: "if the push server is yours, add its address with `carillon cluster settings --wake-allow-networks LIST`; until then, its terminals are not woken and go to the fallback; this finding ends an hour after the last such wake",
    }
    /// The stored key of such an account.
    WakeKey {
        code: "wake-key",
        subject: "the key for {name}",
        warning_s: 0,
        problem_s: 0,
        advice: "copy the file with which the service was set to the node, name it in wake.key_file, and restart the node, which avoids leadership until then; only if that file is lost, give all control nodes a new one and run `carillon wake set` again",
    }
    /// The HTTP hook of a login step.
    LoginHook {
        code: "login-hook",
        subject: "the login step {name}",
        warning_s: 0,
        problem_s: 300,
        advice: "terminals that need this step cannot log in: check the hook's server and that the edges reach it, then try `carillon login test`",
    }
    /// The key set (JWKS) of a login step.
    KeySet {
        code: "key-set",
        subject: "the key set of the login step {name}",
        warning_s: 0,
        problem_s: 300,
        advice: "only keys that an edge fetched earlier still work: check the URL in `carillon login list`, and that the edges reach it",
    }
    /// The OpenTelemetry collector.
    TraceCollector {
        code: "trace-collector",
        subject: "the trace collector",
        warning_s: 0,
        problem_s: NEVER,
        advice: "spans are being dropped: check the collector, and the node's traces.endpoint and traces.ca",
    }
    /// An edge that was declared dead without having announced its stop, named by its id.
    EdgeLost {
        code: "edge-lost",
        subject: "edge {name}",
        warning_s: 0,
        problem_s: NEVER,
        advice: "read the edge's log and start it again; if it is permanently gone, run `carillon cluster remove {name}`",
    }
    /// The API tokens of one holder.
    TokenExpiry {
        code: "token-expiry",
        subject: "the API token {name}",
        warning_s: 0,
        problem_s: NEVER,
        advice: "give its holder a new token of the same name and app from `carillon token NAME --scope SCOPE`, or revoke an unneeded one with `carillon token revoke ID`",
    }
    /// An expired API token that a caller still presents to this node.
    TokenExpired {
        code: "token-expired",
        subject: "the API token {name}",
        warning_s: 0,
        problem_s: 0,
        advice: "give its holder a new token from `carillon token NAME --scope SCOPE`, or run `carillon token revoke NAME` if no holder of that name should call; this finding ends at most 15 minutes after the last refusal",
    }
    /// The age of the last completed backup.
    BackupAge {
        code: "backup-age",
        subject: "backups",
        warning_s: 0,
        problem_s: NEVER,
        advice: "set backup.url so that the cluster takes backups, or change health.backup_age_max; see docs/operate/backup-restore.md",
    }
    /// The directory or bucket of scheduled backups, as one control node reaches it.
    BackupStore {
        code: "backup-store",
        subject: "scheduled backups",
        warning_s: 0,
        problem_s: 3_600,
        advice: "check backup.url, backup.s3_endpoint and backup.s3_ca, and that every control node has the directory or the access key; earlier backups are kept, so delete some if the location is full; `carillon backup now` retries at once",
    }
    /// The deletion of old backups and of unfinished uploads.
    BackupPruning {
        code: "backup-pruning",
        subject: "the deletion of old backups",
        warning_s: 0,
        problem_s: NEVER,
        advice: "new backups are still stored; allow the control nodes to delete files and to abort uploads at backup.url",
    }
    /// A node of another cluster at a member's address, named by the id that both have.
    TwoClusters {
        code: "two-clusters",
        subject: "node {name}",
        warning_s: 0,
        problem_s: 0,
        advice: "stop the node at that address, and start this cluster's node {name} there, with its own data directory or an empty one",
    }
    /// Whether an edge's seeds all belong to one cluster.
    Seeds {
        code: "seeds",
        subject: "cluster.seeds",
        warning_s: 0,
        problem_s: NEVER,
        advice: "correct cluster.seeds and restart the node, or stop the other cluster: with a shared CA, the edge may link to the wrong leader",
    }
    /// One of the leader's periodic tasks.
    Overdue {
        code: "overdue",
        subject: "the periodic task {name}",
        warning_s: 60,
        problem_s: 600,
        advice: "if this keeps growing, check that all edges are linked, and check the leader's CPU and disk",
    }
    /// Upkeep of the tables or the group that is retried until it succeeds.
    Maintenance {
        code: "maintenance",
        subject: "the maintenance task {name}",
        warning_s: 120,
        problem_s: NEVER,
        advice: "the node keeps retrying; check its disk, its log and `carillon cluster status`",
    }
    /// The last reload of a listener's certificates.
    CertificateReload {
        code: "certificate-reload",
        subject: "reloading the certificates of the {name} listener",
        warning_s: 0,
        problem_s: NEVER,
        advice: "correct the files and send SIGHUP: the node still uses the previous ones, but may not start again",
    }
    /// Whether an edge's TLS listeners check client certificates as the cluster requires.
    Guard {
        code: "guard",
        subject: "the check of client certificates",
        warning_s: 0,
        problem_s: 0,
        advice: "correct the node's configuration or upgrade the node, and restart it; or change the cluster's value with `carillon cluster settings`",
    }
    /// A linked edge that is too old to follow the cluster's requirement of client certificates, named by its id.
    OldEdge {
        code: "old-edge",
        subject: "edge {name}",
        warning_s: 0,
        problem_s: NEVER,
        advice: "upgrade the edge; until then, set mqtt.tls_client_ca in its own configuration",
    }
    /// An edge's link to the leader.
    Link {
        code: "link",
        subject: "the link to the leader",
        warning_s: 0,
        problem_s: 0,
        advice: "check the node's cluster.seeds, and that it reaches the link.address of the control nodes over UDP",
    }
    /// The connection over which a node passes API calls on.
    Forwarding {
        code: "forwarding",
        subject: "forwarding API calls",
        warning_s: 15,
        problem_s: NEVER,
        advice: "check that the node reaches the API of the control nodes over TCP, and on an edge also cluster.control_api",
    }
    /// The comparison of this node's tables with the other replicas.
    Digests {
        code: "digests",
        subject: "the comparison of the replicas",
        warning_s: 0,
        problem_s: 0,
        advice: "if a majority of the replicas agree, the others are repaired automatically; check the disks and memory of those nodes, and see \"Diverged replicas\" in docs/operate/failures.md",
    }
    /// The leader's snapshot transfers to another control node, named by its id.
    Snapshot {
        code: "snapshot",
        subject: "the snapshot transfer to node {name}",
        warning_s: 60,
        problem_s: NEVER,
        advice: "the leader keeps retrying; check the free disk space and the log of node {name}, and the network path to it",
    }
    /// The leader's repair of a control node that has lost its log, named by its id.
    Readmission {
        code: "readmission",
        subject: "the readmission of node {name}",
        warning_s: 300,
        problem_s: NEVER,
        advice: "node {name} cannot vote until it has caught up; check its progress with `carillon cluster status`, and read its log",
    }
    /// The leader's Raft connection to another control node, named by its id.
    Peer {
        code: "peer",
        subject: "the Raft connection to node {name}",
        warning_s: 15,
        problem_s: NEVER,
        advice: "check that node {name} runs, that UDP reaches its link.address, and that both nodes trust the same CA",
    }
}
