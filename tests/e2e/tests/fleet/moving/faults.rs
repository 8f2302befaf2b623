//! Migrates 500 devices from a real mosquitto while the bridge's edge, the leader and mosquitto are killed. Back-ends
//! publish at both brokers meanwhile, and only messages that mosquitto had not saved may be missing.
//!
//! Each process is killed during both imports of a slice. The bridge's connection is blocked from before the import's
//! file is written until after the kill. The bridge therefore lags in both directions, and a correct import cannot finish
//! before the kill.
#![allow(clippy::print_stdout, reason = "the trace of a failed test")]

use std::process::Output;

use harness::site::Cli;

use super::{line::Line, publisher::Publisher, *};

/// So many messages for the slice are acknowledged between two steps.
const BATCH: usize = 5;
/// So many devices move at a time.
const AT_ONCE: usize = 10;

/// Only an edge, and never killed: moved devices and the command line use it.
const STEADY: u64 = 4;

#[derive(Clone, Copy, Debug)]
enum Victim {
    EdgeOfBridge,
    Leader,
    Mosquitto,
}

struct Move<'a> {
    site: Site,
    old: Mosquitto,
    line: Line,
    devices: Vec<Device>,
    here: &'a Publisher,
    there: &'a Publisher,
    /// Imports with a kill so far.
    kills: usize,
    /// What mosquitto accepted after its last save and before a kill: the only loss that the page allows.
    unsaved: BTreeSet<String>,
}

impl Move<'_> {
    /// Step 4.
    fn slice(&mut self, slice: &str, victim: Victim) {
        let meant = terminals_in(&self.site, slice);
        let members: Vec<_> =
            (0..DEVICES).filter(|n| meant.split(' ').any(|id| id == self.devices[*n].id)).collect();
        members.iter().filter_map(|n| self.devices[*n].client.take()).for_each(Client::hang_up);
        for _ in 0..2 {
            // First, so that the second file has only what the first import has waited for.
            self.line.block();
            self.site.heal();
            let output = self.import_and_kill(slice, &members, victim);
            if !output.status.success() {
                self.repeat(slice, &String::from_utf8_lossy(&output.stderr));
            }
        }
        self.site.heal();
        let address = self.site.mqtt(STEADY);
        let visit = |(n, device): &mut (usize, &mut Device)| match members.contains(n) {
            true => device.move_to(address),
            false => device.report(),
        };
        let mut devices: Vec<_> = self.devices.iter_mut().enumerate().collect();
        thread::scope(|scope| {
            for some in devices.chunks_mut(DEVICES / AT_ONCE) {
                scope.spawn(|| some.iter_mut().for_each(visit));
            }
        });
        println!("{}: {slice} has moved", jiff::Timestamp::now());
    }

    fn import_and_kill(&mut self, slice: &str, members: &[usize], victim: Victim) -> Output {
        let (cli, node) = (self.site.at(STEADY), self.node_of(victim));
        let (id, marker) = self.subscribe_to_marker(members[0]);
        self.wait_for_messages(members);
        let saved = self.there.acknowledged().len();
        let file = self.copy();
        self.wait_for_messages(members);
        thread::scope(|scope| {
            let running = scope.spawn(|| import(&cli, &file, slice));
            eventually("the import has written sessions", || {
                cli.stdout(&["terminal", "subscriptions", &id]).contains(&marker) || running.is_finished()
            });
            match node {
                Some(node) => self.site.kill(node),
                None => self.old.kill(),
            }
            assert!(
                !running.is_finished(),
                "the import ended before {victim:?} was killed: {:?}",
                running.join()
            );
            println!("{}: {victim:?} was killed during an import of {slice}", jiff::Timestamp::now());
            self.kills += 1;
            if node.is_none() {
                self.restart_mosquitto(saved, members);
            }
            self.line.reopen();
            running.join().unwrap()
        })
    }

    /// The leader and the bridge's edge are made two nodes, so that each kill hits one of them.
    fn node_of(&self, victim: Victim) -> Option<u64> {
        let leader = || self.site.leader();
        let edge = self.site.json("bridge list")["bridges"][0]["edge"].as_u64().unwrap();
        assert!((1..STEADY).contains(&edge), "node {edge} runs the bridge");
        if leader() == edge {
            self.site.ok(&format!("cluster transfer-leader {}", edge % 3 + 1));
        }
        match victim {
            Victim::EdgeOfBridge => Some(edge),
            Victim::Leader => Some(leader()),
            Victim::Mosquitto => None,
        }
    }

    /// Gives a session at mosquitto a new subscription, which shows here when the next import has begun to write.
    fn subscribe_to_marker(&self, n: usize) -> (String, String) {
        let id = self.devices[n].id.clone();
        let (mut client, marker) =
            (self.old.open(&Device::connect(&id)), format!("devices/{id}/marker-{}", self.kills));
        client.send(&build::subscribe(V311, 1, &[(&marker, 1)], &[]));
        // Its messages are not acknowledged, and stay queued.
        while !matches!(client.receive(), Packet::Suback(_)) {}
        client.hang_up();
        (id, marker)
    }

    fn wait_for_messages(&self, members: &[usize]) {
        [self.here, self.there].iter().for_each(|publisher| publisher.wait_for(BATCH, members));
    }

    /// A new file, which no automatic save replaces.
    fn copy(&self) -> String {
        let copy = self.old.file("copy.db");
        fs::copy(self.old.save(), &copy).unwrap();
        copy
    }

    /// `saved`: so many of its publisher's messages were acknowledged before it last saved for certain.
    fn restart_mosquitto(&mut self, saved: usize, members: &[usize]) {
        self.there.wait_until_disconnected();
        let file = fs::read(self.old.file("mosquitto.db")).unwrap();
        let file = String::from_utf8_lossy(&file);
        let recent = self.there.acknowledged().into_iter().skip(saved).map(|(_, text)| text);
        self.unsaved.extend(recent.filter(|text| !file.contains(text)));
        self.here.wait_for(BATCH, members);
        self.old.start_again();
    }

    /// What a refusal tells the operator to do.
    fn repeat(&self, slice: &str, why: &str) {
        println!("the import of {slice} failed: {why}");
        assert!(why.contains("Repeat the import") || why.contains("the outcome is unknown"), "{why}");
        for _ in 0..2 {
            eventually("the import succeeds", || import(&self.site, &self.copy(), slice).status.success());
        }
    }

    /// When the publishers have stopped. A last message takes the same way as all others.
    fn check_devices(&mut self) {
        assert!(self.old.open(&office("editor")).publish("news", "end", 1) < 0x80);
        eventually("the bridge is connected", || {
            self.site.json("bridge list")["bridges"][0]["connected"] == true
        });
        for Device { client, got, .. } in &mut self.devices {
            got.extend(client.as_mut().unwrap().texts_until("end"));
        }
        let sent = [self.here.acknowledged(), self.there.acknowledged()].concat();
        let missing = sent.iter().filter(|(n, text)| !self.devices[*n].got.contains(text));
        let (unsaved, lost): (Vec<_>, Vec<_>) = missing.partition(|(_, text)| self.unsaved.contains(text));
        println!("of {} acknowledged messages, mosquitto had not saved {}", sent.len(), unsaved.len());
        assert!(lost.is_empty(), "{} acknowledged messages are lost, by device: {lost:?}", lost.len());
    }

    fn check_reports(&self) {
        assert!(self.site.open(STEADY, &office("editor")).publish("devices/last/up", "end", 1) < 0x80);
        let got = BTreeSet::from_iter(self.old.open(&office("reports").resume()).texts_until("end"));
        let said = self.devices.iter().flat_map(|device| &device.said);
        let lost: Vec<_> = said.filter(|text| !got.contains(*text)).collect();
        assert!(lost.is_empty(), "acknowledged messages of devices are lost: {lost:?}");
    }
}

