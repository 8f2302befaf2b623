//! The kinds of deltas in an app's receipt stream, and the cursors that point into receipt and event streams.
//!
//! Both are stored and logged, and callers keep cursors, so their encodings must stay readable.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use crate::{
    AppId, PushId, State,
    codec::decode_value,
    wake::{Click, Mark, Unwakeable},
};

/// What a delta reports about its terminals.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ReceiptKind {
    /// The push was accepted. The delta has the audience's size, but not its terminals.
    Accepted,
    /// The terminals moved to this state.
    State(State),
    /// The terminals sent the application receipt with this code.
    Reported(u8),
    /// Waking the terminals had this result.
    Marked(Mark),
    /// The terminals were handed over to the fallback webhook.
    HandedOver,
    /// A notice that has no terminals and is never stored. The reader missed deltas, and any push up to this one whose
    /// current state was not sent instead had already been purged.
    Purged,
}

/// The code of [`ReceiptKind::Purged`], which no state or application receipt uses.
const PURGED: u8 = 0xfe;
/// The same for [`ReceiptKind::HandedOver`].
const HANDED_OVER: u8 = 0xe0;
/// The code of a click on the first button. The other buttons follow.
const CLICKED: u8 = 0xf2;

impl ReceiptKind {
    /// Returns the stored code: [`State::code`] for a state, and 0 for accepted.
    #[inline]
    pub fn code(self) -> u8 {
        match self {
            Self::Accepted => State::Pending.code(),
            Self::State(state) => state.code(),
            Self::Reported(code) => code,
            Self::Marked(mark) => mark.code(),
            Self::HandedOver => HANDED_OVER,
            Self::Purged => PURGED,
        }
    }

    /// Returns the kind with this code.
    #[inline]
    pub fn from_code(code: u8) -> Self {
        match State::from_code(code) {
            Some(State::Pending) => Self::Accepted,
            Some(state) => Self::State(state),
            None if code == HANDED_OVER => Self::HandedOver,
            None if code == PURGED => Self::Purged,
            None => Mark::from_code(code).map_or(Self::Reported(code), Self::Marked),
        }
    }

    /// Returns the kind for the clicks on a button.
    pub fn clicked(button: u8) -> Self {
        Self::Reported(CLICKED + button)
    }

    /// Returns the button, if this is the kind for its clicks.
    pub fn button(self) -> Option<u8> {
        (0..Click::BUTTONS_MAX).find(|button| Self::clicked(*button) == self)
    }

    /// Returns whether a delta of this kind has a set of terminals.
    pub fn has_set(self) -> bool {
        matches!(self, Self::State(_) | Self::Reported(_) | Self::Marked(_) | Self::HandedOver)
    }

    /// Returns the kind's name in the API, and the reason if it has one.
    pub fn names(self) -> (String, Option<&'static str>) {
        match self {
            Self::Accepted => ("accepted".to_owned(), None),
            Self::State(State::Dropped(reason)) => ("dropped".to_owned(), Some(reason.name())),
            Self::State(state) => (state.name().to_owned(), None),
            Self::Reported(0xf0) => ("displayed".to_owned(), None),
            Self::Reported(0xf1) => ("opened".to_owned(), None),
            Self::Reported(_) if self.button().is_some() => ("clicked".to_owned(), None),
            Self::Reported(code) => (format!("reported-{code}"), None),
            Self::Marked(mark) => (mark.names().0.to_owned(), mark.names().1),
            Self::HandedOver => ("handed-over".to_owned(), None),
            Self::Purged => ("purged".to_owned(), None),
        }
    }

