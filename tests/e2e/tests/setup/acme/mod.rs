//! Public certificates by ACME. Every test names the directory of its own `pebble`, so none reaches a real CA.

mod network;
mod pebble;

use super::wait_for_voters;
use harness::back_end::until;
use std::{fs, io::ErrorKind, net::TcpListener, process::Output};

use harness::{
    V5,
    build::Connect,
    client::Client,
    cluster::{Node, READY_LIMIT, wait_until},
    http::curl,
    websocket::WebSocket,
};
use serde_json::{Value, json};
use tokio::{process::Command, task::block_in_place};

use self::{
    network::{Dial, balance},
    pebble::Pebble,
};
use super::{Invitation, Machines, json, printed, start, wait_for_finding};

const DOMAIN: &str = "push.carillon.test";
const HOSTS: [&str; 4] = ["127.0.0.2", "127.0.0.3", "127.0.0.4", "127.0.0.5"];
const PROXY_HEADER: &str = "PROXY TCP4 198.51.100.7 203.0.113.1 40000 80\r\n";
const LONG_S: u32 = 90 * 86_400;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn setup_and_joins_give_a_cluster_behind_a_balancer_that_clients_of_the_public_ca_trust() {
    let machines = Machines::new();
    let mut pebble = Pebble::start(&machines, LONG_S).await;
    let mut nodes = [1, 2, 3, 4].map(|number| machines.machine(number));
    let ports = nodes[0].ports;
    nodes.iter_mut().for_each(|node| node.ports = ports);
    nodes[3].control = false;
    for (port, header) in [(pebble.challenge_port, PROXY_HEADER), (ports.mqtt, ""), (ports.ws, "")] {
        balance(port, &HOSTS, header).await;
    }
    let setup = format!("setup --host {} --domain {DOMAIN} {}", HOSTS[0], pebble.options());
    let invitation = Invitation(install(&mut nodes[0], &setup).await);
    start_at_own_host(&mut nodes[0]).await;
    let public = |host, port| Dial::new(host, port, DOMAIN, &pebble.root);
    let first = public(HOSTS[0], ports.mqtt).next_certificate(&[]).await;
    for (node, host) in nodes.iter_mut().zip(HOSTS).skip(1) {
        install(node, &format!("{} --host {host}", invitation.join().join(" "))).await;
        start_at_own_host(node).await;
        assert_eq!(public(host, ports.ws).next_certificate(&[]).await, first);
        let own = Dial::new(host, ports.mqtt, host, &node.dir().join("ca.pem"));
        assert!(own.certificate().await.is_some(), "the node's own name keeps the cluster's certificate");
    }
    use_every_listener(&nodes[1], &pebble).await;

    // The CA sends three requests, and each reaches another edge.
    json(&nodes[0], "cluster certificate --renew").await;
    let second = public(HOSTS[3], ports.mqtt).next_certificate(&first).await;
    for host in HOSTS {
        assert_eq!(public(host, ports.mqtt).next_certificate(&first).await, second);
    }

    wait_for_voters(&nodes[0], 3).await;
    let balanced = public("127.0.0.1", ports.mqtt);
    pebble.stop().await;
    json(&nodes[0], "cluster transfer-leader").await;
    assert!(wait_for_finding(&nodes[1], "acme").await.contains("cannot reach the CA"));
    assert_eq!(balanced.certificate().await, Some(second));
    assert!(nodes.iter().all(|node| !node.log().unwrap().contains("PRIVATE KEY")));
}

#[tokio::test]
async fn a_running_cluster_turns_acme_on_renews_by_itself_and_turns_it_off() {
    let machines = Machines::new();
    let pebble = Pebble::start(&machines, 15).await;
    let (node, _) = machines.first_node().await;
    let own_listeners = listeners(&node).await;
    json(&node, &format!("cluster settings --acme-domains {DOMAIN},b.{DOMAIN} {}", pebble.options())).await;
    let public = Dial::new("127.0.0.1", node.ports.mqtt, &format!("b.{DOMAIN}"), &pebble.root);
    let first = public.next_certificate(&[]).await;
    public.next_certificate(&first).await;
    assert_ne!(listeners(&node).await, own_listeners);

    json(&node, "cluster settings --acme-advertise false").await;
    until("credentials have the node's host", async || listeners(&node).await == own_listeners).await;
    json(&node, "cluster settings --reset acme.domains").await;
    let is_off = async || {
        let is_free = TcpListener::bind(("127.0.0.1", pebble.challenge_port)).is_ok();
        Ok((is_free && public.certificate().await.is_none()).then_some(()))
    };
    wait_until("ACME is off", READY_LIMIT, is_off).await.unwrap();
}

#[tokio::test]
async fn a_failed_validation_is_a_finding_and_its_delay_survives_a_restart() {
    let machines = Machines::new();
    let pebble = Pebble::start(&machines, LONG_S).await;
    let mut node = machines.machine(1);
    install(&mut node, &format!("setup --host {} --domain {DOMAIN} {}", HOSTS[0], pebble.options())).await;
    start_at_own_host(&mut node).await;
    let what = wait_for_finding(&node, "acme").await;
    assert!(what.contains(&format!("could not validate {DOMAIN}")), "{what}");

    let before = json(&node, "cluster certificate").await;
    node.kill().await.unwrap();
    start_at_own_host(&mut node).await;
    let after = json(&node, "cluster certificate").await;
    assert!(after["next_order_ms"].as_u64() >= before["next_order_ms"].as_u64(), "{before} {after}");

    balance(pebble.challenge_port, &HOSTS[..1], "").await;
    json(&node, "cluster certificate --renew --new-account").await;
    Dial::new(HOSTS[0], node.ports.mqtt, DOMAIN, &pebble.root).next_certificate(&[]).await;
    assert_eq!(json(&node, "cluster certificate").await["error"], "");
}

