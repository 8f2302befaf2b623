//! Parses the URLs that wakes are posted to.

use http::Uri;

/// UnifiedPush needs 1,000 bytes. Browsers have no documented limit.
const LEN_MAX: usize = 2048;

/// An HTTPS URL. It has no `Debug`, because the path is confidential.
#[derive(Clone)]
pub(crate) struct Endpoint {
    /// In lower case, and without brackets.
    pub(crate) host: String,
    pub(crate) port: u16,
    /// As in RFC 6454: without the default port.
    pub(crate) origin: String,
    path_and_query: String,
}

impl Endpoint {
    /// Parses a URL from the operator.
    pub(crate) fn parse(url: &str) -> Result<Self, &'static str> {
        if url.len() > LEN_MAX {
            return Err("the URL is longer than 2,048 bytes");
        }
        let uri = url.parse::<Uri>().ok().filter(|_| url.is_ascii()).ok_or("this is not a valid URL")?;
        let (Some("https"), Some(authority)) = (uri.scheme_str(), uri.authority()) else {
            return Err("the URL must begin with https://");
        };
        if authority.as_str().contains('@') || url.contains('#') {
            return Err("the URL must have no user name, password or fragment");
        }
        let port = match authority.port_u16() {
            Some(port @ 1..) => port,
            None if authority.as_str() == authority.host() => 443,
            _ => return Err("the URL's port must be between 1 and 65535"),
        };
        let host = authority.host().to_ascii_lowercase();
        let query = uri.query().map(|query| format!("?{query}")).unwrap_or_default();
        Ok(Self {
            origin: if port == 443 { format!("https://{host}") } else { format!("https://{host}:{port}") },
            host: host.trim_matches(['[', ']']).to_owned(),
            port,
            path_and_query: format!("{}{query}", uri.path()),
        })
    }

    /// Parses a URL from a terminal.
    pub(crate) fn parse_untrusted(url: &str) -> Result<Self, &'static str> {
        let endpoint = Self::parse(url)?;
        is_host_name(&endpoint.host)
            .then_some(endpoint)
            .ok_or("the URL must have a valid host name, not an IP address")
    }

    pub(crate) fn url(&self) -> String {
        format!("{}{}", self.origin, self.path_and_query)
    }

    /// Returns the URL of `path` below this one.
    pub(crate) fn join(&self, path: &str) -> String {
        format!("{}{}/{path}", self.origin, self.path_and_query.trim_end_matches('/'))
    }
}

/// Returns the origin of a URL that [`Endpoint::url`] has normalised, without parsing it again.
pub(crate) fn origin_of(url: &str) -> &str {
    url.match_indices('/').nth(2).map_or(url, |(path, _)| &url[..path])
}

/// The last label must begin with a letter, because resolvers also read `0x7f.1` and `2130706433` as addresses.
pub(crate) fn is_host_name(host: &str) -> bool {
    rustls::pki_types::DnsName::try_from(host).is_ok()
        && host.rsplit('.').next().is_some_and(|last| last.starts_with(|c: char| c.is_ascii_alphabetic()))
}
