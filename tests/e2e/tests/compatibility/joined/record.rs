//! Records a joined cluster with users and wakes, for `make released`.

use std::{env, fs, os::unix::fs::PermissionsExt as _, path::Path};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use harness::{answer::text, cluster::Node, eventually, released};
use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};
use wake_mocks::{APNS_KEY_ID, APNS_TEAM_ID, APNS_TOPIC, Kind, SUBJECT, Script};

use super::{
    ARCHIVE,
    machines::{EDGE, Machines, json, run},
};
use crate::{
    compatibility::{answers, directory},
    receiver::Receiver,
};

pub(super) const SPANISH_TITLE: &str = "Enviado";
const TERMINALS: [&str; 6] = ["android", "iphone", "browser", "uninstalled", "tablet", "sleeper"];

#[tokio::test]
#[ignore = "writes a file: scripts/released.sh"]
async fn keep() {
    let release = env::var("RELEASE").expect("RELEASE is the commit after which the folder is named");
    let machines = Machines::new();
    let root = machines.root();
    let mut nodes = join(&machines).await;
    let mut facts = store_users(&machines, &nodes[0]);
    // A node writes its tables when it stops. On the other nodes, everything is in the log alone.
    nodes[1].restart().await.unwrap();
    let node = &nodes[0];
    let pushes = store_pushes(node);
    facts["invitation"] = json(node, "join-token create --edge");
    facts["answers"] = responses(node, &pushes).into();
    json(node, &format!("backup --unencrypted --out {}/backup", root.display()));

    nodes.iter_mut().try_for_each(Node::start_kill).unwrap();
    for node in &mut nodes {
        node.kill().await.unwrap();
        node.remove_config(&machines.wake_config()).unwrap();
        ["log", "pid"].map(|name| node.dir().join(name)).iter().try_for_each(fs::remove_file).unwrap();
    }
    facts["killed_at_s"] = directory::now_s().into();
    facts["root"] = root.to_str().into();
    fs::write(root.join("facts.json"), facts.to_string()).unwrap();
    directory::pack(root, &["."], &Path::new(released::FOLDER).join(release).join(ARCHIVE));
}

async fn join(machines: &Machines) -> Vec<Node> {
    let key = machines.root().join("wake.key");
    fs::write(&key, STANDARD.encode([7; 32])).unwrap();
    fs::set_permissions(&key, fs::Permissions::from_mode(0o600)).unwrap();
    let mut nodes: Vec<_> = (1..=EDGE).map(|number| machines.machine(number)).collect();
    let created = nodes[0].install(&["setup"]).await.unwrap();
    machines.start(&mut nodes[..1]).await;
    let [address, token] = ["address", "token"].map(|name| created[name].as_str().unwrap());
    for node in &mut nodes[1..] {
        node.install(&["join", address, token]).await.unwrap();
    }
    machines.start(&mut nodes[1..]).await;
    eventually("three nodes vote", || {
        let status = json(&nodes[0], "cluster status");
        status["nodes"].as_array().unwrap().iter().filter(|node| node["member"] == "voter").count() == 3
    });
    nodes
}

/// Stores push services, users and their devices, and returns the secrets and keys that the devices hold.
fn store_users(machines: &Machines, node: &Node) -> Value {
    let services = &machines.services;
    let hour = |later| (Timestamp::now() + SignedDuration::from_hours(later)).strftime("%H:00");
    let apns = format!("--key-id {APNS_KEY_ID} --team-id {APNS_TEAM_ID} --topic {APNS_TOPIC}");
    for line in [
        &format!("wake set webpush --subject {SUBJECT}"),
        &format!("wake set fcm --service-account {}", services.service_account_file().display()),
        &format!("wake set apns --key-file {} {apns}", services.apns_key_file().display()),
        "wake origins https://shop.example",
        "app create second --time-zone Asia/Tokyo --quiet-hours 22:00-07:00",
        "terminal sign-in iphone --user user-1 --time-zone America/Lima --tag plan=pro",
        "terminal sign-in browser --user user-1 --language pt-BR --list-tag team=a --list-tag team=b",
        "terminal sign-in uninstalled --user user-1",
        "terminal sign-in tablet --user user-2 --tag plan=free",
        &format!("terminal sign-in sleeper --user user-3 --quiet-hours {}-{}", hour(-1), hour(3)),
        "opt-out add --user user-2 --category marketing",
    ] {
        json(node, line);
    }
    let credential = json(node, "terminal sign-in android --user user-1 --language es")["token"].take();
    let inbox_secret = machines.set_address(node, "android", &services.device(Kind::Fcm));
    machines.set_address(node, "iphone", &services.device(Kind::Apns));
    machines.set_address(node, "browser", &services.device(Kind::WebPush));
    let uninstalled = services.device(Kind::WebPush);
    uninstalled.always(Script::Gone);
    machines.set_address(node, "uninstalled", &uninstalled);
    let web_push_key = text(&run(node, &["wake", "list", "--json"]), "public_key");
    json!({ "credential": credential, "inbox_secret": inbox_secret, "web_push_key": web_push_key })
}

/// Sends pushes whose status then stays the same for an hour, and returns their ids.
fn store_pushes(node: &Node) -> Vec<Value> {
    let push = |options: &str| json(node, &format!("push --title Shipped {options}"))["push"].take();
    let receiver = Receiver::new(usize::MAX);
    json(node, &format!("webhook set --fallback {}", receiver.url));
    let texts = json!({ "es": { "title": SPANISH_TITLE } });
    let tomorrow = (Timestamp::now() + SignedDuration::from_hours(24)).strftime("%Y-%m-%dT%H:%M");
    let pushes = vec![
        push(&format!("--to alias:user-1 --wake --enough opened --fallback-after 2h --texts {texts}")),
        push("--to alias:user-2 --fallback-after 5s"),
        push("--to all --category marketing --label campaign=sale"),
        push(&format!("--to all --wake --at-local {tomorrow}")),
        push("--to alias:user-4 --wait-for-device"),
    ];
    eventually("the wakes have their results", || {
        let wake = json(node, &format!("status {}", pushes[0]))["wake"].take();
        wake["woken"] == 3 && wake["unwakeable"] == 1
    });
    eventually("the fallback is posted", || {
        !receiver.entries("items").is_empty() && json(node, "webhook show --fallback")["lag_ms"] == 0
    });
    json(node, "terminal sign-in tablet --user user-5");
    pushes
}

fn responses(node: &Node, pushes: &[Value]) -> Vec<Value> {
    let mut lines = ["users", "app list", "wake origins", "opt-out list --category marketing", "campaigns"]
        .map(str::to_owned)
        .to_vec();
    lines.extend(TERMINALS.map(|terminal| format!("terminal get {terminal}")));
    for push in pushes {
        lines.extend(["", "--by user", "--by language"].map(|by| format!("status {push} {by}")));
        lines.extend(["android", "tablet", "sleeper"].map(|terminal| format!("explain {push} {terminal}")));
    }
    let cli = |arguments: &[&str]| run(node, arguments);
    lines.iter().map(|line| answers::ask(&cli, &line.split_whitespace().collect::<Vec<_>>())).collect()
}
