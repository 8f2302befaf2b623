//! Follows `docs/migrate/mosquitto.md` step by step.

mod faults;
mod line;
mod publisher;
mod queues;

use std::{
    collections::BTreeSet,
    sync::atomic::{AtomicBool, Ordering},
    thread,
};

use harness::{build, packet::Packet};

use super::{mosquitto::Mosquitto, *};

const DEVICES: usize = 500;

/// It subscribes once in its life, and relies on its session from then on.
struct Device {
    id: String,
    client: Option<Client>,
    got: BTreeSet<String>,
    said: Vec<String>,
}

impl Device {
    fn new(n: usize, old: &Mosquitto) -> Self {
        let id = format!("tv-{n}");
        let mut client = old.open(&Self::connect(&id));
        assert_eq!([&format!("devices/{id}/down"), "news"].map(|filter| client.subscribe(filter, 1)), [1, 1]);
        // One of five is away until it moves.
        let client = if n.is_multiple_of(5) {
            client.bye();
            None
        } else {
            Some(client)
        };
        Self { id, client, got: BTreeSet::new(), said: Vec::new() }
    }

    fn connect(id: &str) -> Connect {
        Connect::new(V311, id).login("fleet", "pw").resume()
    }

    /// It leaves with whatever is on its way unanswered.
    fn move_to(&mut self, address: std::net::SocketAddr) {
        self.client.take().into_iter().for_each(Client::hang_up);
        let (client, answer) = Client::open_with(address, &Self::connect(&self.id));
        assert!(answer.session_present, "{}", self.id);
        self.client = Some(client);
        self.report();
    }

    /// Publishes, and takes what comes until that is acknowledged.
    fn report(&mut self) {
        let Some(client) = &mut self.client else { return };
        let text = format!("{} {}", self.id, self.said.len());
        client.send(&build::Publish::new(&format!("devices/{}/up", self.id), &text).qos(1, 1).bytes(V311));
        while let Packet::Publish(message) = client.receive() {
            client.acknowledge(&message);
            self.got.insert(message.text());
        }
        self.said.push(text);
    }
}

/// To each device in turn, until it is told to stop; answers what was acknowledged.
fn flow(mut sender: Client, name: &str, stops: &AtomicBool) -> Vec<(usize, String)> {
    let send = |n: usize| {
        let text = format!("{name} {n}");
        assert!(sender.publish(&format!("devices/tv-{}/down", n % DEVICES), &text, 1) < 0x80);
        // The pace of the back-end; nothing is waited for.
        thread::park_timeout(std::time::Duration::from_millis(5));
        (n % DEVICES, text)
    };
    (0..).take_while(|n| *n < DEVICES || !stops.load(Ordering::Relaxed)).map(send).collect()
}

/// Also when the test fails.
struct Stop<'a>(&'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Step 2.
fn take_over(site: &Site, old: &Mosquitto) {
    let files = format!("{} {} {}", old.file("passwd"), old.file("acl"), old.save());
    let import = format!("import {files} --only users,rules,retained,terminals");
    let tried = site.json(&format!("{import} --dry-run"));
    assert_eq!((&tried["terminals"]["taken"], terminals_in(site, "all")), (&json!(DEVICES), String::new()));
    let done = site.json(&import);
    assert_eq!(
        ["users", "retained", "sessions"].map(|part| done[part]["taken"].as_u64().unwrap()),
        [2, 1, 0]
    );
    site.ok("login add passwd");
}

