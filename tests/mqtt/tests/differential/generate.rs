//! Generates the random script for a seed.

use harness::{V5, V311};
use rand::{RngExt, SeedableRng, rngs::StdRng};

use crate::differential::script::{Action, End, Filter, Login, Message, Profile, Request, Script, Step};

/// Few, so that most messages have subscribers and most retained values are replaced.
const TOPICS: [&str; 4] = ["a", "a/x", "a/y", "b/x"];
const FILTERS: [&str; 10] = ["a", "a/x", "a/y", "b/x", "#", "#", "+", "a/#", "a/+", "+/x"];

pub(crate) fn script(seed: u64) -> Script {
    let mut rng = StdRng::seed_from_u64(seed);
    let clients: Vec<Profile> = (0..rng.random_range(2..=4))
        .map(|_| {
            let is_v5 = rng.random_bool(0.5);
            Profile { version: if is_v5 { V5 } else { V311 }, as_published: is_v5 && rng.random_bool(0.3) }
        })
        .collect();
    let (count, length) = (clients.len(), rng.random_range(12..=22));
    let script = Script { clients, steps: Vec::new() };
    let mut writer =
        Writer { rng, script, online: vec![false; count], filters: vec![vec![]; count], payloads: 0 };
    while writer.script.steps.len() < length {
        writer.any_step();
    }
    writer.finish()
}

struct Writer {
    rng: StdRng,
    script: Script,
    online: Vec<bool>,
    /// What each client has ever subscribed to.
    filters: Vec<Vec<&'static str>>,
    payloads: u32,
}

impl Writer {
    fn any_step(&mut self) {
        let client = self.rng.random_range(0..self.online.len());
        if !self.online[client] {
            self.connect(client);
            if self.rng.random_bool(0.6) {
                self.subscribe(client);
            }
            return;
        }
        match (self.rng.random_range(0..100), self.another(client)) {
            (0..12, _) => self.subscribe(client),
            (12..17, _) => {
                let request = self.unsubscribe(client);
                self.add(client, Action::Send, vec![request]);
            }
            (17..29, _) => self.pipeline(client),
            (29..39, _) => self.connect(client),
            (39..52, _) => self.leave(client),
            (52..66, Some(other)) => self.race(client, other),
            (66..72, Some(other)) => {
                self.add(other, Action::StopAcknowledging, Vec::new());
                self.publish(client);
                if self.rng.random_bool(0.5) { self.leave(other) } else { self.connect(other) }
            }
            _ => self.publish(client),
        }
    }

    /// Offline clients fetch what their sessions hold, and a new client reads all retained values.
    fn finish(mut self) -> Script {
        let reader = self.online.len();
        self.script.clients.push(Profile { version: V5, as_published: false });
        self.online.push(false);
        for client in 0..=reader {
            if !self.online[client] {
                let (node, clean) = (self.rng.random_range(0..3), client == reader);
                let login = Login { node, clean, lasting: !clean, will: None, old: None };
                self.add(client, Action::Connect(login), Vec::new());
            }
        }
        let all = Filter { filter: "#", qos: 2, no_local: false, retain_handling: 0 };
        self.add(reader, Action::Send, vec![Request::Subscribe(vec![all])]);
        self.script
    }

    fn connect(&mut self, client: usize) {
        let clean = self.rng.random_bool(0.4);
        let lasting = clean == (self.is_v5(client) && self.rng.random_bool(0.2));
        let will = self.rng.random_bool(0.5).then(|| self.message(2, 0.4));
        let old = self.pick(&[None, None, Some(End::Disconnect), Some(End::HangUp)]);
        let old = old.filter(|_| self.online[client]);
        let login = Login { node: self.rng.random_range(0..3), clean, lasting, will, old };
        let first = (0..self.pick(&[0, 0, 1, 2])).map(|_| Request::Publish(self.message(2, 0.4))).collect();
        self.add(client, Action::Connect(login), first);
        self.online[client] = true;
    }

