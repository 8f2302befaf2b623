//! The `[acme]` section, its defaults and its checks.

use cluster_proto::acme::AcmeTarget;
use net::pem::CaSource;
use rustls::pki_types::DnsName;
use tonic::transport::Uri;

/// The most names that all certificate profiles of Let's Encrypt allow.
const DOMAINS_MAX: usize = 25;
const DIRECTORY_LEN_MAX: usize = 256;
const CONTACT_LEN_MAX: usize = 254;

/// `[acme]`.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs)]
pub struct Acme {
    pub domains: Vec<String>,
    pub directory: String,
    pub contact: Option<String>,
    pub ca: Option<CaSource>,
    pub port: u16,
    pub advertise: bool,
}

impl Default for Acme {
    fn default() -> Self {
        Self {
            domains: Vec::new(),
            directory: "https://acme-v02.api.letsencrypt.org/directory".to_owned(),
            contact: None,
            ca: None,
            port: 80,
            advertise: true,
        }
    }
}

impl Acme {
    /// Returns the certificate that these settings ask for.
    pub fn target(&self) -> AcmeTarget {
        if self.domains.is_empty() {
            return AcmeTarget::default();
        }
        let mut domains = Vec::new();
        for domain in self.domains.iter().map(|it| it.trim_end_matches('.').to_ascii_lowercase()) {
            if !domains.contains(&domain) {
                domains.push(domain);
            }
        }
        AcmeTarget { domains, directory: self.directory.clone(), is_advertised: self.advertise }
    }

    /// Returns what is wrong with these settings.
    pub fn problems(&self) -> Vec<String> {
        let wrong = |domain: &String| Some(format!("`acme.domains` has {domain:?}: {}", fault(domain)?));
        let mut problems: Vec<_> = self.domains.iter().filter_map(wrong).collect();
        if self.domains.len() > DOMAINS_MAX {
            problems.push(format!("`acme.domains` has too many names: the maximum is {DOMAINS_MAX}"));
        }
        let is_https = |url: Uri| {
            url.scheme_str() == Some("https") && url.authority().is_some_and(|it| !it.as_str().contains('@'))
        };
        if self.directory.len() > DIRECTORY_LEN_MAX || !self.directory.parse().is_ok_and(is_https) {
            problems.push(format!(
                "`acme.directory` must be an https URL of at most {DIRECTORY_LEN_MAX} characters, without a password"
            ));
        }
        if !self.contact.as_deref().is_none_or(is_email) {
            problems
                .push("`acme.contact` must be one email address, like ops@example.org, or empty".to_owned());
        }
        problems
    }
}

fn fault(domain: &str) -> Option<&'static str> {
    let is_name = DnsName::try_from(domain).is_ok() && !domain.contains('_');
    match domain {
        _ if domain.contains('*') => Some("a wildcard cannot be validated over HTTP, so list each name"),
        _ if !domain.is_ascii() => {
            Some("write an international name in its ASCII form, which begins with xn--")
        }
        _ if is_name && domain.trim_end_matches('.').contains('.') => None,
        _ => Some("expected a full DNS name like push.example.org, without a scheme or a port"),
    }
}

fn is_email(text: &str) -> bool {
    let is_plain =
        |user: &str| !user.is_empty() && user.chars().all(|c| c.is_ascii_graphic() && !":,<?".contains(c));
    text.len() <= CONTACT_LEN_MAX
        && text.split_once('@').is_some_and(|(user, domain)| is_plain(user) && fault(domain).is_none())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_domains(domains: &[&str]) -> Acme {
        Acme { domains: domains.iter().map(|domain| (*domain).to_owned()).collect(), ..Acme::default() }
    }

    #[test]
    fn spellings_of_one_domain_are_ordered_once() {
        let acme = with_domains(&["Push.Example.org.", "push.example.org", "xn--bcher-kva.example"]);
        assert!(acme.problems().is_empty());
        assert_eq!(acme.target().domains, ["push.example.org", "xn--bcher-kva.example"]);
    }

    #[test]
    fn a_name_that_no_ca_can_validate_is_refused() {
        let urls = ["https://a.example", "a.example:443", "a.example/mqtt", "a.example b.example"];
        let names =
            ["", "push", "*.example.org", "192.0.2.1", "::1", "a_b.example", "bücher.example", "a..example"];
        for domain in urls.into_iter().chain(names) {
            assert_eq!(with_domains(&[domain]).problems().len(), 1, "{domain:?}");
        }
    }

    #[test]
    fn a_directory_needs_tls_and_a_contact_is_one_address() {
        for directory in ["", "http://localhost/dir", "localhost/dir", "https://ada:secret@localhost/dir"] {
            let problems = Acme { directory: directory.to_owned(), ..Acme::default() }.problems();
            assert!(problems.len() == 1 && !problems[0].contains("secret"), "{directory}: {problems:?}");
        }
        assert!(is_email("ops+push@example.org"));
        for contact in ["ops", "@example.org", "mailto:ops@example.org", "a@example.org,b@example.org"] {
            assert!(!is_email(contact), "{contact}");
        }
    }
}
