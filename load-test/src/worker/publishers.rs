//! The publishing clients: when each may send, and which deliveries or acknowledgements it waits for.

use std::mem;

use super::{encode::Message, group::numbered, pace::Schedule, window::Window};
use crate::{
    payload::Header,
    step::{Assignment, Pace, Publish, Topic},
};

/// A batch is written once it has this many bytes. The publisher continues in the next turn.
const BATCH_LEN: usize = 64 * 1024;
/// The most unacknowledged QoS 1 and 2 messages of a publisher, unless the broker allows fewer.
const IN_FLIGHT_MAX: u16 = 1_024;
/// After this many seconds without an arrival, a closed loop treats its outstanding messages as lost and continues.
const LOST_AFTER_S: u32 = 2;
/// The same limit for QoS 1 and 2, where a message is more likely late than lost.
const LATE_AFTER_S: u32 = 10;

#[derive(Default)]
pub(super) struct Publishers {
    /// The index of the first publisher among the worker's clients.
    first_client: usize,
    /// The first publisher's stream. The others follow consecutively.
    first_stream: u32,
    qos: u8,
    /// The number of this worker's clients that receive each message.
    copies: u32,
    /// How many of those clients are disconnected. A closed loop does not wait for them.
    pub(super) away: u32,
    list: Vec<Publisher>,
    /// The indexes in `list` of the publishers that may be able to send, each listed once.
    woken: Vec<usize>,
    /// Present during a `Publish` step.
    publishing: Option<Publishing>,
    /// The unacknowledged messages of all publishers.
    in_flight: u64,
}

struct Publisher {
    message: Message,
    /// The number of messages sent, which is also the next sequence number.
    sent: u64,
    /// The value of `sent` at the start of this step.
    sent_before: u64,
    /// Present in a closed loop whose receivers are in this worker.
    window: Option<Window>,
    /// The number of unacknowledged messages.
    in_flight: u16,
    in_flight_max: u16,
    last_id: u16,
    is_woken: bool,
}

struct Publishing {
    messages_each: u64,
    pace: Paced,
}

enum Paced {
    Outstanding(u32),
    /// Publishers take turns by the schedule. The number counts the turns given so far.
    PerSecond(Schedule, u64),
}

/// The result of [`Publishers::fill`].
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Batch {
    pub(super) messages: u64,
    /// Whether the publisher may have more to send at once.
    pub(super) goes_on: bool,
}

impl Publishers {
    /// Builds the publishers of the one group that has a topic, if there is one.
    pub(super) fn new(assignment: &Assignment) -> Self {
        let mut first_client = 0;
        for group in &assignment.groups {
            if let Some(topic) = &group.topic {
                let publisher = |stream| Publisher::new(assignment, topic, stream);
                return Self {
                    first_client,
                    first_stream: group.numbers.start,
                    qos: topic.qos,
                    copies: topic.copies,
                    list: group.numbers.clone().map(publisher).collect(),
                    ..Self::default()
                };
            }
            first_client += group.numbers.len();
        }
        Self::default()
    }

    pub(super) fn start(&mut self, step: &Publish, now_ns: u64) {
        for publisher in &mut self.list {
            publisher.sent_before = publisher.sent;
            publisher.window = match step.pace {
                Pace::Outstanding(max) if self.copies > 0 => Some(Window::new(max, publisher.sent)),
                _ => None,
            };
        }
        let pace = match step.pace {
            Pace::Outstanding(max) => Paced::Outstanding(max),
            Pace::PerSecond(per_second) => Paced::PerSecond(Schedule::new(now_ns, per_second), 0),
        };
        self.publishing = Some(Publishing { messages_each: step.messages_each.unwrap_or(u64::MAX), pace });
        (0..self.list.len()).for_each(|place| self.wake(place));
    }

    pub(super) fn stop(&mut self) {
        self.publishing = None;
    }

    /// Returns whether every publisher has sent its `messages_each`, or is disconnected according to `is_gone`.
    pub(super) fn are_done(&self, is_gone: impl Fn(usize) -> bool) -> bool {
        let Some(publishing) = &self.publishing else { return false };
        let messages = publishing.messages_each;
        let is_done = |place: usize| self.list[place].in_step() >= messages || is_gone(self.client(place));
        messages < u64::MAX && (0..self.list.len()).all(is_done)
    }

    /// Wakes the publishers whose turn in the schedule has come.
    pub(super) fn wake_due(&mut self, now_ns: u64) {
        let Some(Publishing { pace: Paced::PerSecond(schedule, given), .. }) = &mut self.publishing else {
            return;
        };
        let due = schedule.count(now_ns);
        let places = self.list.len() as u64;
        let turns = (*given).max(due.saturating_sub(places))..due;
        *given = due.max(*given);
        turns.for_each(|turn| self.wake((turn % places) as usize));
    }

    /// Returns when a publisher can next send: 0 if one is woken, or `u64::MAX` if none is scheduled.
    pub(super) fn next_ns(&self) -> u64 {
        match &self.publishing {
            _ if !self.woken.is_empty() => 0,
            Some(Publishing { pace: Paced::PerSecond(schedule, given), .. }) if !self.list.is_empty() => {
                schedule.due_ns(*given)
            }
            _ => u64::MAX,
        }
    }

    /// Makes the next turn check whether this publisher can send.
    pub(super) fn wake(&mut self, place: usize) {
        let publisher = &mut self.list[place];
        if self.publishing.is_some() && !publisher.is_woken {
            publisher.is_woken = true;
            self.woken.push(place);
        }
    }

    /// Like `wake`, for a client index. Does nothing if the client is not a publisher.
    pub(super) fn wake_client(&mut self, client: usize) {
        if let Some(place) = self.place(client) {
            self.wake(place);
        }
    }

