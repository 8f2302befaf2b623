//! Tests that a restored copy of a cluster does not call the original's external systems.

use std::{fs, io::ErrorKind, net::TcpListener, path::PathBuf};

use harness::{V5, build::Connect, client::Client, cluster::find_binary, eventually, released};

use crate::backup::{is_refused, printed, site::Site};

const UNAVAILABLE: u8 = 0x88;
/// Commands that make a cluster call the address that replaces `ADDRESS`.
const CALLERS: [&str; 4] = [
    "bridge add other mqtt://ADDRESS --in up/#",
    "webhook set http://ADDRESS/receipts",
    "webhook set --events http://ADDRESS/events",
    "login add hook http://ADDRESS/login --within 100ms",
];

/// The servers of production, one for each of [`CALLERS`]. They never answer.
struct Servers([TcpListener; 4]);

impl Servers {
    /// Which were called since this was last asked.
    fn called(&self) -> [bool; 4] {
        self.0.each_ref().map(|server| {
            let mut was_called = false;
            loop {
                match server.accept() {
                    Ok(_) => was_called = true,
                    Err(error) if error.kind() == ErrorKind::WouldBlock => return was_called,
                    Err(error) => panic!("accept: {error}"),
                }
            }
        })
    }
}

/// A stopped, empty node with a CA of its own, and the backup `b` of a cluster of `program` that is gone.
fn beside_a_backup(program: PathBuf) -> (Site, Servers) {
    let servers = Servers([(); 4].map(|()| TcpListener::bind("127.0.0.1:0").unwrap()));
    let (mut production, mut copy) = (Site::start_of(program, 1, 0), Site::start(1, 0));
    production.ok("events choose --connections");
    for (line, server) in CALLERS.iter().zip(&servers.0) {
        server.set_nonblocking(true).unwrap();
        production.ok(&line.replace("ADDRESS", &server.local_addr().unwrap().to_string()));
    }
    production.ok(&format!("backup --out {0}/b --recipient @{0}/backup.pub", copy.dir.display()));
    fs::copy(production.dir.join("admin.token"), copy.dir.join("admin.token")).unwrap();
    production.kill(&[1]);
    servers.called();
    copy.kill(&[1]);
    copy.empty(1);
    (copy, servers)
}

/// Gives the cluster a reason for each call.
fn provoke(site: &Site) {
    let (mut terminal, _) = site.connect(1, &site.login("tv"));
    let push = site.push("terminal:tv", "hello");
    terminal.take();
    eventually("it is delivered", || site.count(push, "delivered") == 1);
    let device = Connect::new(V5, "device").login("device", "secret");
    assert_eq!(Client::ask(site.mqtt(1), &device).1.reason, UNAVAILABLE);
}

/// Also after a restart.
#[track_caller]
fn calls_nobody(site: &mut Site, servers: &Servers) {
    for _ in 0..2 {
        site.kill(&[1]);
        site.launch(1);
        site.wait_ready(1);
        provoke(site);
        assert_eq!(servers.called(), [false; 4]);
    }
    assert!(site.ok("bridge list").contains("outbound traffic is paused"));
}

#[test]
fn a_copy_under_another_ca_calls_nobody_until_it_is_resumed() {
    let (mut site, servers) = beside_a_backup(find_binary().unwrap());
    // Without its config, only the node can find out.
    site.restore_without_config("b", 1);
    calls_nobody(&mut site, &servers);
    assert!(site.ok("cluster status").contains("is paused, because the old cluster had another CA"));
    assert!(site.doctor().contains("PROBLEM outbound-paused"));

    site.ok("cluster resume");
    assert!(site.restored().is_null());
    let mut called = [false; 4];
    eventually("all are called", || {
        provoke(&site);
        called.iter_mut().zip(servers.called()).for_each(|(ever, now)| *ever |= now);
        called == [true; 4]
    });
    assert!(site.ok("audit").contains("cluster.resume"));
}

#[test]
fn a_rehearsal_never_calls_out_and_its_backup_is_restored_paused() {
    let (mut site, servers) = beside_a_backup(find_binary().unwrap());
    let said = printed(site.restore_with("b", 1, "--json").output().unwrap());
    assert!(said.contains("another CA"), "{said}");
    site.empty(1);
    printed(site.restore_with("b", 1, "--rehearsal").output().unwrap());
    calls_nobody(&mut site, &servers);
    is_refused(site.run("cluster resume"), "REHEARSAL");
    assert!(site.doctor().contains("is a rehearsal"));
    site.ok("terminal register phone");
    is_refused(site.run("wake test phone"), "OUTBOUND_PAUSED");

    site.back_up("of-rehearsal");
    site.kill(&[1]);
    site.empty(1);
    assert!(
        printed(site.restore("of-rehearsal", 1))
            .contains("is paused, because the data is that of a rehearsal")
    );
    site.empty(1);
    assert!(!printed(site.restore_with("b", 1, "--no-pause").output().unwrap()).contains("paused"));
}

#[test]
fn a_backup_of_the_second_release_is_paused_at_another_address() {
    let Some(program) = released::second().unwrap() else { return };
    let (mut site, servers) = beside_a_backup(program);
    assert!(printed(site.restore("b", 1)).contains("carillon cluster resume"));
    calls_nobody(&mut site, &servers);
}

#[test]
fn a_backup_that_names_no_ca_is_paused_at_the_old_address_too() {
    let Some(program) = released::second().unwrap() else { return };
    let mut site = Site::start_of(program, 1, 0);
    site.back_up("b");
    site.kill(&[1]);
    site.empty(1);
    let said = printed(site.restore("b", 1));
    assert!(said.contains("does not name the old cluster's CA"), "{said}");
}
