//! Changes which client certificates the listeners for terminals require, while they listen.
//!
//! A change reads no file, so a damaged server certificate on disk cannot delay it. It also outlasts every reload.

use std::sync::Arc;

use rustls::{
    ServerConfig,
    crypto::ring::Ticketer,
    pki_types::{CertificateDer, UnixTime},
    server::{NoServerSessionStorage, ResolvesServerCert, danger::ClientCertVerifier as _},
};

use super::{ClientCheck, Clients, Failure, Terminals, TlsSlot};
use crate::{pem::CaSource, provider};

/// The configuration that was loaded from files, and the client certificate rules that override it.
#[derive(Debug)]
pub(super) struct ClientRules {
    loaded: Option<Arc<Terminals>>,
    wanted: Wanted,
    number: u32,
}

#[derive(Debug)]
enum Wanted {
    AsLoaded,
    Clients(Option<Clients>),
    Nobody,
}

impl ClientRules {
    pub(super) fn new(loaded: Option<Arc<Terminals>>) -> Self {
        Self { loaded, wanted: Wanted::AsLoaded, number: 0 }
    }

    fn apply(&self, loaded: Option<&Arc<Terminals>>) -> anyhow::Result<Option<Arc<Terminals>>> {
        match (&self.wanted, loaded) {
            (Wanted::Nobody, _) | (_, None) => Ok(None),
            (Wanted::AsLoaded, Some(loaded)) => Ok(Some(Arc::clone(loaded))),
            (Wanted::Clients(clients), Some(loaded)) => {
                Ok(Some(Arc::new(loaded.with_clients(clients.as_ref(), self.number)?)))
            }
        }
    }
}

impl TlsSlot {
    /// Replaces the rules for client certificates, and voids all session tickets. After an error, all terminals are
    /// refused.
    pub fn set_clients(&self, clients: Option<Clients>) -> anyhow::Result<()> {
        let mut rules = self.client_rules.lock();
        (rules.wanted, rules.number) = (Wanted::Clients(clients), rules.number.wrapping_add(1));
        let applied = rules.apply(rules.loaded.as_ref());
        if applied.is_err() {
            rules.wanted = Wanted::Nobody;
        }
        self.terminals.store(applied.as_ref().ok().cloned().flatten());
        applied.map(drop)
    }

    /// Refuses all terminals until the next [`Self::set_clients`].
    pub fn refuse_terminals(&self) {
        let mut rules = self.client_rules.lock();
        rules.wanted = Wanted::Nobody;
        self.terminals.store(None);
    }

    pub(super) fn refuses_terminals(&self) -> bool {
        matches!(self.client_rules.lock().wanted, Wanted::Nobody)
    }

    pub(super) fn set_loaded(&self, loaded: Option<Arc<Terminals>>) -> anyhow::Result<()> {
        let mut rules = self.client_rules.lock();
        self.terminals.store(rules.apply(loaded.as_ref())?);
        rules.loaded = loaded;
        Ok(())
    }
}

impl Terminals {
    /// Returns a number that changes with every [`TlsSlot::set_clients`], but not with a reload.
    pub fn rules_no(&self) -> u32 {
        self.rules_no
    }

    /// Checks the chain of a connection whose handshake followed other rules. The chain is empty if the terminal
    /// presented no certificate.
    pub fn check(&self, chain: &[CertificateDer<'_>]) -> Result<(), Failure> {
        match &self.clients {
            Some(check) if check.client_auth_mandatory() || !chain.is_empty() => {
                check.check(chain, UnixTime::now())
            }
            _ => Ok(()),
        }
    }

    fn with_clients(&self, clients: Option<&Clients>, rules_no: u32) -> anyhow::Result<Self> {
        let verifier = |clients: &Clients| -> anyhow::Result<_> {
            let roots = match (&clients.ca, &self.clients) {
                // The only file is the node's own, which was read with the server's certificates.
                (CaSource::File(_), Some(own)) => own.roots.as_ref().clone(),
                (source, _) => source.read()?.roots,
            };
            Ok(Arc::new(ClientCheck::new(roots, clients.required, clients.allow_v1)?))
        };
        let clients = clients.map(verifier).transpose()?;
        let config = Arc::new(server_config(Arc::clone(&self.config.cert_resolver), clients.clone())?);
        Ok(Self { config, clients, rules_no, ..self.clone() })
    }
}

/// Returns a configuration that resumes no session of an earlier one.
pub(super) fn server_config(
    certificates: Arc<dyn ResolvesServerCert>,
    clients: Option<Arc<ClientCheck>>,
) -> Result<ServerConfig, rustls::Error> {
    let builder = ServerConfig::builder_with_provider(provider()).with_safe_default_protocol_versions()?;
    let Some(check) = clients else {
        let mut config = builder.with_no_client_auth().with_cert_resolver(certificates);
        // With tickets, a storm of reconnects costs no signatures.
        config.ticketer = Ticketer::new()?;
        return Ok(config);
    };
    let mut config = builder.with_client_cert_verifier(check).with_cert_resolver(certificates);
    // Every connection proves its certificate again, so that an expired one cannot survive in a ticket.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(config)
}
