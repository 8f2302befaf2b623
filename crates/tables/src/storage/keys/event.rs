//! Keys for the event streams of apps, and for connections that still need a disconnect event.

use cluster_proto::{AppId, Incarnation, NodeId, TerminalId};

use super::{Builder, Key, tag};

/// The kinds of events that each app has chosen to record.
pub(crate) fn event_choices() -> Key {
    Builder::new(tag::EVENT_CHOICES).done()
}

pub(crate) fn event(app: AppId, id: u64) -> Key {
    Builder::new(tag::EVENT).u32(app.0).u64(id).done()
}

/// The prefix of an app's events, oldest first.
pub(crate) fn events_of(app: AppId) -> Key {
    Builder::new(tag::EVENT).u32(app.0).done()
}

/// Returns the id in an [`event`] key.
pub(crate) fn event_id_of(key: &[u8]) -> Option<u64> {
    key.last_chunk().map(|bytes| u64::from_be_bytes(*bytes))
}

/// app → the id range and size of its stored events.
pub(crate) fn event_count(app: AppId) -> Key {
    Builder::new(tag::EVENT_COUNT).u32(app.0).done()
}

/// The prefix of all [`event_count`] keys.
pub(crate) fn event_counts() -> Key {
    Builder::new(tag::EVENT_COUNT).done()
}

/// (app, terminal id) → the connection that has a connect event and no disconnect event yet.
pub(crate) fn open_connection(app: AppId, id: &TerminalId) -> Key {
    Builder::new(tag::OPEN_CONNECTION).u32(app.0).tail(id.as_str())
}

/// (edge, incarnation, app, terminal id): the index of open connections by edge.
pub(crate) fn open_at(edge: NodeId, incarnation: Incarnation, app: AppId, id: &TerminalId) -> Key {
    Builder(all_open_at(edge, incarnation)).u32(app.0).tail(id.as_str())
}

/// The prefix of the [`open_at`] keys of one incarnation.
pub(crate) fn all_open_at(edge: NodeId, incarnation: Incarnation) -> Key {
    Builder::new(tag::OPEN_AT_EDGE).u64(edge.0).u64(incarnation.0).done()
}

/// Returns the app and terminal id in an [`open_at`] key.
pub(crate) fn terminal_open_at(key: &[u8]) -> Option<(AppId, TerminalId)> {
    let (app, id) = key.get(17..)?.split_first_chunk()?;
    Some((AppId(u32::from_be_bytes(*app)), TerminalId::new(std::str::from_utf8(id).ok()?).ok()?))
}

/// (edge, incarnation) → the last terminal, if any, for which a disconnect event was written after this incarnation
/// was lost. The writing of those events continues after that terminal.
pub(crate) fn lost_incarnation(edge: NodeId, incarnation: Incarnation) -> Key {
    Builder::new(tag::LOST_INCARNATION).u64(edge.0).u64(incarnation.0).done()
}

/// The prefix of all [`lost_incarnation`] keys.
pub(crate) fn lost_incarnations() -> Key {
    Builder::new(tag::LOST_INCARNATION).done()
}

/// Returns the edge and incarnation in a [`lost_incarnation`] key.
pub(crate) fn incarnation_of(key: &[u8]) -> Option<(NodeId, Incarnation)> {
    let (edge, incarnation) = key.get(1..)?.split_first_chunk()?;
    Some((NodeId(u64::from_be_bytes(*edge)), Incarnation(u64::from_be_bytes(*incarnation.first_chunk()?))))
}
