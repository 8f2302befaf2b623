//! Gives every cluster setting another value than its default, and finds each in effect on every later machine.

use super::{wait_for_level, wait_for_voters};
use harness::back_end::until;
use std::{collections::BTreeMap, fs, net::SocketAddrV4};

use cluster_grpc::admin::{ReportRequest, this_node_client::ThisNodeClient};
use harness::{
    Version,
    build::Connect,
    client::Client,
    cluster::{Node, Ports, READY_LIMIT, find_binary, wait_until},
    mutual_tls::Devices,
    property::{Properties as _, id},
    released,
};
use tokio::task::{JoinSet, spawn_blocking};
use tonic::{
    Request,
    transport::{Certificate, ClientTlsConfig, Endpoint},
};

use super::{Invitation, Machines, json, printed, start};

/// Each key with its value as TOML. `{ca}` is a file of CAs, `{dir}` a directory, and `{unused}` a closed port.
const IN_0_3_0: &[(&str, &str)] = &[
    ("mqtt.tls_client_ca", r#""{ca}""#),
    ("mqtt.tls_client_auth", r#""optional""#),
    ("mqtt.tls_client_allow_v1", "true"),
    ("mqtt.tls_client_identity", r#""common-name""#),
    ("mqtt.connections_per_app", "901"),
    ("mqtt.connections_per_address", "902"),
    ("mqtt.connect_rate_per_address", "903"),
    ("mqtt.connect_timeout", r#""11s""#),
    ("mqtt.keep_alive_max", r#""17s""#),
    ("mqtt.packet_size_max", r#""64KB""#),
    ("mqtt.publish_rate", "904"),
    ("mqtt.publish_bytes_rate", r#""5MB""#),
    ("mqtt.receive_max", "77"),
    ("mqtt.inflight_max", "7"),
    ("mqtt.strict_receive_maximum", "true"),
    ("mqtt.ordered_qos0", "false"),
    ("mqtt.topic_alias_max", "9"),
    ("mqtt.subscriptions_per_session", "19"),
    ("mqtt.session_expiry_max", r#""3d""#),
    ("mqtt.response_information", r#""replies/""#),
    ("mqtt.sys_interval", r#""13s""#),
    ("health.backup_age_max", r#""5d""#),
    ("health.token_notice", r#""3d""#),
    ("health.lost_edge_retention", r#""2h""#),
    ("push.ttl_max", r#""9d""#),
    ("push.retention", r#""90d""#),
    ("push.publish_retention", r#""4d""#),
    ("receipts.retention", r#""11d""#),
    ("receipts.bytes_max", r#""77MB""#),
    ("webhook.ca", r#""{ca}""#),
    ("webhook.allow_http", "true"),
    ("webhook.allow_hosts", r#"["{unused}", "hooks.invalid"]"#),
    ("webhook.timeout", r#""12s""#),
    ("webhook.retry_min", r#""2s""#),
    ("webhook.retry_max", r#""7m""#),
    ("webhook.split_failing", "false"),
    ("wake.allow_networks", r#"["127.0.0.0/8"]"#),
    ("wake.ca", r#""{ca}""#),
    ("wake.fcm_url", r#""https://{unused}""#),
    ("wake.apns_url", r#""https://{unused}""#),
];
const LATER: &[(&str, &str)] = &[
    ("mqtt.copy_per_subscription", "true"),
    ("mqtt.fixed_share_window", "true"),
    ("mqtt.disconnect_on_full_output", "true"),
    ("acme.domains", r#"["push.invalid"]"#),
    ("acme.directory", r#""https://{unused}/dir""#),
    ("acme.contact", r#""ops@push.invalid""#),
    ("acme.ca", r#""{ca}""#),
    ("acme.port", "0"),
    ("acme.advertise", "false"),
    ("backup.url", r#""file://{dir}""#),
    ("backup.recipients", r#"["age1vn9d6qukpmy6l2w546j6wj9g5l7k8wx7glx0ekm8zz5e7jlhg52smdsmgu"]"#),
    ("backup.every", r#""0s""#),
    ("backup.keep", "3"),
    ("backup.s3_endpoint", r#""https://{unused}""#),
    ("backup.s3_region", r#""eu-test-1""#),
    ("backup.s3_ca", r#""{ca}""#),
    ("backup.s3_checksums", "true"),
    ("egress.proxy", r#""http://{unused}""#),
    ("egress.no_proxy", r#"["direct.invalid"]"#),
    ("egress.proxy_resolves", r#"["push.invalid"]"#),
];
/// The settings that have a field of their own, each with its option and its value in the JSON output.
const FIELDS: [(&str, &str, &str); 6] = [
    ("--owed-per-terminal-max 905", "owed_per_terminal_max", "905"),
    ("--ttl-default 2h", "ttl_default_ms", "7200000"),
    ("--publish-ttl 3h", "publish_ttl_ms", "10800000"),
    ("--retained-max 906", "retained_max", "906"),
    ("--retained-bytes-max 7MB", "retained_bytes_max", "7340032"),
    ("--strict-apps false", "strict_apps", "false"),
];

#[tokio::test(flavor = "multi_thread")]
async fn every_setting_of_the_command_survives_joins_a_replacement_and_a_restore() {
    let machines = Machines::new();
    let table = Table::new(&machines, &[IN_0_3_0, LATER].concat());
    let (first, _) = machines.first_node().await;
    wait_for_level(&first).await;
    set_fields(&first).await;
    let defaults = json(&first, "cluster settings").await["settings"].take();
    let changed = json(&first, &format!("cluster settings {}", table.options())).await["settings"].take();
    for (key, default) in defaults.as_object().unwrap() {
        assert_ne!(changed[key]["value"], default["value"], "give {key} another value in this test");
    }
    join_replace_and_restore(&machines, first, &table).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_setting_in_a_file_of_0_3_0_survives_the_upgrade_and_the_loss_of_that_file() {
    let Some(old) = released::all().unwrap().into_iter().nth(2) else { return };
    let machines = Machines::new();
    let table = Table::new(&machines, IN_0_3_0);
    let mut first = machines.machine(1);
    first.set_binary(&old);
    first.install(&["setup"]).await.unwrap();
    table.add_to_file(&first);
    start(&mut first).await;
    set_fields(&first).await;
    first.stop().await.unwrap();
    first.set_binary(&find_binary().unwrap());
    start(&mut first).await;
    let has_adopted = async || {
        let settings = json(&first, "cluster settings").await["settings"].take();
        Ok(table.values.keys().all(|key| settings[key]["source"] == "adopted").then_some(()))
    };
    wait_until("the cluster adopts the file's values", READY_LIMIT, has_adopted).await.unwrap();
    join_replace_and_restore(&machines, first, &table).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_join_copies_or_names_the_settings_of_the_node_and_a_file_overrides_the_cluster() {
    let machines = Machines::new();
    let mut first = machines.machine(1);
    let invitation = Invitation(first.install(&["setup"]).await.unwrap());
    let key_file = first.dir().join("wake.key");
    fs::write(&key_file, "0123456789abcdef".repeat(4)).unwrap();
    let own =
        format!("[push]\nretention = '30d'\n[raft]\nlog_keep = 200000\n[wake]\nkey_file = {key_file:?}");
    first.add_config(&own).unwrap();
    start(&mut first).await;
    until("the cluster adopts the file's value", async || {
        json(&first, "cluster settings").await["settings"]["push.retention"]["value"] == "30d"
    })
    .await;

    let mut second = machines.machine(2);
    let joined = second.install(&[&invitation.join()[..], &["--no-start"]].concat()).await.unwrap();
    assert_eq!(joined["settings"]["copied"], serde_json::json!(["raft.log_keep = 200000"]));
    assert_eq!(joined["settings"]["missing"], serde_json::json!(["wake.key_file"]));
    start(&mut second).await;

    let changed = first.cli(&["cluster", "settings", "--retention", "90d"]).output().await.unwrap();
    assert!(String::from_utf8_lossy(&changed.stderr).contains("30d on node 1"), "{changed:?}");
    let finds = async || {
        let output = first.cli(&["doctor"]).output().await?;
        let text = String::from_utf8_lossy(&output.stdout);
        let expected =
            ["setting-overridden", "setting-missing", r#"push.retention differs between nodes: "30d""#];
        Ok(expected.iter().all(|finding| text.contains(finding)).then_some(()))
    };
    wait_until("doctor reports the override and the missing key file", READY_LIMIT, finds).await.unwrap();
    let audit = printed(first.cli(&["audit"])).await;
    assert!(audit.contains("cluster.adopt-settings") && audit.contains("push.retention=90d"), "{audit}");
}

/// `first` is the only node, and the only machine that was ever told the values.
async fn join_replace_and_restore(machines: &Machines, mut first: Node, table: &Table) {
    let invitation = Invitation::create(&first, "--uses 3").await;
    let mut nodes = [2, 3, 4].map(|number| machines.machine(number));
    nodes[2].control = false;
    for node in &mut nodes {
        node.install(&invitation.join()).await.unwrap();
        start(node).await;
    }
    let token = printed(first.cli(&["token", "test", "--scope", "read", "--all-apps"])).await;
    let checker = Checker { table, token: token.trim() };
    for node in nodes.iter().chain([&first]) {
        checker.check(node, &first).await;
    }

    wait_for_voters(&first, 3).await;
    first.stop().await.unwrap();
    json(&nodes[0], "cluster remove 1").await;
    let mut replacement = machines.machine(5);
    replacement.install(&Invitation::create(&nodes[0], "").await.join()).await.unwrap();
    start(&mut replacement).await;
    checker.check(&replacement, &replacement).await;

    let backup = replacement.dir().join("backup");
    json(&replacement, &format!("backup --unencrypted --out {}", backup.display())).await;
    for node in nodes.iter_mut().chain([&mut replacement]) {
        node.kill().await.unwrap();
    }
    let mut restored = machines.machine(6);
    let created = restored.install(&["setup", "--for-restore"]).await.unwrap();
    let restore =
        format!("restore --from {} --config {}", backup.display(), created["config"].as_str().unwrap());
    assert_eq!(json(&restored, &restore).await["settings"]["missing"], serde_json::json!([]));
    start(&mut restored).await;
    checker.check(&restored, &restored).await;
}

async fn set_fields(node: &Node) {
    json(node, &format!("cluster settings {}", FIELDS.map(|(option, ..)| option).join(" "))).await;
}

/// The values of one test.
struct Table {
    values: BTreeMap<&'static str, String>,
    devices: Devices,
}

impl Table {
    fn new(machines: &Machines, rows: &[(&'static str, &str)]) -> Self {
        let devices = Devices::create(machines.0.path()).unwrap();
        let unused = Node::address(Ports::allocate().unwrap().http);
        let filled = |value: &str| {
            let value = value.replace("{ca}", devices.ca.to_str().unwrap()).replace("{unused}", &unused);
            value.replace("{dir}", machines.0.path().to_str().unwrap())
        };
        Self { values: rows.iter().map(|(key, value)| (*key, filled(value))).collect(), devices }
    }

    fn options(&self) -> String {
        let option = |(key, value): (&&str, &String)| {
            let name = key.trim_start_matches("push.").trim_start_matches("mqtt.").replace(['.', '_'], "-");
            format!("--{name} {} ", value.replace(['"', '[', ']', ' '], ""))
        };
        self.values.iter().map(option).collect()
    }

    fn add_to_file(&self, node: &Node) {
        let path = node.dir().join("carillon.toml");
        let mut text = fs::read_to_string(&path).unwrap();
        for (key, value) in &self.values {
            let (section, name) = key.split_once('.').unwrap();
            let header = format!("\n[{section}]\n");
            if !text.contains(&header) {
                text += &header;
            }
            text = text.replace(&header, &format!("{header}{name} = {value}\n"));
        }
        fs::write(path, text).unwrap();
    }
}

struct Checker<'a> {
    table: &'a Table,
    token: &'a str,
}

impl Checker<'_> {
    /// Compares the node's report with the table, and tries some of the values as a terminal and a back-end.
    async fn check(&self, node: &Node, operator: &Node) {
        let reported =
            wait_until("the node reports", READY_LIMIT, async || Ok(self.reported(node).await.ok()));
        let reported = reported.await.unwrap();
        for (key, value) in &self.table.values {
            let Some(found) = reported.get(*key) else {
                assert!(!node.control && !key.starts_with("mqtt."), "node {} does not report {key}", node.id);
                continue;
            };
            let is_ca = value.contains("devices-ca.pem");
            assert!(
                if is_ca { found.starts_with("sha256:") } else { found == value },
                "node {}: {key} = {found}",
                node.id
            );
        }

        let settings = json(operator, "cluster settings").await;
        for (_, field, value) in FIELDS {
            assert_eq!(settings[field].to_string(), value, "{field}");
        }

        // Only the certificate authenticates this client.
        let mut tunnels = JoinSet::new();
        let device = self.table.devices.client(&node.dir().join("ca.pem"), true).unwrap();
        let address: SocketAddrV4 = device.tunnel(node.at(node.ports.mqtt), &mut tunnels).await.unwrap();
        let connect = Connect::new(Version::V5, "device").keep_alive(600);
        let connack = spawn_blocking(move || Client::ask(address.into(), &connect).1).await.unwrap();
        let limits =
            [id::RECEIVE_MAXIMUM, id::TOPIC_ALIAS_MAXIMUM, id::MAXIMUM_PACKET_SIZE, id::SERVER_KEEP_ALIVE];
        let limits = limits.map(|id| connack.properties.number(id));
        assert_eq!((connack.reason, limits), (0, [77, 9, 65_536, 17].map(Some)), "node {}", node.id);

        for (line, says) in [
            ("push --to all --topic t --payload x --ttl 10d", "ttl_max"),
            ("webhook set https://other.invalid/hook", "allow_hosts"),
        ] {
            let output = operator.cli(&line.split(' ').collect::<Vec<_>>()).output().await.unwrap();
            assert!(String::from_utf8_lossy(&output.stderr).contains(says), "{line}: {output:?}");
        }
    }

    async fn reported(&self, node: &Node) -> anyhow::Result<BTreeMap<String, String>> {
        let ca = Certificate::from_pem(fs::read(node.dir().join("ca.pem"))?);
        let tls = ClientTlsConfig::new().ca_certificate(ca).domain_name("carillon");
        let endpoint =
            Endpoint::from_shared(format!("https://{}", node.at(node.ports.api)))?.tls_config(tls)?;
        let mut request = Request::new(ReportRequest::default());
        request.metadata_mut().insert("authorization", format!("Bearer {}", self.token).parse()?);
        let report = ThisNodeClient::new(endpoint.connect().await?).report(request).await?;
        Ok(report.into_inner().settings.into_iter().collect())
    }
}
