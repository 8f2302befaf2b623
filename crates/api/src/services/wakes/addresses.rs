//! Reads wake addresses from requests, and describes them without their URL or token.

use cluster_grpc::admin::{self, set_wake_address_request::Address as Given};
use cluster_proto::{
    AppId, TerminalId, TerminalNo,
    wake::{Address, Target},
};
use tonic::Status;
use wake::address;

use crate::{
    reason::Reason,
    services::{Services, validate::wrong},
    status,
};

pub(super) fn read(request: &admin::SetWakeAddressRequest) -> Result<Address, Status> {
    let Some(given) = &request.address else {
        return Err(wrong(
            Reason::FieldMissing,
            "address",
            "give one of webpush, fcm, fcm_installation and apns",
        ));
    };
    if request.sandbox && !matches!(given, Given::Apns(_)) {
        return Err(wrong(Reason::FieldsConflict, "sandbox", "this applies only to apns: leave it out"));
    }
    let has_key = !request.p256dh.is_empty() || !request.auth.is_empty();
    if has_key && matches!(given, Given::Webpush(_)) {
        let why = "a Web Push subscription contains its keys: leave out p256dh and auth";
        return Err(wrong(Reason::FieldsConflict, "p256dh", why));
    }
    let key = has_key.then(|| address::key(&request.p256dh, &request.auth)).transpose();
    let key = key.map_err(|invalid| wrong(Reason::FieldInvalid, invalid.field, invalid.why))?;
    let (field, address) = match given {
        Given::Webpush(subscription) => ("webpush", address::web_push(subscription.as_bytes())),
        Given::Fcm(token) => ("fcm", address::fcm(token, false, key)),
        Given::FcmInstallation(id) => ("fcm_installation", address::fcm(id, true, key)),
        Given::Apns(token) => ("apns", address::apns(token, request.sandbox, key)),
    };
    address.map_err(|invalid| wrong(Reason::FieldInvalid, field, invalid))
}

impl Services {
    /// Returns the number of a terminal that may have an address: it is registered, and is not a bridge.
    pub(super) async fn addressable(&self, app: AppId, id: &TerminalId) -> Result<TerminalNo, Status> {
        self.linearize().await?;
        self.refuse_bridges(app, [id].into_iter())?;
        self.tables
            .terminal_no(app, id)
            .filter(|no| no.is_registered())
            .ok_or_else(|| status::no_terminal(id))
    }

    pub(in crate::services) fn describe_address(
        &self,
        app: AppId,
        no: TerminalNo,
    ) -> Option<admin::WakeAddress> {
        let (_, row) = self.tables.wake_addresses(app, [no]).pop()?;
        let service = row.address.target.service();
        let state = match self.tables.wake_settings(app).service(service) {
            None => "no-service",
            Some((_, version)) if row.suspended_for == Some(*version) => "suspended",
            Some(_) => "active",
        };
        Some(admin::WakeAddress {
            service: service.name().to_owned(),
            state: state.to_owned(),
            has_keys: row.address.key.is_some(),
            sandbox: matches!(row.address.target, Target::ApnsSandbox(_)),
            set_at_ms: row.set_at_ms,
        })
    }
}
