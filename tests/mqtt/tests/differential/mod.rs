//! Differential tests: random scripts of several clients are played against Carillon and against a real mosquitto.
//!
//! The MQTT 3.1.1 and 5 clients connect, take over, resume, subscribe, unsubscribe, publish, retain, leave wills, stop
//! acknowledging and disconnect, often without waiting for responses. `make ci-full` runs 40 seeds, and also plays
//! mosquitto against mosquitto to check the test itself.
//!
//! After every step, each client must have observed the same at both brokers: messages with their order, QoS and retain
//! flag, Session Present, SUBACK, UNSUBACK, refusals and disconnects. A client that subscribes while a retained value
//! changes must end with the last value, and never go back to an older one. The intended differences are listed in
//! `intended.rs`, and a test keeps the migration page equal to that list.
//!
//! A failure prints the seed, the shrunk script, and what the clients observed in its last step. The seed fixes the
//! script but not the timing, so replay it several times. `SEED` is the seed of the first script, and `SCRIPTS` their
//! number. `WITHOUT_ROW` shows one listed difference, counted from 1. See `docs/internals/testing.md`.
//!
//! Scripts have no shared subscriptions, message properties, expiry, will delay, keep alive or long bursts. DUP and the
//! reason codes of accepted messages are not compared.

mod compare;
mod connection;
mod generate;
mod intended;
mod mosquitto;
mod observe;
mod play;
mod script;
mod shrink;

use std::{
    sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
    thread,
};

use harness::site::{Site, dev};

use crate::differential::{compare::compare, mosquitto::Mosquitto, play::Broker, shrink::shrink};

/// Scripts that run at the same time, each under a prefix of its own.
const CONCURRENT: usize = 8;
/// No script is begun after so many have differed.
const DIFFERENCES_MAX: usize = 5;

#[test]
fn clients_of_one_node_observe_what_clients_of_mosquitto_do() {
    agrees_with_mosquitto(Broker { name: "one node", nodes: vec![dev().mqtt(1)], adjusted: Vec::new() });
}

#[test]
fn clients_of_three_nodes_observe_what_clients_of_mosquitto_do() {
    let mut site = Site::with(3, 0).anonymous().start();
    // This waits until every node accepts clients.
    site.heal();
    let nodes = (1..=3).map(|id| site.mqtt(id)).collect();
    agrees_with_mosquitto(Broker { name: "three nodes", nodes, adjusted: Vec::new() });
}

/// Checks the test itself: what it compares does not depend on timing.
#[test]
fn clients_of_two_mosquittos_observe_the_same() {
    let other = Mosquitto::start();
    agrees_with_mosquitto(Broker { name: "another mosquitto", ..other.broker() });
}

fn agrees_with_mosquitto(broker: Broker) {
    let mosquitto = Mosquitto::start();
    let mut brokers = [mosquitto.broker(), broker];
    if let Some(row) = setting("WITHOUT_ROW", 0).checked_sub(1) {
        brokers[0].adjusted.remove(row as usize);
    }
    let (first, count) = (setting("SEED", 1), setting("SCRIPTS", 40));
    let (begun, differing) = (AtomicU64::new(0), AtomicUsize::new(0));
    let work = || {
        let numbers = std::iter::repeat_with(|| begun.fetch_add(1, Relaxed));
        let numbers =
            numbers.take_while(|&number| number < count && differing.load(Relaxed) < DIFFERENCES_MAX);
        let reports = numbers.map(|number| first.wrapping_add(number)).filter_map(|seed| {
            let difference = compare(&generate::script(seed), &brokers)?;
            differing.fetch_add(1, Relaxed);
            let replay = format!("make differential SEED={seed} SCRIPTS=1");
            Some(format!("seed {seed} differs; replay it with `{replay}`\n{}", shrink(difference, &brokers)))
        });
        reports.collect::<Vec<_>>()
    };
    let reports: Vec<String> = thread::scope(|scope| {
        let workers: Vec<_> = (0..CONCURRENT).map(|_| scope.spawn(work)).collect();
        workers.into_iter().flat_map(|worker| worker.join().expect("a script could not begin")).collect()
    });
    assert!(reports.is_empty(), "{} scripts differ:\n\n{}", reports.len(), reports.join("\n"));
}

fn setting(name: &str, default: u64) -> u64 {
    let Ok(text) = std::env::var(name) else { return default };
    text.parse().unwrap_or_else(|_| panic!("{name} must be a number, not {text:?}"))
}
