//! Produces the next push to send, and records each outcome. All concurrent calls share one source.

use std::{cell::Cell, rc::Rc, time::Duration};

use cluster_grpc::admin::{Audience, Everyone, PushRequest, TerminalList, audience::Of};
use rand::{Rng as _, SeedableRng as _, rngs::StdRng};
use standard_push::Stamp;
use tokio::time::sleep;

use super::receipts::Receipts;
use crate::{
    clock::now_ns,
    latency::Latencies,
    payload::{HEADER_LEN, Header},
};

/// Pushes that a run leaves undelivered expire after this time.
const TIME_TO_LIVE: Duration = Duration::from_secs(600);

/// The settings that all pushes share.
#[derive(Debug)]
pub(crate) struct Message {
    pub(crate) topic: String,
    pub(crate) qos: u8,
    /// At least [`HEADER_LEN`].
    pub(crate) payload_len: usize,
    /// Gives each push an idempotency key, so that a retry cannot duplicate it.
    pub(crate) with_keys: bool,
    /// The payload is filled with random bytes instead of text.
    pub(crate) is_random: bool,
}

#[derive(Debug)]
pub(crate) enum Whom {
    /// All registered terminals, as one stream.
    Everyone,
    /// Each terminal in turn, with one stream per terminal.
    Each(Vec<String>),
}

/// The next push of a stream, and when it is due.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Due {
    stream: usize,
    number: u64,
    due_ns: u64,
}

/// Cycles through the streams of one caller. Callers share no stream, because concurrent calls can be accepted in
/// either order, which would reorder a terminal's messages.
#[derive(Debug)]
pub(super) struct Turns {
    next: usize,
    first: usize,
    callers: usize,
}

/// The message and audience of pushes over gRPC.
#[derive(Debug)]
pub(crate) struct Content {
    message: Message,
    whom: Whom,
}

/// The standard push needs no `content`: its requests follow from [`Due::stamp`].
#[derive(Debug)]
pub(crate) struct Source<C = Content> {
    content: C,
    /// The number of pushes in each stream so far.
    sent: Vec<u64>,
    part: Part,
    /// Present while receipts are followed.
    pub(super) receipts: Option<Receipts>,
    /// The counter for the progress display.
    pushed: Rc<Cell<u64>>,
}

/// The schedule and counts since the last call of `begin`.
#[derive(Debug, Default)]
struct Part {
    began_ns: u64,
    end_ns: u64,
    /// Without a rate, a push is due whenever a caller is free.
    per_second: Option<f64>,
    taken: u64,
    accepted: u64,
    last_accepted_ns: u64,
    latency: Latencies,
    /// When a node was killed, and when the first push that was due after that was accepted.
    broken_ns: Option<u64>,
    mended_ns: Option<u64>,
}

impl Due {
    pub(super) fn stamp(&self) -> Stamp {
        Stamp { user: self.stream as u32, number: self.number, due_ns: self.due_ns }
    }
}

impl Turns {
    /// There must be at least as many streams as callers.
    pub(super) fn of(caller: u32, callers: u32) -> Self {
        Self { next: caller as usize, first: caller as usize, callers: callers as usize }
    }

    fn take(&mut self, streams: usize) -> usize {
        let stream = self.next;
        self.next += self.callers;
        if self.next >= streams {
            self.next = self.first;
        }
        stream
    }
}

impl Source {
    pub(crate) fn new(message: Message, whom: Whom, pushed: Rc<Cell<u64>>) -> Self {
        let streams = match &whom {
            Whom::Everyone => 1,
            Whom::Each(terminals) => terminals.len(),
        };
        Self::with(Content { message, whom }, streams, pushed)
    }

    pub(super) fn request(&self, due: &Due) -> PushRequest {
        let Message { topic, qos, payload_len, with_keys, is_random } = &self.content.message;
        let Due { stream, number, due_ns } = *due;
        let mut payload = vec![0; *payload_len];
        Header { stream: stream as u32, number, due_ns }.write_with_text(&mut payload);
        if *is_random {
            StdRng::seed_from_u64(number << 32 | stream as u64).fill_bytes(&mut payload[HEADER_LEN..]);
        }
        let of = match &self.content.whom {
            Whom::Everyone => Of::All(Everyone {}),
            Whom::Each(terminals) => Of::Terminals(TerminalList { ids: vec![terminals[stream].clone()] }),
        };
        PushRequest {
            audience: Some(Audience { of: Some(of) }),
            topic: topic.clone(),
            payload,
            qos: u32::from(*qos),
            ttl_ms: TIME_TO_LIVE.as_millis() as u64,
            idempotency_key: if *with_keys { format!("{topic}/{stream}/{number}") } else { String::new() },
            ..Default::default()
        }
    }
}

impl Source<()> {
    /// The pushes of each user are one stream.
    pub(super) fn of_users(users: u32, pushed: Rc<Cell<u64>>) -> Self {
        Self::with((), users as usize, pushed)
    }
}

impl<C> Source<C> {
    fn with(content: C, streams: usize, pushed: Rc<Cell<u64>>) -> Self {
        Self { content, sent: vec![0; streams], part: Part::default(), receipts: None, pushed }
    }

