//! Every key of the tables: a tag byte, then fixed-width big-endian fields, so that RocksDB's byte order is the
//! order we scan in. Tags ascend in the order of the column families, so a batch sorted by key is also sorted by
//! family.
//!
//! A text inside a key that is followed by another field carries its length, because nothing may be assumed about
//! its bytes.

use cluster_proto::{AppId, NodeId, PushId, TerminalId, TerminalNo};

pub(crate) use super::key::Key;

/// The column families, in the order of their tags.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Family {
    /// Applied position, versions, apps, keys, edges: few and small.
    Meta,
    /// Terminals by id and number, revocations, numbers lent.
    Terminals,
    /// Sessions, what goes with them, shared subscription groups, and the index from filters to subscribers.
    Sessions,
    /// Pushes without their payloads, and the queues they wait in.
    Pushes,
    /// Payloads, of pushes and of retained messages: written once, read when an edge lacks one.
    Payloads,
    /// Which pushes are pending, by terminal and by block.
    Owed,
    /// Bitmaps of broad pushes; the only family with a merge operator.
    Sets,
    /// Which topics have a retained message, without the messages.
    Retained,
    /// Deltas of the receipt streams, and webhooks.
    Receipts,
}

impl Family {
    /// All, in order.
    pub(crate) const ALL: [Self; 9] = [
        Self::Meta,
        Self::Terminals,
        Self::Sessions,
        Self::Pushes,
        Self::Payloads,
        Self::Owed,
        Self::Sets,
        Self::Retained,
        Self::Receipts,
    ];

    /// The name on disk.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Meta => "meta",
            Self::Terminals => "terminals",
            Self::Sessions => "sessions",
            Self::Pushes => "pushes",
            Self::Payloads => "payloads",
            Self::Owed => "owed",
            Self::Sets => "sets",
            Self::Retained => "retained",
            Self::Receipts => "receipts",
        }
    }

    /// The family a key lives in; its upper four bits say.
    pub(crate) fn of(key: &[u8]) -> Self {
        let tag = key.first().copied().unwrap_or_default();
        Self::ALL[usize::from(tag >> 4).min(Self::ALL.len() - 1)]
    }
}

/// The tags. Never reused for another meaning.
mod tag {
    pub(super) const HEAD: u8 = 0x00;
    pub(super) const FORMAT: u8 = 0x01;
    pub(super) const MEMBERSHIP: u8 = 0x02;
    pub(super) const APP: u8 = 0x03;
    pub(super) const APP_NAME: u8 = 0x04;
    pub(super) const SIGNING_KEY: u8 = 0x05;
    pub(super) const EDGE: u8 = 0x06;
    pub(super) const EDGE_REFUSED: u8 = 0x07;
    pub(super) const APP_COUNT: u8 = 0x08;
    pub(super) const SETTINGS: u8 = 0x09;
    pub(super) const TIME: u8 = 0x0a;
    pub(super) const CLUSTER_ID: u8 = 0x0b;
    pub(super) const SUBSCRIPTION_QUOTA: u8 = 0x0c;

    pub(super) const TERMINAL_ID: u8 = 0x10;
    pub(super) const TERMINAL: u8 = 0x11;
    pub(super) const REVOKED: u8 = 0x12;
    pub(super) const REGISTERED: u8 = 0x13;
    pub(super) const LENT_FREE: u8 = 0x14;
    pub(super) const LENT_WAITING: u8 = 0x15;
    pub(super) const TAGGED: u8 = 0x16;
    pub(super) const ALIASED: u8 = 0x17;
    pub(super) const SEEN: u8 = 0x18;
    pub(super) const FORMER_NO: u8 = 0x19;

    pub(super) const SESSION: u8 = 0x20;
    pub(super) const SUBSCRIPTION: u8 = 0x21;
    pub(super) const EDGE_SESSION: u8 = 0x22;
    pub(super) const SESSION_EXPIRY: u8 = 0x23;
    pub(super) const FILTER: u8 = 0x24;
    pub(super) const WILDCARD: u8 = 0x25;
    pub(super) const WILL: u8 = 0x26;
    pub(super) const WILL_DUE: u8 = 0x27;
    pub(super) const EXCHANGE: u8 = 0x28;
    pub(super) const GROUP_NO: u8 = 0x29;
    pub(super) const GROUP: u8 = 0x2a;
    pub(super) const GROUP_MEMBER: u8 = 0x2b;
    pub(super) const HANDED_OUT: u8 = 0x2c;

