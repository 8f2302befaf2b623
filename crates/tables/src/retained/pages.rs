//! Reads the retained messages that match a filter, in pages of bounded size and cost.

use cluster_proto::{
    AppId, LeaderMs, Message, PushId,
    limits::RETAINED_PAGE_LEN_MAX,
    link::{RetainedAsk, RetainedMessage},
    rows::RetainedRow,
};
use fabric_core::subscriptions::filter::{self, Filter};

use crate::{
    Tables,
    storage::{
        db::{Read as _, read},
        error::StoreError,
        keys::{self, Key},
        value::Stored as _,
        view::View,
    },
};

const PAGE_MESSAGES_MAX: usize = 256;

const PAGE_VISITED_MAX: usize = 4_096;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct RetainedPage {
    /// The messages in topic order, with their expiry in log time.
    pub messages: Vec<RetainedMessage>,
    /// The topic after which to continue, or `None` on the last page. Any page may be empty, because only a bounded
    /// number of topics is examined for it.
    pub next: Option<String>,
}

impl Tables {
    /// Returns a page of the retained messages that match a non-shared filter, in topic order after `after`. Omits
    /// those that have expired by `now_ms`. Also omits those that were stored with a push after the command `upto` (the
    /// `index` of [`crate::Applied::Session`]). A page has at most [`cluster_proto::limits::RETAINED_PAGE_LEN_MAX`]
    /// bytes (or one message) and 256 messages, and examines at most 4,096 topics.
    pub fn retained(
        &self,
        app: AppId,
        filter: &str,
        upto: u64,
        after: Option<&str>,
        now_ms: u64,
    ) -> RetainedPage {
        self.query(|view| page(view, app, filter, upto, after, now_ms))
    }

    /// Returns the page that an edge requests, and the last push id of the tables from which it was read.
    pub fn retained_at(&self, ask: &RetainedAsk, now_ms: u64) -> (RetainedPage, PushId) {
        let RetainedAsk { app, filter, upto, after } = ask;
        self.query(|view| {
            Ok((page(view, *app, filter, *upto, after.as_deref(), now_ms)?, view.applied().last_push))
        })
    }

    /// Returns the current value of the command counter to which `upto` in [`Tables::retained`] refers.
    pub fn command_index(&self) -> u64 {
        self.view().head.commands
    }
}

fn page(
    view: &View,
    app: AppId,
    filter: &str,
    upto: u64,
    after: Option<&str>,
    now_ms: u64,
) -> Result<RetainedPage, StoreError> {
    let Ok(Filter::Plain(filter)) = filter::validate_filter(filter) else {
        return Ok(RetainedPage::default());
    };
    let mut pager = Pager::default();
    for (from, end) in ranges(app, filter) {
        let from = after.map_or(from.clone(), |topic| keys::after(keys::retained(app, topic)).max(from));
        if from >= end {
            continue;
        }
        view.scan(&from, end, &mut |key, bytes| {
            let topic = keys::text_of(key).ok_or_else(|| StoreError::damaged("retained key", key))?;
            let row = RetainedRow::decode(key, bytes)?;
            let is_live = row.expires_at_ms.is_none_or(|at_ms| at_ms > now_ms);
            let wanted = row.kept_at <= upto && is_live && filter::matches(topic, filter);
            if !pager.has_room(wanted.then_some(row.size)) {
                return Ok(false);
            }
            let message = if wanted { read_message(view, app, topic, row.id)? } else { None };
            let found = |message| RetainedMessage {
                id: row.id,
                message,
                expires_at_ms: row.expires_at_ms.map(LeaderMs),
            };
            pager.visited(topic, message.map(found), row.size);
            Ok(true)
        })?;
        if pager.page.next.is_some() {
            break;
        }
    }
    Ok(pager.page)
}

/// Reads the retained message of a topic. The last large one is cached, so that a burst of subscribers costs one read
/// and one copy. The cache is keyed by id, which differs for each value of a topic.
fn read_message(view: &View, app: AppId, topic: &str, id: PushId) -> Result<Option<Message>, StoreError> {
    if let Some((_, message)) = view.large_retained.lock().as_ref().filter(|(last, _)| *last == id) {
        return Ok(Some(message.clone()));
    }
    let message: Option<Message> = read(view, &keys::retained_message(app, topic))?;
    if let Some(large) = message.as_ref().filter(|message| message.is_large()) {
        *view.large_retained.lock() = Some((id, large.clone()));
    }
    Ok(message)
}

/// Returns the key ranges that contain all topics that a filter can match, in order.
fn ranges(app: AppId, filter: &str) -> Vec<(Key, Key)> {
    let exactly = |topic: &str| (keys::retained(app, topic), keys::after(keys::retained(app, topic)));
    let Some(at) = filter.find(['+', '#']) else { return vec![exactly(filter)] };
    let literal = &filter[..at];
    let below = keys::retained(app, literal);
    let below = (below.clone(), keys::prefix_end(&below));
    match literal.strip_suffix('/').filter(|_| filter[at..].starts_with('#')) {
        // `a/#` also matches `a`, which needs its own range because topics such as `a!` sort between `a` and `a/`.
        Some(parent) => vec![exactly(parent), below],
        None => vec![below],
    }
}

#[derive(Debug, Default)]
struct Pager {
    page: RetainedPage,
    size: u64,
    visited: usize,
    last: String,
}

impl Pager {
    /// Returns whether there is room for another topic, and its message of `size` bytes if any. If not, ends the page.
    fn has_room(&mut self, size: Option<u64>) -> bool {
        let is_first = self.page.messages.is_empty();
        let fits = size.is_none_or(|size| is_first || self.size + size <= RETAINED_PAGE_LEN_MAX as u64);
        let has_room =
            self.visited < PAGE_VISITED_MAX && self.page.messages.len() < PAGE_MESSAGES_MAX && fits;
        if !has_room {
            self.page.next = Some(std::mem::take(&mut self.last));
        }
        has_room
    }

    fn visited(&mut self, topic: &str, message: Option<RetainedMessage>, size: u64) {
        self.visited += 1;
        self.last.clear();
        self.last.push_str(topic);
        if let Some(message) = message {
            self.size += size;
            self.page.messages.push(message);
        }
    }
}
