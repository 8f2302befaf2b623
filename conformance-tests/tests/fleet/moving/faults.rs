//! A move while processes are killed.

use super::*;

/// Only an edge, and never killed: moved devices and the command line use it.
const STEADY: u64 = 4;

fn three_control_nodes() -> Site {
    let (runtime, dir) = (Runtime::new().unwrap(), scratch(&unique("move")));
    let cluster = runtime.block_on(Cluster::start_with(&dir, 3, 1, Doors::default())).unwrap();
    let site = Site { nodes: Nodes::of(runtime, cluster, dir.clone()), dir, tls_port: 0 };
    eventually("the cluster has its level", || site.nodes.run(&["login", "list"]).status.success());
    site
}

fn in_an_hour() -> String {
    (jiff::Timestamp::now() + jiff::SignedDuration::from_hours(1)).to_string()
}

struct Move<'a> {
    site: &'a Site,
    old: Mosquitto,
    devices: Vec<Device>,
    /// Acknowledged messages, by the index of their device.
    sent: Vec<(usize, String)>,
}

impl Move<'_> {
    /// One message to every third device, beginning with `first`.
    fn send(&mut self, mut sender: Client, first: usize) {
        for n in (first..DEVICES).step_by(3) {
            let text = format!("message {}", self.sent.len());
            assert!(sender.publish(&format!("devices/tv-{n}/down"), &text, 1) < 0x80);
            self.sent.push((n, text));
        }
    }

    fn send_here(&mut self, first: usize) {
        self.send(self.site.open(STEADY, &device("new-sender", "office", "pw")), first);
    }

    fn send_there(&mut self, first: usize) {
        self.send(self.old.open(&device("old-sender", "office", "pw")), first);
    }

    fn import(&self, slice: &str) -> bool {
        let output =
            self.site.nodes.run(&["import", &self.old.save(), "--only", "sessions", "--where", slice]);
        assert!(output.status.success() || !output.stderr.is_empty(), "a refusal says why");
        output.status.success()
    }

    /// Step 4, from the point where the first import has or has not succeeded.
    fn finish(&mut self, slice: &str, is_imported: bool) {
        eventually("the first import succeeds", || is_imported || self.import(slice));
        self.send_there(1);
        eventually("the second import succeeds", || self.import(slice));
        let meant = self.site.meant(slice);
        for device in self.devices.iter_mut().filter(|device| meant.split(' ').any(|id| id == device.id)) {
            device.move_to(self.site.nodes.mqtt(STEADY));
        }
    }

    fn bridge(&self) -> Value {
        self.site.json("bridge list")["bridges"][0].take()
    }
}

#[test]
fn five_hundred_terminals_lose_nothing_while_the_bridges_edge_the_leader_and_mosquitto_are_killed() {
    let site = three_control_nodes();
    let old = Mosquitto::start(&site);
    let devices = (0..DEVICES).map(|n| Device::new(n, &old)).collect();
    old.open(&device("editor", "office", "pw")).retain("news", "from before", 1);
    let reports = || old.open(&device("reports", "office", "pw").resume());
    take_over(&site, &old);
    assert_eq!(reports().subscribe("devices/+/up", 1), 1);
    let mut it = Move { site: &site, old, devices, sent: Vec::new() };

    let mut nodes = site.nodes.alone();
    nodes.kill(it.bridge()["edge"].as_u64().filter(|edge| *edge != STEADY).unwrap());
    it.send_here(0);
    it.send_there(2);
    it.finish("sample:0-30%", false);
    nodes.heal();

    it.send_here(1);
    let leader = site.json("cluster status")["leader"].as_u64().unwrap();
    let is_imported = thread::scope(|scope| {
        let file = it.old.save();
        let site = &site;
        let import = scope.spawn(move || {
            site.nodes.run(&["import", &file, "--only", "sessions", "--where", "sample:30-60%"])
        });
        nodes.kill(leader);
        it.send_there(0);
        import.join().unwrap().status.success()
    });
    it.finish("sample:30-60%", is_imported);
    nodes.heal();

    // mosquitto itself loses what it has accepted since it last saved, so nothing is on its way to it.
    eventually("nothing waits", || it.bridge()["waiting"] == 0);
    let file = it.old.save();
    it.old.kill();
    it.send_here(2);
    let why = site.refused(&format!("import {file} --only sessions --where sample:60-100% --timeout 3s"));
    assert!(why.contains("do not move their devices yet: the bridge \"old\""), "{why}");
    it.old.start_again();
    it.finish("sample:60-100%", false);

    for (n, text) in it.sent {
        let Device { client, got, .. } = &mut it.devices[n];
        while !got.contains(&text) {
            got.insert(client.as_mut().unwrap().take().text());
        }
    }
    let mut reports = it.old.open(&device("reports", "office", "pw").resume());
    let mut missing: BTreeSet<_> = it.devices.into_iter().flat_map(|device| device.said).collect();
    while !missing.is_empty() {
        missing.remove(&reports.take().text());
    }
}

#[test]
fn an_import_of_sessions_fails_while_the_bridge_is_behind_or_cannot_be_seen() {
    let site = Site::new();
    let mut old = Mosquitto::start(&site);
    Device::new(0, &old);
    old.bridge(&site, "--both #");
    let import = format!("import {} --only sessions --timeout 3s", old.save());
    let token = site.json("token mover --scope admin --app default")["token"].as_str().unwrap().to_owned();
    assert!(site.refused(&format!("{import} --token {token}")).contains("may not list them"));
    assert_eq!(site.meant("all"), "");

    let scheduled = site.push("topic", "later", &["--at", &in_an_hour()]);
    assert!(site.refused(&import).contains("has not passed on"));
    site.text(&format!("cancel {scheduled}"));
    site.text(&import);

    old.stop();
    site.push("topic", "waits", &[]);
    assert!(site.refused(&import).contains("is not connected"));
    site.text(&format!("{import} --no-bridge-wait"));
}
