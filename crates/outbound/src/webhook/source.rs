//! Reads the next items for a webhook from the app's stream of receipts, events or fallbacks.

use raft_store::{MachineClock as _, SystemClock};
use tables::{
    Tables, WebhookRecord,
    receipts::{Feed, PageLimits, StreamCursor},
};

use super::{
    hand_overs,
    item::{Content, Item},
};
use crate::{
    events,
    receipts::{BatchDelta, GoingDown, Reader, ReceiptBatch},
};

/// Bytes read for one post, before they are written as JSON. The last message or event may exceed this.
const LEN_MAX: usize = 256 * 1024;
/// Messages of the receipt stream in one post.
const MESSAGES_MAX: usize = 100;
/// Of one post. A receiver that is a round trip away takes some ten posts a second.
const EVENTS: PageLimits = PageLimits { rows: 1_000, bytes: LEN_MAX };

pub(super) enum Source {
    Receipts(Box<Reader>),
    Events { tables: Tables, place: StreamCursor },
    Fallback { tables: Tables, place: StreamCursor },
}

impl Source {
    pub(super) fn new(tables: Tables, record: WebhookRecord) -> Self {
        let WebhookRecord { cursor: place, webhook, .. } = record;
        match place.feed() {
            Feed::Receipts => {
                Self::Receipts(Box::new(Reader::new(tables, place, webhook.expand, webhook.kinds)))
            }
            Feed::Events => Self::Events { tables, place },
            Feed::Fallback => Self::Fallback { tables, place },
        }
    }

    /// After everything that was read.
    pub(super) fn place(&self) -> StreamCursor {
        match self {
            Self::Receipts(reader) => reader.place(),
            Self::Events { place, .. } | Self::Fallback { place, .. } => *place,
        }
    }

    /// Goes back to `confirmed` and returns `true` if items can leave this stream, so that each post must be read anew.
    pub(super) fn rewind_if_revocable(&mut self, confirmed: StreamCursor) -> bool {
        let Self::Fallback { place, .. } = self else { return false };
        *place = confirmed;
        true
    }

    /// As many items as one post may have; none if the stream has nothing new.
    pub(super) async fn read(&mut self) -> Result<Vec<Item>, GoingDown> {
        match self {
            Self::Receipts(reader) => read_receipts(reader).await,
            Self::Events { tables, place } => read_events(tables, place).await,
            Self::Fallback { tables, place } => hand_overs::read(tables, place).await,
        }
    }
}

async fn read_receipts(reader: &mut Reader) -> Result<Vec<Item>, GoingDown> {
    let mut items = Vec::new();
    let mut messages = 0;
    let mut len = 0;
    while messages < MESSAGES_MAX && len < LEN_MAX {
        let from = reader.place();
        let Some(message) = reader.next().await? else { break };
        (messages, len) = (messages + 1, len + len_of(&message));
        items.extend(Item::of_receipts(from, message));
    }
    Ok(items)
}

fn len_of(message: &ReceiptBatch) -> usize {
    let of_ids = |delta: &BatchDelta| delta.ids.iter().map(|id| id.len() + 3).sum::<usize>();
    message.deltas.iter().map(|delta| 128 + delta.set.len() + of_ids(delta)).sum()
}

/// A gap is posted at once, even if no event follows it.
async fn read_events(tables: &Tables, place: &mut StreamCursor) -> Result<Vec<Item>, GoingDown> {
    let (page, next) = events::page(tables, *place, EVENTS).await?;
    *place = next;
    let after = |id| StreamCursor::events(next.app(), id).into();
    let gap = page.missed.then(|| {
        let end = page.events.first().map_or(next.into(), |first| after(first.id.saturating_sub(1)));
        Item::new(Content::Gap, SystemClock.read().wall_ms, end)
    });
    let events = page.events.into_iter().map(|event| {
        let at_ms = event.at_ms;
        let end = after(event.id);
        Item::new(Content::Event(Box::new(event)), at_ms, end)
    });
    Ok(gap.into_iter().chain(events).collect())
}

/// When the first thing after a place happened, by the time of the log.
pub fn oldest_ms(tables: &Tables, place: StreamCursor) -> Option<u64> {
    let one = PageLimits { rows: 1, bytes: 1 };
    match place.feed() {
        Feed::Receipts => tables.receipts(place, one).rows.first().map(|row| row.at_ms),
        Feed::Events => tables.events(place, one).events.first().map(|(_, event)| event.at_ms),
        Feed::Fallback => tables.next_hand_over_ms(place),
    }
}