    /// Returns all kinds that a caller selects with this name; none if the name is unknown.
    pub fn named(name: &str) -> Vec<Self> {
        let settled = State::ALL.into_iter().filter(|state| *state != State::Pending).map(Self::State);
        let all = [Self::Accepted, Self::Reported(0xf0), Self::Reported(0xf1), Self::HandedOver]
            .into_iter()
            .chain(settled);
        // Any reason stands for all of them, and version 0.3.0 could not name this one in a webhook's settings.
        let marks = Mark::all().filter(|mark| *mark != Mark::Unwakeable(Unwakeable::OverQuota));
        let clicks = (0..Click::BUTTONS_MAX).map(Self::clicked);
        all.chain(marks.map(Self::Marked)).chain(clicks).filter(|kind| kind.names().0 == name).collect()
    }
}

/// The streams that each app has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Feed {
    /// The outcomes of pushes.
    Receipts,
    /// The terminals' [events](crate::event).
    Events,
    /// The terminals that pushes have [handed over](crate::fallback).
    Fallback,
}

impl fmt::Display for Feed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Receipts => "receipts",
            Self::Events => "events",
            Self::Fallback => "fallback",
        })
    }
}

/// A position in one of an app's streams. Its text form is opaque to callers, and has a checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "ReceiptCursor")]
pub struct StreamCursor {
    /// The app that owns the stream.
    app: AppId,
    /// The position in the stream.
    pub at: At,
    /// How many terminals of the row at this position have already been sent.
    skip: u64,
}

/// The position of a [`StreamCursor`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum At {
    /// In the receipt stream, before the deltas with this log index and part.
    Deltas { index: u64, part: u32 },
    /// In the receipt stream, whose requested deltas were removed. The current state of every push up to `upto` is sent
    /// instead, continuing at `push` and `block`. The deltas from log index `then` follow.
    Coalescing { then: u64, upto: PushId, push: PushId, block: u32 },
    /// In the event stream, after the event with this id.
    Events { after: u64 },
    /// In the fallback stream, at the batch with this number. The cursor skips the terminal numbers below its `skip`.
    Fallback { batch: u64 },
}

/// The error for a text that is not a valid cursor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the text is not a valid cursor")]
pub struct NoCursor;

const TEXT_VERSION: u8 = 1;

impl StreamCursor {
    /// Returns the cursor before the deltas with this log index and part.
    pub fn deltas(app: AppId, index: u64, part: u32) -> Self {
        Self { app, at: At::Deltas { index, part }, skip: 0 }
    }

    /// Returns a cursor at an [`At::Coalescing`] position.
    pub fn coalescing(app: AppId, then: u64, upto: PushId, push: PushId, block: u32) -> Self {
        Self { app, at: At::Coalescing { then, upto, push, block }, skip: 0 }
    }

    /// Returns the cursor after an event; 0 means before all events.
    pub fn events(app: AppId, after: u64) -> Self {
        Self { app, at: At::Events { after }, skip: 0 }
    }

    /// Returns the cursor before a batch of the fallback stream.
    pub fn fallback(app: AppId, batch: u64) -> Self {
        Self { app, at: At::Fallback { batch }, skip: 0 }
    }

    /// Returns which stream the cursor points into.
    pub fn feed(&self) -> Feed {
        match self.at {
            At::Deltas { .. } | At::Coalescing { .. } => Feed::Receipts,
            At::Events { .. } => Feed::Events,
            At::Fallback { .. } => Feed::Fallback,
        }
    }

    /// Returns the app that owns the stream.
    pub fn app(&self) -> AppId {
        self.app
    }

    /// Returns how many terminals of the row at this position have already been sent.
    pub fn skip(&self) -> u64 {
        self.skip
    }

    /// Returns the same position, with the first `skip` terminals of its row counted as sent.
    #[must_use]
    pub fn skipping(self, skip: u64) -> Self {
        Self { skip, ..self }
    }

    /// Returns the log index at which deltas continue, the id after which events continue, or the next batch.
    pub fn index(&self) -> u64 {
        match self.at {
            At::Deltas { index, .. } => index,
            At::Coalescing { then, .. } => then,
            At::Events { after } => after,
            At::Fallback { batch } => batch,
        }
    }
}

