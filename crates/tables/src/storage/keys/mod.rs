//! Builds and parses the keys of the tables.
//!
//! A key is a tag byte followed by fixed-width big-endian fields, so that RocksDB's byte order is the scan order. Tags
//! ascend in the order of the column families, so a batch that is sorted by key is also sorted by family. A string that
//! is followed by another field is prefixed with its length, because it may contain any bytes.
//!
//! The comments write a row as `(key fields) → value`, and a row without a value as `(key fields): meaning`. Keys are a
//! stored format: see "The tables" in `docs/internals/storage.md`.

mod access;
mod app;
mod audience;
mod category;
mod cluster;
mod deferred;
mod enough;
mod event;
mod fallback;
mod join;
mod localized;
mod login;
mod owed;
mod profile;
mod push;
mod receipts;
mod retained;
mod sending;
mod session;
mod sign_in;
mod subscription;
mod terminal;
mod timer;
mod user;
mod wake;

use cluster_proto::{AppId, PushId, TerminalNo};

pub(crate) use self::{
    access::*, app::*, audience::*, category::*, cluster::*, deferred::*, enough::*, event::*, fallback::*,
    join::*, localized::*, login::*, owed::*, profile::*, push::*, receipts::*, retained::*, sending::*,
    session::*, sign_in::*, subscription::*, terminal::*, timer::*, user::*, wake::*,
};
use super::error::StoreError;
pub(crate) use super::key::Key;

/// The column families, in the order of their tags.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Family {
    /// The applied position, level, apps, signing keys and edges. These rows are few and small.
    Meta,
    /// Terminals by id and by number, revocations, temporary numbers, API tokens and password users.
    Terminals,
    /// Sessions with their wills and exchanges, shares, and the index from filters to subscribers.
    Sessions,
    /// Pushes without their payloads, and their queues.
    Pushes,
    /// The payloads of pushes and retained messages.
    Payloads,
    /// The pending pushes, by terminal and by block.
    Owed,
    /// The bitmaps of broad pushes. This is the only family with a merge operator.
    Sets,
    /// The index of retained messages, without their payloads. Also some small rows about pushes and timers.
    Retained,
    /// Receipt and event streams, webhooks, the audit log, logins, and everything else with a tag of 0x80 or higher.
    Receipts,
}

impl Family {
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

    /// Returns the family's name on disk.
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

    /// Returns the family of a key, which the upper four bits of its tag select.
    pub(crate) fn of(key: &[u8]) -> Self {
        let tag = key.first().copied().unwrap_or_default();
        Self::ALL[usize::from(tag >> 4).min(Self::ALL.len() - 1)]
    }
}

