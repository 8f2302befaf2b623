//! Keys for wake settings, addresses, inboxes, and the wakes of pushes.

use cluster_proto::{
    AppId, PushId, TerminalId, TerminalNo,
    wake::{AddressKind, Target, WakeAuthority},
};

use super::{Builder, Key, tag};

/// Exists once any app has used wakes or inboxes.
pub(crate) fn has_wakes() -> Key {
    Builder::new(tag::WAKE_PUSH).done()
}

/// The prefix of all [`wake_app`] keys.
pub(crate) fn wake_apps() -> Key {
    Builder::new(tag::WAKE_APP).done()
}

/// app → its wake settings, such as its accounts at push services and the web origins that may call the inbox.
pub(crate) fn wake_app(app: AppId) -> Key {
    Builder(wake_apps()).u32(app.0).done()
}

/// Exists if an app's notifications wake by default.
pub(crate) fn wakes_by_default(app: AppId) -> Key {
    Builder::new(tag::WAKES_BY_DEFAULT).u32(app.0).done()
}

/// The prefix of all [`wake_address`] keys.
pub(crate) fn wake_addresses() -> Key {
    Builder::new(tag::WAKE_ADDRESS).done()
}

pub(crate) fn wake_address(no: TerminalNo) -> Key {
    Builder(wake_addresses()).u32(no.0).done()
}

/// The prefix of the index of an app's wake addresses of one kind. The next field in a key is the block.
/// [`AddressKind::Any`] has no rows.
pub(crate) fn address_index(app: AppId, kind: AddressKind) -> Key {
    let code = match kind {
        AddressKind::At(service) => service as u8,
        AddressKind::Native => 0x80,
        AddressKind::Muted => 0x81,
        AddressKind::Any => 0xff,
    };
    Builder::new(tag::ADDRESS_INDEX).u32(app.0).u8(code).done()
}

/// (`address_index` prefix, block, authority) → the terminals whose addresses have this authority. The authority is
/// the app's revocation time at registration, and the key that signed the registrant's credential or token.
pub(crate) fn indexed_addresses(index: Key, block: u16, authority: &WakeAuthority) -> Key {
    let key = Builder(index).u16(block).u64(authority.app_revoked_until);
    match &authority.signed_by {
        Some(id) => key.u8(1).tail(id),
        None => key.done(),
    }
}

/// Returns the authority in an [`indexed_addresses`] key. `prefix` is the part of the key before the authority.
pub(crate) fn authority_of(prefix: &[u8], key: &[u8]) -> Option<WakeAuthority> {
    let (revoked_until, rest) = key.strip_prefix(prefix)?.split_first_chunk()?;
    let signed_by = rest.get(1..).map(str::from_utf8).transpose().ok()?.map(str::to_owned);
    Some(WakeAuthority { app_revoked_until: u64::from_be_bytes(*revoked_until), signed_by })
}

/// (app, service, URL or token) → the terminal that has this address.
pub(crate) fn wake_target(app: AppId, target: &Target) -> Key {
    Builder::new(tag::WAKE_TARGET).u32(app.0).u8(target.service() as u8).tail(target.as_str())
}

/// (app, terminal id) → what was last imported for it. The row outlives the terminal.
pub(crate) fn imported(app: AppId, id: &TerminalId) -> Key {
    Builder(imports(app)).tail(id.as_str())
}

/// The prefix of an app's [`imported`] keys.
pub(crate) fn imports(app: AppId) -> Key {
    Builder::new(tag::IMPORTED).u32(app.0).done()
}

/// (app, former holder of a native address) → the terminal that took the address. The row outlives the former holder.
pub(crate) fn successor(app: AppId, no: TerminalNo) -> Key {
    Builder(successors(app)).u32(no.0).done()
}

/// The prefix of an app's [`successor`] keys.
pub(crate) fn successors(app: AppId) -> Key {
    Builder::new(tag::SUCCESSOR).u32(app.0).done()
}

/// terminal → the hash of the secret that authorises access to its inbox.
pub(crate) fn inbox(no: TerminalNo) -> Key {
    Builder::new(tag::INBOX).u32(no.0).done()
}

/// terminal → a time in Unix seconds. Credentials issued up to then belong to the terminal's previous user.
pub(crate) fn logged_out_at(no: TerminalNo) -> Key {
    Builder::new(tag::LOGGED_OUT_AT).u32(no.0).done()
}

/// push → its wake options and counts.
pub(crate) fn wake_push(push: PushId) -> Key {
    Builder(has_wakes()).u64(push.0).done()
}

/// push → the JSON objects that are merged into its requests to push services.
pub(crate) fn wake_overrides(push: PushId) -> Key {
    Builder::new(tag::WAKE_OVERRIDES).u64(push.0).done()
}

/// The prefix of a push's [`clicked`] keys.
pub(crate) fn clicks(push: PushId) -> Key {
    Builder::new(tag::CLICKS).u64(push.0).done()
}

/// (push, button, block) → the terminals that opened the push with this button. Returns the prefix, without the block.
pub(crate) fn clicked(push: PushId, button: u8) -> Key {
    Builder(clicks(push)).u8(button).done()
}

/// The prefix of a push's [`wake_set`] keys.
pub(crate) fn wake_sets(push: PushId) -> Key {
    Builder::new(tag::WAKE_SET).u64(push.0).done()
}

/// (push, kind, block) → one of the push's sets for wakes, fallbacks and other bookkeeping. `WakeSet` describes the
/// kinds. Returns the prefix, without the block.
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

/// (app, push or wave) → the job of waking the terminals to which it was released.
pub(crate) fn wake_job(app: AppId, id: PushId) -> Key {
    Builder(wake_jobs(app)).u64(id.0).done()
}
