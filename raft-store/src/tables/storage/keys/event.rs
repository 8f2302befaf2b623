//! Keys of the streams of events.

use cluster_proto::{AppId, Incarnation, NodeId, TerminalId};

use super::{Builder, Key, tag};

/// Which events apps want.
pub(crate) fn event_choices() -> Key {
    Builder::new(tag::EVENT_CHOICES).done()
}

/// (app, id) → event.
pub(crate) fn event(app: AppId, id: u64) -> Key {
    Builder::new(tag::EVENT).u32(app.0).u64(id).done()
}

/// All of an app, oldest first.
pub(crate) fn events_of(app: AppId) -> Key {
    Builder::new(tag::EVENT).u32(app.0).done()
}

/// The id in a key of [`event`].
pub(crate) fn event_id_of(key: &[u8]) -> Option<u64> {
    key.last_chunk().map(|bytes| u64::from_be_bytes(*bytes))
}

/// app → which events it keeps.
pub(crate) fn event_count(app: AppId) -> Key {
    Builder::new(tag::EVENT_COUNT).u32(app.0).done()
}

/// All such.
pub(crate) fn event_counts() -> Key {
    Builder::new(tag::EVENT_COUNT).done()
}

/// (app, terminal id) → its connection, whose end is still to be told.
pub(crate) fn open_connection(app: AppId, id: &TerminalId) -> Key {
    Builder::new(tag::OPEN_CONNECTION).u32(app.0).tail(id.as_str())
}

/// (edge, life, app, terminal id): the same, by where it is.
pub(crate) fn open_at(edge: NodeId, life: Incarnation, app: AppId, id: &TerminalId) -> Key {
    Builder(all_open_at(edge, life)).u32(app.0).tail(id.as_str())
}

/// All such of a life.
pub(crate) fn all_open_at(edge: NodeId, life: Incarnation) -> Key {
    Builder::new(tag::OPEN_AT_EDGE).u64(edge.0).u64(life.0).done()
}

/// App and terminal id in a key of [`open_at`].
pub(crate) fn terminal_open_at(key: &[u8]) -> Option<(AppId, TerminalId)> {
    let (app, id) = key.get(17..)?.split_first_chunk()?;
    Some((AppId(u32::from_be_bytes(*app)), TerminalId::new(std::str::from_utf8(id).ok()?).ok()?))
}

/// (edge, life) → how far the ends of its connections are told.
pub(crate) fn lost_life(edge: NodeId, life: Incarnation) -> Key {
    Builder::new(tag::LOST_LIFE).u64(edge.0).u64(life.0).done()
}

/// All such.
pub(crate) fn lost_lives() -> Key {
    Builder::new(tag::LOST_LIFE).done()
}

/// Edge and life in a key of [`lost_life`].
pub(crate) fn life_of(key: &[u8]) -> Option<(NodeId, Incarnation)> {
    let (edge, life) = key.get(1..)?.split_first_chunk()?;
    Some((NodeId(u64::from_be_bytes(*edge)), Incarnation(u64::from_be_bytes(*life.first_chunk()?))))
}
