//! Where the posts of a webhook come from: the stream of receipts, or that of events.

use raft_store::{
    Tables,
    receipts::{Feed, PageLimits, StreamCursor},
    tables::WebhookRecord,
};

use super::batch::{self, Batch, Post};
use crate::{
    events,
    receipts::{GoingDown, Reader},
};

/// Of one post. A receiver that is a round trip away takes some ten posts a second.
const EVENTS: PageLimits = PageLimits { rows: 1_000, bytes: 256 * 1024 };

pub(super) enum Source {
    Receipts(Box<Reader>),
    Events {
        tables: Tables,
        place: StreamCursor,
        limits: PageLimits,
        /// How many events were read last.
        last_len: usize,
    },
}

impl Source {
    pub(super) fn new(tables: Tables, record: WebhookRecord) -> Self {
        let WebhookRecord { place, webhook, .. } = record;
        match place.feed() {
            Feed::Receipts => {
                Self::Receipts(Box::new(Reader::new(tables, place, webhook.expand, webhook.kinds)))
            }
            Feed::Events => Self::Events { tables, place, limits: EVENTS, last_len: 0 },
        }
    }

    /// After everything that was read.
    pub(super) fn place(&self) -> StreamCursor {
        match self {
            Self::Receipts(reader) => reader.place(),
            Self::Events { place, .. } => *place,
        }
    }

    /// `None` where there is nothing now.
    pub(super) async fn next(&mut self, app: &str, generation: u64) -> Result<Option<Post>, GoingDown> {
        let from = self.place();
        match self {
            Self::Receipts(reader) => {
                let mut batch = Batch::default();
                while !batch.is_full()
                    && let Some(told) = reader.next().await?
                {
                    batch.add(told);
                }
                Ok(batch.post(app, generation, from))
            }
            Self::Events { tables, place, limits, last_len } => {
                let (page, next) = events::page(tables, from, *limits).await?;
                (*place, *last_len) = (next, page.events.len());
                Ok(batch::of_events(app, generation, (from, next), &page))
            }
        }
    }

    /// The last post, which began at `from`, was too large: it is read again, with half as many events
    /// at most. `false`: it cannot be less.
    pub(super) fn take_back(&mut self, from: StreamCursor) -> bool {
        let Self::Events { place, limits, last_len: last_len @ 2.., .. } = self else { return false };
        (*place, limits.rows) = (from, *last_len / 2);
        true
    }

    /// The last post was taken. One large event must not keep posts small for ever.
    pub(super) fn taken(&mut self) {
        if let Self::Events { limits, .. } = self {
            limits.rows = EVENTS.rows.min(limits.rows + limits.rows.div_ceil(8));
        }
    }
}

/// When the first thing after a place happened, by the time of the log.
pub(crate) fn oldest_ms(tables: &Tables, place: StreamCursor) -> Option<u64> {
    let one = PageLimits { rows: 1, bytes: 1 };
    match place.feed() {
        Feed::Receipts => tables.receipts(place, one).rows.first().map(|row| row.at_ms),
        Feed::Events => tables.events(place, one).events.first().map(|(_, event)| event.at_ms),
    }
}
