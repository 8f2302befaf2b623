//! Generates random commands about retained messages, wills and exchanges.

use bytes::Bytes;
use cluster_proto::{
    Level, Message, PushId, PushKind, TerminalId, TerminalNo, Will,
    command::{Command, Holder},
    link::{CopyPlace, ExchangeStep, Inbound, Lane, PublishOptions, Step, Unacknowledged},
};
use rand::{RngExt as _, seq::IndexedRandom as _};

use super::{Generator, TOPICS, message, store::edge_bundle};

impl Generator {
    pub(super) fn retained(&mut self) -> Message {
        let payload = Bytes::from(vec![b'x'; [0, 1, 40].choose(&mut self.rng).copied().unwrap()]);
        let topic = TOPICS.choose(&mut self.rng).unwrap();
        Message { retain: true, payload, ..message(PushKind::Topic, topic, None) }
    }

    pub(super) fn retained_ttl_ms(&mut self) -> Option<u64> {
        self.rng.random_bool(0.5).then(|| self.rng.random_range(0..4_000))
    }

    pub(super) fn will(&mut self) -> Will {
        let message = match self.rng.random_bool(0.5) {
            true => self.retained(),
            false => message(PushKind::Topic, TOPICS.choose(&mut self.rng).unwrap(), None),
        };
        let delay_s = *[0, 1, 2, 9].choose(&mut self.rng).unwrap();
        Will { message, delay_s, ttl_ms: self.retained_ttl_ms() }
    }

    /// Returns a connection, and tries a few times to find one that has a persistent session.
    pub(super) fn session_holder(&mut self) -> Holder {
        let mut holder = self.holder();
        for _ in 0..5 {
            let no = self.no_of(&holder.terminal);
            if self.tables.session(no).is_some_and(|session| session.expiry_s > 0) {
                break;
            }
            holder = self.holder();
        }
        holder
    }

    /// Returns an inbound exchange, and makes the command being generated come from the publish lane of the session's
    /// edge.
    pub(super) fn inbound(&mut self) -> Inbound {
        let holder = self.session_holder();
        self.from(&holder, Lane::Publish);
        let (no, bind_no) = (self.no_of(&holder.terminal), holder.bind_no);
        Inbound { no, bind_no, packet_id: self.rng.random_range(1..3) }
    }

    /// Returns a bundle of two messages with inbound exchanges, and a command with some PUBRELs. Needs level 9.
    pub(super) fn bundled_exchanges(&mut self) -> [Command; 2] {
        let first = self.inbound();
        let second = Inbound { packet_id: 3, ..first };
        let retained_ttl_ms = self.retained_ttl_ms();
        let messages = [
            (
                self.retained(),
                Some(PublishOptions { exchange: Some(first), previous: None, retained_ttl_ms }),
            ),
            (
                message(PushKind::Topic, "a", None),
                Some(PublishOptions { exchange: Some(second), previous: Some(1), retained_ttl_ms: None }),
            ),
        ];
        let released = [first, second].into_iter().filter(|_| self.rng.random()).collect();
        [edge_bundle(&messages), cluster_proto::command::CommandBody::PubRels(released)]
            .map(|body| self.numbered(body))
    }

    /// Returns a `RetainedLeft` or a `RenewWill` from a session's connection. Needs level 8.
    pub(super) fn of_holder(&mut self) -> cluster_proto::command::CommandBody {
        if self.rng.random() { self.retained_left() } else { self.renew_will() }
    }

    /// Returns a report of the retained messages that a session has not been sent yet, which is sometimes empty.
    fn retained_left(&mut self) -> cluster_proto::command::CommandBody {
        use cluster_proto::link::{RetainedLeft, RetainedRest};
        let Inbound { no, bind_no, packet_id } = self.inbound();
        let rest =
            vec![RetainedRest { filter: "a/#".to_owned(), upto: 1, after: None }; usize::from(packet_id) - 1];
        cluster_proto::command::CommandBody::RetainedLeft(RetainedLeft { no, bind_no, rest })
    }

