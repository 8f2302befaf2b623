//! Keys for subscriptions, the filter index and shares.

use cluster_proto::{AppId, TerminalNo};

use super::{Builder, Key, tag};

pub(crate) fn subscription(no: TerminalNo, filter: &str) -> Key {
    Builder::new(tag::SUBSCRIPTION).u32(no.0).tail(filter)
}

/// The prefix of a session's subscriptions.
pub(crate) fn subscriptions(no: TerminalNo) -> Key {
    Builder::new(tag::SUBSCRIPTION).u32(no.0).done()
}

/// (app, filter, block) → the filter's subscribers in that block.
pub(crate) fn filter(app: AppId, filter: &str, block: u16) -> Key {
    Builder::new(tag::FILTER).u32(app.0).text(filter).u16(block).done()
}

/// The prefix of all blocks of a filter.
pub(crate) fn filter_blocks(app: AppId, filter: &str) -> Key {
    Builder::new(tag::FILTER).u32(app.0).text(filter).done()
}

/// The prefix of the filters of all apps.
pub(crate) fn filters() -> Key {
    Builder::new(tag::FILTER).done()
}

/// The prefix of all filters of an app, sorted by length and then by bytes.
pub(crate) fn filters_of(app: AppId) -> Key {
    Builder::new(tag::FILTER).u32(app.0).done()
}

/// Returns the filter in a [`filter`] key.
pub(crate) fn filter_in(key: &[u8]) -> Option<&str> {
    let (filter, _block) = key.get(9..)?.split_last_chunk::<2>()?;
    std::str::from_utf8(filter).ok()
}

/// (app, wildcard filter) → its number of subscribers. Apply also keeps all these filters in memory.
pub(crate) fn wildcard(app: AppId, filter: &str) -> Key {
    Builder::new(tag::WILDCARD).u32(app.0).tail(filter)
}

/// The prefix of an app's wildcard filters that start with `first`.
pub(crate) fn wildcards_of(app: AppId, first: &str) -> Key {
    Builder::new(tag::WILDCARD).u32(app.0).tail(first)
}

/// The prefix of all wildcard filters.
pub(crate) fn wildcards() -> Key {
    Builder::new(tag::WILDCARD).done()
}

/// (app, name, filter) → the number of a share.
pub(crate) fn share_no(app: AppId, name: &str, filter: &str) -> Key {
    Builder::new(tag::SHARE_NO).u32(app.0).text(name).tail(filter)
}

pub(crate) fn share(no: TerminalNo) -> Key {
    Builder::new(tag::SHARE).u32(no.0).done()
}

/// The prefix of all shares.
pub(crate) fn shares() -> Key {
    Builder::new(tag::SHARE).done()
}

/// (share, member) → the member's granted QoS.
pub(crate) fn share_member(share: TerminalNo, member: TerminalNo) -> Key {
    Builder::new(tag::SHARE_MEMBER).u32(share.0).u32(member.0).done()
}

/// The prefix of a share's members.
pub(crate) fn share_members(share: TerminalNo) -> Key {
    Builder::new(tag::SHARE_MEMBER).u32(share.0).done()
}
