//! The items of a webhook request: one receipt, event or handed-over terminal, each with the stream position that follows it.
//!
//! A receipt for several terminals can be split in two, if the receiver refuses it as too large.

use std::fmt;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use cluster_grpc::admin;
use cluster_proto::rows::set_body;
use roaring::RoaringBitmap;
use serde_json::{Value, json};
use tables::receipts::StreamCursor;

use crate::{
    events::event_as_json,
    receipts::{BatchDelta, ReceiptBatch},
};

/// A position between two items. A cursor addresses whole messages of a stream, so a position inside a message has the
/// cursor before that message: a reader that continues there sees a part of it twice, and misses nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Position {
    pub(super) cursor: StreamCursor,
    /// Terminals of the message after `cursor` that lie before this position. A delta counts as at least one.
    offset: u64,
}

impl From<StreamCursor> for Position {
    fn from(cursor: StreamCursor) -> Self {
        Self { cursor, offset: 0 }
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.offset {
            0 => write!(f, "{}", self.cursor),
            offset => write!(f, "{}+{offset}", self.cursor),
        }
    }
}

#[derive(Clone, Debug)]
pub(super) enum Content {
    Receipt(Receipt),
    Event(Box<admin::Event>),
    HandOver(Value),
    /// Events before the next item are gone. This sets `missed` in the post, and has no entry in its list.
    Gap,
}

/// A delta, or a part of one.
#[derive(Clone, Debug)]
pub(super) struct Receipt {
    log_index: u64,
    is_coalesced: bool,
    pub(super) began_at: u64,
    delta: BatchDelta,
}

#[derive(Clone, Debug)]
pub(super) struct Item {
    pub(super) content: Content,
    pub(super) at_ms: u64,
    pub(super) end: Position,
    /// Bytes as JSON.
    pub(super) len: usize,
}

impl Item {
    pub(super) fn new(content: Content, at_ms: u64, end: Position) -> Self {
        let item = Self { content, at_ms, end, len: 0 };
        Self { len: item.json().map_or(0, |json| json.to_string().len()), ..item }
    }

    /// The deltas of the message that begins at `from`.
    pub(super) fn of_receipts(from: StreamCursor, message: ReceiptBatch) -> impl Iterator<Item = Self> {
        let ReceiptBatch { next, index: log_index, at_ms, is_coalesced, began_at, deltas } = message;
        let count = deltas.len();
        let mut offset = 0;
        deltas.into_iter().enumerate().map(move |(at, delta)| {
            offset += delta.terminals.max(1);
            let end = if at + 1 == count { next.into() } else { Position { cursor: from, offset } };
            Self::new(Content::Receipt(Receipt { log_index, is_coalesced, began_at, delta }), at_ms, end)
        })
    }

    /// Its entry in the list of a post.
    pub(super) fn json(&self) -> Option<Value> {
        let Receipt { log_index, is_coalesced, delta, .. } = match &self.content {
            Content::Receipt(receipt) => receipt,
            Content::Event(event) => return Some(event_as_json(event)),
            Content::HandOver(entry) => return Some(entry.clone()),
            Content::Gap => return None,
        };
        let mut json = json!({
            "log_index": log_index, "at_ms": self.at_ms, "coalesced": is_coalesced,
            "push": delta.push, "state": delta.state, "terminals": delta.terminals,
        });
        if !delta.reason.is_empty() {
            json["reason"] = delta.reason.as_str().into();
        }
        if !delta.set.is_empty() {
            json["set"] = STANDARD.encode(&delta.set).into();
        }
        if !delta.ids.is_empty() {
            json["ids"] = delta.ids.as_slice().into();
        }
        Some(json)
    }

    /// Its entry without the fields that can be large, and its name for logs and the status.
    pub(super) fn summary(&self) -> Option<(Value, String)> {
        let name = match &self.content {
            Content::Receipt(Receipt { delta, .. }) => {
                let of = delta.ids.first().map(|id| format!(" of terminal {id}")).unwrap_or_default();
                format!("the receipt{of} for push {} ({})", delta.push, delta.state)
            }
            Content::Event(event) => format!("event {} of terminal {}", event.id, event.terminal),
            // A hand-over is never skipped, because no stream could return it later.
            Content::HandOver(_) | Content::Gap => return None,
        };
        let mut json = self.json()?;
        let large = ["ids", "set", "topic", "payload", "properties"];
        json.as_object_mut()?.retain(|field, _| !large.contains(&field.as_str()));
        Some((json, name))
    }

    pub(super) fn can_split(&self) -> bool {
        let Content::Receipt(Receipt { delta, .. }) = &self.content else { return false };
        delta.terminals > 1 && !(delta.ids.is_empty() && delta.set.is_empty())
    }

    /// Two receipts with half of the terminals each. `start` is the position before this item.
    pub(super) fn split(&self, start: Position) -> Option<[Self; 2]> {
        let Content::Receipt(receipt) = &self.content else { return None };
        let [first, second] = self.can_split().then(|| halves(&receipt.delta))??;
        let middle = Position { offset: start.offset + first.terminals, ..start };
        let Receipt { log_index, is_coalesced, began_at, .. } = *receipt;
        Some([(first, middle), (second, self.end)].map(|(delta, end)| {
            Self::new(Content::Receipt(Receipt { log_index, is_coalesced, began_at, delta }), self.at_ms, end)
        }))
    }
}

fn halves(delta: &BatchDelta) -> Option<[BatchDelta; 2]> {
    let part = |terminals, set, ids| BatchDelta {
        state: delta.state.clone(),
        reason: delta.reason.clone(),
        terminals,
        set,
        ids,
        ..*delta
    };
    if delta.set.is_empty() {
        let (first, second) = delta.ids.split_at(delta.ids.len() / 2);
        return Some([first, second].map(|ids| part(ids.len() as u64, Vec::new(), ids.to_vec())));
    }
    let mut first = RoaringBitmap::deserialize_from(&delta.set[..]).ok()?;
    let middle = first.select(u32::try_from(first.len() / 2).ok()?)?;
    let mut second = first.clone();
    first.remove_range(middle..);
    second.remove_range(..middle);
    Some([first, second].map(|mut set| part(set.len(), set_body(&mut set), Vec::new())))
}