fn import(cli: &Cli, file: &str, slice: &str) -> Output {
    cli.run(&["import", file, "--only", "sessions", "--where", slice, "--timeout", "60s"])
}

fn office(id: &str) -> Connect {
    device(id, "office", "pw")
}

/// Step 3.
fn add_bridge(site: &Site, line: &Line) {
    let (address, password) = (line.address, site.file("password", "pw"));
    site.ok(&format!("bridge add old mqtt://{address} --user office --password-file {password} --both #"));
    eventually("the bridge is connected", || site.json("bridge list")["bridges"][0]["connected"] == true);
}

#[test]
fn kills_of_the_bridges_edge_the_leader_and_mosquitto_during_imports_lose_only_what_mosquitto_had_not_saved()
{
    let site = Site::start(3, 1);
    site.wait_for_level();
    let old = Mosquitto::with(&site, "autosave_interval 10\n");
    let devices = (0..DEVICES).map(|n| Device::new(n, &old)).collect();
    old.open(&office("editor")).retain("news", "from before", 1);
    take_over(&site, &old);
    let line = Line::to(old.address);
    add_bridge(&site, &line);
    assert_eq!(old.open(&office("reports").resume()).subscribe("devices/+/up", 1), 1);

    let (here, there) = (&Publisher::new("here", site.mqtt(STEADY)), &Publisher::new("there", old.address));

    let mut it = Move { site, old, line, devices, here, there, kills: 0, unsaved: BTreeSet::new() };
    let stops = AtomicBool::new(false);
    thread::scope(|scope| {
        let _stop = Stop(&stops);
        scope.spawn(|| here.run(&stops));
        scope.spawn(|| there.run(&stops));
        it.slice("sample:0-30%", Victim::EdgeOfBridge);
        it.slice("sample:30-60%", Victim::Leader);
        it.slice("sample:60-100%", Victim::Mosquitto);
    });
    it.check_devices();
    it.check_reports();
    assert_eq!(it.site.json("bridge list")["bridges"][0]["losses"], json!([]));
}

#[test]
fn an_import_of_sessions_fails_while_the_bridge_is_behind_or_cannot_be_seen() {
    let site = fleet();
    let mut old = Mosquitto::start(&site);
    Device::new(0, &old);
    old.bridge(&site, "--both #");
    let import = format!("import {} --only sessions --timeout 3s", old.save());
    let token = site.issue("token mover --scope admin --app default");
    assert!(site.fails(&format!("{import} --token {token}")).contains("may not list them"));
    assert_eq!(terminals_in(&site, "all"), "");

    let scheduled = site.push("topic", &["--topic", "news", "--payload", "later", "--at", &in_an_hour()]);
    assert!(site.fails(&import).contains("has not forwarded"));
    site.ok(&format!("cancel {scheduled}"));
    site.ok(&import);

    old.stop();
    site.push_news("topic", "waits");
    assert!(site.fails(&import).contains("is not connected"));
    site.ok(&format!("{import} --no-bridge-wait"));
}
