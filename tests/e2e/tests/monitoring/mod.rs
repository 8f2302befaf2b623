//! Tests metrics, access control for metrics, and traces.

mod access;
mod collector;
mod metrics;
mod sys;
mod traces;

use harness::{client::Client, eventually, site::Site};

/// A line of a batch.
const TO_ALL: &str = "{\"audience\": {\"expression\": \"all\"}, \"topic\": \"news\", \"qos\": 1}\n";

/// The edge of a cluster with one control node.
const EDGE: u64 = 2;

/// Pushes to a terminal until one push is timed. From then on, pushes are dispatched to it, and it does not pull them.
fn wait_live(site: &Site, terminal: &mut Client) {
    let written = || site.metric(EDGE, "carillon_push_written_seconds_count");
    let before = written();
    eventually("the terminal is live", || {
        let push = site.push_news(&format!("terminal:{}", terminal.id), "hello");
        terminal.take();
        eventually("it is delivered", || site.count(push, "delivered") == 1);
        written() > before
    });
}
