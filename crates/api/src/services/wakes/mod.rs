//! The `Wakes` service: manages an app's push services and inbox origins, and the wake addresses of terminals.

pub(super) mod accounts;
mod addresses;
mod confirmations;
mod devices;
pub(super) mod origins;
mod trial;

use cluster_grpc::admin::{self, wakes_server::Wakes};
use cluster_proto::{
    AppId,
    audit::Act,
    wake::{Registrant, Service, WakeChange},
};
use futures_util::stream::BoxStream;
use raft_store::CommandBody;
use tonic::{Request, Response, Status};

use super::{Services, validate};
use crate::reason::Reason;

#[tonic::async_trait]
impl Wakes for Services {
    async fn set_service(
        &self,
        request: Request<admin::SetWakeServiceRequest>,
    ) -> Result<Response<admin::WakeSettings>, Status> {
        let caller = self.authorizer.allow(&request)?;
        let request = request.into_inner();
        let (app, name) = self.app_for(&caller, &request.app).await?;
        let (service, credentials) = accounts::credentials(request.account)?;
        self.check_credentials(&caller, &credentials)?;
        // Two first calls would otherwise each generate a Web Push key, and one would return a key that is gone.
        let _changing = self.wake_accounts_change.lock().await;
        self.linearize().await?;
        self.refuse_unencrypted().await?;
        let settings = self.tables.wake_settings(app);
        let previous = settings.service(service).map(|(row, _)| row);
        let row = self.wakes.client().service_row(app, credentials, previous).map_err(|invalid| {
            validate::wrong(
                Reason::FieldInvalid,
                &format!("{}.{}", service.name(), invalid.field),
                invalid.why,
            )
        })?;
        let details: Vec<_> = row.details.iter().map(|(name, value)| format!("{name}={value}")).collect();
        let act = caller.act("wake.set", name, format_args!("{} {}", service.name(), details.join(" ")));
        self.change_wake_settings(act, app, WakeChange::SetService(app, row)).await
    }

    async fn list(
        &self,
        request: Request<admin::ListWakeServicesRequest>,
    ) -> Result<Response<admin::WakeSettings>, Status> {
        let caller = self.authorizer.allow(&request)?;
        let (app, name) = self.app_for(&caller, &request.get_ref().app).await?;
        self.linearize().await?;
        Ok(Response::new(self.describe_wake_settings(app, name)))
    }

    async fn remove_service(
        &self,
        request: Request<admin::RemoveWakeServiceRequest>,
    ) -> Result<Response<admin::WakeSettings>, Status> {
        let caller = self.authorizer.allow(&request)?;
        let request = request.into_inner();
        let (app, name) = self.app_for(&caller, &request.app).await?;
        let Some(service) = Service::ALL.into_iter().find(|service| service.name() == request.service) else {
            return Err(validate::wrong(
                Reason::FieldInvalid,
                "service",
                "must be webpush, fcm, apns or webhook",
            ));
        };
        self.linearize().await?;
        if self.tables.wake_settings(app).service(service).is_none() {
            return Err(accounts::not_found(service));
        }
        let act = caller.act("wake.remove", name, service.name());
        self.change_wake_settings(act, app, WakeChange::RemoveService(app, service)).await
    }

    async fn set_origins(
        &self,
        request: Request<admin::SetWakeOriginsRequest>,
    ) -> Result<Response<admin::WakeSettings>, Status> {
        let caller = self.authorizer.allow(&request)?;
        let request = request.into_inner();
        let (app, name) = self.app_for(&caller, &request.app).await?;
        let origins = origins::read(&request.origins)?;
        let act = caller.act("wake.origins", name, origins.join(" "));
        self.change_wake_settings(act, app, WakeChange::SetOrigins(app, origins)).await
    }

    async fn set_address(
        &self,
        request: Request<admin::SetWakeAddressRequest>,
    ) -> Result<Response<admin::SetWakeAddressResponse>, Status> {
        let caller = self.authorizer.allow(&request)?;
        let signed_by =
            caller.token_id.as_ref().and_then(|_| crate::auth::key_id(request.metadata().as_ref()));
        let request = request.into_inner();
        let (app, name) = self.app_for(&caller, &request.app).await?;
        let address = Box::new(addresses::read(&request)?);
        let id = validate::id("id", request.id)?;
        let no = self.addressable(app, &id).await?;
        let act = caller.routine(
            "terminal.address",
            name,
            format_args!("{id}: {}", address.target.service().name()),
        );
        let (inbox_secret, secret_hash) =
            (!address.is_native()).then(|| wake::inbox_secret::generate(no)).unzip();
        let change = WakeChange::SetAddress {
            app,
            no,
            by: Registrant::BackEnd,
            signed_by,
            address: Some(address),
            secret_hash,
        };
        self.commit_as(act, CommandBody::Wake(change)).await?;
        Ok(Response::new(admin::SetWakeAddressResponse { inbox_secret: inbox_secret.unwrap_or_default() }))
    }