/// The first byte of each kind of key. Never reuse a tag for another meaning.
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
    pub(super) const KEY_TIMES: u8 = 0x0d;
    pub(super) const NEXT_KEY: u8 = 0x0e;
    pub(super) const ORIGIN: u8 = 0x0f;

    pub(super) const TERMINAL_ID: u8 = 0x10;
    pub(super) const TERMINAL: u8 = 0x11;
    pub(super) const REVOKED: u8 = 0x12;
    pub(super) const REGISTERED: u8 = 0x13;
    pub(super) const TEMPORARY_FREE: u8 = 0x14;
    pub(super) const TEMPORARY_WAITING: u8 = 0x15;
    pub(super) const TAGGED: u8 = 0x16;
    pub(super) const ALIASED: u8 = 0x17;
    pub(super) const SEEN: u8 = 0x18;
    pub(super) const FORMER_NO: u8 = 0x19;
    pub(super) const TOKEN: u8 = 0x1a;
    pub(super) const TOKEN_EXPIRY: u8 = 0x1b;
    pub(super) const REVOCATIONS: u8 = 0x1c;
    pub(super) const REVOCATIONS_VERSION: u8 = 0x1d;
    pub(super) const USER: u8 = 0x1e;
    pub(super) const READMITTED: u8 = 0x1f;

    pub(super) const SESSION: u8 = 0x20;
    pub(super) const SUBSCRIPTION: u8 = 0x21;
    pub(super) const EDGE_SESSION: u8 = 0x22;
    pub(super) const SESSION_EXPIRY: u8 = 0x23;
    pub(super) const FILTER: u8 = 0x24;
    pub(super) const WILDCARD: u8 = 0x25;
    pub(super) const WILL: u8 = 0x26;
    pub(super) const WILL_DUE: u8 = 0x27;
    pub(super) const EXCHANGE: u8 = 0x28;
    pub(super) const SHARE_NO: u8 = 0x29;
    pub(super) const SHARE: u8 = 0x2a;
    pub(super) const SHARE_MEMBER: u8 = 0x2b;
    pub(super) const HANDED_OUT: u8 = 0x2c;
    pub(super) const ORDERS: u8 = 0x2d;
    pub(super) const RESUBSCRIBE: u8 = 0x2e;
    pub(super) const RETAINED_LEFT: u8 = 0x2f;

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
    pub(super) const PERSONAL: u8 = 0x3c;
    pub(super) const TERMS: u8 = 0x3d;
    pub(super) const PUSH_LABELS: u8 = 0x3e;
    pub(super) const LABELLED: u8 = 0x3f;

    pub(super) const PAYLOAD: u8 = 0x40;
    pub(super) const RETAINED_MESSAGE: u8 = 0x41;
    pub(super) const PROVENANCE: u8 = 0x43;
    pub(super) const TRANSLATION: u8 = 0x42;
    pub(super) const REPLACED_MESSAGE: u8 = 0x44;

    // The tags 0x50 to 0x57 belong to the owed rows of tables below level 6, and must not be reused.
    pub(super) const OWED: u8 = 0x58;
    pub(super) const BLOCK_OWED: u8 = 0x59;
    pub(super) const BLOCK_OWED_BY_APP: u8 = 0x5a;

    pub(super) const SET: u8 = 0x60;

    pub(super) const RETAINED: u8 = 0x70;
    pub(super) const RETAINED_EXPIRY: u8 = 0x71;
    pub(super) const RETAINED_COUNT: u8 = 0x72;
    pub(super) const RETAINED_ID: u8 = 0x73;
    // The next two tags are about pushes, but `Family::Pushes` has no free tag. Their rows are small and often
    // deleted. Among large rows they would inflate `Usage::deleted_bytes`, which assumes that each deleted row
    // had its family's average size.
    pub(super) const PUBLISH_RETENTION: u8 = 0x74;
    pub(super) const PUBLISHED: u8 = 0x75;
    pub(super) const SPAN: u8 = 0x76;
    pub(super) const TIMER_OF_APP: u8 = 0x77;
    pub(super) const RETAINED_PIN: u8 = 0x7c;
    pub(super) const RETAINED_PINS: u8 = 0x7d;
    pub(super) const REPLACED: u8 = 0x7e;
    pub(super) const REPLACED_BYTES: u8 = 0x7f;

    pub(super) const RECEIPTS: u8 = 0x80;
    pub(super) const RECEIPT_COUNT: u8 = 0x81;
    pub(super) const WEBHOOK: u8 = 0x82;
    pub(super) const WEBHOOK_PLACE: u8 = 0x83;
    pub(super) const WEBHOOK_OLD_SECRETS: u8 = 0x84;
    pub(super) const AUDIT: u8 = 0x85;
    pub(super) const AUDIT_COUNT: u8 = 0x86;
    pub(super) const LOGINS: u8 = 0x87;
    pub(super) const LOGIN_COUNTS: u8 = 0x88;
    pub(super) const VOIDED_USERS: u8 = 0x89;
    pub(super) const SAVED_AUDIENCE: u8 = 0x8a;
    pub(super) const OPT_OUT: u8 = 0x8b;
    pub(super) const OPT_OUT_COUNT: u8 = 0x8c;
    pub(super) const OPTED_OUT: u8 = 0x8d;
    pub(super) const BRIDGES: u8 = 0x8e;
    pub(super) const WEBHOOK_DELAY: u8 = 0x8f;

    pub(super) const EVENT_CHOICES: u8 = 0x90;
    pub(super) const EVENT: u8 = 0x91;
    pub(super) const EVENT_COUNT: u8 = 0x92;
    pub(super) const OPEN_CONNECTION: u8 = 0x93;
    pub(super) const OPEN_AT_EDGE: u8 = 0x94;
    pub(super) const LOST_INCARNATION: u8 = 0x95;
    pub(super) const EVENT_WEBHOOK: u8 = 0x96;
    pub(super) const EVENT_WEBHOOK_PLACE: u8 = 0x97;
    pub(super) const EVENT_WEBHOOK_OLD_SECRETS: u8 = 0x98;
    pub(super) const RESTORATION: u8 = 0x99;
    pub(super) const GAPS: u8 = 0x9a;
    pub(super) const STORED_BACKUP: u8 = 0xfd;
    pub(super) const MONITORING: u8 = 0xdb;
    pub(super) const UNKNOWN_IDS: u8 = 0x9b;
    pub(super) const WEBHOOK_SKIPPED: u8 = 0x9c;
    pub(super) const EVENT_WEBHOOK_SKIPPED: u8 = 0x9d;
    pub(super) const STRICT_APPS: u8 = 0x9e;
    pub(super) const WAITS_WHEN_FULL: u8 = 0x9f;

    pub(super) const SETTINGS_REVISION: u8 = 0xf9;
    pub(super) const SHARED_SETTINGS: u8 = 0xfa;
    pub(super) const CERTIFICATES: u8 = 0xfe;
    pub(super) const APP_AUDIT: u8 = 0xa0;
    pub(super) const APP_AUDIT_COUNT: u8 = 0xa1;
    pub(super) const AUDITED_DELETED_APPS: u8 = 0xa2;
    pub(super) const APP_REVOCATIONS: u8 = 0xa3;
    pub(super) const TOKEN_ISSUER: u8 = 0xa4;
    pub(super) const TOKEN_ISSUED: u8 = 0xa5;
    pub(super) const STEP_OPTIONS: u8 = 0xa6;
    pub(super) const OWNER: u8 = 0xa7;
    pub(super) const OWNER_CHECK: u8 = 0xa8;
    pub(super) const BRIDGE_RECORD: u8 = 0xa9;
    pub(super) const PUBLISH_TTL: u8 = 0xaa;
    pub(super) const DROPS_DENIED: u8 = 0xab;
    pub(super) const MIXED_ALIAS: u8 = 0xac;
    pub(super) const MIXED_OPT_OUT: u8 = 0xad;
    pub(super) const LAST_CONNECTION: u8 = 0xae;
    pub(super) const WILL_RULES: u8 = 0xaf;
    pub(super) const FIRST_YOUNG: u8 = 0xb0;
    pub(super) const REFUSED_IN_BUNDLES: u8 = 0xb1;
    pub(super) const WAKE_APP: u8 = 0xb2;
    pub(super) const WAKE_ADDRESS: u8 = 0xb3;
    pub(super) const WAKE_TARGET: u8 = 0xb4;
    pub(super) const INBOX: u8 = 0xb5;
    pub(super) const WAKE_PUSH: u8 = 0xb6;
    pub(super) const WAKE_SET: u8 = 0xb7;
    pub(super) const WAKE_JOB: u8 = 0xb8;
    pub(super) const ADDRESS_INDEX: u8 = 0xdc;
    pub(super) const IMPORTED: u8 = 0xdd;
    pub(super) const WAKES_BY_DEFAULT: u8 = 0xde;
    pub(super) const WAKE_OVERRIDES: u8 = 0xdf;
    pub(super) const CLICKS: u8 = 0xe0;
    pub(super) const SUCCESSOR: u8 = 0xe1;
    pub(super) const USER_RECORD: u8 = 0xe2;
    pub(super) const SENDING: u8 = 0xe3;
    pub(super) const CAP_EXPIRY: u8 = 0xe4;
    pub(super) const TOTALS: u8 = 0xe5;
    pub(super) const LOGGED_OUT_AT: u8 = 0xb9;
    pub(super) const RECALLED: u8 = 0xbe;
    pub(super) const RECALL: u8 = 0xbf;

    pub(super) const FALLBACK: u8 = 0xc0;
    pub(super) const FALLBACK_DEADLINE: u8 = 0xc1;
    pub(super) const HAND_OVER: u8 = 0xc2;
    pub(super) const HAND_OVER_COUNT: u8 = 0xc3;
    pub(super) const FALLBACK_KEY: u8 = 0xc4;
    pub(super) const USER_LEFT: u8 = 0xc5;
    pub(super) const DEADLINES_RESTARTED: u8 = 0xc6;
    pub(super) const FALLBACK_WEBHOOK: u8 = 0xc7;
    pub(super) const FALLBACK_WEBHOOK_PLACE: u8 = 0xc8;
    pub(super) const FALLBACK_WEBHOOK_OLD_SECRETS: u8 = 0xc9;
    pub(super) const FALLBACK_WEBHOOK_SKIPPED: u8 = 0xca;
    pub(super) const FALLBACK_LIMITS: u8 = 0xfc;
    pub(super) const USER_INDEX: u8 = 0xd2;
    pub(super) const DEPARTURE: u8 = 0xd3;
    pub(super) const PROFILE: u8 = 0xcb;
    pub(super) const CATEGORY: u8 = 0xcc;
    pub(super) const SCHEDULED: u8 = 0xd5;
    pub(super) const LOCALIZED: u8 = 0xcd;
    pub(super) const WAVE_MEMBERS: u8 = 0xce;

    pub(super) const ENOUGH: u8 = 0xd4;
    pub(super) const TAKEN_BACK: u8 = 0xd7;
    pub(super) const DISMISSAL: u8 = 0xd8;
    pub(super) const DISMISSED: u8 = 0xf8;
    pub(super) const QUIET_HOURS: u8 = 0xcf;

    pub(super) const JOIN: u8 = 0xd9;

    pub(super) const SIGN_IN: u8 = 0xd0;
    pub(super) const WAITING_FOR_DEVICE: u8 = 0xd1;

    pub(super) const REFUSALS: u8 = 0xe6;
    pub(super) const CONNECTED: u8 = 0xe7;
    pub(super) const DEFERRED: u8 = 0xe8;
    pub(super) const CUT_OFF: u8 = 0xe9;
    pub(super) const RECENT_DEPARTURES: u8 = 0xea;
    pub(super) const OWED_COUNT: u8 = 0xeb;
    pub(super) const HANDED_OUT_SET: u8 = 0xec;
    pub(super) const WAVE_TIME: u8 = 0xed;
    pub(super) const BUNDLE_PROGRESS: u8 = 0xee;
    pub(super) const LOST_CONNECTIONS: u8 = 0xef;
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

    /// Appends a string without its length, which is valid only for the last field.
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

