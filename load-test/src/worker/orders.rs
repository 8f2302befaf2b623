//! Exchanges messages with the coordinator, as one line of JSON each.

use std::{
    io::{self, Write as _},
    sync::mpsc::{Receiver, sync_channel},
    thread,
};

use anyhow::Context as _;
use mio::Waker;

use crate::step::{Answer, Assignment, Order};

/// The capacity of the queue of orders, which never holds more than a step and a stop.
const ORDERS_MAX: usize = 16;

/// Reads the first line. Returns `None` if the coordinator has exited.
pub(super) fn read_assignment() -> anyhow::Result<Option<Assignment>> {
    let mut line = String::new();
    io::stdin().read_line(&mut line).context("read the assignment")?;
    if line.is_empty() {
        return Ok(None);
    }
    serde_json::from_str(&line).context("parse the assignment")
}

/// Reads the further lines on a thread, and wakes the poll for each. The channel closes when the input ends.
pub(super) fn listen(waker: Waker) -> Receiver<anyhow::Result<Order>> {
    let (sender, orders) = sync_channel(ORDERS_MAX);
    thread::spawn(move || {
        for line in io::stdin().lines() {
            let order = line.context("read a command from the coordinator");
            let order = order
                .and_then(|line| serde_json::from_str(&line).context("parse a command from the coordinator"));
            if sender.send(order).is_err() || waker.wake().is_err() {
                return;
            }
        }
        drop(sender);
        // If this fails, the next turn still notices the closed channel.
        let _ = waker.wake();
    });
    orders
}

pub(super) fn tell(answer: &Answer) -> anyhow::Result<()> {
    let mut line = serde_json::to_vec(answer)?;
    line.push(b'\n');
    let mut output = io::stdout().lock();
    output.write_all(&line).and_then(|()| output.flush()).context("respond to the coordinator")
}
