//! Reads the subscriptions of a large session in pages, while its CONNECT waits.
//!
//! The subscriptions cannot change meanwhile: the new connection owns the session, but has had no CONNACK.

use cluster_proto::{SessionId, TerminalNo, limits::SUBSCRIPTIONS_PER_PAGE, link::Subscription};
use tables::Tables;

#[derive(Debug)]
pub(super) struct Listing {
    no: TerminalNo,
    session: SessionId,
    subscriptions: Vec<Subscription>,
    is_complete: bool,
}

impl Listing {
    pub(super) fn new(no: TerminalNo, session: SessionId, first_page: Vec<Subscription>) -> Self {
        Self { no, session, subscriptions: first_page, is_complete: false }
    }

    pub(super) fn is_complete(&self) -> bool {
        self.is_complete
    }

    pub(super) fn read_page(&mut self, tables: &Tables) {
        let after = self.subscriptions.last().map_or("", |last| &last.filter);
        let page = tables.subscriptions_after(self.no, after, SUBSCRIPTIONS_PER_PAGE);
        self.is_complete = page.len() < SUBSCRIPTIONS_PER_PAGE;
        self.subscriptions.extend(page);
    }

    /// Returns the subscriptions, unless they are those of another session.
    pub(super) fn into_subscriptions(self, session: SessionId) -> Option<Vec<Subscription>> {
        (self.session == session).then_some(self.subscriptions)
    }
}