/// Returns the prefix of the queue that a key belongs to, if any. A queue is a key range whose rows are deleted from
/// the front. See [`super::scan_start`].
#[inline]
pub(crate) fn queue_of(key: &[u8]) -> Option<&[u8]> {
    match *key.first()? {
        tag::TEMPORARY_WAITING
        | tag::TOKEN_EXPIRY
        | tag::SESSION_EXPIRY
        | tag::WILL_DUE
        | tag::EXPIRY
        | tag::RETENTION
        | tag::PUBLISH_RETENTION
        | tag::WITHDRAWN
        | tag::COLLAPSE
        | tag::COLLAPSING
        | tag::TAKEN_BACK
        | tag::DISMISSAL
        | tag::RELEASE_DUE
        | tag::HALTED
        | tag::DEPARTURE
        | tag::FALLBACK_DEADLINE
        | tag::RECALL
        | tag::RETAINED_EXPIRY => key.get(..1),
        // These have one queue per app or per block.
        tag::TERMINAL_ID
        | tag::REVOKED
        | tag::FORMER_NO
        | tag::USER
        | tag::READMITTED
        | tag::OWNER
        | tag::OWNER_CHECK
        | tag::OPT_OUT
        | tag::RETAINED
        | tag::RECEIPTS
        | tag::EVENT
        | tag::RECENT_DEPARTURES
        | tag::SPAN
        | tag::CAP_EXPIRY
        | tag::BLOCK_OWED => key.get(..5),
        tag::BLOCK_OWED_BY_APP => key.get(..8),
        // These have one queue per terminal, priority and kind of push, or per app and kind of timer.
        tag::OWED | tag::TIMER_OF_APP => key.get(..6),
        _ => None,
    }
}