    pub(super) const PUSH: u8 = 0x30;
    pub(super) const IDEMPOTENCY: u8 = 0x31;
    pub(super) const EXPIRY: u8 = 0x32;
    pub(super) const RETENTION: u8 = 0x33;
    pub(super) const WITHDRAWN: u8 = 0x34;
    pub(super) const COLLAPSE_KEY: u8 = 0x35;
    pub(super) const COLLAPSE: u8 = 0x36;
    pub(super) const COLLAPSING: u8 = 0x37;
    pub(super) const RELEASE_DUE: u8 = 0x38;
    pub(super) const WAVE: u8 = 0x39;
    pub(super) const WAVE_OF: u8 = 0x3a;
    pub(super) const HALTED: u8 = 0x3b;

    pub(super) const PAYLOAD: u8 = 0x40;
    pub(super) const RETAINED_MESSAGE: u8 = 0x41;

    // 0x50 to 0x57 were these before version 6 of the tables.
    pub(super) const OWED: u8 = 0x58;
    pub(super) const BLOCK_OWED: u8 = 0x59;

    pub(super) const SET: u8 = 0x60;

    pub(super) const RETAINED: u8 = 0x70;
    pub(super) const RETAINED_EXPIRY: u8 = 0x71;
    pub(super) const RETAINED_COUNT: u8 = 0x72;
    pub(super) const RETAINED_ID: u8 = 0x73;

    pub(super) const RECEIPTS: u8 = 0x80;
    pub(super) const RECEIPT_COUNT: u8 = 0x81;
    pub(super) const WEBHOOK: u8 = 0x82;
    pub(super) const WEBHOOK_PLACE: u8 = 0x83;
    pub(super) const WEBHOOK_OLD_SECRETS: u8 = 0x84;
}

/// The directions of QoS 2 exchanges, and of QoS 1 deliveries that go on with a session.
mod direction {
    pub(super) const OUTBOUND: u8 = 0;
    pub(super) const INBOUND: u8 = 1;
}

struct Builder(Key);

impl Builder {
    fn new(tag: u8) -> Self {
        let mut key = Key::new();
        key.push(tag);
        Self(key)
    }

    fn u8(mut self, value: u8) -> Self {
        self.0.push(value);
        self
    }

    fn u16(mut self, value: u16) -> Self {
        self.0.extend(&value.to_be_bytes());
        self
    }

    fn u32(mut self, value: u32) -> Self {
        self.0.extend(&value.to_be_bytes());
        self
    }

    fn u64(mut self, value: u64) -> Self {
        self.0.extend(&value.to_be_bytes());
        self
    }

    /// Last field only: its end is the key's end.
    fn tail(mut self, text: &str) -> Key {
        self.0.extend(text.as_bytes());
        self.0
    }

    fn text(self, text: &str) -> Self {
        let mut builder = self.u32(text.len() as u32);
        builder.0.extend(text.as_bytes());
        builder
    }

    fn done(self) -> Key {
        self.0
    }
}

/// What all keys of its queue begin with, of a row that is in one: see [`super::fronts`].
pub(crate) fn queue_of(key: &[u8]) -> Option<&[u8]> {
    match *key.first()? {
        tag::LENT_WAITING
        | tag::SESSION_EXPIRY
        | tag::WILL_DUE
        | tag::EXPIRY
        | tag::RETENTION
        | tag::WITHDRAWN
        | tag::COLLAPSE
        | tag::COLLAPSING
        | tag::RELEASE_DUE
        | tag::HALTED
        | tag::RETAINED_EXPIRY => key.get(..1),
        // By app, or by block.
        tag::TERMINAL_ID
        | tag::REVOKED
        | tag::FORMER_NO
        | tag::RETAINED
        | tag::RECEIPTS
        | tag::BLOCK_OWED => key.get(..5),
        _ => None,
    }
}

/// The applied position, digest and counters.
pub(crate) fn head() -> Key {
    Builder::new(tag::HEAD).done()
}

/// The level of the group, which is the version of the tables as a whole.
pub(crate) fn format() -> Key {
    Builder::new(tag::FORMAT).done()
}

/// The settings of the cluster.
pub(crate) fn settings() -> Key {
    Builder::new(tag::SETTINGS).done()
}

