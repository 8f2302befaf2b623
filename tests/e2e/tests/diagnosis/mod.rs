//! `carillon doctor`, `log-level` and `trace`, contexts and progress, against real processes.

mod bundle;
mod contexts;
mod doctor;
mod log_level;
mod other_cluster;
mod outage;
mod progress;
mod trace;

use harness::site::Site;

/// Prepares a cluster with WebSocket listeners, whose commands call node 1.
fn prepare(control: u64, edges: u64) -> Site {
    let mut site = Site::with(control, edges).websocket().prepare();
    site.call(1);
    site
}

fn start(control: u64, edges: u64) -> Site {
    let mut site = prepare(control, edges);
    site.begin();
    site
}
