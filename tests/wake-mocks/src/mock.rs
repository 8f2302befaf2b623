//! Starts the mock, and creates its devices and credentials.

use std::{
    fs,
    net::TcpListener,
    path::PathBuf,
    sync::{Arc, OnceLock, atomic::Ordering::Relaxed},
    thread,
    time::Duration,
};

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, KeyUsagePurpose};
use serde_json::json;
use tempfile::TempDir;
use tokio::sync::oneshot;

use crate::{
    Counts, Device, FCM_PROJECT, Kind, NETWORK, Settings, crypto, fcm,
    server::{self, Port},
    state::State,
};

/// All three services. Dropping it closes their ports.
#[derive(Debug)]
pub struct Mock {
    state: Arc<State>,
    dir: TempDir,
    ports: [u16; 4],
    service_account: OnceLock<PathBuf>,
    running: Option<(oneshot::Sender<()>, thread::JoinHandle<()>)>,
}

impl Mock {
    /// Listens on free ports of 127.0.0.1, and allows 100 streams on each connection.
    pub fn start() -> Self {
        Self::with(Settings::default())
    }

    /// Like [`Self::start`], with other settings.
    pub fn with(settings: Settings) -> Self {
        let [ca_key, tls_key, apns_key] =
            [(); 3].map(|()| KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key"));
        let mut ca = CertificateParams::default();
        ca.distinguished_name.push(DnType::CommonName, "wake mock CA");
        ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        ca.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        let ca = CertifiedIssuer::self_signed(ca, ca_key).expect("a CA");
        let names = ["localhost", &settings.ip.to_string(), "*.mock.test"].map(String::from);
        let mut leaf = CertificateParams::new(names).expect("valid names");
        leaf.use_authority_key_identifier_extension = true;
        let leaf = leaf.signed_by(&tls_key, &ca).expect("a certificate");

        let state = Arc::new(State::new(apns_key.public_key_raw().to_vec(), settings));
        let listeners =
            Port::ALL.map(|port| (port, TcpListener::bind((settings.ip, 0)).expect("a free port")));
        let ports =
            listeners.each_ref().map(|(_, listener)| listener.local_addr().expect("an address").port());
        let servers = listeners
            .map(|(port, listener)| server::listen(state.clone(), port, listener, port.tls(&leaf, &tls_key)));
        let (stop, stopped) = oneshot::channel();
        let thread = thread::spawn(move || {
            let runtime =
                tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
            for server in servers {
                runtime.spawn(server);
            }
            let _ = runtime.block_on(stopped);
        });

        let dir = TempDir::new().expect("a temporary directory");
        let mock =
            Self { state, dir, ports, service_account: OnceLock::new(), running: Some((stop, thread)) };
        for (path, text) in [
            (mock.ca_file(), ca.pem()),
            (mock.server_identity_file(), leaf.pem() + &tls_key.serialize_pem()),
            (mock.apns_key_file(), apns_key.serialize_pem()),
        ] {
            fs::write(path, text).expect("a writable directory");
        }
        mock
    }

    /// Returns the `[wake]` section that points a node at this mock.
    pub fn node_config(&self) -> String {
        let (ca, fcm, apns) = (self.ca_file(), self.fcm_url(), self.apns_url());
        format!(
            "[wake]\nallow_networks = [{NETWORK:?}]\nca = {ca:?}\nfcm_url = {fcm:?}\napns_url = {apns:?}\n"
        )
    }

    /// Returns the CA of the certificate, which is for `localhost`, the mock's address and `*.mock.test`.
    pub fn ca_file(&self) -> PathBuf {
        self.dir.path().join("ca.pem")
    }

    /// Returns that certificate and its key, for another server in the same test.
    pub fn server_identity_file(&self) -> PathBuf {
        self.dir.path().join("server.pem")
    }

    /// Returns the base URL of FCM. OAuth is at `/token`.
    pub fn fcm_url(&self) -> String {
        format!("https://{}:{}", self.state.settings.ip, self.ports[Port::Fcm as usize])
    }

    /// Returns the base URL of APNs. The sandbox is below `/sandbox`.
    pub fn apns_url(&self) -> String {
        format!("https://{}:{}", self.state.settings.ip, self.ports[Port::Apns as usize])
    }

    /// Returns the `.p8` file that this mock accepts.
    pub fn apns_key_file(&self) -> PathBuf {
        self.dir.path().join("AuthKey.p8")
    }

    /// Returns the service account that this mock accepts. The first call runs `openssl`.
    pub fn service_account_file(&self) -> PathBuf {
        let create = || {
            let (private, public) = crypto::generate_rsa();
            self.state.google.lock().public_key = public;
            let account = json!({
                "type": "service_account",
                "project_id": FCM_PROJECT,
                "private_key_id": "0123abcd",
                "private_key": private,
                "client_email": fcm::EMAIL,
                "token_uri": format!("{}/token", self.fcm_url()),
            });
            let path = self.dir.path().join("service-account.json");
            fs::write(&path, format!("{account:#}")).expect("a writable directory");
            path
        };
        self.service_account.get_or_init(create).clone()
    }

    /// Returns a configuration for workload identity federation, and the file of the workload's token that it names.
    pub fn external_account_files(&self) -> [PathBuf; 2] {
        let [account, token] =
            ["external-account.json", "workload.jwt"].map(|name| self.dir.path().join(name));
        let impersonation =
            format!("https://iam.test/v1/projects/-/serviceAccounts/{}:generateAccessToken", fcm::EMAIL);
        let json = json!({
            "type": "external_account",
            "project_id": FCM_PROJECT,
            "audience": fcm::WORKLOAD_AUDIENCE,
            "service_account_impersonation_url": impersonation,
            "credential_source": { "file": token },
        });
        fs::write(&token, format!("{}\n", fcm::WORKLOAD_TOKEN)).expect("a writable directory");
        fs::write(&account, format!("{json:#}")).expect("a writable directory");
        [account, token]
    }

    /// Creates a device that its service knows.
    pub fn device(&self, kind: Kind) -> Device {
        let port = if kind == Kind::UnifiedPush { Port::UnifiedPush } else { Port::WebPush };
        let device = Device::new(kind, self.ports[port as usize]);
        self.state.devices.lock().insert(device.token().to_owned(), device.clone());
        device
    }

    /// Returns the totals so far.
    pub fn counts(&self) -> Counts {
        *self.state.counts.lock()
    }

    /// Returns the rules that requests broke. Scripted responses and unknown devices are not included.
    pub fn violations(&self) -> Vec<String> {
        self.state.violations.lock().clone()
    }

    /// Returns the mock's time, in milliseconds since the Unix epoch.
    pub fn now_ms(&self) -> u64 {
        self.state.now_ms()
    }

    /// Moves the mock's clock forward.
    pub fn advance(&self, by: Duration) {
        self.state.clock_ahead_ms.fetch_add(by.as_millis() as u64, Relaxed);
    }

    /// Voids the access tokens that FCM has issued.
    pub fn revoke_access_tokens(&self) {
        self.state.google.lock().expiry_by_token.clear();
    }

    /// Sends GOAWAY on all HTTP/2 connections. Requests in progress are finished.
    pub fn go_away(&self) {
        self.state.go_away.notify_waiters();
    }
}

impl Drop for Mock {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.running.take() {
            drop(stop);
            let _ = thread.join();
        }
    }
}