/// Returns whether the row cache should keep this row, because apply is likely to look it up again.
#[inline]
pub(crate) fn is_worth_caching(key: &[u8]) -> bool {
    !matches!(Family::of(key), Family::Payloads | Family::Owed | Family::Sets)
        && !matches!(
            key.first(),
            Some(
                &(tag::EXPIRY
                    | tag::RETENTION
                    | tag::PUBLISH_RETENTION
                    | tag::IDEMPOTENCY
                    | tag::RECEIPTS
                    | tag::HANDED_OUT
                    | tag::PERSONAL
                    | tag::PUSH_LABELS
                    | tag::LABELLED
                    | tag::SCHEDULED
                    | tag::TIMER_OF_APP
                    | tag::LAST_CONNECTION
                    | tag::WAKE_ADDRESS
                    | tag::WAKE_TARGET
                    | tag::WAKE_JOB
                    | tag::IMPORTED
                    | tag::FALLBACK_DEADLINE
                    | tag::HAND_OVER
                    | tag::USER_LEFT
                    | tag::WAVE_MEMBERS
                    | tag::EVENT
                    | tag::OPEN_AT_EDGE)
            )
        )
}

/// Returns whether a transaction must keep this changed row sorted for its scans. Idempotency keys are
/// exempt: apply never scans them, and sorting many random keys would be expensive.
pub(crate) fn may_be_scanned(key: &[u8]) -> bool {
    key.first() != Some(&tag::IDEMPOTENCY)
}

