//! Holds the items that were read but not yet delivered, and divides them into requests that are small enough for the
//! receiver. This module does no I/O.

use std::collections::VecDeque;

use bytes::Bytes;
use jiff::Timestamp;
use serde_json::{Value, json};
use tables::receipts::{Feed, StreamCursor};
use xxhash_rust::xxh3::xxh3_128;

use super::item::{Content, Item, Position};

/// One request. Every retry has the same id and body.
#[derive(Clone, Debug)]
pub(super) struct Post {
    /// The same for the same items, also from another leader.
    pub(super) id: String,
    pub(super) body: Bytes,
}

/// What is posted about an item that is too large for the receiver and cannot be split.
#[derive(Debug)]
pub(super) struct Oversized {
    /// See [`Batch::probe`].
    pub(super) probe: Post,
    /// Has a summary in place of the item.
    pub(super) notice: Post,
    /// Names the item and where to read it, for logs and the status.
    pub(super) description: String,
}

#[derive(Debug)]
pub(super) struct Batch {
    app: String,
    generation: u64,
    /// Before the first item.
    start: Position,
    items: VecDeque<Item>,
    /// How many of them the current post has.
    posted: usize,
    /// Bytes of items in a post. A single item that cannot be split may exceed it.
    len_max: usize,
}

