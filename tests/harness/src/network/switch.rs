//! Forwards packets between the nodes of a simulated network, or drops or delays them.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BinaryHeap},
    fs::File,
    io::{Read, Write},
    ops::Range,
    sync::{
        Arc, Condvar, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};

use rand::{RngExt, SeedableRng, rngs::StdRng};

/// The largest packet that a device can carry.
const PACKET_LEN_MAX: usize = 65_535;
/// The most packets that are delayed at once. Further ones are dropped, as in a router.
const DELAYED_MAX: usize = 10_000;
/// A packet that would wait longer than this on a rate-limited line is dropped.
const QUEUED_MAX: Duration = Duration::from_millis(100);

/// The faults of the path from one member to another. Each direction is a separate line.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Line {
    /// The percentage of packets that are dropped.
    pub lost_percent: u32,
    /// The range of each packet's random delay, in ms. Different delays reorder the packets.
    pub delay_ms: Option<Range<u64>>,
    /// The rate limit, above which packets are queued.
    pub bytes_per_s: Option<u32>,
}

impl Line {
    /// A line that drops every packet.
    pub const CUT: Self = Self { lost_percent: 100, delay_ms: None, bytes_per_s: None };
}

/// Forwards packets between the nodes, and applies the network faults that are set.
#[derive(Debug)]
pub struct Switch {
    state: Mutex<State>,
    more_delayed: Condvar,
    /// The number of dropped packets.
    lost: AtomicU64,
    delayed: AtomicU64,
    /// The number of packets that were forwarded between nodes without delay. `longest` is their greatest length.
    carried: AtomicU64,
    longest: AtomicUsize,
}

#[derive(Debug)]
struct State {
    rng: StdRng,
    devices: BTreeMap<u8, Arc<File>>,
    /// The lines by source and destination. A missing line has no faults.
    lines: BTreeMap<(u8, u8), Line>,
    /// The time at which each line will have sent its queued packets.
    free_at: BTreeMap<(u8, u8), Instant>,
    delayed: BinaryHeap<Reverse<Delayed>>,
    is_closed: bool,
}

/// A delayed packet, ordered by its due time.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Delayed {
    due: Instant,
    to: u8,
    packet: Vec<u8>,
}

/// What the switch does with a packet.
#[derive(Debug, PartialEq, Eq)]
enum Fate {
    Lost,
    Now,
    After(Duration),
}