/// Appends a block number to the prefix of an index that has one row per block.
pub(crate) fn in_block(blocks: Key, block: u16) -> Key {
    Builder(blocks).u16(block).done()
}

/// Returns the first key after all keys with this prefix, or an empty key if there is none.
pub(crate) fn prefix_end(prefix: &[u8]) -> Key {
    // Trailing 0xff bytes cannot be incremented, so the byte before them is.
    let Some(at) = prefix.iter().rposition(|byte| *byte < u8::MAX) else { return Key::new() };
    let mut end = Key::from(&prefix[..at]);
    end.push(prefix[at] + 1);
    end
}

/// Returns the smallest key that is greater than `key`.
pub(crate) fn after(mut key: Key) -> Key {
    key.push(0);
    key
}

/// Returns the push id in the last eight bytes of a key.
pub(crate) fn push_of(key: &[u8]) -> Option<PushId> {
    key.last_chunk().map(|bytes| PushId(u64::from_be_bytes(*bytes)))
}

/// Returns the terminal number in the last four bytes of a key.
pub(crate) fn no_of(key: &[u8]) -> Option<TerminalNo> {
    key.last_chunk().map(|bytes| TerminalNo(u32::from_be_bytes(*bytes)))
}

/// Returns the block number in the last two bytes of a key.
pub(crate) fn block_of(key: &[u8]) -> Option<u16> {
    key.last_chunk().map(|bytes| u16::from_be_bytes(*bytes))
}

/// Returns the `u64` that follows the tag, such as the time in an `expiry` key.
pub(crate) fn time_of(key: &[u8]) -> Option<u64> {
    key.get(1..)?.first_chunk().map(|bytes| u64::from_be_bytes(*bytes))
}

/// Returns the string that follows `(tag, u32)`, such as a filter, topic or name.
pub(crate) fn text_of(key: &[u8]) -> Option<&str> {
    std::str::from_utf8(key.get(5..)?).ok()
}

/// Returns the app that follows the tag.
pub(crate) fn app_of(key: &[u8]) -> Option<AppId> {
    key.get(1..)?.first_chunk().map(|bytes| AppId(u32::from_be_bytes(*bytes)))
}

/// Like [`push_of`], but reports a key that is too short as damaged.
pub(crate) fn push_in(key: &[u8]) -> Result<PushId, StoreError> {
    push_of(key).ok_or_else(|| StoreError::damaged("owed key", key))
}

#[cfg(test)]
mod tests;
