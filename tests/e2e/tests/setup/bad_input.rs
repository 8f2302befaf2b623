//! Each mistake gets one sentence with its cause and remedy, and changes neither the machine nor the cluster.

use std::{
    collections::BTreeSet,
    fs,
    net::{TcpListener, UdpSocket},
};

use harness::{back_end::until, cluster::Node};

use super::{Invitation, Machines, json, start};

#[tokio::test]
async fn a_token_that_is_wrong_expired_revoked_used_up_or_for_edges_is_refused() {
    let machines = Machines::new();
    let (first, revoked) = machines.first_node().await;
    let machine = machines.machine(2);
    let expired = Invitation::create(&first, "--ttl 1s").await;

    let truncated = &revoked.token()[..revoked.token().len() - 1];
    assert_refused(&machine, &["join", revoked.address(), truncated], &["token", "copy"]).await;
    json(&first, &format!("join-token revoke {}", revoked.token())).await;
    assert_refused(&machine, &revoked.join(), &["revoked", "join-token create"]).await;
    until("the token expires", async || json(&first, "join-token list").await["tokens"][0].is_null()).await;
    assert_refused(&machine, &expired.join(), &["expired", "join-token create"]).await;

    assert_refused(&machine, &Invitation::create(&first, "--edge").await.join(), &["--edge"]).await;
    let used = Invitation::create(&first, "").await;
    machines.machine(3).install(&used.join()).await.unwrap();
    assert_refused(&machine, &used.join(), &["used", "join-token create"]).await;
}

#[tokio::test]
async fn a_wrong_cluster_a_member_a_taken_port_or_a_wrong_clock_does_not_use_the_token() {
    let machines = Machines::new();
    let (first, invitation) = machines.first_node().await;
    let mut machine = machines.machine(2);

    let foreign = Invitation(machines.machine(3).install(&["setup"]).await.unwrap());
    assert_refused(&machine, &["join", invitation.address(), foreign.token()], &["another cluster"]).await;

    for command in [&["setup"][..], &invitation.join()] {
        assert_refused(&first, command, &["already a member", "cluster remove 1"]).await;
        let (tcp, udp) = (machines.machine(4), machines.machine(5));
        let _taken = TcpListener::bind(tcp.at(tcp.ports.ws)).unwrap();
        assert_refused(&tcp, command, &[&format!("TCP port {} is in use", tcp.ports.ws), "--base-port"])
            .await;
        let _taken = UdpSocket::bind(udp.at(udp.ports.link)).unwrap();
        assert_refused(&udp, command, &[&format!("UDP port {} is in use", udp.ports.link)]).await;
    }

    for ahead_s in [3_600, -30 * 86_400, 400 * 86_400] {
        machine.shift_clock(ahead_s).unwrap();
        assert_refused(&machine, &invitation.join(), &["clock", "NTP"]).await;
    }
    assert_eq!(json(&first, "join-token list").await["tokens"][0]["used"], 0);
    machine.shift_clock(0).unwrap();
    machine.install(&invitation.join()).await.unwrap();
}

#[tokio::test]
async fn a_cluster_that_was_set_up_with_a_clock_far_ahead_works_once_the_clock_is_corrected() {
    let machines = Machines::new();
    let [mut first, mut second] = [1, 2].map(|number| machines.machine(number));
    first.shift_clock(400 * 86_400).unwrap();
    let invitation = Invitation(first.install(&["setup"]).await.unwrap());
    start(&mut first).await;
    assert_refused(&second, &invitation.join(), &["clocks disagree", invitation.address()]).await;

    first.kill().await.unwrap();
    first.shift_clock(0).unwrap();
    start(&mut first).await;
    second.install(&Invitation::create(&first, "").await.join()).await.unwrap();
    start(&mut second).await;
}

async fn assert_refused(machine: &Node, arguments: &[&str], words: &[&str]) {
    let files =
        || fs::read_dir(machine.dir()).unwrap().map(|file| file.unwrap().path()).collect::<BTreeSet<_>>();
    let before = files();
    let output = machine.installer(arguments).output().await.unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    assert_eq!((output.status.code(), error.lines().count()), (Some(1), 1), "{error}");
    assert!(words.iter().all(|word| error.contains(word)), "{words:?}: {error}");
    assert!(arguments.get(2).is_none_or(|token| !error.contains(token)), "{error}");
    assert_eq!(files(), before, "{error}");
}
