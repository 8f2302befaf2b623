//! A worker process, which runs its share of the clients on one thread with one `epoll`.
//!
//! ```text
//!  orders ─► steps ─► fleet ─► clients ─► wire ─► TCP, TLS, WebSocket
//!              │        ├─ packets: received packets and their responses (encode, decode)
//!              │        ├─ publishers: which client may send how much (pace, window)
//!              │        ├─ queue: which client connects next
//!              ▼        └─ streams: loss, duplicates, order
//!           reports
//! ```
//!
//! A worker must cost far less than any broker. All reads therefore share one buffer, an idle client has no buffer,
//! messages are modified in place instead of being built, and each client writes at most once per turn of the loop.

mod alarm;
mod client;
mod decode;
mod dial;
mod encode;
mod fleet;
mod group;
mod orders;
mod pace;
mod packets;
mod process;
mod publishers;
mod queue;
mod reason;
mod steps;
mod streams;
mod tls;
mod websocket;
mod window;
mod wire;

use std::{io, sync::mpsc::TryRecvError, thread, time::Duration};

use anyhow::Context as _;
use mio::{Events, Poll, Token, Waker};

use self::{alarm::Alarm, dial::Dialer, fleet::Fleet, steps::Steps};
use crate::{
    clock::now_ns,
    step::{Answer, Assignment, Order},
};

const EVENTS_MAX: usize = 1_024;
/// The size of a read, and the limit for a packet apart from its payload.
const READ_LEN: usize = 256 * 1024;

/// The tokens of clients are their indexes, so these two cannot collide with them.
const ORDERS: Token = Token(usize::MAX);
const ALARM: Token = Token(usize::MAX - 1);

/// Executes the orders on standard input until it ends. Failures go to the coordinator, which reports them.
pub(crate) fn run() -> anyhow::Result<()> {
    work().or_else(|error| orders::tell(&Answer::Failed(format!("{error:#}"))))
}

fn work() -> anyhow::Result<()> {
    let Some(assignment) = orders::read_assignment()? else { return Ok(()) };
    let mut worker = Worker::new(&assignment)?;
    let orders = orders::listen(Waker::new(worker.poll.registry(), ORDERS).context("make a waker")?);
    loop {
        if let Some(answer) = worker.turn()? {
            orders::tell(&answer)?;
        }
        loop {
            match orders.try_recv() {
                Ok(order) => worker.obey(order?)?,
                Err(TryRecvError::Empty) => break,
                Err(TryRecvError::Disconnected) => {
                    worker.steps.fleet.drop_all();
                    return Ok(());
                }
            }
        }
    }
}

struct Worker {
    poll: Poll,
    events: Events,
    alarm: Alarm,
    /// The read buffer that all clients share.
    buffer: Box<[u8]>,
    read_delay: Duration,
    steps: Steps,
}

impl Worker {
    fn new(assignment: &Assignment) -> anyhow::Result<Self> {
        let clients: usize = assignment.groups.iter().map(|group| group.numbers.len()).sum();
        process::make_room(clients as u64)?;
        let poll = Poll::new().context("make a poll")?;
        let alarm = Alarm::new(poll.registry(), ALARM).context("make a timer")?;
        let dialer = Dialer::new(assignment.target.clone(), poll.registry().try_clone()?)?;
        let fleet = Fleet::new(assignment, dialer)?;
        Ok(Self {
            poll,
            events: Events::with_capacity(EVENTS_MAX),
            alarm,
            buffer: vec![0; READ_LEN + assignment.payload_len].into_boxed_slice(),
            read_delay: Duration::from_micros(assignment.read_delay_us),
            steps: Steps::new(fleet, assignment.publishers),
        })
    }

    fn obey(&mut self, order: Order) -> anyhow::Result<()> {
        match order {
            Order::Step(step) => self.steps.begin(step)?,
            Order::Stop => self.steps.stop(),
        }
        Ok(())
    }

    /// Waits for events or the next deadline, and handles them.
    fn turn(&mut self) -> anyhow::Result<Option<Answer>> {
        self.wait().context("wait for sockets")?;
        for event in &self.events {
            match event.token() {
                ORDERS | ALARM => {}
                Token(client) => self.steps.fleet.handle_event(client, event, &mut self.buffer),
            }
        }
        Ok(self.steps.turn())
    }

    fn wait(&mut self) -> io::Result<()> {
        let asleep_ns = now_ns();
        let next_ns = self.steps.next_ns();
        let mut timeout = Some(Duration::ZERO);
        if next_ns > asleep_ns {
            self.alarm.set(next_ns)?;
            timeout = None;
        }
        if !self.read_delay.is_zero() {
            thread::sleep(self.read_delay);
        }
        match self.poll.poll(&mut self.events, timeout) {
            Err(error) if error.kind() != io::ErrorKind::Interrupted => return Err(error),
            _ => {}
        }
        self.steps.woke_up(asleep_ns, now_ns());
        Ok(())
    }
}

#[cfg(test)]
mod tests;