/// What tells this cluster from others.
pub(crate) fn cluster_id() -> Key {
    Builder::new(tag::CLUSTER_ID).done()
}

/// How the time of the log stands to the true one.
pub(crate) fn time() -> Key {
    Builder::new(tag::TIME).done()
}

/// The Raft membership, opaque here.
pub(crate) fn membership() -> Key {
    Builder::new(tag::MEMBERSHIP).done()
}

/// app → its row.
pub(crate) fn app(app: AppId) -> Key {
    Builder::new(tag::APP).u32(app.0).done()
}

/// All apps.
pub(crate) fn apps() -> Key {
    Builder::new(tag::APP).done()
}

/// app → how much it has.
pub(crate) fn app_count(app: AppId) -> Key {
    Builder::new(tag::APP_COUNT).u32(app.0).done()
}

/// app → how many subscriptions each of its sessions may have.
pub(crate) fn subscription_quota(app: AppId) -> Key {
    Builder::new(tag::SUBSCRIPTION_QUOTA).u32(app.0).done()
}

/// All of them.
pub(crate) fn subscription_quotas() -> Key {
    Builder::new(tag::SUBSCRIPTION_QUOTA).done()
}

/// name → app.
pub(crate) fn app_name(name: &str) -> Key {
    Builder::new(tag::APP_NAME).tail(name)
}

/// ordinal → signing key; the last one signs.
pub(crate) fn signing_key(ordinal: u32) -> Key {
    Builder::new(tag::SIGNING_KEY).u32(ordinal).done()
}

/// All signing keys, oldest first.
pub(crate) fn signing_keys() -> Key {
    Builder::new(tag::SIGNING_KEY).done()
}

/// edge → its life and lane sequences.
pub(crate) fn edge(edge: NodeId) -> Key {
    Builder::new(tag::EDGE).u64(edge.0).done()
}

/// All edges.
pub(crate) fn edges() -> Key {
    Builder::new(tag::EDGE).done()
}

/// (edge, lane) → numbers that were refused.
pub(crate) fn edge_refused(edge: NodeId, lane: u8) -> Key {
    Builder::new(tag::EDGE_REFUSED).u64(edge.0).u8(lane).done()
}

/// (app, terminal id) → number.
pub(crate) fn terminal_id(app: AppId, id: &TerminalId) -> Key {
    Builder::new(tag::TERMINAL_ID).u32(app.0).tail(id.as_str())
}

/// All terminals of an app, by id.
pub(crate) fn terminal_ids(app: AppId) -> Key {
    Builder::new(tag::TERMINAL_ID).u32(app.0).done()
}

/// number → terminal.
pub(crate) fn terminal(no: TerminalNo) -> Key {
    Builder::new(tag::TERMINAL).u32(no.0).done()
}

/// (app, terminal id) → credentials issued up to this are void. By id: it may be revoked before it is registered.
pub(crate) fn revoked(app: AppId, id: &TerminalId) -> Key {
    Builder::new(tag::REVOKED).u32(app.0).tail(id.as_str())
}

/// (app, id) → the number that a deleted terminal had: a list that ended with it goes on there.
pub(crate) fn former_no(app: AppId, id: &TerminalId) -> Key {
    Builder(former_nos(app)).tail(id.as_str())
}

/// All of an app.
pub(crate) fn former_nos(app: AppId) -> Key {
    Builder::new(tag::FORMER_NO).u32(app.0).done()
}

/// All revocations of an app's terminals.
pub(crate) fn revocations(app: AppId) -> Key {
    Builder::new(tag::REVOKED).u32(app.0).done()
}

/// (day, block) → registered terminals of all apps that were connected on that day.
pub(crate) fn seen(day: u32, block: u16) -> Key {
    Builder::new(tag::SEEN).u32(day).u16(block).done()
}

/// All such sets of a day, or of all days before it, from [`seen_all`] on.
pub(crate) fn seen_on(day: u32) -> Key {
    Builder::new(tag::SEEN).u32(day).done()
}

/// All such sets, the oldest day first.
pub(crate) fn seen_all() -> Key {
    Builder::new(tag::SEEN).done()
}

/// (app, block) → registered terminals.
pub(crate) fn registered(app: AppId, block: u16) -> Key {
    Builder::new(tag::REGISTERED).u32(app.0).u16(block).done()
}

