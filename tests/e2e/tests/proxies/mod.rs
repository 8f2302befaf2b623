//! Nodes behind nginx, and nodes that call other servers through tinyproxy.

mod egress;
mod nginx;
mod terminals;

use std::{net::SocketAddr, process::Command};

use harness::{cluster::Ports, http::curl, site::Site};

const CONTROL: u64 = 1;
const EDGE: u64 = 2;

/// Starts a node with both roles and an edge, after `configure` was called with the id of each.
fn start(configure: impl Fn(&Site, u64)) -> Site {
    let mut site = Site::with(1, 1).websocket().prepare();
    [CONTROL, EDGE].into_iter().for_each(|id| configure(&site, id));
    site.begin();
    site.wait_for_level();
    site
}

fn free_address() -> SocketAddr {
    ([127, 0, 0, 1], Ports::allocate().unwrap().http).into()
}

/// Runs curl, and returns the response with its head.
fn response(curl: &mut Command) -> String {
    let output = curl.arg("-i").output().expect("curl");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

fn status(response: &str) -> &str {
    response.split(' ').nth(1).unwrap_or_default()
}