    fn renew_will(&mut self) -> cluster_proto::command::CommandBody {
        use cluster_proto::{link::WillRenewal, login::WillRight};
        let Inbound { no, bind_no, .. } = self.inbound();
        let right = match self.rng.random_range(0..3) {
            0 => WillRight::Allowed,
            1 => WillRight::Refused,
            _ => WillRight::ByRules(Default::default()),
        };
        cluster_proto::command::CommandBody::RenewWill(Box::new(WillRenewal { no, bind_no, right }))
    }

    /// Returns steps of outbound exchanges, and makes the command being generated come from the receipts lane of the
    /// session's edge.
    pub(super) fn steps(&mut self) -> Vec<ExchangeStep> {
        let holder = self.session_holder();
        self.from(&holder, Lane::Receipts);
        let (no, bind_no) = (self.no_of(&holder.terminal), holder.bind_no);
        let step = |this: &mut Self| {
            let step = match this.rng.random_range(0..4) {
                0 => Step::Receive,
                1 if this.tables.level() >= Level::V0_4 && this.index.is_multiple_of(5) => {
                    Step::MarkIncomplete
                }
                1 => Step::Complete,
                _ => this.begin_for_share(no).unwrap_or_else(|| this.begin_own(no)),
            };
            ExchangeStep { no, bind_no, packet_id: this.rng.random_range(1..5), step }
        };
        (0..self.rng.random_range(1..4)).map(|_| step(self)).collect()
    }

    /// Returns the step that begins a delivery to the session itself, not to a share. Draws the same random numbers at
    /// every level.
    fn begin_own(&mut self, target: TerminalNo) -> Step {
        let push = self.push();
        if self.tables.level() < Level::V0_4 || self.index.is_multiple_of(2) {
            return Step::Begin { push, target };
        }
        let place = CopyPlace::of(self.index as usize % 3, 3);
        Step::BeginCopy { push, identifier: self.index as u32 % 5, place }
    }

    /// Returns the step that begins the delivery of the oldest push that is pending for one of the member's shares.
    fn begin_for_share(&self, member: TerminalNo) -> Option<Step> {
        self.tables.shares_of(member).into_iter().find_map(|target| {
            let owed = self.tables.owed(target, PushId(0), PushId(u64::MAX), 0, 1);
            Some(Step::Begin { push: owed.first()?.head.id(), target })
        })
    }

    /// Returns some of the terminal's owed pushes as unacknowledged deliveries, or sometimes `None`.
    pub(super) fn unacknowledged(&mut self, terminal: &TerminalId) -> Option<Vec<Unacknowledged>> {
        if self.rng.random_bool(0.3) {
            return None;
        }
        let no = self.no_of(terminal);
        let owed = self.tables.owed(no, PushId(0), PushId(u64::MAX), 0, 3);
        let target = match self.tables.shares_of(no).first() {
            Some(share) if self.rng.random_ratio(1, 4) => *share,
            _ => no,
        };
        let sent = (self.rng.random_range(1..4)..).zip(owed);
        let sent = sent.map(|(packet_id, row)| Unacknowledged { packet_id, push: row.head.id(), target });
        Some(sent.take(self.rng.random_range(0..4)).collect())
    }
}

/// Makes a QoS 2 PUBLISH with packet id 2 depend on the one with packet id 1.
pub(super) fn name_predecessor(body: &mut cluster_proto::command::CommandBody) {
    use cluster_proto::command::CommandBody::{AcceptPush, AfterExchange};
    if let AcceptPush(push) = body
        && let Some(own @ Inbound { packet_id: 2, .. }) = push.exchange
    {
        *body = AfterExchange(Inbound { packet_id: 1, ..own }, Box::new(body.clone()));
    }
}
