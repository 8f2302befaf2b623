//! Opens, keeps alive and closes the connections of all clients of a worker. The steps decide what the clients do.

use std::{io, mem, ops::Range};

use super::{
    client::{Client, Need, Phase},
    dial::Dialer,
    encode::{DISCONNECT, PINGREQ},
    group::Group,
    publishers::Publishers,
    queue::Queue,
    reason,
    wire::Wire,
};
use crate::{
    clock::now_ns,
    step::{Assignment, CONNECT_TRIES, Farewell, Tally, Version},
};

/// The most connections begun in one turn, so that other sockets are read in between.
const BEGUN_MAX: usize = 32;
/// Each client is checked at least this often, and at least four times per keep-alive interval.
const LOOK_EVERY_NS: u64 = 5_000_000_000;

pub(super) struct Fleet {
    pub(super) clients: Vec<Client>,
    pub(super) groups: Vec<Group>,
    pub(super) publishers: Publishers,
    pub(super) queue: Queue,
    pub(super) then: Then,
    /// When the worker started. Messages that were due earlier belong to another run.
    pub(super) began_ns: u64,
    /// The time of the latest read, write or turn.
    pub(super) now_ns: u64,
    /// The counts since the end of the previous step.
    pub(super) tally: Tally,
    pub(super) connected: u64,
    pub(super) leaving: u64,
    /// The number of deliveries that were not duplicates, and the time of the latest one.
    pub(super) firsts: u64,
    pub(super) received_ns: u64,
    pub(super) published_ns: u64,
    pub(super) acknowledged_ns: u64,
    pub(super) version: Version,
    /// The buffer for a single write: one client's responses or messages.
    pub(super) out: Vec<u8>,
    keep_alive_s: u16,
    /// The shortest keep alive that was requested or that a broker set, or 0 for none.
    keep_alive_ns: u64,
    pub(super) dialer: Dialer,
    /// A reused buffer for the woken publishers.
    woken: Vec<usize>,
    /// The index of the next client to check.
    next_look: usize,
}

/// What clients do after they have connected, or their connection has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Then {
    Nothing,
    /// Clients of this group try again, up to [`CONNECT_TRIES`] attempts in total.
    Retry(usize),
    /// All clients with `is_wanted` reconnect.
    Reconnect,
    /// Clients of `group` disconnect as soon as they have connected, and reconnect while `goes_on` is set.
    Churn {
        group: usize,
        goes_on: bool,
    },
}

impl Fleet {
    pub(super) fn new(assignment: &Assignment, dialer: Dialer) -> anyhow::Result<Self> {
        let groups = Group::all(assignment)?;
        let clients = groups
            .iter()
            .enumerate()
            .flat_map(|(group, Group { len, .. })| (0..*len).map(move |_| Client::new(group)));
        let mut fleet = Self {
            clients: clients.collect(),
            groups,
            publishers: Publishers::new(assignment),
            queue: Queue::default(),
            then: Then::Nothing,
            began_ns: now_ns(),
            now_ns: now_ns(),
            tally: Tally::default(),
            connected: 0,
            leaving: 0,
            firsts: 0,
            received_ns: 0,
            published_ns: 0,
            acknowledged_ns: 0,
            version: assignment.target.version,
            out: Vec::new(),
            keep_alive_s: assignment.target.keep_alive_s,
            keep_alive_ns: 0,
            dialer,
            woken: Vec::new(),
            next_look: 0,
        };
        fleet.want_keep_alive(assignment.target.keep_alive_s);
        Ok(fleet)
    }

    pub(super) fn members(&self, group: usize) -> Range<usize> {
        let Group { first, len, .. } = self.groups[group];
        first..first + len
    }

    /// Adopts this keep alive if it is the first or the shortest so far. Zero changes nothing.
    pub(super) fn want_keep_alive(&mut self, seconds: u16) {
        let wanted_ns = u64::from(seconds) * 1_000_000_000;
        if self.keep_alive_ns == 0 || (1..self.keep_alive_ns).contains(&wanted_ns) {
            self.keep_alive_ns = wanted_ns;
        }
    }

    /// Begins the connections that are due.
    pub(super) fn connect(&mut self) {
        for _ in 0..BEGUN_MAX {
            let Some(index) = self.queue.next(self.now_ns) else { return };
            if let Err(error) = self.begin(index) {
                self.end(index, &error);
            }
        }
    }

    fn begin(&mut self, index: usize) -> io::Result<()> {
        self.now_ns = now_ns();
        let client = &mut self.clients[index];
        let group = &self.groups[client.group];
        let place = index - group.first;
        let turn = group.number(place).wrapping_add(client.begun);
        client.phase = Phase::Connecting;
        client.since_ns = self.now_ns;
        client.has_place = true;
        client.begun += 1;
        client.failures += 1;
        client.begin(self.dialer.dial(index, turn)?);
        self.out.clear();
        group.write_connect(&mut self.out, self.version, self.keep_alive_s, place);
        // The CONNECT is sent once the connection is established.
        client.send(&self.out, self.now_ns)
    }

