//! Keys of subscriptions, of the index of filters, and of shares.

use cluster_proto::{AppId, TerminalNo};

use super::{Builder, Key, tag};

/// (number, filter) → subscription.
pub(crate) fn subscription(no: TerminalNo, filter: &str) -> Key {
    Builder::new(tag::SUBSCRIPTION).u32(no.0).tail(filter)
}

/// All subscriptions of a session.
pub(crate) fn subscriptions(no: TerminalNo) -> Key {
    Builder::new(tag::SUBSCRIPTION).u32(no.0).done()
}

/// (app, filter, block) → its subscribers.
pub(crate) fn filter(app: AppId, filter: &str, block: u16) -> Key {
    Builder::new(tag::FILTER).u32(app.0).text(filter).u16(block).done()
}

/// All blocks of a filter.
pub(crate) fn filter_blocks(app: AppId, filter: &str) -> Key {
    Builder::new(tag::FILTER).u32(app.0).text(filter).done()
}

/// (app, filter with wildcards) → how many subscribe; all of them are in memory too.
pub(crate) fn wildcard(app: AppId, filter: &str) -> Key {
    Builder::new(tag::WILDCARD).u32(app.0).tail(filter)
}

/// All wildcard filters of an app that begin with a text.
pub(crate) fn wildcards_of(app: AppId, first: &str) -> Key {
    Builder::new(tag::WILDCARD).u32(app.0).tail(first)
}

/// All wildcard filters.
pub(crate) fn wildcards() -> Key {
    Builder::new(tag::WILDCARD).done()
}

/// (app, name, filter) → the number of a share.
pub(crate) fn share_no(app: AppId, name: &str, filter: &str) -> Key {
    Builder::new(tag::SHARE_NO).u32(app.0).text(name).tail(filter)
}

/// number → share.
pub(crate) fn share(no: TerminalNo) -> Key {
    Builder::new(tag::SHARE).u32(no.0).done()
}

/// All shares.
pub(crate) fn shares() -> Key {
    Builder::new(tag::SHARE).done()
}

/// (share, member) → what it is granted.
pub(crate) fn share_member(share: TerminalNo, member: TerminalNo) -> Key {
    Builder::new(tag::SHARE_MEMBER).u32(share.0).u32(member.0).done()
}

/// All members of a share.
pub(crate) fn share_members(share: TerminalNo) -> Key {
    Builder::new(tag::SHARE_MEMBER).u32(share.0).done()
}
