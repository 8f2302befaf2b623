//! Lists an app's subscriptions by topic, in pages of bounded size and cost.

use cluster_proto::{
    AppId, Qos, TerminalId, TerminalNo,
    rows::{ShareRow, SubscriptionRow},
};
use fabric_core::subscriptions::filter::{is_wildcard, overlaps};

use super::filters;
use crate::{
    Tables,
    storage::{
        db::{Read, read},
        error::StoreError,
        keys::{self, Key},
        value,
        view::View,
    },
};

/// The most index rows that one page examines, because commits wait while a page is read.
const VISITED_MAX: usize = 4_096;
/// A page ends once its filters have this many bytes.
const LEN_MAX: usize = 512 * 1024;

/// One subscription of one session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subscriber {
    pub no: TerminalNo,
    /// The session's client id.
    pub id: TerminalId,
    /// The filter, including any `$share/NAME/`.
    pub filter: String,
    pub qos: Qos,
}

/// The position in the filter index at which a page begins. The default is the start.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SubscriberCursor {
    /// The filter, without any `$share/NAME/`.
    pub filter: String,
    /// The number of a session or a share.
    pub no: u32,
    /// For a share: the number of a member.
    pub member: u32,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SubscriberPage {
    /// The subscriptions, sorted by the length and then the bytes of the filter without `$share/NAME/`, and then by the
    /// number of the session or share.
    pub subscribers: Vec<Subscriber>,
    /// Where the next page begins. Even an empty page may have one.
    pub next: Option<SubscriberCursor>,
}

impl Tables {
    /// Returns up to `limit` subscriptions that overlap `wanted`, which is a topic or a valid non-shared filter. `None`
    /// selects all.
    pub fn subscriber_page(
        &self,
        app: AppId,
        wanted: Option<&str>,
        from: &SubscriberCursor,
        limit: usize,
    ) -> SubscriberPage {
        self.query(|view| {
            let page = SubscriberPage::default();
            let mut pager = Pager { view, wanted, from, limit, page, visited: 0, len: 0 };
            let start = keys::filter(app, &from.filter, TerminalNo(from.no).block());
            for prefix in prefixes(view, app, wanted)? {
                let end = keys::prefix_end(&prefix);
                if start < end && pager.page.next.is_none() {
                    view.scan(&prefix.max(start.clone()), end, &mut |key, bytes| pager.visit(key, bytes))?;
                }
            }
            Ok(pager.page)
        })
    }
}

/// Returns the parts of the index to examine, in order. For a topic, these are only the filters that match.
fn prefixes(view: &View, app: AppId, wanted: Option<&str>) -> Result<Vec<Key>, StoreError> {
    let Some(topic) = wanted.filter(|wanted| !is_wildcard(wanted)) else {
        return Ok(vec![keys::filters_of(app)]);
    };
    let mut matching = filters::read_wildcards(view, app, topic)?;
    matching.push(topic.into());
    let mut prefixes: Vec<_> = matching.iter().map(|filter| keys::filter_blocks(app, filter)).collect();
    prefixes.sort();
    prefixes.dedup();
    Ok(prefixes)
}

struct Pager<'a> {
    view: &'a View,
    wanted: Option<&'a str>,
    from: &'a SubscriberCursor,
    limit: usize,
    page: SubscriberPage,
    visited: usize,
    len: usize,
}

impl Pager<'_> {
    /// Adds the subscribers in one row of the index. Returns whether the page continues.
    fn visit(&mut self, key: &[u8], bytes: &[u8]) -> Result<bool, StoreError> {
        let filter = keys::filter_in(key).ok_or_else(|| StoreError::damaged("filter key", key))?;
        self.visited += 1;
        if self.wanted.is_some_and(|wanted| !overlaps(wanted, filter)) {
            // If the page ends here, put the cursor after this filter, so that the next page skips its other blocks.
            return Ok(self.visited < VISITED_MAX || self.has_room(filter, u32::MAX, 0));
        }
        let first = if filter == self.from.filter { (self.from.no, self.from.member) } else { (0, 0) };
        for no in value::decode_filter(key, bytes)?.any.into_iter().filter(|no| *no >= first.0) {
            if self.view.shares.contains(TerminalNo(no)) {
                self.add_members(TerminalNo(no), TerminalNo(if no == first.0 { first.1 } else { 0 }))?;
            } else if self.has_room(filter, no, 0) {
                self.add(TerminalNo(no), filter.to_owned())?;
            }
            if self.page.next.is_some() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn add_members(&mut self, share: TerminalNo, first: TerminalNo) -> Result<(), StoreError> {
        let view = self.view;
        let Some(ShareRow { name, filter, .. }) = read(view, &keys::share(share))? else { return Ok(()) };
        let end = keys::prefix_end(&keys::share_members(share));
        view.scan(&keys::share_member(share, first), end, &mut |key, _| {
            let member = keys::no_of(key).ok_or_else(|| StoreError::damaged("share member key", key))?;
            let has_room = self.has_room(&filter, share.0, member.0);
            if has_room {
                self.add(member, format!("$share/{name}/{filter}"))?;
            }
            Ok(has_room)
        })
    }

    /// Returns whether the page has room for another subscriber. If not, makes the arguments the cursor of the next
    /// page.
    fn has_room(&mut self, filter: &str, no: u32, member: u32) -> bool {
        if self.page.subscribers.len() >= self.limit || self.len >= LEN_MAX || self.visited >= VISITED_MAX {
            self.page.next = Some(SubscriberCursor { filter: filter.to_owned(), no, member });
        }
        self.page.next.is_none()
    }

    fn add(&mut self, no: TerminalNo, filter: String) -> Result<(), StoreError> {
        let key = keys::terminal(no);
        let subscription = read::<SubscriptionRow>(self.view, &keys::subscription(no, &filter))?;
        if let Some((subscription, terminal)) = subscription.zip(self.view.get(&key)?) {
            let (_, id) = value::decode_holder(&key, &terminal)?;
            self.len += filter.len();
            self.page.subscribers.push(Subscriber { no, id, filter, qos: subscription.qos });
        }
        Ok(())
    }
}
