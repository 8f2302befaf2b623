//! The entries of `egress.no_proxy` and `egress.proxy_resolves`.

use std::{fmt, net::IpAddr, str::FromStr};

use rustls::pki_types::DnsName;

use crate::Network;

/// A host name, or all names below a domain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamePattern {
    /// The host name or domain, in lower case and without a final dot.
    name: String,
    is_domain: bool,
}

/// A pattern of host names, or a range of addresses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HostPattern {
    /// Matches a host by its name.
    Name(NamePattern),
    /// Matches a host that is given as an address. Names are not resolved for it.
    Network(Network),
}

impl NamePattern {
    pub(super) fn matches(&self, host: &str) -> bool {
        let host = normalised(host);
        match host.strip_suffix(&self.name) {
            Some(start) if self.is_domain => start.ends_with('.'),
            Some(start) => start.is_empty(),
            None => false,
        }
    }
}

impl HostPattern {
    pub(super) fn matches(&self, host: &str) -> bool {
        match self {
            Self::Name(names) => names.matches(host),
            Self::Network(network) => {
                host.trim_matches(['[', ']']).parse().is_ok_and(|ip| network.contains(ip))
            }
        }
    }
}

impl FromStr for NamePattern {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let domain = text.strip_prefix("*.").or_else(|| text.strip_prefix('.'));
        let name = normalised(domain.unwrap_or(text));
        // Resolvers read a name whose last label is a number as an address.
        let ends_in_word = name.rsplit('.').next().is_some_and(|last| last.starts_with(char::is_alphabetic));
        if !ends_in_word || DnsName::try_from(name.as_str()).is_err() {
            return Err(format!(
                "{text:?} is not a host name: write HOST or *.DOMAIN, without a scheme or a port"
            ));
        }
        Ok(Self { name, is_domain: domain.is_some() })
    }
}

impl FromStr for HostPattern {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text.split('/').next().is_some_and(|start| start.parse::<IpAddr>().is_ok()) {
            return text.parse().map(Self::Network);
        }
        text.parse().map(Self::Name).map_err(|_| {
            format!("{text:?} is not a host: write HOST, *.DOMAIN or a network like 10.0.0.0/8, without a scheme or a port")
        })
    }
}

impl fmt::Display for NamePattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", if self.is_domain { "*." } else { "" }, self.name)
    }
}

impl fmt::Display for HostPattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Name(names) => names.fmt(f),
            Self::Network(network) => network.fmt(f),
        }
    }
}

fn normalised(name: &str) -> String {
    name.strip_suffix('.').unwrap_or(name).to_ascii_lowercase()
}