    async fn find_address(
        &self,
        request: Request<admin::FindWakeAddressRequest>,
    ) -> Result<Response<admin::FindWakeAddressResponse>, Status> {
        let caller = self.authorizer.allow(&request)?;
        let (app, _) = self.app_for(&caller, &request.get_ref().app).await?;
        self.terminal_with_address(app, request.get_ref()).await.map(Response::new)
    }

    async fn remove_address(
        &self,
        request: Request<admin::GetTerminalRequest>,
    ) -> Result<Response<admin::RemoveWakeAddressResponse>, Status> {
        let (caller, name, app, id) = self.named_terminal(request).await?;
        let no = self.addressable(app, &id).await?;
        let act = caller.routine("terminal.address", &name, format_args!("{id}: removed"));
        let change = WakeChange::SetAddress {
            app,
            no,
            by: Registrant::BackEnd,
            signed_by: None,
            address: None,
            secret_hash: None,
        };
        self.commit_as(act, CommandBody::Wake(change)).await?;
        Ok(Response::new(admin::RemoveWakeAddressResponse {}))
    }

    async fn import_devices(
        &self,
        request: Request<admin::ImportDevicesRequest>,
    ) -> Result<Response<admin::ImportDevicesResponse>, Status> {
        let caller = self.authorizer.allow(&request)?;
        let signed_by =
            caller.token_id.as_ref().and_then(|_| crate::auth::key_id(request.metadata().as_ref()));
        let admin::ImportDevicesRequest { app, devices, restore_deleted } = request.into_inner();
        let (app, name) = self.app_for(&caller, &app).await?;
        let act = caller.routine("terminal.import", name, format_args!("{} devices", devices.len()));
        self.import_all(act, app, signed_by, restore_deleted, devices).await.map(Response::new)
    }

    type ExportDevicesStream = BoxStream<'static, Result<admin::ExportDevicesResponse, Status>>;

    async fn export_devices(
        &self,
        request: Request<admin::ExportDevicesRequest>,
    ) -> Result<Response<Self::ExportDevicesStream>, Status> {
        let (caller, asked) = self.authorizer.allow_stream(request)?;
        let (app, after) = self.begin_export(caller.known(), asked).await?;
        Ok(Response::new(self.export_after(caller, app, after)))
    }

    async fn export_devices_page(
        &self,
        request: Request<admin::ExportDevicesRequest>,
    ) -> Result<Response<admin::ExportDevicesResponse>, Status> {
        let caller = self.authorizer.allow(&request)?;
        let (app, after) = self.begin_export(&caller, request.into_inner()).await?;
        let (devices, _) = self.export_page(app, after).await?.unzip();
        Ok(Response::new(admin::ExportDevicesResponse { devices: devices.unwrap_or_default() }))
    }

    async fn confirm(
        &self,
        request: Request<admin::ConfirmWakesRequest>,
    ) -> Result<Response<admin::ConfirmWakesResponse>, Status> {
        let caller = self.authorizer.allow(&request)?;
        let admin::ConfirmWakesRequest { app, keys } = request.into_inner();
        let (app, _) = self.app_for(&caller, &app).await?;
        Ok(Response::new(admin::ConfirmWakesResponse { known: self.confirm_wakes(app, &keys).await? }))
    }

    async fn test(
        &self,
        request: Request<admin::GetTerminalRequest>,
    ) -> Result<Response<admin::TestWakeResponse>, Status> {
        let (caller, name, app, id) = self.named_terminal(request).await?;
        self.send_test_wake(caller.routine("wake.test", &name, &id), app, &id).await.map(Response::new)
    }
}

impl Services {
    async fn change_wake_settings(
        &self,
        act: Act,
        app: AppId,
        change: WakeChange,
    ) -> Result<Response<admin::WakeSettings>, Status> {
        let name = act.app.clone();
        self.commit_as(act, CommandBody::Wake(change)).await?;
        Ok(Response::new(self.describe_wake_settings(app, &name)))
    }
}
