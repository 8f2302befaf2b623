//! The public certificate that the leader obtains by ACME, and what edges learn about it. All types need
//! [`Level::V0_4`](crate::Level::V0_4). Times are milliseconds since the Unix epoch, by the clock of the leader.

use serde::{Deserialize, Serialize};

use crate::login::Secret;

/// The certificate that the settings ask for. The leader copies it here, so that all edges act on the same values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcmeTarget {
    /// Distinct DNS names in lower case. If there are none, ACME is off.
    pub domains: Vec<String>,
    /// The URL of the CA's directory.
    pub directory: String,
    /// Whether terminals are given a name of the certificate instead of the hosts of the edges.
    pub is_advertised: bool,
}

/// The cluster's account at a CA.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcmeAccount {
    /// The URL of the CA's directory.
    pub directory: String,
    /// The email address that the CA was given.
    pub contact: Option<String>,
    /// The account's URL and private key, in the JSON of the crate `instant-acme`.
    pub credentials: Secret,
}

/// A certificate from a CA, with its key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcmeCertificate {
    /// The domains that were ordered.
    pub names: Vec<String>,
    /// The URL of the CA's directory.
    pub directory: String,
    /// The chain, in PEM.
    pub chain: String,
    /// The private key, in PEM.
    pub key: Secret,
    /// When the certificate expires.
    pub until_ms: u64,
    /// When the next certificate is ordered.
    pub renew_ms: u64,
}

/// An HTTP-01 challenge (RFC 8555, 8.3).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HttpChallenge {
    /// The last segment of the path that the CA requests.
    pub token: String,
    /// The body that the CA expects.
    pub response: String,
}

/// The attempts since the last certificate. They are stored, so that a new leader does not exceed the CA's rate limits.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcmeAttempts {
    /// How many attempts have failed, at any step.
    pub failures: u32,
    /// How many attempts have reached the validation, whose failures a CA counts.
    pub validations: u32,
    /// No attempt begins earlier.
    pub not_before_ms: u64,
    /// Why the last attempt failed.
    pub error: String,
}

/// Everything that the cluster stores for ACME.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcmeState {
    /// The target that the settings define.
    pub target: AcmeTarget,
    /// The account that was last used.
    pub account: Option<AcmeAccount>,
    /// The last good certificate. It is kept while ACME is off, because CAs limit how often they issue the same one.
    pub certificate: Option<AcmeCertificate>,
    /// The challenges of the order in progress.
    pub challenges: Vec<HttpChallenge>,
    /// The attempts to obtain the next certificate.
    pub attempts: AcmeAttempts,
}

/// A change to the [`AcmeState`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AcmeChange {
    /// The settings have changed, so earlier failures no longer count.
    Configure(AcmeTarget),
    /// Stores or forgets the account.
    Account(Option<AcmeAccount>),
    /// An order is about to be validated.
    Validate {
        /// The challenges that the edges must serve.
        challenges: Vec<HttpChallenge>,
        /// The earliest next attempt, even if this leader never records an outcome.
        not_before_ms: u64,
    },
    /// An attempt has succeeded.
    Issued(AcmeCertificate),
    /// An attempt has failed.
    Failed {
        /// The cause.
        error: String,
        /// The earliest next attempt, unless a later one is already set.
        not_before_ms: u64,
    },
    /// An operator asks for a new certificate now.
    Renew {
        /// Whether the order uses a new account.
        forgets_account: bool,
    },
}

/// The certificate and challenges that an edge serves for ACME.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PublicTls {
    /// The certificate for terminals that ask for one of its names.
    pub certificate: Option<AcmeCertificate>,
    /// The name of that certificate which terminals are given instead of the edge's host.
    pub advertised: Option<String>,
    /// Whether the edge listens for the CA.
    pub listens: bool,
    /// The challenges that the CA may request.
    pub challenges: Vec<HttpChallenge>,
}

/// An edge's report on how it has applied the last [`PublicTls`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PublicTlsReport {
    /// The tokens of the challenges that the edge serves.
    pub tokens: Vec<String>,
    /// Addresses that the edge has advertised, each with the address that terminals are given instead.
    pub renamed: Vec<(String, String)>,
}

impl AcmeState {
    /// Applies a change.
    pub fn change(&mut self, change: AcmeChange) {
        match change {
            AcmeChange::Configure(target) => {
                (self.target, self.challenges, self.attempts) = (target, Vec::new(), AcmeAttempts::default());
            }
            AcmeChange::Account(account) => self.account = account,
            AcmeChange::Validate { challenges, not_before_ms } => {
                self.challenges = challenges;
                self.attempts.validations = self.attempts.validations.saturating_add(1);
                self.attempts.not_before_ms = not_before_ms;
            }
            AcmeChange::Issued(certificate) => {
                self.certificate = Some(certificate);
                (self.challenges, self.attempts) = (Vec::new(), AcmeAttempts::default());
            }
            AcmeChange::Failed { error, not_before_ms } => {
                self.challenges.clear();
                self.attempts.failures = self.attempts.failures.saturating_add(1);
                self.attempts.not_before_ms = self.attempts.not_before_ms.max(not_before_ms);
                self.attempts.error = error;
            }
            AcmeChange::Renew { forgets_account } => {
                self.certificate.iter_mut().for_each(|certificate| certificate.renew_ms = 0);
                self.account.take_if(|_| forgets_account);
                self.attempts.not_before_ms = 0;
                self.attempts.error.clear();
            }
        }
    }