impl Switch {
    pub(super) fn new(seed: u64) -> Self {
        let state = State {
            rng: StdRng::seed_from_u64(seed),
            devices: BTreeMap::new(),
            lines: BTreeMap::new(),
            free_at: BTreeMap::new(),
            delayed: BinaryHeap::new(),
            is_closed: false,
        };
        Self {
            state: state.into(),
            more_delayed: Condvar::new(),
            lost: AtomicU64::default(),
            delayed: AtomicU64::default(),
            carried: AtomicU64::default(),
            longest: AtomicUsize::default(),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sets the faults of the line from `from` to `to`.
    pub fn set(&self, from: u64, to: u64, line: Line) {
        let member = |node| u8::try_from(node).expect("a node of this network");
        self.state().lines.insert((member(from), member(to)), line);
    }

    /// Sets the faults of all lines between these nodes.
    pub fn set_between(&self, nodes: &[u64], line: &Line) {
        for from in nodes {
            nodes.iter().filter(|to| *to != from).for_each(|to| self.set(*from, *to, line.clone()));
        }
    }

    /// Removes the faults of all lines.
    pub fn repair(&self) {
        self.state().lines.clear();
    }

    /// Returns the number of packets that were dropped or delayed so far.
    pub fn suffered(&self) -> u64 {
        self.lost.load(Ordering::Relaxed) + self.delayed.load(Ordering::Relaxed)
    }

    /// Returns the number of packets that were forwarded between nodes without delay.
    pub fn carried(&self) -> u64 {
        self.carried.load(Ordering::Relaxed)
    }

    /// Returns the length of the longest packet that `carried` has counted since the last call.
    pub fn take_longest(&self) -> usize {
        self.longest.swap(0, Ordering::Relaxed)
    }

    pub(super) fn plug(&self, member: u8, device: File) -> Arc<File> {
        let device = Arc::new(device);
        self.state().devices.insert(member, device.clone());
        device
    }

    pub(super) fn close(&self) {
        let mut state = self.state();
        state.is_closed = true;
        state.devices.clear();
        self.more_delayed.notify_all();
    }

    /// Forwards the packets from `device`, until a read fails after the switch has closed.
    pub(super) fn carry(&self, from: u8, device: &File) {
        let mut packet = vec![0; PACKET_LEN_MAX];
        loop {
            match (&*device).read(&mut packet) {
                Ok(len) => self.pass(from, &packet[..len]),
                Err(_) if self.state().is_closed => return,
                // The device is down briefly while it moves to its namespace.
                Err(_) => std::thread::sleep(Duration::from_millis(1)),
            }
        }
    }

    fn pass(&self, from: u8, packet: &[u8]) {
        let Some(to) = destination(packet) else { return };
        let mut state = self.state();
        let line = state.lines.get(&(from, to)).cloned().unwrap_or_default();
        let now = Instant::now();
        let fate = line.fate(&mut state.rng);
        match line.queue(fate, packet.len(), now, state.free_at.entry((from, to)).or_insert(now)) {
            Fate::Now => {
                let device = state.devices.get(&to).cloned();
                drop(state);
                if from.max(to) < super::HARNESS {
                    self.carried.fetch_add(1, Ordering::Relaxed);
                    self.longest.fetch_max(packet.len(), Ordering::Relaxed);
                }
                deliver(device, packet);
            }
            Fate::After(delay) if state.delayed.len() < DELAYED_MAX => {
                let packet = packet.to_vec();
                state.delayed.push(Reverse(Delayed { due: now + delay, to, packet }));
                self.delayed.fetch_add(1, Ordering::Relaxed);
                self.more_delayed.notify_all();
            }
            Fate::Lost | Fate::After(_) => {
                self.lost.fetch_add(1, Ordering::Relaxed);
            }
        }
    }

    /// Delivers delayed packets when they are due, until the switch is closed.
    pub(super) fn deliver_delayed(&self) {
        let mut state = self.state();
        while !state.is_closed {
            let due = state.delayed.peek().map(|Reverse(next)| next.due);
            let left = due.map(|due| due.saturating_duration_since(Instant::now()));
            state = match left {
                None => self.more_delayed.wait(state).unwrap_or_else(PoisonError::into_inner),
                Some(Duration::ZERO) => {
                    let next = state.delayed.pop();
                    let next = next.map(|Reverse(next)| (state.devices.get(&next.to).cloned(), next.packet));
                    drop(state);
                    if let Some((device, packet)) = next {
                        deliver(device, &packet);
                    }
                    self.state()
                }
                Some(left) => {
                    self.more_delayed.wait_timeout(state, left).unwrap_or_else(PoisonError::into_inner).0
                }
            };
        }
    }
}

impl Line {
    fn fate(&self, rng: &mut StdRng) -> Fate {
        if self.lost_percent > 0 && rng.random_range(0..100) < self.lost_percent {
            return Fate::Lost;
        }
        let delay = self.delay_ms.clone().map(|range| Duration::from_millis(rng.random_range(range)));
        delay.map_or(Fate::Now, Fate::After)
    }

    /// Applies the rate limit to a packet of `len` bytes, which delays or drops it.
    fn queue(&self, fate: Fate, len: usize, now: Instant, free_at: &mut Instant) -> Fate {
        let Some(bytes_per_s) = self.bytes_per_s else { return fate };
        let waits = free_at.saturating_duration_since(now);
        let delay = match fate {
            Fate::Now if waits <= QUEUED_MAX => Duration::ZERO,
            Fate::After(delay) if waits <= QUEUED_MAX => delay,
            _ => return Fate::Lost,
        };
        let Some(takes) = Duration::from_secs(len as u64).checked_div(bytes_per_s) else { return Fate::Lost };
        *free_at = now + waits + takes;
        Fate::After(waits + takes + delay)
    }
}

/// Drops the packet if the destination has no device or its queue is full, as a real network would.
fn deliver(device: Option<Arc<File>>, packet: &[u8]) {
    drop(device.map(|device| (&*device).write(packet)));
}

/// Returns the last byte of an IPv4 packet's destination address.
fn destination(packet: &[u8]) -> Option<u8> {
    let is_v4 = packet.first()? >> 4 == 4;
    packet.get(19).copied().filter(|_| is_v4)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fates(line: &Line) -> Vec<Fate> {
        let mut rng = StdRng::seed_from_u64(1);
        (0..1_000).map(|_| line.fate(&mut rng)).collect()
    }

    #[test]
    fn a_cut_line_loses_everything_and_a_sound_one_nothing() {
        assert!(fates(&Line::CUT).iter().all(|fate| *fate == Fate::Lost));
        assert!(fates(&Line::default()).iter().all(|fate| *fate == Fate::Now));
    }

    #[test]
    fn a_bad_line_loses_its_share_and_delays_the_rest() {
        let fates = fates(&Line { lost_percent: 20, delay_ms: Some(10..50), ..Line::default() });
        let lost = fates.iter().filter(|fate| **fate == Fate::Lost).count();
        assert!((150..250).contains(&lost), "{lost} of 1000");
        let within = Duration::from_millis(10)..Duration::from_millis(50);
        assert!(fates.iter().all(|fate| !matches!(fate, Fate::After(delay) if !within.contains(delay))));
        assert!(!fates.contains(&Fate::Now));
    }

    #[test]
    fn a_slow_line_carries_one_packet_after_the_other_and_loses_what_its_queue_does_not_hold() {
        let (line, ms) = (Line { bytes_per_s: Some(25_000), ..Line::default() }, Duration::from_millis);
        let begin = Instant::now();
        let mut free_at = begin;
        let fates =
            [0, 0, 0, 0, 50, 1_000].map(|at| line.queue(Fate::Now, 1_000, begin + ms(at), &mut free_at));
        let after = |delay| Fate::After(ms(delay));
        assert_eq!(fates, [after(40), after(80), after(120), Fate::Lost, after(110), after(40)]);
    }

    #[test]
    fn only_packets_of_ipv4_have_a_destination() {
        let mut packet = [0; 20];
        (packet[0], packet[19]) = (0x45, 3);
        assert_eq!(destination(&packet), Some(3));
        packet[0] = 0x60;
        assert_eq!(destination(&packet), None);
        assert_eq!(destination(&packet[..10]), None);
    }
}