    /// Moves the indexes of the woken publishers into `places`, which must be empty.
    pub(super) fn take_woken(&mut self, places: &mut Vec<usize>) {
        mem::swap(&mut self.woken, places);
        for place in places.iter() {
            self.list[*place].is_woken = false;
        }
    }

    /// Returns a client's index in `list`, if it is a publisher.
    fn place(&self, client: usize) -> Option<usize> {
        client.checked_sub(self.first_client).filter(|place| *place < self.list.len())
    }

    pub(super) fn client(&self, place: usize) -> usize {
        self.first_client + place
    }

    /// Appends the messages that a publisher may send now.
    pub(super) fn fill(&mut self, place: usize, now_ns: u64, out: &mut Vec<u8>) -> Batch {
        let mut messages = 0;
        while let Some(due_ns) = self.due(place, now_ns) {
            let publisher = &mut self.list[place];
            let header = Header { stream: self.first_stream + place as u32, number: publisher.sent, due_ns };
            publisher.sent += 1;
            if self.qos > 0 {
                publisher.in_flight += 1;
                self.in_flight += 1;
            }
            publisher.last_id = publisher.last_id.checked_add(1).unwrap_or(1);
            publisher.message.append(out, publisher.last_id, header);
            if let Some(window) = &mut publisher.window {
                window.add(self.copies.saturating_sub(self.away).max(1));
            }
            messages += 1;
            if out.len() >= BATCH_LEN || self.is_unbounded(messages) {
                return Batch { messages, goes_on: true };
            }
        }
        Batch { messages, goes_on: false }
    }

    /// Returns the due time of a publisher's next message, if it may be sent now.
    fn due(&self, place: usize, now_ns: u64) -> Option<u64> {
        let publishing = self.publishing.as_ref()?;
        let publisher = &self.list[place];
        let number = publisher.in_step();
        if number >= publishing.messages_each || publisher.in_flight >= publisher.in_flight_max {
            return None;
        }
        match publishing.pace {
            Paced::PerSecond(schedule, _) => {
                let turn = number * self.list.len() as u64 + place as u64;
                Some(schedule.due_ns(turn)).filter(|due_ns| *due_ns <= now_ns)
            }
            Paced::Outstanding(max) => {
                let has_room = match &publisher.window {
                    Some(window) => window.has_room(max),
                    None => u32::from(publisher.in_flight) < max,
                };
                has_room.then_some(now_ns)
            }
        }
    }

    /// Returns whether to end the batch of a closed loop that gets neither deliveries nor acknowledgements. Only the
    /// socket slows such a publisher down, so each batch is limited to the number of outstanding messages.
    fn is_unbounded(&self, messages: u64) -> bool {
        match &self.publishing {
            Some(Publishing { pace: Paced::Outstanding(max), .. }) => {
                self.copies == 0 && self.qos == 0 && messages >= u64::from(*max)
            }
            _ => false,
        }
    }

    /// Records that one more client of this worker has received a message.
    pub(super) fn arrived(&mut self, stream: u32, number: u64) {
        let Some(place) = stream.checked_sub(self.first_stream).map(|place| place as usize) else { return };
        if let Some(Publisher { window: Some(window), .. }) = self.list.get_mut(place)
            && window.arrived(number)
        {
            self.wake(place);
        }
    }

    /// Records a PUBACK, a PUBCOMP or a refusal.
    pub(super) fn acknowledged(&mut self, client: usize) {
        let Some(place) = self.place(client) else { return };
        let publisher = &mut self.list[place];
        if publisher.in_flight > 0 {
            publisher.in_flight -= 1;
            self.in_flight -= 1;
            self.wake(place);
        }
    }

    /// Records a new connection, and stops waiting for the acknowledgements of the previous one.
    pub(super) fn connected(&mut self, client: usize, receive_max: u16) {
        self.disconnected(client);
        if let Some(place) = self.place(client) {
            self.list[place].in_flight_max = receive_max.min(IN_FLIGHT_MAX);
        }
    }

    pub(super) fn disconnected(&mut self, client: usize) {
        if let Some(place) = self.place(client) {
            self.in_flight -= u64::from(mem::take(&mut self.list[place].in_flight));
        }
    }

    /// Lets closed loops continue if their outstanding messages seem lost. Called every second.
    pub(super) fn give_up_lost(&mut self) {
        let after_s = if self.qos == 0 { LOST_AFTER_S } else { LATE_AFTER_S };
        for place in 0..self.list.len() {
            if let Some(window) = &mut self.list[place].window
                && window.is_stuck(after_s)
            {
                window.give_up();
                self.wake(place);
            }
        }
    }

    pub(super) fn in_flight(&self) -> u64 {
        self.in_flight
    }

    /// Returns the number of messages sent in each of `count` streams.
    pub(super) fn sent(&self, count: u32) -> Vec<u64> {
        let mut sent = vec![0; count as usize];
        for (sent, publisher) in sent.iter_mut().skip(self.first_stream as usize).zip(&self.list) {
            *sent = publisher.sent;
        }
        sent
    }
}

impl Publisher {
    fn new(assignment: &Assignment, topic: &Topic, stream: u32) -> Self {
        let name = numbered(&topic.topic, stream);
        Self {
            message: Message::new(assignment.target.version, &name, topic.qos, assignment.payload_len),
            sent: 0,
            sent_before: 0,
            window: None,
            in_flight: 0,
            in_flight_max: IN_FLIGHT_MAX,
            last_id: 0,
            is_woken: false,
        }
    }

    /// Returns the number of messages sent in this step.
    fn in_step(&self) -> u64 {
        self.sent - self.sent_before
    }
}

#[cfg(test)]
mod tests;
