//! Tests that a restored copy of a cluster does not call the original's external systems.

use std::{io::ErrorKind, net::TcpListener, path::PathBuf};

use harness::{
    V5,
    build::Connect,
    cluster::find_binary,
    eventually, released,
    site::{Site, printed},
};

use crate::backup::operator::{
    back_up, back_up_for, new_site, restore, restore_status, restore_without_config, site_of,
};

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
    let (mut production, mut copy) = (site_of(program, 1, 0), new_site(1, 0));
    production.ok("events choose --connections");
    for (line, server) in CALLERS.iter().zip(&servers.0) {
        server.set_nonblocking(true).unwrap();
        production.ok(&line.replace("ADDRESS", &server.local_addr().unwrap().to_string()));
    }
    back_up_for(&production, &copy);
    production.kill(1);
    servers.called();
    copy.empty(1);
    (copy, servers)
}

/// Gives the cluster a reason for each call.
fn provoke(site: &Site) {
    let mut terminal = site.open(1, &site.login("tv").resume());
    let push = site.push_news("terminal:tv", "hello");
    terminal.take();
    eventually("it is delivered", || site.count(push, "delivered") == 1);
    let device = Connect::new(V5, "device").login("device", "secret");
    assert_eq!(site.connack(1, &device), UNAVAILABLE);
}

/// Also after a restart.
#[track_caller]
fn calls_nobody(site: &mut Site, servers: &Servers) {
    for _ in 0..2 {
        site.restart(1);
        provoke(site);
        assert_eq!(servers.called(), [false; 4]);
    }
    assert!(site.ok("bridge list").contains("outbound traffic is paused"));
}

#[test]
fn a_copy_under_another_ca_calls_nobody_until_it_is_resumed() {
    let (mut site, servers) = beside_a_backup(find_binary().unwrap());
    // Without its config, only the node can find out.
    restore_without_config(&site, "b", 1);
    calls_nobody(&mut site, &servers);
    assert!(site.ok("cluster status").contains("is paused, because the old cluster had another CA"));
    assert!(site.stdout("doctor").contains("PROBLEM outbound-paused"));

    site.ok("cluster resume");
    assert!(restore_status(&site).is_null());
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
    let said = printed(restore(&site, "b", 1, "--json"));
    assert!(said.contains("another CA"), "{said}");
    site.empty(1);
    printed(restore(&site, "b", 1, "--rehearsal"));
    calls_nobody(&mut site, &servers);
    site.refuses("cluster resume", "REHEARSAL");
    assert!(site.stdout("doctor").contains("is a rehearsal"));
    site.ok("terminal register phone");
    site.refuses("wake test phone", "OUTBOUND_PAUSED");

    back_up(&site, "of-rehearsal");
    site.empty(1);
    assert!(
        printed(restore(&site, "of-rehearsal", 1, ""))
            .contains("is paused, because the data is that of a rehearsal")
    );
    site.empty(1);
    assert!(!printed(restore(&site, "b", 1, "--no-pause")).contains("paused"));
}

#[test]
fn a_backup_of_the_second_release_is_paused_at_another_address() {
    let Some(program) = released::second().unwrap() else { return };
    let (mut site, servers) = beside_a_backup(program);
    assert!(printed(restore(&site, "b", 1, "")).contains("carillon cluster resume"));
    calls_nobody(&mut site, &servers);
}

#[test]
fn a_backup_that_names_no_ca_is_paused_at_the_old_address_too() {
    let Some(program) = released::second().unwrap() else { return };
    let mut site = site_of(program, 1, 0);
    back_up(&site, "b");
    site.empty(1);
    let said = printed(restore(&site, "b", 1, ""));
    assert!(said.contains("does not name the old cluster's CA"), "{said}");
}
