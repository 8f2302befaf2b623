//! Keys for wake settings, addresses, inboxes, and the wakes of pushes.

use cluster_proto::{AppId, PushId, TerminalNo, wake::Target};

use super::{Builder, Key, tag};

/// Exists once any app has used wakes or inboxes.
pub(crate) fn has_wakes() -> Key {
    Builder::new(tag::WAKE_PUSH).done()
}

/// The prefix of all [`wake_app`] keys.
pub(crate) fn wake_apps() -> Key {
    Builder::new(tag::WAKE_APP).done()
}

/// app → its accounts and origins.
pub(crate) fn wake_app(app: AppId) -> Key {
    Builder(wake_apps()).u32(app.0).done()
}

/// terminal → its address.
pub(crate) fn wake_address(no: TerminalNo) -> Key {
    Builder::new(tag::WAKE_ADDRESS).u32(no.0).done()
}

/// (app, service, URL or token) → the terminal that has this address.
pub(crate) fn wake_target(app: AppId, target: &Target) -> Key {
    Builder::new(tag::WAKE_TARGET).u32(app.0).u8(target.service() as u8).tail(target.as_str())
}

/// terminal → what authorises its inbox.
pub(crate) fn inbox(no: TerminalNo) -> Key {
    Builder::new(tag::INBOX).u32(no.0).done()
}

/// terminal → when its last user left, in seconds since the Unix epoch.
pub(crate) fn logged_out_at(no: TerminalNo) -> Key {
    Builder::new(tag::LOGGED_OUT_AT).u32(no.0).done()
}

/// push → its wake options and counts.
pub(crate) fn wake_push(push: PushId) -> Key {
    Builder(has_wakes()).u64(push.0).done()
}

/// The prefix of a push's [`wake_set`] keys.
pub(crate) fn wake_sets(push: PushId) -> Key {
    Builder::new(tag::WAKE_SET).u64(push.0).done()
}

/// (push, kind, block) → terminals. Returns the prefix, without the block.
pub(crate) fn wake_set(push: PushId, kind: u8) -> Key {
    Builder(wake_sets(push)).u8(kind).done()
}

/// Returns the push in a [`wake_set`] key.
pub(crate) fn push_of_wake_set(key: &[u8]) -> Option<PushId> {
    super::time_of(key).map(PushId)
}

/// The prefix of an app's [`wake_job`] keys.
pub(crate) fn wake_jobs(app: AppId) -> Key {
    Builder::new(tag::WAKE_JOB).u32(app.0).done()
}

/// (app, push or wave) → the job.
pub(crate) fn wake_job(app: AppId, id: PushId) -> Key {
    Builder(wake_jobs(app)).u64(id.0).done()
}