impl Batch {
    pub(super) fn new(app: String, generation: u64, start: StreamCursor) -> Self {
        Self { app, generation, start: start.into(), items: VecDeque::new(), posted: 0, len_max: usize::MAX }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    /// Replaces an empty batch with the items that follow `start`.
    pub(super) fn fill(&mut self, start: StreamCursor, items: Vec<Item>) {
        (self.start, self.items) = (start.into(), items.into());
    }

    /// The next post, which is the current one until [`Self::advance`] or [`Self::shrink`]; `None` if the batch is empty.
    pub(super) fn post(&mut self) -> Option<Post> {
        while let Some(first) = self.items.front().filter(|first| first.len > self.len_max)
            && let Some([first, second]) = first.split(self.start)
        {
            self.items[0] = second;
            self.items.push_front(first);
        }
        let mut len = 0;
        let fits = |item: &&Item| {
            len += item.len;
            len <= self.len_max
        };
        self.posted = self.items.iter().take_while(fits).count().max(1);
        let last = self.items.get(self.posted - 1)?;
        let items = self.items.iter().take(self.posted);
        let has_gap = items.clone().any(|item| matches!(item.content, Content::Gap));
        let data = self.data(last, last.end, items.filter_map(Item::json).collect(), has_gap);
        Some(self.request("", last, &data))
    }

    /// The current post is done with. Returns the cursor before which everything is.
    pub(super) fn advance(&mut self) -> StreamCursor {
        if let Some(last) = self.items.drain(..std::mem::take(&mut self.posted)).next_back() {
            self.start = last.end;
        }
        // The receiver's limit may have been raised.
        self.len_max = self.len_max.saturating_add(self.len_max.div_ceil(8));
        self.start.cursor
    }

    /// The current post is too large: the next has at most half as much. Returns `false` if it cannot be smaller.
    pub(super) fn shrink(&mut self) -> bool {
        let can_shrink = self.can_shrink();
        if can_shrink {
            let len: usize = self.items.iter().take(self.posted).map(|item| item.len).sum();
            self.len_max = (len / 2).max(1);
        }
        can_shrink
    }

    pub(super) fn can_shrink(&self) -> bool {
        self.posted > 1 || self.items.front().is_some_and(Item::can_split)
    }

    /// A post without items. A receiver that refuses this refuses everything.
    pub(super) fn probe(&self) -> Option<Post> {
        let item = self.items.front()?;
        Some(self.request(" probe", item, &self.data(item, self.start, Vec::new(), false)))
    }

    /// Of the current post, which cannot shrink. `None` if it has no item that could be skipped.
    pub(super) fn oversized(&self) -> Option<Oversized> {
        let item = self.items.front()?;
        let (mut summary, name) = item.summary()?;
        let cursor = self.start.cursor;
        let len = item.len;
        (summary["bytes"], summary["cursor"]) = (len.into(), cursor.to_string().into());
        let mut notice = self.data(item, item.end, Vec::new(), true);
        notice["skipped"] = json!([summary]);
        Some(Oversized {
            probe: self.probe()?,
            notice: self.request(" skipped", item, &notice),
            description: format!("{name}, {len} bytes, after cursor {cursor}"),
        })
    }

    fn data(&self, last: &Item, end: Position, entries: Vec<Value>, missed: bool) -> Value {
        let mut data = json!({ "app": self.app, "cursor": end.cursor.to_string() });
        match &last.content {
            Content::Receipt(last) => {
                (data["began_at"], data["receipts"]) = (last.began_at.into(), entries.into())
            }
            Content::Event(_) | Content::Gap => {
                (data["missed"], data["events"]) = (missed.into(), entries.into())
            }
            Content::HandOver(_) => data["items"] = entries.into(),
        }
        data
    }

    /// `purpose` distinguishes the ids of posts about the same items.
    fn request(&self, purpose: &str, last: &Item, data: &Value) -> Post {
        let Self { app, generation, start, .. } = self;
        let feed = start.cursor.feed();
        let prefix = match feed {
            Feed::Receipts => "rcpt",
            Feed::Events => "evts",
            Feed::Fallback => "fbck",
        };
        // Hand-overs can be withdrawn, so their positions do not identify a post.
        let content = if feed == Feed::Fallback { data.to_string() } else { String::new() };
        let hash = xxh3_128(format!("{app} {generation} {start} {}{purpose}{content}", last.end).as_bytes());
        let body =
            format!(r#"{{"type":"carillon.{feed}","timestamp":"{}","data":{data}}}"#, time(last.at_ms));
        Post { id: format!("{prefix}_{hash:032x}"), body: body.into() }
    }
}

/// ISO 8601.
fn time(ms: u64) -> String {
    format!("{:.3}", timestamp(ms))
}

/// Of milliseconds since the epoch.
pub(super) fn timestamp(ms: u64) -> Timestamp {
    i64::try_from(ms).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok()).unwrap_or(Timestamp::MAX)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use base64::{Engine as _, engine::general_purpose::STANDARD};
    use cluster_grpc::admin;
    use cluster_proto::{AppId, rows::set_body};
    use roaring::RoaringBitmap;

    use super::*;
    use crate::receipts::{BatchDelta, ReceiptBatch};

    fn cursor(index: u64) -> StreamCursor {
        StreamCursor::deltas(AppId(1), index, 0)
    }

    fn delta(terminals: u64, set: Vec<u8>, ids: Vec<String>) -> BatchDelta {
        BatchDelta { push: 7, state: "dropped".to_owned(), reason: "offline".to_owned(), terminals, set, ids }
    }

    fn named(numbers: std::ops::Range<u64>) -> BatchDelta {
        delta(numbers.end - numbers.start, Vec::new(), numbers.map(|n| format!("tv-{n}")).collect())
    }

    /// One message, from cursor 4 to cursor 5.
    fn fill(batch: &mut Batch, deltas: Vec<BatchDelta>) {
        let at_ms = 1_795_442_709_042;
        let message =
            ReceiptBatch { next: cursor(5), index: 4, at_ms, is_coalesced: false, began_at: 2, deltas };
        batch.fill(cursor(4), Item::of_receipts(cursor(4), message).collect());
    }

    fn batch(deltas: Vec<BatchDelta>) -> Batch {
        let mut batch = Batch::new("shop".to_owned(), 5, cursor(4));
        fill(&mut batch, deltas);
        batch
    }

    fn body(post: &Post) -> Value {
        serde_json::from_slice(&post.body).expect("JSON")
    }

    /// The `data` of the posts that a receiver with this limit accepts.
    fn deliver(batch: &mut Batch, limit: usize) -> Vec<Value> {
        let (mut accepted, mut ids) = (Vec::new(), BTreeSet::new());
        while let Some(post) = batch.post() {
            if post.body.len() > limit {
                assert!(batch.shrink());
                continue;
            }
            assert!(ids.insert(post.id.clone()), "receivers drop a post whose id they know");
            accepted.push(body(&post)["data"].take());
            let expected = cursor(if batch.posted == batch.items.len() { 5 } else { 4 });
            assert_eq!(batch.advance(), expected, "the cursor passes a message with its last part");
        }
        accepted
    }

    fn receipts(posts: &[Value]) -> impl Iterator<Item = &Value> {
        posts.iter().flat_map(|data| data["receipts"].as_array().expect("a list"))
    }

    #[test]
    fn a_post_tells_what_happened_and_where_to_go_on() {
        let receipt = json!({
            "log_index": 4, "at_ms": 1_795_442_709_042_u64, "coalesced": false, "push": 7, "state": "dropped",
            "reason": "offline", "terminals": 2, "ids": ["tv-1", "tv-2"],
        });
        let data =
            json!({ "app": "shop", "cursor": cursor(5).to_string(), "began_at": 2, "receipts": [receipt] });
        let expected =
            json!({ "type": "carillon.receipts", "timestamp": "2026-11-23T14:05:09.042Z", "data": data });
        assert_eq!(body(&batch(vec![named(1..3)]).post().expect("a post")), expected);
        assert!(batch(Vec::new()).post().is_none());
    }

    #[test]
    fn a_delta_is_split_until_the_receiver_accepts_it_and_every_id_arrives_once_in_order() {
        for limit in [300, 1_000, 5_000] {
            let posts = deliver(&mut batch(vec![named(0..1), named(1..700), named(700..1_000)]), limit);
            let ids = receipts(&posts).flat_map(|receipt| {
                let ids = receipt["ids"].as_array().expect("ids");
                assert_eq!(receipt["terminals"], ids.len());
                ids.iter().map(|id| id.as_str().expect("text"))
            });
            assert_eq!(ids.collect::<Vec<_>>(), named(0..1_000).ids, "{limit}");
        }
    }

    #[test]
    fn a_set_is_split_into_sets_that_add_up_to_it() {
        let mut whole: RoaringBitmap = (0..300_000).step_by(7).collect();
        let posts = deliver(&mut batch(vec![delta(whole.len(), set_body(&mut whole), Vec::new())]), 2_000);
        let mut union = RoaringBitmap::new();
        for receipt in receipts(&posts) {
            let bytes = STANDARD.decode(receipt["set"].as_str().expect("a set")).expect("base64");
            let part = RoaringBitmap::deserialize_from(&bytes[..]).expect("a bitmap");
            assert!(receipt["terminals"] == part.len() && part.is_disjoint(&union));
            union |= part;
        }
        assert_eq!(union, whole);
    }

    #[test]
    fn posts_grow_again_once_the_receiver_accepts_more() {
        let mut batch = batch(vec![named(0..1_000)]);
        assert!(deliver(&mut batch, 400).len() > 50);
        let mut posts = || {
            fill(&mut batch, vec![named(0..1_000)]);
            deliver(&mut batch, usize::MAX).len()
        };
        let counts = [(); 12].map(|()| posts());
        assert!(counts[0] > 5 && counts[11] == 1, "{counts:?}");
    }

    #[test]
    fn an_event_that_cannot_be_split_is_posted_alone_and_its_notice_leads_to_it() {
        let after = |id| StreamCursor::events(AppId(1), id);
        let (kind, terminal) = ("published".to_owned(), "tv".to_owned());
        let event = admin::Event { id: 9, kind, terminal, payload: vec![0; 9_000], ..Default::default() };
        let mut batch = Batch::new("shop".to_owned(), 5, after(1));
        let items = [(Content::Gap, 8), (Content::Event(Box::new(event)), 9)];
        batch.fill(after(1), items.map(|(content, id)| Item::new(content, 0, after(id).into())).into());
        assert!(batch.post().is_some() && batch.shrink());
        assert_eq!(body(&batch.post().expect("the gap"))["data"]["missed"], true);
        assert!(!batch.shrink() && batch.oversized().is_none());
        assert_eq!(batch.advance(), after(8));

        let post = batch.post().expect("the event");
        assert!(!batch.shrink());
        let Oversized { probe, notice, description } = batch.oversized().expect("an event can be skipped");
        assert_eq!(BTreeSet::from([&post.id, &probe.id, &notice.id]).len(), 3);
        let before = after(8).to_string();
        assert_eq!(
            body(&probe)["data"],
            json!({ "app": "shop", "cursor": before, "missed": false, "events": [] })
        );
        let skipped = &body(&notice)["data"]["skipped"][0];
        assert_eq!((&skipped["id"], &skipped["cursor"]), (&json!(9), &json!(before)));
        assert!(
            notice.body.len() < 400 && description.starts_with("event 9 of terminal tv"),
            "{description}"
        );
    }

    #[test]
    fn a_timestamp_has_three_digits_after_the_second() {
        assert_eq!(time(0), "1970-01-01T00:00:00.000Z");
        assert_eq!(time(1_795_442_709_500), "2026-11-23T14:05:09.500Z");
    }
}
