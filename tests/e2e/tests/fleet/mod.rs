//! Tests the migration of an existing fleet, with its devices and back-ends, on a control node and a dedicated edge.

mod audiences;
mod bridge_tls;
mod bridges;
mod certificates;
mod events;
mod habits;
mod imported_rules;
mod leaving;
mod mosquitto;
mod moving;
mod order;
mod others;
mod owners;
mod passwords;
mod rights;
mod rules;
mod tenants;
mod tls_stacks;
mod told;
mod webhooks;
mod wills;

use std::{fs, path::PathBuf, process::Command};

use harness::{
    V5, V311,
    build::Connect,
    client::Client,
    eventually,
    site::{Builder, Site},
    unique,
};
use serde_json::{Value, json};

const CONTROL: u64 = 1;
const EDGE: u64 = 2;

const BAD_PASSWORD: u8 = 0x86;
const NOT_AUTHORIZED: u8 = 0x87;
const UNAVAILABLE: u8 = 0x88;
const BUSY: u8 = 0x89;

fn device(id: &str, user: &str, password: &str) -> Connect {
    Connect::new(V5, id).login(user, password)
}

/// Starts a control node and an edge.
fn fleet() -> Site {
    with_edges(1)
}

fn with_edges(edges: u64) -> Site {
    start(Site::with(1, edges), "")
}

/// Gives [`EDGE`] these lines for `[mqtt]`, and a TLS listener that asks for client certificates of the cluster's CA.
fn start(builder: Builder<'_>, mqtt: &str) -> Site {
    let mut site = builder.prepare();
    listen_with_tls(&site, EDGE, &format!("{mqtt}\ntls_client_ca = {:?}", site.dir.join("certs/ca.pem")));
    site.begin();
    site.wait_for_level();
    site
}

/// Puts MQTT over TLS on the node's unused WebSocket port, with more lines for `[mqtt]`.
fn listen_with_tls(site: &Site, id: u64, mqtt: &str) {
    site.configure(id, "mqtt", &format!("tls_address = \"{}\"\n{mqtt}", site.ws(id)));
}

fn set_user(site: &Site, name: &str, password: &str, more: &[&str]) {
    let file = site.file("password", password);
    site.ok(&[&["login", "passwd", "set", name, "--password-file", &file], more].concat());
}

/// Returns the sorted ids of an audience's terminals.
fn terminals_in(site: &Site, audience: &str) -> String {
    let listed = site.json(&["terminal", "list", "--limit", "0", "--where", audience]);
    let mut ids: Vec<_> =
        listed["terminals"].as_array().unwrap().iter().map(|it| it["id"].as_str().unwrap()).collect();
    ids.sort_unstable();
    ids.join(" ")
}

fn in_an_hour() -> String {
    (jiff::Timestamp::now() + jiff::SignedDuration::from_hours(1)).to_string()
}
