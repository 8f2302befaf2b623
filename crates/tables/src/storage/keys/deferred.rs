//! Keys for deferred work, and for the rows that make a *cut-off* take effect before its work is done. A cut-off
//! settles the pushes that terminals are owed, for example at a sign-out or deletion.

use cluster_proto::{AppId, PushId, TerminalNo, rows::QueueId};

use super::{Builder, Key, tag};

/// The state that all queues of deferred work share. Absent if there is no such work.
pub(crate) fn deferred() -> Key {
    Builder::new(tag::DEFERRED).u8(0).done()
}

/// The prefix of all [`work_queue`] keys.
pub(crate) fn work_queues() -> Key {
    Builder::new(tag::DEFERRED).u8(1).done()
}

/// queue of deferred work → the range of its items' ordinals, and the cursor of the items that are partly
/// done.
pub(crate) fn work_queue(queue: QueueId) -> Key {
    with_queue(Builder(work_queues()), queue).done()
}

/// (queue, ordinal) → an item of deferred work.
pub(crate) fn work(queue: QueueId, ordinal: u64) -> Key {
    with_queue(Builder::new(tag::DEFERRED).u8(2), queue).u64(ordinal).done()
}

fn with_queue(key: Builder, queue: QueueId) -> Builder {
    let (app, kind) = match queue {
        QueueId::Cluster => (0, 0),
        QueueId::Timers => (0, 1),
        QueueId::Fallbacks => (0, 2),
        QueueId::Addresses => (0, 3),
        QueueId::Endings(app) => (app.0, 1),
        QueueId::SignOuts(app) => (app.0, 2),
        QueueId::OptOuts(app) => (app.0, 3),
        QueueId::Pushes(app) => (app.0, 4),
        QueueId::OwedRows(app) => (app.0, 5),
        QueueId::LostSessions(app) => (app.0, 6),
        QueueId::Users(app) => (app.0, 7),
    };
    key.u32(app).u8(kind)
}

/// terminal → how many deferred cut-offs, such as sign-outs, have yet to settle the pushes that it is owed.
pub(crate) fn cut_off(no: TerminalNo) -> Key {
    Builder::new(tag::CUT_OFF).u8(0).u32(no.0).done()
}

/// (app, block) → the terminals with a deferred sign-out that has yet to settle their pushes.
pub(crate) fn signing_out(app: AppId, block: u16) -> Key {
    Builder::new(tag::CUT_OFF).u8(1).u32(app.0).u16(block).done()
}

/// (app, block) → the terminals and shares that may still have been connected at a deletion or session end whose
/// cut-off is deferred.
pub(crate) fn open_endings(app: AppId, block: u16) -> Key {
    Builder::new(tag::CUT_OFF).u8(6).u32(app.0).u16(block).done()
}

/// terminal → how many pushes its last sign-out has settled so far, if that sign-out was deferred. Sign-outs of several
/// terminals at once are not counted.
pub(crate) fn settled_by_deferred_sign_out(no: TerminalNo) -> Key {
    Builder::new(tag::CUT_OFF).u8(2).u32(no.0).done()
}

/// push → the number of the command that resolved its late audience, so that earlier cut-offs do not apply to
/// the push. Written only while work is deferred.
pub(crate) fn frozen_at(push: PushId) -> Key {
    Builder::new(tag::CUT_OFF).u8(3).u64(push.0).done()
}

/// (push, block) → the settled terminals whose owed rows for the push are yet to be deleted.
pub(crate) fn stale_owed(push: PushId, block: u16) -> Key {
    Builder::new(tag::CUT_OFF).u8(4).u64(push.0).u16(block).done()
}

/// terminal → the key at which the removal of its ended session continues.
pub(crate) fn remnant_cursor(no: TerminalNo) -> Key {
    Builder::new(tag::CUT_OFF).u8(5).u32(no.0).done()
}

/// (app, time, index of the previous log entry, is sign-out) → the terminals whose users left in one entry.
pub(crate) fn recent_departures(app: AppId, at_ms: u64, index: u64, is_sign_out: bool) -> Key {
    Builder(recent_departures_of(app)).u64(at_ms).u64(index).u8(is_sign_out.into()).done()
}

/// The prefix of an app's [`recent_departures`] keys.
pub(crate) fn recent_departures_of(app: AppId) -> Key {
    Builder::new(tag::RECENT_DEPARTURES).u32(app.0).done()
}
