//! Connects a cluster to the mock push services.

use anyhow::Result;
use cluster_grpc::admin::{
    NewTerminal, RegisterRequest, SetWakeAddressRequest, set_wake_address_request::Address,
    terminals_client::TerminalsClient, wakes_client::WakesClient,
};
use harness::{back_end::BackEnd, cluster::Cluster};
use wake_mocks::{APNS_KEY_ID, APNS_TEAM_ID, APNS_TOPIC, Device, Kind, Mock, SUBJECT};

/// Gives an app an account at each service.
pub async fn set_services(cluster: &Cluster, mock: &Mock, app: &str) -> Result<()> {
    let [account, key] =
        [mock.service_account_file(), mock.apns_key_file()].map(|path| path.display().to_string());
    for service in [
        &["webpush", "--subject", SUBJECT][..],
        &["fcm", "--service-account", &account],
        &[
            "apns",
            "--key-file",
            &key,
            "--key-id",
            APNS_KEY_ID,
            "--team-id",
            APNS_TEAM_ID,
            "--topic",
            APNS_TOPIC,
        ],
    ] {
        cluster.command(&[&["wake", "set"], service, &["--app", app]].concat()).await?;
    }
    Ok(())
}

/// Registers a terminal with a device's address, and returns its inbox secret.
pub async fn register(back_end: &BackEnd, app: &str, id: &str, device: &Device) -> Result<String> {
    let terminals = vec![NewTerminal { id: id.to_owned(), ..Default::default() }];
    let request = RegisterRequest { app: app.to_owned(), terminals };
    back_end
        .call(
            request,
            |channel, request| async move { TerminalsClient::new(channel).register(request).await },
        )
        .await?;
    set_address(back_end, app, id, device).await
}

/// Gives a registered terminal a device's address, and returns its new inbox secret.
pub(crate) async fn set_address(back_end: &BackEnd, app: &str, id: &str, device: &Device) -> Result<String> {
    let token = device.token().to_owned();
    let address = match device.kind() {
        Kind::WebPush | Kind::UnifiedPush => Address::Webpush(device.subscription()),
        Kind::Fcm => Address::Fcm(token),
        Kind::FcmInstallation => Address::FcmInstallation(token),
        Kind::Apns | Kind::ApnsSandbox => Address::Apns(token),
    };
    let (p256dh, auth) =
        if let Address::Webpush(_) = address { Default::default() } else { (device.p256dh(), device.auth()) };
    let sandbox = device.kind() == Kind::ApnsSandbox;
    let request = SetWakeAddressRequest {
        app: app.to_owned(),
        id: id.to_owned(),
        address: Some(address),
        sandbox,
        p256dh,
        auth,
        ..Default::default()
    };
    let set = back_end.call(request, |channel, request| async move {
        WakesClient::new(channel).set_address(request).await
    });
    Ok(set.await?.inbox_secret)
}