/// All blocks of an app's registered terminals.
pub(crate) fn registered_blocks(app: AppId) -> Key {
    Builder::new(tag::REGISTERED).u32(app.0).done()
}

/// (app, key and value of a tag), all blocks: the terminals that have it.
pub(crate) fn tagged_blocks(app: AppId, key: &str, value: &str) -> Key {
    Builder::new(tag::TAGGED).u32(app.0).text(key).text(value).done()
}

/// (app, alias), all blocks: its terminals.
pub(crate) fn aliased_blocks(app: AppId, alias: &str) -> Key {
    Builder::new(tag::ALIASED).u32(app.0).text(alias).done()
}

/// One block of what has a key for each.
pub(crate) fn in_block(blocks: Key, block: u16) -> Key {
    Builder(blocks).u16(block).done()
}

/// Numbers that may be lent again.
pub(crate) fn lent_free(no: TerminalNo) -> Key {
    Builder::new(tag::LENT_FREE).u32(no.0).done()
}

/// All numbers that may be lent again.
pub(crate) fn lent_free_all() -> Key {
    Builder::new(tag::LENT_FREE).done()
}

/// (last push that may name it, number): waits until that push is purged.
pub(crate) fn lent_waiting(upto: PushId, no: TerminalNo) -> Key {
    Builder::new(tag::LENT_WAITING).u64(upto.0).u32(no.0).done()
}

/// All numbers that wait, the first to return first.
pub(crate) fn lent_waiting_all() -> Key {
    Builder::new(tag::LENT_WAITING).done()
}

/// number → session.
pub(crate) fn session(no: TerminalNo) -> Key {
    Builder::new(tag::SESSION).u32(no.0).done()
}

/// (number, filter) → subscription.
pub(crate) fn subscription(no: TerminalNo, filter: &str) -> Key {
    Builder::new(tag::SUBSCRIPTION).u32(no.0).tail(filter)
}

/// All subscriptions of a session.
pub(crate) fn subscriptions(no: TerminalNo) -> Key {
    Builder::new(tag::SUBSCRIPTION).u32(no.0).done()
}

/// (edge, number): the edge holds this session's connection.
pub(crate) fn edge_session(edge: NodeId, no: TerminalNo) -> Key {
    Builder::new(tag::EDGE_SESSION).u64(edge.0).u32(no.0).done()
}

/// All sessions an edge holds.
pub(crate) fn edge_sessions(edge: NodeId) -> Key {
    Builder::new(tag::EDGE_SESSION).u64(edge.0).done()
}

/// (time, number): a detached session ends then.
pub(crate) fn session_expiry(at_ms: u64, no: TerminalNo) -> Key {
    Builder::new(tag::SESSION_EXPIRY).u64(at_ms).u32(no.0).done()
}

/// All detached sessions, the first to end first.
pub(crate) fn session_expiries() -> Key {
    Builder::new(tag::SESSION_EXPIRY).done()
}

/// (app, filter, block) → its subscribers.
pub(crate) fn filter(app: AppId, filter: &str, block: u16) -> Key {
    Builder::new(tag::FILTER).u32(app.0).text(filter).u16(block).done()
}

/// All blocks of a filter.
pub(crate) fn filter_blocks(app: AppId, filter: &str) -> Key {
    Builder::new(tag::FILTER).u32(app.0).text(filter).done()
}

/// (app, filter with wildcards) → how many subscribe; all of them are in memory too.
pub(crate) fn wildcard(app: AppId, filter: &str) -> Key {
    Builder::new(tag::WILDCARD).u32(app.0).tail(filter)
}

/// All wildcard filters of an app that begin with a text.
pub(crate) fn wildcards_of(app: AppId, first: &str) -> Key {
    Builder::new(tag::WILDCARD).u32(app.0).tail(first)
}

/// All wildcard filters.
pub(crate) fn wildcards() -> Key {
    Builder::new(tag::WILDCARD).done()
}

/// number → the will of its session.
pub(crate) fn will(no: TerminalNo) -> Key {
    Builder::new(tag::WILL).u32(no.0).done()
}

/// (time, number): the delay of a will is over then.
pub(crate) fn will_due(at_ms: u64, no: TerminalNo) -> Key {
    Builder::new(tag::WILL_DUE).u64(at_ms).u32(no.0).done()
}

/// All wills that wait, the first to be published first.
pub(crate) fn wills_due() -> Key {
    Builder::new(tag::WILL_DUE).done()
}