#[tokio::test]
async fn a_restore_keeps_the_certificate_and_a_rehearsal_neither_has_it_nor_calls_the_ca() {
    let machines = Machines::new();
    let mut pebble = Pebble::start(&machines, LONG_S).await;
    let [mut lost, mut rehearsal, mut restored] = [1, 2, 3].map(|number| machines.machine(number));
    install(&mut lost, &format!("setup --domain {DOMAIN} {}", pebble.options())).await;
    start(&mut lost).await;
    let root = pebble.root.clone();
    let public = |node: &Node| Dial::new("127.0.0.1", node.ports.mqtt, DOMAIN, &root);
    let certificate = public(&lost).next_certificate(&[]).await;
    let backup = lost.dir().join("backup");
    json(&lost, &format!("backup --unencrypted --out {}", backup.display())).await;
    lost.kill().await.unwrap();
    pebble.stop().await;
    let ca = TcpListener::bind(&pebble.address).unwrap();
    ca.set_nonblocking(true).unwrap();
    let restore = async |node: &mut Node, setup: &str, options: &str| {
        let created = install(node, &format!("setup --for-restore {setup}")).await;
        let config = created["config"].as_str().unwrap();
        json(node, &format!("restore {options} --from {} --config {config}", backup.display())).await;
        start(node).await;
    };

    restore(&mut rehearsal, "", "--rehearsal").await;
    let refused = rehearsal.cli(&["cluster", "certificate", "--renew"]).output().await.unwrap();
    assert!(error_of(&refused).contains("rehearsal"), "{refused:?}");
    assert!(!listeners(&rehearsal).await.to_string().contains(DOMAIN));
    assert_eq!(public(&rehearsal).certificate().await, None);
    rehearsal.stop().await.unwrap();
    assert_eq!(ca.accept().unwrap_err().kind(), ErrorKind::WouldBlock);

    restore(&mut restored, &format!("--ca-dir {}", lost.dir().join("ca").display()), "").await;
    assert_eq!(public(&restored).next_certificate(&[]).await, certificate);
}

#[tokio::test]
async fn setup_refuses_a_wrong_domain_or_a_taken_port_and_changes_nothing() {
    let machines = Machines::new();
    let machine = machines.machine(1);
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap();
    let (directory, port) = (format!("https://{address}/dir"), address.port().to_string());
    for (domain, status, words) in [("*.carillon.test", 2, "wildcard"), (DOMAIN, 1, "--acme-port")] {
        let setup = ["setup", "--domain", domain, "--acme-directory", &directory, "--acme-port", &port];
        let output = machine.installer(&setup).output().await.unwrap();
        assert!(output.status.code() == Some(status) && error_of(&output).contains(words), "{output:?}");
        assert_eq!(fs::read_dir(machine.dir()).unwrap().count(), 1, "only the empty data directory");
    }
}

async fn install(node: &mut Node, line: &str) -> Value {
    node.install(&line.split_whitespace().collect::<Vec<_>>()).await.unwrap()
}

/// Starts a node that does not listen at 127.0.0.1.
async fn start_at_own_host(node: &mut Node) {
    node.start().unwrap();
    let config = node.dir().join("carillon.toml");
    printed(node.cli(&["health", "--wait", "1m", "--config", config.to_str().unwrap()])).await;
}

async fn listeners(node: &Node) -> Value {
    json(node, "terminal credential phone").await["listeners"].take()
}

fn error_of(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// Uses MQTT, WebSocket and the inbox at the addresses of a credential, and trusts only the public CA.
async fn use_every_listener(node: &Node, pebble: &Pebble) {
    let (mqtt, ws) = (node.ports.mqtt, node.ports.ws);
    let expected = json!([format!("mqtts://{DOMAIN}:{mqtt}"), format!("wss://{DOMAIN}:{ws}/mqtt")]);
    until("credentials have only the domain", async || listeners(node).await == expected).await;
    let credential = json(node, "terminal credential phone").await;
    assert_eq!(credential["edges"][0], format!("{DOMAIN}:{mqtt}"));
    let token = credential["token"].as_str().unwrap();

    for port in [mqtt, ws] {
        json(node, &format!("push --to terminal:phone --topic news --payload {port}")).await;
        let tunnel = Dial::new("127.0.0.1", port, DOMAIN, &pebble.root).tunnel().await;
        block_in_place(|| {
            let mut client = match port == ws {
                true => Client::over(Box::new(WebSocket::open(tunnel)), V5),
                false => Client::dial(tunnel, V5),
            };
            assert_eq!(client.login(&Connect::new(V5, "phone").login("default", token)).reason, 0);
            while client.take().payload != port.to_string().as_bytes() {}
            client.bye();
        });
    }

    json(node, "wake origins https://shop.carillon.test").await;
    let mut inbox = Command::from(curl());
    inbox.args(["--fail", "--resolve", &format!("{DOMAIN}:{ws}:127.0.0.1"), "--cacert"]).arg(&pebble.root);
    inbox.args(["--oauth2-bearer", token, &format!("https://{DOMAIN}:{ws}/inbox/address")]);
    assert!(serde_json::from_str::<Value>(&printed(inbox).await).unwrap().is_object());
}
