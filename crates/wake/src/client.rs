//! A node's wake configuration, with which credentials are stored and opened.

use std::{fmt, net::ToSocketAddrs as _, path::PathBuf, sync::Arc};

use anyhow::{Context as _, anyhow};
use cluster_proto::{AppId, login::Secret, wake::ServiceRow};
use net::pem::CaSource;

use crate::{
    Account, Credentials, Invalid, Network, Resolver, at_rest::AtRest, credentials::Stored,
    endpoint::Endpoint, service::Urls, transport::Connector,
};

/// The `[wake]` section of a node's configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Options {
    /// The networks that Web Push endpoints may lead to, besides the public internet.
    pub allow_networks: Vec<Network>,
    /// CAs to trust besides the system's.
    pub ca: Option<CaSource>,
    /// The secret with which credentials are encrypted at rest.
    pub key_file: Option<PathBuf>,
    /// Sends visible wakes as collapsible, although services throttle those.
    pub collapse_visible: bool,
    /// Replaces Google's servers, for mocks. OAuth is then at `{fcm_url}/token`.
    pub fcm_url: Option<String>,
    /// Replaces Apple's servers, for mocks. The sandbox is then at `{apns_url}/sandbox`.
    pub apns_url: Option<String>,
}

impl Options {
    /// Returns an error if a URL is unusable.
    pub fn check_urls(&self) -> anyhow::Result<()> {
        self.urls().map(drop)
    }

    fn urls(&self) -> anyhow::Result<Urls> {
        let url = |setting: &str, mock: &Option<String>, path: &str, real: &str| {
            let mock = mock.as_ref().map(|base| format!("{}{path}", base.trim_end_matches('/')));
            Endpoint::parse(mock.as_deref().unwrap_or(real)).map_err(|why| anyhow!("`wake.{setting}`: {why}"))
        };
        Ok(Urls {
            fcm: url("fcm_url", &self.fcm_url, "", "https://fcm.googleapis.com")?,
            oauth: url("fcm_url", &self.fcm_url, "", "https://oauth2.googleapis.com")?,
            sts: url("fcm_url", &self.fcm_url, "", "https://sts.googleapis.com")?,
            iam: url("fcm_url", &self.fcm_url, "", "https://iamcredentials.googleapis.com")?,
            apns: url("apns_url", &self.apns_url, "", "https://api.push.apple.com")?,
            apns_sandbox: url("apns_url", &self.apns_url, "/sandbox", "https://api.sandbox.push.apple.com")?,
        })
    }
}

/// Creates accounts. Cheap to clone.
#[derive(Clone)]
pub struct Client {
    connector: Arc<Connector>,
    at_rest: Arc<AtRest>,
    urls: Arc<Urls>,
    collapse_visible: bool,
}

impl Client {
    /// Reads the files that `options` names. Needs no runtime.
    pub fn new(options: Options) -> anyhow::Result<Self> {
        Self::with_resolver(
            options,
            Arc::new(|host| Ok((host, 0).to_socket_addrs()?.map(|at| at.ip()).collect())),
        )
    }

    /// Like [`Self::new`], with another resolver than the system's.
    pub fn with_resolver(options: Options, resolver: Resolver) -> anyhow::Result<Self> {
        let urls = options.urls()?;
        let ca = options.ca.as_ref().map(CaSource::read).transpose().context("wake.ca")?;
        let roots = ca.map_or_else(rustls::RootCertStore::empty, |ca| ca.roots);
        Ok(Self {
            at_rest: Arc::new(AtRest::read(options.key_file.as_deref())?),
            connector: Arc::new(Connector::new(roots, options.allow_networks, resolver)),
            urls: Arc::new(urls),
            collapse_visible: options.collapse_visible,
        })
    }

    /// Returns a client with other options. It keeps this client's key, and ignores `options.key_file`.
    pub fn with_options(&self, options: Options) -> anyhow::Result<Self> {
        Ok(Self { at_rest: Arc::clone(&self.at_rest), ..Self::new(Options { key_file: None, ..options })? })
    }

    /// Checks credentials, and returns the row to store.
    ///
    /// A secret that is left out is taken from `previous`.
    pub fn service_row(
        &self,
        app: AppId,
        mut credentials: Credentials,
        previous: Option<&ServiceRow>,
    ) -> Result<ServiceRow, Invalid> {
        if let Some(previous) = previous {
            credentials.keep_secrets(|| self.open(app, previous))?;
        }
        let stored = Stored::check(credentials)?;
        let service = stored.service();
        let sealed = self.at_rest.seal(app, service, serde_json::json!(stored).to_string().into_bytes())?;
        Ok(ServiceRow { service, details: stored.details()?, credentials: Secret(sealed) })
    }

    /// Returns whether two rows of an app can be read, and hold the same key or service account.
    pub fn have_same_secret(&self, app: AppId, one: &ServiceRow, other: &ServiceRow) -> bool {
        match (self.open(app, one), self.open(app, other)) {
            (Ok(Stored::WebPush { key: one, .. }), Ok(Stored::WebPush { key: other, .. })) => one == other,
            (Ok(Stored::Apns { key, sandbox, .. }), Ok(Stored::Apns { key: other, sandbox: added, .. })) => {
                key == other && (added.is_none() || added == sandbox)
            }
            (Ok(Stored::Webhook { secret: one, .. }), Ok(Stored::Webhook { secret: other, .. })) => {
                one == other
            }
            (Ok(one), Ok(other)) => one == other,
            _ => false,
        }
    }

    /// Opens a stored row. The account connects when it first sends.
    pub fn account(&self, app: AppId, row: &ServiceRow) -> Result<Account, Invalid> {
        Account::new(self.open(app, row)?, &self.connector, &self.urls, self.collapse_visible)
    }

    /// Returns whether [`Self::service_row`] encrypts.
    pub fn encrypts(&self) -> bool {
        self.at_rest.has_key()
    }

    /// Returns whether this client can decrypt a stored row.
    pub fn can_decrypt(&self, app: AppId, row: &ServiceRow) -> bool {
        self.at_rest.open(app, row.service, &row.credentials.0).is_ok()
    }

    fn open(&self, app: AppId, row: &ServiceRow) -> Result<Stored, Invalid> {
        serde_json::from_slice(&self.at_rest.open(app, row.service, &row.credentials.0)?).map_err(|_| {
            Invalid::new("credentials", "the stored keys cannot be read: set the service again, with its key")
        })
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").finish_non_exhaustive()
    }
}