/// (number, packet id) → a delivery the session goes on with.
pub(crate) fn outbound(no: TerminalNo, packet_id: u16) -> Key {
    Builder::new(tag::EXCHANGE).u32(no.0).u8(direction::OUTBOUND).u16(packet_id).done()
}

/// All deliveries a session goes on with.
pub(crate) fn outbounds(no: TerminalNo) -> Key {
    Builder::new(tag::EXCHANGE).u32(no.0).u8(direction::OUTBOUND).done()
}

/// (number, packet id) → a QoS 2 PUBLISH that was accepted and not released.
pub(crate) fn inbound(no: TerminalNo, packet_id: u16) -> Key {
    Builder::new(tag::EXCHANGE).u32(no.0).u8(direction::INBOUND).u16(packet_id).done()
}

/// All QoS 2 PUBLISH of a session that are not released.
pub(crate) fn inbounds(no: TerminalNo) -> Key {
    Builder::new(tag::EXCHANGE).u32(no.0).u8(direction::INBOUND).done()
}

/// (push, target, number, packet id) → nothing: a session goes on with this delivery, which was handed out.
pub(crate) fn handed_out(push: PushId, target: TerminalNo, no: TerminalNo, packet_id: u16) -> Key {
    Builder::new(tag::HANDED_OUT).u64(push.0).u32(target.0).u32(no.0).u16(packet_id).done()
}

/// All such of a push.
pub(crate) fn all_handed_out(push: PushId) -> Key {
    Builder::new(tag::HANDED_OUT).u64(push.0).done()
}

/// The target of a key of [`handed_out`].
pub(crate) fn handed_out_target_of(key: &[u8]) -> Option<TerminalNo> {
    key.get(9..)?.first_chunk().map(|bytes| TerminalNo(u32::from_be_bytes(*bytes)))
}

/// (app, name, filter) → the number of a shared subscription group.
pub(crate) fn group_no(app: AppId, name: &str, filter: &str) -> Key {
    Builder::new(tag::GROUP_NO).u32(app.0).text(name).tail(filter)
}

/// number → shared subscription group.
pub(crate) fn group(no: TerminalNo) -> Key {
    Builder::new(tag::GROUP).u32(no.0).done()
}

/// All shared subscription groups.
pub(crate) fn groups() -> Key {
    Builder::new(tag::GROUP).done()
}

/// (group, member) → what it is granted.
pub(crate) fn group_member(group: TerminalNo, member: TerminalNo) -> Key {
    Builder::new(tag::GROUP_MEMBER).u32(group.0).u32(member.0).done()
}

/// All members of a group.
pub(crate) fn group_members(group: TerminalNo) -> Key {
    Builder::new(tag::GROUP_MEMBER).u32(group.0).done()
}

/// push → its row.
pub(crate) fn push(push: PushId) -> Key {
    Builder::new(tag::PUSH).u64(push.0).done()
}

/// (app, key) → the push first accepted under it.
pub(crate) fn idempotency(app: AppId, key: &str) -> Key {
    Builder::new(tag::IDEMPOTENCY).u32(app.0).tail(key)
}

/// (time, push): its time to live ends then; present while it has pending terminals and is not withdrawn.
pub(crate) fn expiry(at_ms: u64, push: PushId) -> Key {
    Builder::new(tag::EXPIRY).u64(at_ms).u64(push.0).done()
}

/// All live pushes, the first to expire first.
pub(crate) fn expiries() -> Key {
    Builder::new(tag::EXPIRY).done()
}

/// (time, push): it settled then.
pub(crate) fn retention(settled_at_ms: u64, push: PushId) -> Key {
    Builder::new(tag::RETENTION).u64(settled_at_ms).u64(push.0).done()
}

/// All settled pushes, the first to be purged first.
pub(crate) fn retentions() -> Key {
    Builder::new(tag::RETENTION).done()
}

/// A push that is withdrawn and still pending somewhere.
pub(crate) fn withdrawn(push: PushId) -> Key {
    Builder::new(tag::WITHDRAWN).u64(push.0).done()
}

/// All of them.
pub(crate) fn withdrawns() -> Key {
    Builder::new(tag::WITHDRAWN).done()
}