impl fmt::Display for StreamCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut body = vec![TEXT_VERSION];
        postcard::to_extend(self, &mut body).map_err(|_| fmt::Error)?;
        let check = xxh3_64(&body).to_be_bytes();
        body.iter().chain(&check[..4]).try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl FromStr for StreamCursor {
    type Err = NoCursor;

    fn from_str(text: &str) -> Result<Self, NoCursor> {
        // The longest cursor has 1 + 5 + 1 + 10 + 10 + 10 + 5 + 10 + 4 bytes.
        if text.len() > 120 || !text.len().is_multiple_of(2) || !text.bytes().all(|c| c.is_ascii_hexdigit()) {
            return Err(NoCursor);
        }
        let byte = |at: usize| u8::from_str_radix(text.get(at..at + 2)?, 16).ok();
        let bytes: Vec<u8> = (0..text.len()).step_by(2).filter_map(byte).collect();
        let (body, check) = bytes.split_last_chunk::<4>().ok_or(NoCursor)?;
        if xxh3_64(body).to_be_bytes()[..4] != *check {
            return Err(NoCursor);
        }
        let body = body.strip_prefix(&[TEXT_VERSION]).ok_or(NoCursor)?;
        decode_value(body).map_err(|_| NoCursor)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_cursor_comes_back_from_its_text() {
        let app = AppId(u32::MAX);
        let deltas = StreamCursor::deltas(app, u64::MAX, u32::MAX).skipping(u64::MAX);
        let push = PushId(u64::MAX);
        let coalescing = StreamCursor::coalescing(app, u64::MAX, push, push, u32::MAX).skipping(u64::MAX);
        for cursor in [deltas, coalescing, StreamCursor::deltas(AppId(1), 0, 0)] {
            assert_eq!(cursor.to_string().parse(), Ok(cursor), "{cursor}");
        }
    }

    /// Callers store cursors across upgrades.
    #[test]
    fn cursors_of_the_first_version_lead_where_they_led() {
        let deltas = StreamCursor::deltas(AppId(1), 300, 2).skipping(500);
        let coalescing = StreamCursor::coalescing(AppId(7), 300, PushId(9), PushId(8), 3);
        for (text, place) in
            [("010100ac0202f40327a25e6d", deltas), ("010701ac02090803006dba8ba5", coalescing)]
        {
            assert_eq!(text.parse(), Ok(place));
            assert_eq!(place.to_string(), text, "members of that release read it too");
        }
    }

    #[test]
    fn text_that_was_changed_is_no_cursor() {
        let text = StreamCursor::deltas(AppId(1), 4711, 0).to_string();
        for at in 0..text.len() {
            let mut changed = text.clone().into_bytes();
            changed[at] = if changed[at] == b'0' { b'1' } else { b'0' };
            let changed = String::from_utf8(changed).expect("ascii");
            assert_eq!(changed.parse::<StreamCursor>(), Err(NoCursor), "{changed}");
        }
        for garbage in ["", "x", "zz", "00", "ä1", &text[2..], &format!("{text}00")] {
            assert_eq!(garbage.parse::<StreamCursor>(), Err(NoCursor), "{garbage}");
        }
    }

    #[test]
    fn every_kind_is_found_by_its_name_and_its_code() {
        for state in State::ALL {
            let kind = ReceiptKind::from_code(state.code());
            assert_eq!(kind.code(), state.code());
            assert!(ReceiptKind::named(&kind.names().0).contains(&kind));
        }
        assert_eq!(ReceiptKind::named("dropped").len(), crate::DropReason::ALL.len());
        assert!(ReceiptKind::named("pending").is_empty() && ReceiptKind::named("").is_empty());
    }

    proptest! {
        #[test]
        fn any_text_is_a_cursor_or_an_error(text in ".{0,200}") {
            let _ = text.parse::<StreamCursor>();
        }
    }
}