    /// Returns the certificate that edges serve.
    pub fn served(&self) -> Option<&AcmeCertificate> {
        self.certificate.as_ref().filter(|_| !self.target.domains.is_empty())
    }

    /// Returns when the next attempt is due, or `None` if ACME is off.
    pub fn next_order_ms(&self) -> Option<u64> {
        let AcmeTarget { domains, directory, .. } = &self.target;
        let is_wanted = |it: &&AcmeCertificate| {
            it.directory == *directory
                && it.names.len() == domains.len()
                && domains.iter().all(|domain| it.names.contains(domain))
        };
        let renew_ms = self.certificate.as_ref().filter(is_wanted).map_or(0, |it| it.renew_ms);
        (!domains.is_empty()).then_some(renew_ms.max(self.attempts.not_before_ms))
    }

    /// Returns what edges serve.
    pub fn for_edges(&self) -> PublicTls {
        let certificate = self.served().cloned();
        let AcmeTarget { domains, is_advertised, .. } = &self.target;
        let advertised = certificate.as_ref().filter(|_| *is_advertised).and_then(|it| {
            domains.iter().find(|domain| it.names.contains(domain)).or(it.names.first()).cloned()
        });
        PublicTls {
            certificate,
            advertised,
            listens: !domains.is_empty(),
            challenges: self.challenges.clone(),
        }
    }
}

impl PublicTlsReport {
    /// Returns the address that terminals are given for one that the edge has advertised.
    pub fn public_address(&self, own: &str) -> String {
        self.renamed.iter().find(|(from, _)| from == own).map_or(own, |(_, to)| to).to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn target(domains: &[&str]) -> AcmeTarget {
        let domains = domains.iter().map(|domain| (*domain).to_owned()).collect();
        AcmeTarget { domains, directory: "https://localhost/dir".to_owned(), is_advertised: true }
    }

    /// Returns a state whose certificate is renewed at 60.
    fn issued(domains: &[&str]) -> AcmeState {
        let mut state = AcmeState { target: target(domains), ..AcmeState::default() };
        let AcmeTarget { domains: names, directory, .. } = state.target.clone();
        let (chain, key) = (String::new(), Secret(b"private".to_vec()));
        state.change(AcmeChange::Issued(AcmeCertificate {
            names,
            directory,
            chain,
            key,
            until_ms: 90,
            renew_ms: 60,
        }));
        state
    }

    #[test]
    fn other_names_or_another_ca_need_an_order_but_another_sequence_does_not() {
        let next_order = |target| AcmeState { target, ..issued(&["a", "b"]) }.next_order_ms();
        assert_eq!(next_order(target(&["b", "a"])), Some(60));
        assert_eq!(next_order(target(&["a"])), Some(0));
        assert_eq!(next_order(target(&["a", "c"])), Some(0));
        assert_eq!(next_order(AcmeTarget { directory: String::new(), ..target(&["a", "b"]) }), Some(0));
        assert_eq!(next_order(target(&[])), None);
    }

    #[test]
    fn an_interrupted_validation_delays_the_next_order_until_an_operator_acts() {
        let mut state = issued(&["a"]);
        state.change(AcmeChange::Validate { challenges: Vec::new(), not_before_ms: 80 });
        assert_eq!(state.next_order_ms(), Some(80));
        state.change(AcmeChange::Failed { error: "refused".to_owned(), not_before_ms: 70 });
        assert_eq!(state.next_order_ms(), Some(80));
        state.change(AcmeChange::Renew { forgets_account: false });
        assert_eq!((state.next_order_ms(), state.attempts.validations), (Some(0), 1));
    }

    #[test]
    fn the_last_good_certificate_and_its_name_stay_until_the_next_is_issued() {
        let mut state = issued(&["a", "b"]);
        for (domains, advertised) in [(&["c", "b"][..], "b"), (&["c"][..], "a")] {
            state.change(AcmeChange::Configure(target(domains)));
            state.change(AcmeChange::Failed { error: "refused".to_owned(), not_before_ms: 1 });
            let served = state.for_edges();
            assert_eq!(
                (served.certificate.is_some(), served.advertised.as_deref()),
                (true, Some(advertised))
            );
        }
    }

    #[test]
    fn turning_acme_off_and_on_needs_no_new_certificate() {
        let mut state = issued(&["a"]);
        state.change(AcmeChange::Configure(AcmeTarget::default()));
        assert_eq!(state.for_edges(), PublicTls::default());
        state.change(AcmeChange::Configure(target(&["a"])));
        assert_eq!(state.next_order_ms(), Some(60));
    }
}