/// (app, collapse key, terminal, push): pending, of a small audience; a broad push has one row, with another number.
pub(crate) fn collapse_key(app: AppId, key: &str, no: TerminalNo, push: PushId) -> Key {
    Builder::new(tag::COLLAPSE_KEY).u32(app.0).text(key).u32(no.0).u64(push.0).done()
}

/// All pushes with a collapse key.
pub(crate) fn collapse_keys(app: AppId, key: &str) -> Key {
    Builder::new(tag::COLLAPSE_KEY).u32(app.0).text(key).done()
}

/// Those of one terminal.
pub(crate) fn collapse_keys_of(app: AppId, key: &str, no: TerminalNo) -> Key {
    Builder::new(tag::COLLAPSE_KEY).u32(app.0).text(key).u32(no.0).done()
}

/// Terminal and push of a [`collapse_key`].
pub(crate) fn collapse_key_of(key: &[u8]) -> Option<(TerminalNo, PushId)> {
    Some((no_of(key.get(..key.len().checked_sub(8)?)?)?, push_of(key)?))
}

/// push → how far the older ones it replaces were looked for.
pub(crate) fn collapse(push: PushId) -> Key {
    Builder::new(tag::COLLAPSE).u64(push.0).done()
}

/// All of them.
pub(crate) fn collapses() -> Key {
    Builder::new(tag::COLLAPSE).done()
}

/// push → terminals for which it is replaced, and that have it in flight.
pub(crate) fn collapsing(push: PushId) -> Key {
    Builder::new(tag::COLLAPSING).u64(push.0).done()
}

/// All of them.
pub(crate) fn all_collapsing() -> Key {
    Builder::new(tag::COLLAPSING).done()
}

/// (time, push): its release goes on then.
pub(crate) fn release_due(at_ms: u64, push: PushId) -> Key {
    Builder::new(tag::RELEASE_DUE).u64(at_ms).u64(push.0).done()
}

/// All releases that wait, the first to go on first.
pub(crate) fn releases_due() -> Key {
    Builder::new(tag::RELEASE_DUE).done()
}

/// wave → the push it is of, and which part.
pub(crate) fn wave(wave: PushId) -> Key {
    Builder::new(tag::WAVE).u64(wave.0).done()
}

/// (push, highest number the wave may have, wave) → as [`wave`]: the waves of a push, in the order of their release.
pub(crate) fn wave_of(push: PushId, last: TerminalNo, wave: PushId) -> Key {
    Builder::new(tag::WAVE_OF).u64(push.0).u32(last.0).u64(wave.0).done()
}

/// The first wave of a push that may have a number.
pub(crate) fn waves_from(push: PushId, no: TerminalNo) -> Key {
    Builder::new(tag::WAVE_OF).u64(push.0).u32(no.0).done()
}

/// All waves of a push.
pub(crate) fn waves_of(push: PushId) -> Key {
    Builder::new(tag::WAVE_OF).u64(push.0).done()
}

/// A push whose roll-out went badly, and that is to be recalled.
pub(crate) fn halted(push: PushId) -> Key {
    Builder::new(tag::HALTED).u64(push.0).done()
}

/// All of them.
pub(crate) fn halteds() -> Key {
    Builder::new(tag::HALTED).done()
}

/// push → message.
pub(crate) fn payload(push: PushId) -> Key {
    Builder::new(tag::PAYLOAD).u64(push.0).done()
}

/// (app, topic) → the message retained for it.
pub(crate) fn retained_message(app: AppId, topic: &str) -> Key {
    Builder::new(tag::RETAINED_MESSAGE).u32(app.0).tail(topic)
}

/// What a terminal is owed lies together, and what many of its block are owed: urgent pushes first, and in each priority
/// those of one kind behind the others. So one search finds where the first of them are.
fn lot(urgent: bool, is_second_kind: bool) -> u8 {
    u8::from(!urgent) << 1 | u8::from(is_second_kind)
}

/// (terminal, push): pending, of a small audience.
pub(crate) fn owed(urgent: bool, no: TerminalNo, push: PushId) -> Key {
    Builder(owed_by(urgent, no)).u64(push.0).done()
}

/// All small pushes of a priority pending for a terminal.
pub(crate) fn owed_by(urgent: bool, no: TerminalNo) -> Key {
    Builder(owed_all(no)).u8(lot(urgent, false)).done()
}

/// (terminal, push): pending, of a broad audience that is sparse in the terminal's block.
pub(crate) fn owed_broad(urgent: bool, no: TerminalNo, push: PushId) -> Key {
    Builder(owed_broad_by(urgent, no)).u64(push.0).done()
}