    /// Closes a connection after an error or its end, counts the reason, and queues a reconnect if `then` asks for one.
    pub(super) fn end(&mut self, index: usize, error: &io::Error) {
        let (phase, _) = self.forget(index);
        let reasons = match phase {
            Phase::Away => return,
            Phase::Connecting | Phase::Subscribing => Some(&mut self.tally.failed),
            Phase::Ready => Some(&mut self.tally.lost),
            // An end after DISCONNECT is expected, so only a timeout counts as a failure.
            Phase::Leaving if error.kind() == io::ErrorKind::TimedOut => Some(&mut self.tally.failed),
            Phase::Leaving => None,
        };
        if let Some(reasons) = reasons {
            *reasons.entry(reason::of(error)).or_default() += 1;
        }
        let client = &mut self.clients[index];
        if phase == Phase::Ready {
            client.lost_ns = Some(self.now_ns);
        }
        let connects_again = match self.then {
            Then::Nothing => false,
            Then::Retry(group) => client.group == group && client.failures < CONNECT_TRIES,
            Then::Reconnect => client.is_wanted,
            Then::Churn { group, goes_on } => client.group == group && goes_on,
        };
        if connects_again {
            self.queue.add(index, client.failures, self.now_ns);
        }
    }

    pub(super) fn disconnect(&mut self, group: usize, how: Farewell) {
        for index in self.members(group) {
            let client = &mut self.clients[index];
            client.is_wanted = false;
            if how == Farewell::Disconnect && client.phase == Phase::Ready {
                client.phase = Phase::Leaving;
                client.since_ns = self.now_ns;
                self.leaving += 1;
                if let Err(error) = client.send(&DISCONNECT, self.now_ns) {
                    self.end(index, &error);
                }
            } else if let (_, Some(wire)) = self.forget(index) {
                wire.reset();
            }
        }
    }

    /// Resets all connections, because the next run may start at once and need their ports.
    pub(super) fn drop_all(&mut self) {
        (0..self.groups.len()).for_each(|group| self.disconnect(group, Farewell::Drop));
    }

    fn forget(&mut self, index: usize) -> (Phase, Option<Wire>) {
        let client = &mut self.clients[index];
        let (phase, wire) = client.end();
        if mem::take(&mut client.has_place) {
            self.queue.finished();
        }
        if matches!(phase, Phase::Subscribing | Phase::Ready | Phase::Leaving) {
            self.connected -= 1;
        }
        if phase == Phase::Leaving {
            self.leaving -= 1;
        }
        self.publishers.disconnected(index);
        (phase, wire)
    }

    /// Sends pings for idle clients, and ends connections on which the broker does not respond. Called every `tick_ns`,
    /// it checks only a few clients each time, so that it stays short and the pings are spread out.
    pub(super) fn look_after(&mut self, tick_ns: u64) {
        let every_ns = match self.keep_alive_ns / 4 {
            0 => LOOK_EVERY_NS,
            quarter_ns => quarter_ns.min(LOOK_EVERY_NS),
        };
        let share = self.clients.len() as u64 * tick_ns / every_ns + 1;
        for _ in 0..share.min(self.clients.len() as u64) {
            let index = self.next_look;
            self.next_look = (index + 1) % self.clients.len();
            let client = &mut self.clients[index];
            let result = match client.need(self.now_ns, self.keep_alive_ns) {
                Need::Nothing => Ok(()),
                Need::Ping => client.send(&PINGREQ, self.now_ns),
                Need::End => {
                    Err(io::Error::new(io::ErrorKind::TimedOut, "the broker did not respond in time"))
                }
            };
            if let Err(error) = result {
                self.end(index, &error);
            }
        }
    }

    /// Tells the publishers how many subscribers of all streams are not ready. Called every second.
    pub(super) fn count_away(&mut self) {
        let groups = self.groups.iter().filter(|group| group.streams.go_to_all());
        let clients = groups.flat_map(|group| &self.clients[group.first..group.first + group.len]);
        self.publishers.away = clients.filter(|client| client.phase != Phase::Ready).count() as u32;
    }

    /// Lets each woken publisher send.
    pub(super) fn publish(&mut self) {
        let mut woken = mem::take(&mut self.woken);
        self.publishers.take_woken(&mut woken);
        for place in woken.drain(..) {
            if let Err(error) = self.publish_from(place) {
                self.end(self.publishers.client(place), &error);
            }
        }
        self.woken = woken;
    }

    /// Sends one batch in a single write. A publisher with a full socket is skipped, and woken once it has drained.
    fn publish_from(&mut self, place: usize) -> io::Result<()> {
        let client = &mut self.clients[self.publishers.client(place)];
        if client.phase != Phase::Ready || client.is_full() {
            return Ok(());
        }
        self.now_ns = now_ns();
        self.out.clear();
        let batch = self.publishers.fill(place, self.now_ns, &mut self.out);
        if batch.messages == 0 {
            return Ok(());
        }
        self.tally.published += batch.messages;
        self.published_ns = self.now_ns;
        if batch.goes_on {
            self.publishers.wake(place);
        }
        client.send(&self.out, self.now_ns)
    }
}
