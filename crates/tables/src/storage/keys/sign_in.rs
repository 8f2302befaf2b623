//! Keys for sign-ins, and for the pushes that wait for one.

use cluster_proto::{AppId, TerminalNo};

use super::{Builder, Key, tag};

/// (app): a change of alias signs the previous user out.
pub(crate) fn alias_change_logs_out(app: AppId) -> Key {
    Builder::new(tag::SIGN_IN).u8(0).u32(app.0).done()
}

/// terminal → the state of its sign-ins, such as the tags that leave with its current user.
pub(crate) fn sign_in(no: TerminalNo) -> Key {
    Builder::new(tag::SIGN_IN).u8(1).u32(no.0).done()
}

/// (app): a change of user has revoked credentials in this app.
pub(crate) fn has_sign_outs(app: AppId) -> Key {
    Builder::new(tag::SIGN_IN).u8(2).u32(app.0).done()
}

/// (app, alias) → the pushes that wait for this user's next device, in id order. The list may still have pushes that no
/// longer wait.
pub(crate) fn waiting_for_device(app: AppId, alias: &str) -> Key {
    Builder::new(tag::WAITING_FOR_DEVICE).u32(app.0).tail(alias)
}