/// All broad pushes of a priority pending for a terminal, but those that are not sparse in its block.
pub(crate) fn owed_broad_by(urgent: bool, no: TerminalNo) -> Key {
    Builder(owed_all(no)).u8(lot(urgent, true)).done()
}

/// All of the above.
pub(crate) fn owed_all(no: TerminalNo) -> Key {
    Builder::new(tag::OWED).u32(no.0).done()
}

/// (block, push): a broad push without a plan, with many pending terminals in the block.
pub(crate) fn block_pending(urgent: bool, block: u16, push: PushId) -> Key {
    Builder(block_pendings(urgent, block)).u64(push.0).done()
}

/// All such of a priority.
pub(crate) fn block_pendings(urgent: bool, block: u16) -> Key {
    Builder(block_owed_all(block)).u8(lot(urgent, false)).done()
}

/// (block, push): a broad push that is released by a plan, with many pending terminals in the block, released or not.
/// Apart from the others because the id it is handed out under is not this one.
pub(crate) fn block_planned(urgent: bool, block: u16, push: PushId) -> Key {
    Builder(block_planneds(urgent, block)).u64(push.0).done()
}

/// All such of a priority.
pub(crate) fn block_planneds(urgent: bool, block: u16) -> Key {
    Builder(block_owed_all(block)).u8(lot(urgent, true)).done()
}

/// All of the above. Filled up to the length of [`owed_all`], which is what filters of files are made of.
pub(crate) fn block_owed_all(block: u16) -> Key {
    Builder::new(tag::BLOCK_OWED).u16(block).u16(0).done()
}

/// (push, block, kind) → bitmap. The block comes before the kind, so that all that is known of one block of
/// terminals, which is what a CONNECT or a receipt needs, is one short scan.
pub(crate) fn set(push: PushId, block: u16, kind: u8) -> Key {
    Builder::new(tag::SET).u64(push.0).u16(block).u8(kind).done()
}

/// All bitmaps of one block of a push.
pub(crate) fn set_block(push: PushId, block: u16) -> Key {
    Builder::new(tag::SET).u64(push.0).u16(block).done()
}

/// All bitmaps of a push.
pub(crate) fn set_blocks(push: PushId) -> Key {
    Builder::new(tag::SET).u64(push.0).done()
}

/// (app, topic) → what is known of its retained message.
pub(crate) fn retained(app: AppId, topic: &str) -> Key {
    Builder::new(tag::RETAINED).u32(app.0).tail(topic)
}

/// (time, app, topic): the time to live of a retained message ends then.
pub(crate) fn retained_expiry(at_ms: u64, app: AppId, topic: &str) -> Key {
    Builder::new(tag::RETAINED_EXPIRY).u64(at_ms).u32(app.0).tail(topic)
}

/// All retained messages with a time to live, the first to expire first.
pub(crate) fn retained_expiries() -> Key {
    Builder::new(tag::RETAINED_EXPIRY).done()
}

/// All that expire before a time.
pub(crate) fn retained_expiries_before(at_ms: u64) -> Key {
    Builder::new(tag::RETAINED_EXPIRY).u64(at_ms).done()
}

/// id → app and topic of a retained message.
pub(crate) fn retained_id(id: PushId) -> Key {
    Builder::new(tag::RETAINED_ID).u64(id.0).done()
}

/// All retained messages of an app, by topic.
pub(crate) fn retained_of(app: AppId) -> Key {
    Builder::new(tag::RETAINED).u32(app.0).done()
}

/// app → how much is retained.
pub(crate) fn retained_count(app: AppId) -> Key {
    Builder::new(tag::RETAINED_COUNT).u32(app.0).done()
}

/// (app, log index, part) → what became of terminals in that entry.
pub(crate) fn receipts(app: AppId, index: u64, part: u32) -> Key {
    Builder::new(tag::RECEIPTS).u32(app.0).u64(index).u32(part).done()
}

/// All such of an app, oldest first.
pub(crate) fn receipts_of(app: AppId) -> Key {
    Builder::new(tag::RECEIPTS).u32(app.0).done()
}

/// Log index and part of a key of [`receipts`].
pub(crate) fn receipts_place_of(key: &[u8]) -> Option<(u64, u32)> {
    let (index, part) = key.get(5..)?.split_first_chunk()?;
    Some((u64::from_be_bytes(*index), u32::from_be_bytes(part.try_into().ok()?)))
}

