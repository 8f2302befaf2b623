//! The options of `carillon setup` for a public certificate, and what the commands say about it.

use std::{
    collections::HashMap,
    net::{SocketAddr, TcpListener},
    path::PathBuf,
};

use anyhow::{Result, anyhow};
use clap::Args;
use net::pem::Authorities;

use super::addresses::Addresses;
use crate::{cli::Failure, config::Acme};

#[derive(Debug, Args)]
pub(super) struct DomainArgs {
    /// Obtain and renew a public certificate for this DNS name by ACME, and accept the CA's terms; may be repeated
    ///
    /// The name must lead to the cluster's machines or to their load balancer, and port 80 must be open to the CA.
    /// Without --host, the host is the address from which this machine reaches the first name.
    #[arg(long, value_name = "NAME", value_delimiter = ',', conflicts_with = "for_restore")]
    pub domain: Vec<String>,
    /// The URL of the CA's directory [default: that of Let's Encrypt]
    #[arg(long, value_name = "URL", requires = "domain")]
    acme_directory: Option<String>,
    /// An email address at which the CA may contact you
    #[arg(long, value_name = "EMAIL", requires = "domain")]
    acme_contact: Option<String>,
    /// CAs (PEM) to trust for the directory, in addition to those of the system
    #[arg(long, value_name = "FILE", requires = "domain")]
    acme_ca: Option<PathBuf>,
    /// The port of each machine to which port 80 is forwarded [default: 80]
    #[arg(long, value_name = "PORT", requires = "domain", value_parser = clap::value_parser!(u16).range(1..))]
    acme_port: Option<u16>,
}

/// The cluster settings for ACME, by key. It is empty without a domain.
pub(super) type AcmeValues = HashMap<String, String>;

impl DomainArgs {
    /// Checks the options, and returns the cluster settings that they stand for.
    pub(super) fn values(&self) -> Result<AcmeValues, Failure> {
        let mut acme =
            Acme { domains: self.domain.clone(), contact: self.acme_contact.clone(), ..Acme::default() };
        acme.directory = self.acme_directory.clone().unwrap_or(acme.directory);
        if let Some(problem) = acme.problems().first() {
            let flags = problem.replace("`acme.domains`", "`--domain`").replace("`acme.", "`--acme-");
            return Err(Failure::Usage(flags));
        }
        let ca = self.acme_ca.as_deref().map(Authorities::read).transpose()?;
        let values = [
            ("acme.domains", Some(acme.target().domains.join(",")).filter(|domains| !domains.is_empty())),
            ("acme.directory", self.acme_directory.clone()),
            ("acme.contact", self.acme_contact.clone()),
            ("acme.ca", ca.map(|ca| ca.to_pem())),
            ("acme.port", self.acme_port.map(|port| port.to_string())),
        ];
        Ok(values.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?))).collect())
    }

    /// Checks that this machine can listen for the CA.
    pub(super) fn check_port(&self, addresses: &Addresses) -> Result<()> {
        if self.domain.is_empty() {
            return Ok(());
        }
        let address = SocketAddr::new(addresses.mqtt.ip(), self.acme_port.unwrap_or(Acme::default().port));
        TcpListener::bind(address).map(drop).map_err(|error| {
            anyhow!(
                "cannot listen for the CA on {address} ({error}): free that port and run as root, or have port 80 \
                 forwarded to another one and give that with --acme-port"
            )
        })
    }
}

/// Returns paragraphs on what must reach a machine of a cluster with these settings, or nothing if ACME is off.
pub(super) fn advice(settings: &AcmeValues, addresses: &Addresses) -> String {
    let Some(domains) = settings.get("acme.domains").filter(|domains| !domains.is_empty()) else {
        return String::new();
    };
    let defaults = Acme::default();
    let directory = settings.get("acme.directory").unwrap_or(&defaults.directory);
    let port = settings.get("acme.port").cloned().unwrap_or_else(|| defaults.port.to_string());
    let forwarded = if port == "80" { String::new() } else { format!(", forwarded to port {port}") };
    format!(
        "The cluster obtains and renews a public certificate for {domains}\n\
         from {directory}, whose terms of service apply.\n\
         Each name must lead to the cluster's machines, or to their load balancer, on these TCP ports:\n\n  \
         {:<7}for the CA, from anywhere{forwarded}\n  {:<7}for MQTT\n  {:<7}for WebSocket and the inbox\n\n\
         `carillon cluster certificate` shows the certificate, or why there is none yet.\n\n",
        80,
        addresses.mqtt.port(),
        addresses.websocket.port()
    )
}