#[test]
fn five_hundred_terminals_move_in_three_slices_and_one_goes_back_and_nothing_acknowledged_is_lost() {
    let site = fleet();
    let old = Mosquitto::start(&site);
    let mut devices: Vec<_> = (0..DEVICES).map(|n| Device::new(n, &old)).collect();
    let office = |id| device(id, "office", "pw");
    let mut reports = old.open(&office("reports"));
    assert_eq!(reports.subscribe("devices/+/up", 1), 1);
    old.open(&office("editor")).retain("news", "from before", 1);

    take_over(&site, &old);
    old.bridge(&site, "--both #");

    let stops = AtomicBool::new(false);
    let sent = thread::scope(|scope| {
        let stop = Stop(&stops);
        let sender = old.open(&office("sender"));
        let flowing = scope.spawn(|| flow(sender, "old", &stops));
        let mut move_slice = |slice: &str, is_back: bool| {
            for _ in (0..2).filter(|_| !is_back) {
                site.ok(&format!("import {} --only sessions --where {slice}", old.save()));
            }
            let meant = terminals_in(&site, slice);
            for device in &mut devices {
                match meant.split(' ').any(|id| id == device.id) {
                    true => device.move_to(if is_back { old.address } else { site.mqtt(EDGE) }),
                    false => device.report(),
                }
            }
        };
        move_slice("sample:0-5%", false);
        move_slice("sample:5-40%", false);
        move_slice("sample:40-100%", false);
        // A back-end that has moved reaches those that go back.
        let sender = site.open(EDGE, &office("moved-sender"));
        let moved = scope.spawn(|| flow(sender, "new", &stops));
        move_slice("sample:5-40%", true);
        drop(stop);
        [flowing.join().unwrap(), moved.join().unwrap()].concat()
    });

    for (n, text) in sent.into_iter().chain((0..DEVICES).map(|n| (n, "from before".to_owned()))) {
        let Device { client, got, .. } = &mut devices[n];
        while !got.contains(&text) {
            got.insert(client.as_mut().unwrap().take().text());
        }
    }
    let mut missing: BTreeSet<_> = devices.into_iter().flat_map(|device| device.said).collect();
    while !missing.is_empty() {
        missing.remove(&reports.take().text());
    }
    let mut newcomer = site.open(EDGE, &device("tv-new", "fleet", "pw"));
    assert_eq!(newcomer.subscribe("devices/tv-1/down", 1), NOT_AUTHORIZED);
    newcomer.subscribe("news", 1);
    assert_eq!(newcomer.take().text(), "from before");
}

#[test]
fn a_later_import_adds_subscriptions_and_leaves_alone_who_has_moved() {
    let site = fleet();
    let old = Mosquitto::start(&site);
    let import = |more: &str| site.json(&format!("import {} {more}", old.save()));
    let subscribe = |id: &str, filter| {
        let mut client = old.open(&Device::connect(id));
        client.subscribe(filter, 1);
        client.bye();
    };
    subscribe("tv-1", "news");
    import("--only sessions");
    subscribe("tv-1", "devices/tv-1/down");
    subscribe("tv-2", "news");
    assert!(import("--where all")["left_out"].to_string().contains("in no slice: 1"));
    assert_eq!(site.json("terminal subscriptions tv-1")["subscriptions"].as_array().unwrap().len(), 2);
    site.open(EDGE, &site.login("tv-1").resume()).bye();
    old.open(&device("editor", "office", "pw")).publish("news", "queued", 1);
    assert_eq!(import("--only sessions")["queued"]["taken"], 1, "that of tv-2");
    old.open(&device("editor", "office", "pw")).publish("news", "queued", 1);
    site.ok("cluster settings --owed-per-terminal-max 1");
    site.refuses(&format!("import {}", old.save()), "--owed-per-terminal-max");
}

#[test]
fn an_import_recommends_a_copy_per_subscription() {
    let site = fleet();
    let told = site.ok(&format!("import {} --dry-run", site.file("acl", "pattern readwrite #\n")));
    assert!(told.contains("mqtt.copy_per_subscription = true"), "{told}");
}

#[test]
fn the_session_of_the_bridge_is_not_imported() {
    let site = fleet();
    let old = Mosquitto::start(&site);
    old.bridge(&site, "--both #");
    let told = site.json(&format!("import {}", old.save()));
    assert_eq!(terminals_in(&site, "all"), "");
    assert!(told["left_out"].to_string().contains("bridges are left out: 1"), "{told}");
}
