//! Reads wake addresses from requests, and describes them without their URL or token.

use cluster_grpc::admin::{self, set_wake_address_request::Address as Given};
use cluster_proto::{
    AppId, TerminalId, TerminalNo,
    wake::{Address, NativeApp, Target},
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
            "give one of webpush, fcm, fcm_installation, apns and webhook",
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
        Given::Webhook(text) => {
            ("webhook", address::target("webhook", text).map(|target| Address { target, key }))
        }
    };
    let address = address.map_err(|invalid| wrong(Reason::FieldInvalid, field, invalid))?;
    Ok(address.of_native(read_native("native", request.native)?))
}

pub(super) fn read_native(field: &str, number: i32) -> Result<Option<NativeApp>, Status> {
    match admin::NativeApp::try_from(number) {
        Ok(admin::NativeApp::Unspecified) => Ok(None),
        Ok(admin::NativeApp::Platform) => Ok(Some(NativeApp::Platform)),
        Ok(admin::NativeApp::Onesignal) => Ok(Some(NativeApp::OneSignal)),
        Err(_) => {
            Err(wrong(Reason::FieldInvalid, field, "must be NATIVE_APP_PLATFORM or NATIVE_APP_ONESIGNAL"))
        }
    }
}

pub(super) fn native_to_proto(target: &Target) -> i32 {
    i32::from(match target.native() {
        None => admin::NativeApp::Unspecified,
        Some(NativeApp::Platform) => admin::NativeApp::Platform,
        Some(NativeApp::OneSignal) => admin::NativeApp::Onesignal,
    })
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

    pub(super) async fn terminal_with_address(
        &self,
        app: AppId,
        request: &admin::FindWakeAddressRequest,
    ) -> Result<admin::FindWakeAddressResponse, Status> {
        let target = address::target(&request.kind, &request.token)
            .map_err(|invalid| wrong(Reason::FieldInvalid, invalid.field, invalid.why))?;
        self.linearize().await?;
        let found = self.tables.terminal_with_address(app, &target).and_then(|no| {
            let (terminal, address) = (self.tables.terminal_by_no(no)?, self.describe_address(app, no)?);
            let alias = terminal.alias.unwrap_or_default();
            Some(admin::FindWakeAddressResponse {
                id: terminal.id.into(),
                alias,
                wake_address: Some(address),
            })
        });
        found.ok_or_else(|| Reason::WakeAddressNotFound.status("no terminal of the app has this address"))
    }

    pub(in crate::services) fn describe_address(
        &self,
        app: AppId,
        no: TerminalNo,
    ) -> Option<admin::WakeAddress> {
        let (_, row) = self.tables.wake_addresses(app, [no]).pop()?;
        let service = row.address.target.service();
        let state = match self.tables.wake_settings(app).version_for(&row.address.target) {
            None => "no-service",
            version if row.suspended_for == version => "suspended",
            Some(_) => "active",
        };
        Some(admin::WakeAddress {
            service: service.name().to_owned(),
            state: state.to_owned(),
            has_keys: row.address.key.is_some(),
            sandbox: matches!(row.address.target.bare(), Target::ApnsSandbox(_)),
            native: native_to_proto(&row.address.target),
            muted: row.address.target.is_muted(),
            set_at_ms: row.set_at_ms,
        })
    }
}
