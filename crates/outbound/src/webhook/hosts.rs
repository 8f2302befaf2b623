//! Validates and matches `webhook.allow_hosts`, the list of hosts that webhooks may call.

use http::{Uri, uri::Authority};

/// Checks the syntax of one entry of `webhook.allow_hosts`.
pub fn check_allowed_host(entry: &str) -> Result<(), &'static str> {
    let name = entry.strip_prefix("*.").unwrap_or(entry);
    let is_host =
        |it: Authority| !it.host().is_empty() && (it.as_str() == it.host() || it.port_u16().is_some());
    match entry == "*" || (!name.contains(['*', '@']) && name.parse().is_ok_and(is_host)) {
        true => Ok(()),
        false => Err("expected HOST, HOST:PORT, *.DOMAIN or *"),
    }
}

/// An empty list allows every host. Names are compared as written, not by what they resolve to.
pub(super) fn is_allowed(entries: &[String], url: &Uri) -> bool {
    let host = url.host().unwrap_or_default().to_ascii_lowercase();
    let port = url.port_u16().unwrap_or(if url.scheme_str() == Some("https") { 443 } else { 80 });
    let matches = |entry: &String| {
        let entry = entry.to_ascii_lowercase();
        let name = entry.strip_suffix(&format!(":{port}")).unwrap_or(&entry);
        name.strip_prefix('*').map_or(name == host, |domain| host.ends_with(domain))
    };
    entries.is_empty() || entries.iter().any(matches)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_listed_hosts_ports_and_subdomains_are_allowed() {
        let entries = ["Hooks.example.org", "*.example.com:443", "[::1]:81"].map(str::to_owned);
        assert!(entries.iter().all(|entry| check_allowed_host(entry).is_ok()));
        let allows = |url: &str| is_allowed(&entries, &url.parse().unwrap());
        for url in ["https://hooks.example.ORG:8443/a", "https://a.b.example.com/", "http://[::1]:81/"] {
            assert!(allows(url), "{url}");
        }
        for url in [
            "https://hooks.example.org.example.net/",
            "https://badexample.com/",
            "https://example.com/",
            "https://a.example.com:444/",
            "http://[::1]:8181/",
            "http://127.0.0.1/hooks.example.org",
        ] {
            assert!(!allows(url), "{url}");
        }
    }

    #[test]
    fn an_entry_that_is_no_host_is_refused() {
        for entry in
            ["", "https://example.org", "*example.org", "a.*.org", "example.org:x", "a@b", "10.0.0.0/8"]
        {
            assert!(check_allowed_host(entry).is_err(), "{entry}");
        }
    }
}
