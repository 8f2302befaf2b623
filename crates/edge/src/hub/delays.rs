//! Slows down terminals that publish to a full backlog, by holding back the responses to their messages.
//!
//! A session stops reading once its unanswered messages reach the edge's Receive Maximum, but it still responds to
//! PINGREQ. That limit also bounds the responses held here. Ending a delay early is always safe, because the
//! messages are already committed or refused.

use std::collections::BTreeMap;

use cluster_proto::{EdgeMs, link::PublishResult};

use super::ports::Ports;
use crate::messages::{ConnId, Requester, ToShard};

#[derive(Debug, Default)]
pub(super) struct Delays {
    held: foldhash::HashMap<ConnId, DelayedResults>,
    /// The keys of `held`, by the end of their delay.
    ends: BTreeMap<End, ConnId>,
    begun: u64,
}

/// When a delay ends, and a serial number that distinguishes delays that end at the same time.
type End = (EdgeMs, u64);

#[derive(Debug)]
struct DelayedResults {
    end: End,
    answers: Vec<(Requester, PublishResult)>,
}

impl Delays {
    pub(super) fn len(&self) -> usize {
        self.held.len()
    }

    pub(super) fn check_invariants(&self) {
        assert_eq!(self.ends.len(), self.held.len(), "the count of delays");
        for (conn, held) in &self.held {
            assert_eq!(self.ends.get(&held.end), Some(conn), "the end of a delay");
        }
    }

    /// Holds a connection's responses until this time. A delay that has begun is not prolonged.
    pub(super) fn begin(&mut self, conn: ConnId, until_ms: EdgeMs) {
        self.held.entry(conn).or_insert_with(|| {
            self.begun += 1;
            self.ends.insert((until_ms, self.begun), conn);
            DelayedResults { end: (until_ms, self.begun), answers: Vec::new() }
        });
    }

    /// Keeps a response if its connection is delayed, and returns whether it did.
    #[inline]
    pub(super) fn hold(&mut self, requester: Requester, result: PublishResult) -> bool {
        !self.held.is_empty()
            && self.held.get_mut(&requester.0).map(|held| held.answers.push((requester, result))).is_some()
    }

    pub(super) fn next_end_ms(&self) -> EdgeMs {
        self.ends.first_key_value().map_or(EdgeMs::NEVER, |((at_ms, _), _)| *at_ms)
    }

    /// Ends the delays that are due at or before `upto_ms`.
    pub(super) fn end_upto(&mut self, ports: &mut Ports, upto_ms: EdgeMs) {
        while let Some((_, &conn)) = self.ends.first_key_value().filter(|((at_ms, _), _)| *at_ms <= upto_ms) {
            self.end(ports, conn);
        }
    }

    /// Releases a connection's responses. Call this before closing the connection, or the terminal would get
    /// no acknowledgement for committed messages and send them again.
    pub(super) fn end(&mut self, ports: &mut Ports, conn: ConnId) {
        let Some(DelayedResults { end, answers }) = self.held.remove(&conn) else { return };
        self.ends.remove(&end);
        ports.push(conn.shard, ToShard::PublishedAll(answers));
    }
}