    /// Makes pushes due for the next `seconds`, and resets the counts and latencies of accepted pushes.
    pub(crate) fn begin(&mut self, seconds: f64, per_second: Option<f64>) {
        let began_ns = now_ns();
        let end_ns = began_ns + (seconds * 1e9) as u64;
        self.part = Part { began_ns, end_ns, per_second, ..Part::default() };
    }

    pub(crate) fn end(&mut self) {
        self.part.end_ns = now_ns();
    }

    /// Returns the caller's next push, or `None` if the time is over at `now_ns`.
    pub(super) fn take(&mut self, turns: &mut Turns, now_ns: u64) -> Option<Due> {
        let part = &mut self.part;
        let scheduled = |per_second: f64| part.began_ns + (part.taken as f64 / per_second * 1e9) as u64;
        let due_ns = part.per_second.map_or(now_ns, scheduled);
        if now_ns >= part.end_ns || due_ns >= part.end_ns {
            return None;
        }
        part.taken += 1;
        let stream = turns.take(self.sent.len());
        let number = self.sent[stream];
        self.sent[stream] += 1;
        Some(Due { stream, number, due_ns })
    }

    pub(super) fn accepted(&mut self, due: &Due, push: u64) {
        self.count_accepted(due);
        if let Some(receipts) = &mut self.receipts {
            receipts.accepted(push, due.due_ns, now_ns());
        }
    }

    pub(super) fn count_accepted(&mut self, due: &Due) {
        let now_ns = now_ns();
        let part = &mut self.part;
        part.accepted += 1;
        part.last_accepted_ns = now_ns;
        part.latency.record_ns(now_ns.saturating_sub(due.due_ns));
        if part.mended_ns.is_none() && part.broken_ns.is_some_and(|broken_ns| due.due_ns >= broken_ns) {
            part.mended_ns = Some(now_ns);
        }
        self.pushed.set(self.pushed.get() + 1);
    }

    pub(crate) fn is_broken_at(&mut self, now_ns: u64) {
        self.part.broken_ns = Some(now_ns);
    }

    /// Returns the seconds from the kill until the first push that was due after it was accepted.
    pub(crate) fn mended_after_s(&self) -> Option<f64> {
        Some((self.part.mended_ns? - self.part.broken_ns?) as f64 / 1e9)
    }

    pub(crate) fn accepted_count(&self) -> u64 {
        self.part.accepted
    }

    pub(crate) fn accepted_per_second(&self) -> f64 {
        let ns = self.part.last_accepted_ns.saturating_sub(self.part.began_ns);
        self.part.accepted as f64 / (ns as f64 / 1e9)
    }

    /// Returns the times from when each push was due until it was accepted.
    pub(crate) fn latency(&self) -> &Latencies {
        &self.part.latency
    }

    pub(super) fn streams(&self) -> u32 {
        self.sent.len() as u32
    }

    /// Returns the number of pushes in each stream, including those of the warm-up.
    pub(crate) fn sent(&self) -> Vec<u64> {
        self.sent.clone()
    }
}

pub(super) async fn wait(due: Due) -> Due {
    match due.due_ns.checked_sub(now_ns()) {
        // The push is late because earlier calls were slow, and that delay counts towards its latency.
        None | Some(0) => due,
        Some(early_ns) => {
            sleep(Duration::from_nanos(early_ns)).await;
            // The timer fires up to a millisecond late, which must not count against the server.
            Due { due_ns: now_ns(), ..due }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn source(whom: Whom) -> Source {
        let message =
            Message { topic: "t".into(), qos: 1, payload_len: 30, with_keys: true, is_random: false };
        Source::new(message, whom, Rc::default())
    }

    #[test]
    fn terminals_take_turns_and_each_has_its_own_numbers() {
        let mut source = source(Whom::Each(vec!["a".into(), "b".into()]));
        source.begin(60.0, None);
        let (mut turns, now) = (Turns::of(0, 1), now_ns());
        let taken: Vec<_> = (0..3).filter_map(|_| source.take(&mut turns, now)).collect();
        assert_eq!(
            taken.iter().map(|due| (due.stream, due.number)).collect::<Vec<_>>(),
            [(0, 0), (1, 0), (0, 1)]
        );
        let request = source.request(&taken[2]);
        assert_eq!(Header::read(&request.payload), Some(Header { stream: 0, number: 1, due_ns: now }));
        assert_eq!(request.idempotency_key, "t/0/1");
        assert_eq!(source.sent(), [2, 1]);
    }

    #[test]
    fn callers_share_no_terminal() {
        let streams = |caller| {
            let mut turns = Turns::of(caller, 2);
            [(); 4].map(|()| turns.take(5))
        };
        assert_eq!([streams(0), streams(1)], [[0, 2, 4, 0], [1, 3, 1, 3]]);
    }

    #[test]
    fn with_a_rate_pushes_are_due_by_a_schedule_and_none_after_the_end() {
        let mut source = source(Whom::Everyone);
        source.begin(1.0, Some(2.0));
        let began = source.part.began_ns;
        let mut turns = Turns::of(0, 1);
        let mut due = || source.take(&mut turns, began).map(|due| due.due_ns - began);
        let due = [due(), due(), due()];
        assert_eq!(due, [Some(0), Some(500_000_000), None]);
    }
}
