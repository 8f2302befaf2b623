//! Creates the server side of a terminal's TLS connection, with the settings that its ClientHello requires.

use std::sync::Arc;

use rustls::{
    Error, ServerConfig, ServerConnection,
    server::{NoServerSessionStorage, ParsedCertificate},
    sign::SingleCertAndKey,
};

use super::{
    ByName, PublicChain,
    clients::ClientCheck,
    hello::{Hello, HelloReader},
    hidden_name::{self, RestoringVerifier},
};

/// rustls counts the record's header as part of the fragment size.
const RECORD_HEADER_LEN: usize = 5;

/// The server certificates and client certificate checks of the listeners for terminals.
#[derive(Clone, Debug)]
pub struct Terminals {
    pub(super) config: Arc<ServerConfig>,
    pub(super) names: Arc<ByName>,
    pub(super) clients: Option<Arc<ClientCheck>>,
    pub(super) rules_no: u32,
}

impl Terminals {
    /// Creates the connection for this ClientHello. The caller must first feed it [`Hello::bytes_for_rustls`].
    pub fn accept(&self, hello: &Hello) -> Result<ServerConnection, Error> {
        let mut config = match hello.host_before_port() {
            Some(host) => Arc::new(self.config_with_hidden_name(host)?),
            None => Arc::clone(&self.config),
        };
        if let Some(len) = hello.fragment_len {
            Arc::make_mut(&mut config).max_fragment_size = Some(len + RECORD_HEADER_LEN);
        }
        ServerConnection::new(config)
    }

    /// Returns the certificate from ACME, if one is served.
    pub fn public(&self) -> Option<Arc<PublicChain>> {
        self.names.public.get()
    }

    /// Returns whether the certificate served for `host` lists it. X.509 version 1 has no hosts, and counts as valid.
    pub fn is_valid_for(&self, host: &str) -> bool {
        let chain = &self.names.find(Some(host)).cert;
        chain.first().is_some_and(|first| ParsedCertificate::try_from(first).is_err())
            || super::is_valid_for(chain, host)
    }

    fn config_with_hidden_name(&self, host: &str) -> Result<ServerConfig, Error> {
        let builder = ServerConfig::builder_with_provider(hidden_name::provider())
            .with_safe_default_protocol_versions()?;
        let builder = match self.clients.clone() {
            None => builder.with_no_client_auth(),
            Some(check) => builder.with_client_cert_verifier(Arc::new(RestoringVerifier(check))),
        };
        let certificate = SingleCertAndKey::from(self.names.find(Some(host)));
        let mut config = builder.with_cert_resolver(Arc::new(certificate));
        // Resumption hashes a part of the ClientHello, in which the name could not be restored.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(config)
    }
}

impl Hello {
    /// Whether rustls must not see the server name, here and in a second ClientHello.
    pub fn has_port(&self) -> bool {
        self.host_before_port().is_some()
    }

    /// Returns the bytes of `reader`, with a `host:port` server name hidden. If hiding fails, rustls refuses the name.
    pub fn bytes_for_rustls(&self, reader: HelloReader) -> Vec<u8> {
        match self.host_before_port().and_then(|_| hidden_name::hide(&self.message)) {
            Some(hidden) => reader.into_received_with(&hidden),
            None => reader.into_received(),
        }
    }
}