/// app → how many deltas are kept, and from where.
pub(crate) fn receipt_count(app: AppId) -> Key {
    Builder::new(tag::RECEIPT_COUNT).u32(app.0).done()
}

/// All such.
pub(crate) fn receipt_counts() -> Key {
    Builder::new(tag::RECEIPT_COUNT).done()
}

/// app → its webhook.
pub(crate) fn webhook(app: AppId) -> Key {
    Builder::new(tag::WEBHOOK).u32(app.0).done()
}

/// All webhooks.
pub(crate) fn webhooks() -> Key {
    Builder::new(tag::WEBHOOK).done()
}

/// app → how far its webhook is.
pub(crate) fn webhook_place(app: AppId) -> Key {
    Builder::new(tag::WEBHOOK_PLACE).u32(app.0).done()
}

/// app → what its webhook signs with besides.
pub(crate) fn webhook_old_secrets(app: AppId) -> Key {
    Builder::new(tag::WEBHOOK_OLD_SECRETS).u32(app.0).done()
}

/// The first key after all that begin with `prefix`.
pub(crate) fn prefix_end(prefix: &[u8]) -> Key {
    // All that begin with the highest bytes end where what is before them does.
    let Some(at) = prefix.iter().rposition(|byte| *byte < u8::MAX) else { return Key::new() };
    let mut end = Key::from(&prefix[..at]);
    end.push(prefix[at] + 1);
    end
}

/// The key right after `key`.
pub(crate) fn after(mut key: Key) -> Key {
    key.push(0);
    key
}

/// The last eight bytes: the push of every key that ends with one.
pub(crate) fn push_of(key: &[u8]) -> Option<PushId> {
    key.last_chunk().map(|bytes| PushId(u64::from_be_bytes(*bytes)))
}

/// The last four bytes: the terminal number of every key that ends with one.
pub(crate) fn no_of(key: &[u8]) -> Option<TerminalNo> {
    key.last_chunk().map(|bytes| TerminalNo(u32::from_be_bytes(*bytes)))
}

/// The last two bytes: the block of every key that ends with one.
pub(crate) fn block_of(key: &[u8]) -> Option<u16> {
    key.last_chunk().map(|bytes| u16::from_be_bytes(*bytes))
}

/// The last two bytes: the packet id of an exchange.
pub(crate) fn packet_id_of(key: &[u8]) -> Option<u16> {
    key.last_chunk().map(|bytes| u16::from_be_bytes(*bytes))
}

/// App and topic of a key of the expiry of retained messages.
pub(crate) fn retained_topic_of(key: &[u8]) -> Option<(AppId, &str)> {
    let (app, topic) = key.get(9..)?.split_first_chunk()?;
    Some((AppId(u32::from_be_bytes(*app)), std::str::from_utf8(topic).ok()?))
}

/// The `u64` right after the tag: the time of every queue key.
pub(crate) fn time_of(key: &[u8]) -> Option<u64> {
    key.get(1..)?.first_chunk().map(|bytes| u64::from_be_bytes(*bytes))
}

/// The text after `(tag, u32)`: terminal id, filter or name.
pub(crate) fn text_of(key: &[u8]) -> Option<&str> {
    std::str::from_utf8(key.get(5..)?).ok()
}

/// The app after the tag.
pub(crate) fn app_of(key: &[u8]) -> Option<AppId> {
    key.get(1..)?.first_chunk().map(|bytes| AppId(u32::from_be_bytes(*bytes)))
}

/// Block and kind at the end of a set key.
pub(crate) fn block_and_kind_of(key: &[u8]) -> Option<(u16, u8)> {
    let [high, low, kind] = *key.last_chunk()?;
    Some((u16::from_be_bytes([high, low]), kind))
}

/// Push, block and kind of a set key.
pub(crate) fn set_of(key: &[u8]) -> Option<(PushId, u16, u8)> {
    let (block, kind) = block_and_kind_of(key)?;
    Some((PushId(time_of(key)?), block, kind))
}

/// The edge after the tag.
pub(crate) fn edge_of(key: &[u8]) -> Option<NodeId> {
    time_of(key).map(NodeId)
}

#[cfg(test)]
#[path = "keys_tests.rs"]
mod tests;