    fn leave(&mut self, client: usize) {
        let with_will = if self.is_v5(client) { End::DisconnectWithWill } else { End::Disconnect };
        let end = self.pick(&[End::Disconnect, with_will, End::HangUp, End::HangUp, End::Violation]);
        // No QoS 2, because the client does not stay to send PUBREL.
        let last = (0..self.pick(&[0, 0, 1, 3])).map(|_| Request::Publish(self.message(1, 0.4))).collect();
        self.add(client, Action::Leave(end), last);
        self.online[client] = false;
    }

    fn publish(&mut self, client: usize) {
        let requests = (0..self.rng.random_range(1..=6)).map(|_| self.publish_or_clear(0.4)).collect();
        self.add(client, Action::Send, requests);
    }

    fn subscribe(&mut self, client: usize) {
        let mut filters: Vec<Filter> = (0..self.pick(&[1, 1, 2])).map(|_| self.filter(client)).collect();
        filters.dedup_by_key(|filter| filter.filter);
        if self.is_v5(client) {
            for filter in &mut filters {
                filter.no_local = self.rng.random_bool(0.2);
                let handling = self.pick(&[0, 0, 0, 1, 2]);
                // See `Intended::OwnRetained`.
                filter.retain_handling = if filter.no_local { 2 } else { handling };
            }
        }
        self.add(client, Action::Send, vec![Request::Subscribe(filters)]);
    }

    /// One change of subscriptions among messages. With two, a broker could drop the retained messages of the first.
    fn pipeline(&mut self, client: usize) {
        let mut requests: Vec<Request> =
            (0..self.rng.random_range(1..=4)).map(|_| self.publish_or_clear(0.4)).collect();
        let change = match self.rng.random_bool(0.7) {
            true => Request::Subscribe(vec![self.filter(client)]),
            false => self.unsubscribe(client),
        };
        requests.insert(self.rng.random_range(0..=requests.len()), change);
        self.add(client, Action::Send, requests);
    }

    /// All messages are retained: whether the subscriber gets any other is a matter of timing.
    fn race(&mut self, client: usize, subscriber: usize) {
        let requests = (0..self.rng.random_range(1..=3)).map(|_| self.publish_or_clear(1.0)).collect();
        let filter = self.filter(subscriber);
        self.add(client, Action::Race(subscriber, filter), requests);
    }

    fn unsubscribe(&mut self, client: usize) -> Request {
        let known = [&self.filters[client][..], &["a/+"]].concat();
        Request::Unsubscribe(self.pick(&known))
    }

    fn filter(&mut self, client: usize) -> Filter {
        let filter = self.pick(&FILTERS);
        self.filters[client].push(filter);
        Filter { filter, qos: self.rng.random_range(0..=2), no_local: false, retain_handling: 0 }
    }

    fn publish_or_clear(&mut self, retained_share: f64) -> Request {
        let mut message = self.message(2, retained_share);
        if message.retain && self.rng.random_bool(0.15) {
            message.payload.clear();
        }
        Request::Publish(message)
    }

    fn message(&mut self, qos_max: u8, retained_share: f64) -> Message {
        self.payloads += 1;
        Message {
            topic: self.pick(&TOPICS),
            payload: format!("m{}", self.payloads),
            qos: self.pick(&[0, 0, 1, 1, 2]).min(qos_max),
            retain: self.rng.random_bool(retained_share),
        }
    }

    fn another(&mut self, client: usize) -> Option<usize> {
        let others: Vec<usize> = (0..self.online.len()).filter(|&c| c != client && self.online[c]).collect();
        (!others.is_empty()).then(|| self.pick(&others))
    }

    fn is_v5(&self, client: usize) -> bool {
        self.script.clients[client].version == V5
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.rng.random_range(0..choices.len())]
    }

    fn add(&mut self, client: usize, action: Action, requests: Vec<Request>) {
        self.script.steps.push(Step { client, action, requests });
    }
}
