//! The general limits and defaults that several crates rely on. The configuration can lower some of the limits, but
//! cannot exceed them. Limits that belong to one feature are defined in that feature's module.

use std::time::Duration;

use crate::{Feature, Level};

/// The maximum length of a terminal id, in bytes.
pub const TERMINAL_ID_LEN_MAX: usize = 256;
/// The maximum length of a topic or filter, in bytes. [MQTT-4.7.3-3] allows 65,535, but topics are part of table keys.
pub const TOPIC_LEN_MAX: usize = 1_024;
/// The maximum number of levels in a topic or filter, which bounds the cost of one match.
pub const TOPIC_LEVELS_MAX: usize = 64;
/// The maximum payload size of a back-end's push, in bytes. A terminal's PUBLISH is limited by its packet's size.
pub const PAYLOAD_LEN_MAX: usize = 1024 * 1024;
/// The maximum total size of a message's user properties, content type, response topic and correlation data, in bytes.
pub const PROPERTIES_LEN_MAX: usize = 16 * 1024;
/// The default size limit of an MQTT packet: enough for a full push with its topic and properties. Only a PUBLISH may be
/// larger, and a larger payload makes a [large message](crate::Message::is_large).
pub const MQTT_PACKET_LEN_DEFAULT: usize = PAYLOAD_LEN_MAX + 64 * 1024;
/// The size up to which an edge can be configured to accept a PUBLISH, from [`Level::V0_4`] on.
pub const MQTT_PACKET_LEN_MAX: usize = 16 * 1024 * 1024;
/// The maximum size of a frame on the link and on Raft's streams that nodes of every level accept. Snapshot files are not
/// sent in frames.
pub const FRAME_LEN_MAX: usize = 8 * 1024 * 1024;
/// The maximum size of a frame with a large message. Needs [`Level::V0_4`].
pub const LARGE_FRAME_LEN_MAX: usize = FRAME_LEN_MAX + MQTT_PACKET_LEN_MAX;
/// The maximum bytes of one call's commands. They share one entry, which must fit into a frame together with its
/// envelope.
pub const PROPOSAL_LEN_MAX: usize = FRAME_LEN_MAX - 1024 * 1024;
/// The same for a call with a large message.
pub const LARGE_PROPOSAL_LEN_MAX: usize = PROPOSAL_LEN_MAX + MQTT_PACKET_LEN_MAX;
/// The maximum number of terminals and aliases listed in one audience, and of terminals in one frame of a bulk call.
pub const TERMINALS_PER_CALL_MAX: usize = 100_000;
/// The maximum length of an alias, in bytes.
pub const ALIAS_LEN_MAX: usize = 256;
/// The maximum number of tags of a terminal.
pub const TAGS_MAX: usize = 64;
/// The maximum length of a tag key, in bytes.
pub const TAG_KEY_LEN_MAX: usize = 64;
/// The maximum length of a tag value, in bytes.
pub const TAG_VALUE_LEN_MAX: usize = 256;
/// The maximum number of operators and leaves in an audience expression, which bounds apply's work per block of
/// terminals.
pub const AUDIENCE_NODES_MAX: usize = 256;
/// The maximum number of scans in an audience expression. Leaves such as `sample`, `delivered` and `pending` count,
/// because each is evaluated terminal by terminal or read whole.
pub const AUDIENCE_SCANS_MAX: usize = 16;
/// The maximum number of `users` operators in an audience expression. Each may visit all terminals of the app.
pub const AUDIENCE_USERS_MAX: usize = 4;
/// The most terminals that an app may have for a late audience with `users` and a pace. Such an audience visits all of
/// them up to once a second, while other commits wait.
pub const PACED_USERS_TERMINALS_MAX: u64 = 250_000;
/// The maximum number of days that `seen` may look back. The daily records are kept for this long.
pub const SEEN_DAYS_MAX: u8 = 90;
/// The maximum depth of an audience expression, which bounds all recursion over it.
pub const AUDIENCE_DEPTH_MAX: usize = 16;
/// An audience up to this size is stored in one row, with a state byte per terminal. A larger one is stored as bitmaps.
pub const SMALL_AUDIENCE_MAX: usize = 64;

/// The maximum number of stages in a release.
pub const STAGES_MAX: usize = 32;

/// How far ahead a push may be scheduled.
pub const SCHEDULE_AHEAD_MAX: Duration = Duration::from_secs(366 * 24 * 3_600);
/// The maximum number of subscriptions per session, unless the app's quota or the edge's configuration sets another.
pub const SUBSCRIPTIONS_PER_SESSION_DEFAULT: usize = 20_000;
/// The maximum number of a session's subscriptions sent in one frame: one megabyte with the longest filters.
pub const SUBSCRIPTIONS_PER_PART_MAX: usize = 1_000;
/// From level 9, the maximum size of the positions at which a session resumes its retained messages, in bytes. They share a
/// frame with subscriptions, which take at most half of it.
pub const RETAINED_LEFT_LEN_MAX: usize = 3 * 1024 * 1024;

