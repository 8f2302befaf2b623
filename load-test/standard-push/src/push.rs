//! One standard push, and its JSON as the TypeScript library writes it.

use std::{fmt::Write as _, time::Duration};

use rand::RngExt;

use crate::{
    text,
    users::{self, CATEGORY},
};

/// Precedes the stamp at the end of a notification's body. The text has no such character.
const STAMP_MARK: u8 = b'#';

/// Identifies a push in the notification that a device receives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp {
    /// The number of the user whom the push is for.
    pub user: u32,
    /// Counts that user's pushes from 0.
    pub number: u64,
    /// When the push was due, on a clock of the sender's choice.
    pub due_ns: u64,
}

impl Stamp {
    /// Returns `None` if the payload is not that of a standard push.
    pub fn read(payload: &[u8]) -> Option<Self> {
        let mark = payload.iter().rposition(|byte| *byte == STAMP_MARK)?;
        let stamp = payload[mark + 1..].split(|byte| *byte == b'"').next()?;
        let mut numbers = str::from_utf8(stamp).ok()?.split('-').map(|hex| u64::from_str_radix(hex, 16).ok());
        Some(Self {
            user: numbers.next()??.try_into().ok()?,
            number: numbers.next()??,
            due_ns: numbers.next()??,
        })
    }
}

/// A push with its idempotency key. Every attempt to send it has the same JSON.
#[derive(Clone, Copy, Debug)]
pub struct Push {
    stamp: Stamp,
    key: u128,
    ttl: Option<Duration>,
}

impl Push {
    /// Without `ttl`, the push has the cluster's default time to live.
    pub fn new(stamp: Stamp, ttl: Option<Duration>, random: &mut impl RngExt) -> Self {
        Self { stamp, key: random.random(), ttl }
    }

    /// Appends the JSON: a title of 16 to 39 bytes, and a body of 50 to 129 bytes and the stamp.
    pub fn write(&self, app: &str, json: &mut String) {
        let Stamp { user, number, due_ns } = self.stamp;
        let seed = number.wrapping_mul(1_000_003).wrapping_add(user.into());
        let title = text::passage(!seed, 16 + (seed % 24) as usize);
        let body = text::passage(seed, 50 + (seed % 80) as usize);
        let mark = char::from(STAMP_MARK);
        let bits = |from: u32, count: u32| (self.key >> from) as u64 & ((1 << count) - 1);
        // Writing to a string cannot fail.
        let _ = write!(
            json,
            r#"{{"notification":{{"title":"{title}","body":"{body} {mark}{user:x}-{number:x}-{due_ns:x}"}},"#
        );
        let _ = write!(
            json,
            r#""idempotencyKey":"{:08x}-{:04x}-4{:03x}-{:04x}-{:012x}","category":"{CATEGORY}","#,
            bits(0, 32),
            bits(32, 16),
            bits(48, 12),
            bits(60, 14) | 0x8000,
            bits(74, 48)
        );
        if let Some(ttl) = self.ttl {
            let _ = write!(json, r#""ttlMs":{},"#, ttl.as_millis());
        }
        let alias = users::alias(user);
        let _ = write!(json, r#""audience":{{"expression":"alias:\"{alias}\""}},"app":"{app}"}}"#);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    const STAMP: Stamp = Stamp { user: 17, number: 300, due_ns: u64::MAX };

    fn written(push: Push) -> Value {
        let mut json = String::new();
        push.write("shop", &mut json);
        serde_json::from_str(&json).expect("valid JSON")
    }

    #[test]
    fn a_push_has_the_fields_that_the_libraries_send() {
        let push = written(Push { stamp: STAMP, key: u128::MAX, ttl: None });
        let expected = json!({
            "notification": { "title": push["notification"]["title"], "body": push["notification"]["body"] },
            "idempotencyKey": "ffffffff-ffff-4fff-bfff-ffffffffffff",
            "category": "orders",
            "audience": { "expression": "alias:\"user-17\"" },
            "app": "shop",
        });
        assert_eq!(push, expected);
    }

    #[test]
    fn the_stamp_is_read_from_the_notification_and_from_nothing_else() {
        let push = written(Push { stamp: STAMP, key: 0, ttl: Some(Duration::from_secs(2)) });
        assert_eq!(Stamp::read(push["notification"].to_string().as_bytes()), Some(STAMP));
        for other in [&b""[..], b"#", b"#1-2", b"#100000000-2-3", b"#1-2-\xff"] {
            assert_eq!(Stamp::read(other), None);
        }
    }
}