/// From level 9, a resumed session returns at most so many subscriptions, and the leader reads the others in pages of this
/// size. Apply depends on this.
pub const SUBSCRIPTIONS_PER_PAGE: usize = 256;
/// The maximum number of pushes owed to one terminal. Further pushes are dropped as `over-quota`.
pub const OWED_PER_TERMINAL_MAX: usize = 10_000;
/// The maximum number of unacknowledged pushes per terminal, which bounds the duplicates after an edge is lost. A
/// terminal's Receive Maximum can lower it.
pub const INFLIGHT_PER_TERMINAL_MAX: usize = 64;
/// The maximum number of pushes that an edge queues for a terminal behind its in-flight window. Beyond that, the
/// terminal has to catch up by pulling.
pub const QUEUED_PER_TERMINAL_MAX: usize = 128;
/// The maximum number of unacknowledged pushes that one member holds for all of its shares. An edge queues them in
/// addition to [`QUEUED_PER_TERMINAL_MAX`].
pub const SHARED_WINDOW_MAX: usize = 1_024;
/// The number of urgent pushes that may be queued beyond [`QUEUED_PER_TERMINAL_MAX`].
pub const URGENT_BEYOND_MAX: usize = 32;
/// The maximum number of pushes in one response to a pull.
pub const OWED_PER_PULL_MAX: usize = 64;
/// The size at which a proposal batch is closed, in bytes. Batching was measured to cost 3.9 instead of 14 CPU seconds
/// per million commands.
pub const PROPOSAL_BATCH_LEN_MAX: usize = 256 * 1024;
/// Payloads up to this size are included in a push's first `Deliver` frame to an edge. The edge fetches larger ones.
pub const INLINE_PAYLOAD_LEN_MAX: usize = 64 * 1024;
/// The maximum number of pushes listed in one PUBLISH of application receipts.
pub const APP_RECEIPTS_PER_PUBLISH_MAX: usize = 1_000;
/// The maximum length of a push's idempotency key, in bytes.
pub const IDEMPOTENCY_KEY_LEN_MAX: usize = 128;
/// The default time to live of a push.
pub const PUSH_TTL_DEFAULT: Duration = Duration::from_secs(24 * 3600);
/// The default time to live of a now-or-never push, within which connected terminals must receive it.
pub const PUSH_TTL_NOW: Duration = Duration::from_secs(10);
/// How many seconds a written push waits for its acknowledgement after it is recalled, expired or replaced. After that
/// it counts as sent.
pub const WITHDRAWN_ACK_WAIT_S: u32 = 10;
/// The maximum time to live of a push.
pub const PUSH_TTL_MAX: Duration = Duration::from_secs(28 * 24 * 3600);
/// The maximum session expiry interval. A terminal that requests more gets this, and with MQTT 5 the CONNACK says so.
pub const SESSION_EXPIRY_MAX: Duration = Duration::from_secs(30 * 24 * 3600);
/// The time to live of a message that is kept as long as its session. A message gets this old only if its terminal
/// keeps reconnecting and never acknowledges it. Without a limit, such a terminal would hold disk space forever.
pub const SESSION_MESSAGE_TTL: Duration = Duration::from_secs(366 * 24 * 3600);
/// The maximum size of a page of retained messages in bytes, unless a single message is larger. A subscriber that does
/// not read holds one page in memory, which is no more than its socket's output may hold.
pub const RETAINED_PAGE_LEN_MAX: usize = 64 * 1024;

// A large message may complete a batch that is nearly full, and the entry needs room for its envelope.
const _: () = assert!(PROPOSAL_BATCH_LEN_MAX + MQTT_PACKET_LEN_MAX < LARGE_PROPOSAL_LEN_MAX);
const _: () = assert!(LARGE_FRAME_LEN_MAX - LARGE_PROPOSAL_LEN_MAX >= FRAME_LEN_MAX - PROPOSAL_LEN_MAX);
// Every level carries any message that is not large.
const _: () = assert!(PROPOSAL_BATCH_LEN_MAX + MQTT_PACKET_LEN_DEFAULT < PROPOSAL_LEN_MAX);

/// Returns the size of the largest PUBLISH that a cluster of this level can log and relay.
pub const fn mqtt_packet_len_max(level: Level) -> usize {
    if level.has(Feature::LargeMessages) { MQTT_PACKET_LEN_MAX } else { MQTT_PACKET_LEN_DEFAULT }
}

/// Returns the maximum number of subscriptions per session that a cluster of this level stores.
pub const fn subscriptions_per_session_max(level: Level) -> usize {
    if level.has(Feature::SubscriptionQuotas) { 100_000 } else { 1_000 }
}

/// The maximum number of index rows that one comparison reads. A row covers one tag value in one block of 65,536
/// terminals.
pub const COMPARED_ROWS_MAX: usize = 100_000;

/// The maximum number of saved audiences per app.
pub const SAVED_AUDIENCES_MAX: usize = 1_000;

/// The maximum length of a saved audience's text, in bytes.
pub const SAVED_AUDIENCE_LEN_MAX: usize = 64 * 1024;

/// The longest name of a category, in bytes.
pub const CATEGORY_LEN_MAX: usize = 64;
/// The most categories of one app that have opt-outs. Apply depends on this.
pub const CATEGORIES_MAX: usize = 256;
