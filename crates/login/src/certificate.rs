//! The login step that identifies a terminal by its TLS client certificate, and the parser of certificate revocation
//! lists.

use std::time::Duration;

use cluster_proto::login::RevocationList;
use net::tls::{ClientCheck, attribute_text, plain, revocation_mark};
use rustls::{
    RootCertStore,
    pki_types::{CertificateDer, UnixTime, pem::PemObject as _},
};
use serde_json::json;
use x509_parser::{
    oid_registry::{
        OID_X509_EXT_AUTHORITY_KEY_IDENTIFIER, OID_X509_EXT_DELTA_CRL_INDICATOR,
        OID_X509_EXT_ISSUER_DISTRIBUTION_POINT,
    },
    prelude::{AttributeTypeAndValue, CertificateRevocationList, FromDer as _, GeneralName, X509Certificate},
};

use crate::{Attempt, Verdict, claims::Proof};

/// What a certificate has, in place of claims.
pub const CLAIMS: [&str; 7] = ["cn", "o", "ou", "subject", "dns", "uri", "email"];

#[derive(Debug)]
pub(crate) struct Certificate {
    /// Absent: any that the listener trusts.
    authorities: Option<ClientCheck>,
}

impl Certificate {
    pub(crate) fn new(trust: &str) -> Result<Self, String> {
        // Whether version 1 is allowed is the listener's decision, which comes first.
        let verifier = |roots| ClientCheck::new(roots, true, true);
        let roots = Some(authorities(trust)?).filter(|roots| !roots.is_empty());
        Ok(Self { authorities: roots.map(verifier).transpose().map_err(|error| error.to_string())? })
    }

    pub(crate) fn check(&self, attempt: &Attempt, now_s: u64) -> Verdict<Proof> {
        let Some(own) = attempt.certificates.first() else {
            return Verdict::Pass("the client presented no certificate".to_owned());
        };
        let now = UnixTime::since_unix_epoch(Duration::from_secs(now_s));
        if let Some(Err(error)) = self.authorities.as_ref().map(|it| it.check(&attempt.certificates, now)) {
            return Verdict::Pass(format!("the step's CAs do not accept the certificate: {error}"));
        }
        proof(own).map_or_else(
            || Verdict::Pass("the client's certificate cannot be read".to_owned()),
            Verdict::Allow,
        )
    }
}

/// Of several names of a kind, the first counts.
pub(crate) fn proof(certificate: &CertificateDer<'_>) -> Option<Proof> {
    let (_, certificate) = X509Certificate::from_der(certificate).ok()?;
    let subject = certificate.subject();
    let text = |part: Option<&AttributeTypeAndValue<'_>>| attribute_text(part?);
    let mut claims = json!({
        "cn": text(subject.iter_common_name().next()),
        "o": text(subject.iter_organization().next()),
        "ou": text(subject.iter_organizational_unit().next()),
        "subject": subject.to_string(),
    });
    for name in
        certificate.subject_alternative_name().ok()?.iter().flat_map(|all| &all.value.general_names).rev()
    {
        match name {
            GeneralName::DNSName(name) => claims["dns"] = (*name).into(),
            GeneralName::URI(name) => claims["uri"] = (*name).into(),
            GeneralName::RFC822Name(name) => claims["email"] = (*name).into(),
            _ => {}
        }
    }
    let validity = certificate.validity();
    let [from_s, until_s] =
        [validity.not_before, validity.not_after].map(|time| time.timestamp().max(1) as u64);
    Some(Proof { claims, issued_at: Some(from_s), expires_at: Some(until_s + 1), ..Proof::default() })
}

/// The certificates of a PEM text: at least one, unless it is empty.
pub fn read(pem: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    match CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<Vec<_>, _>>() {
        Ok(all) if all.is_empty() && !pem.is_empty() => {
            Err("the text contains no CERTIFICATE block in PEM format".to_owned())
        }
        all => all.map_err(|error| format!("the PEM text is damaged: {error}")),
    }
}

pub(crate) fn authorities(pem: &str) -> Result<RootCertStore, String> {
    let mut roots = RootCertStore::empty();
    for certificate in read(pem).map_err(|why| format!("cannot read the trusted certificates: {why}"))? {
        roots
            .add(certificate)
            .map_err(|error| plain(&format!("a trusted certificate cannot be used as a CA: {error}")))?;
    }
    Ok(roots)
}

/// Reads a list (RFC 5280) in DER. Whoever brings it vouches for it: its signature is not checked.
pub fn revocation_list(der: &[u8]) -> Result<RevocationList, String> {
    let (_, list) = CertificateRevocationList::from_der(der)
        .map_err(|_| "the data is not a certificate revocation list (CRL)")?;
    if list.extensions().iter().any(|extension| extension.oid == OID_X509_EXT_DELTA_CRL_INDICATOR) {
        return Err(
            "the CRL is a delta list, and would replace the complete one: give a complete list".to_owned()
        );
    }
    let issuer = list.issuer().to_string();
    let mut marks: Vec<_> = list
        .iter_revoked_certificates()
        .map(|revoked| revocation_mark(&issuer, revoked.raw_serial()))
        .collect();
    marks.sort_unstable();
    marks.dedup();
    let of_scope = [OID_X509_EXT_AUTHORITY_KEY_IDENTIFIER, OID_X509_EXT_ISSUER_DISTRIBUTION_POINT];
    let scope = list.extensions().iter().filter(|extension| of_scope.contains(&extension.oid));
    let scope = scope.flat_map(|extension| extension.value).copied().collect();
    Ok(RevocationList { issuer, scope, issued_s: list.last_update().timestamp().max(0) as u64, marks })
}

/// Whether any of these lists has one of the certificates with these marks.
pub fn is_revoked(lists: &[RevocationList], marks: &[u64]) -> bool {
    lists.iter().any(|list| marks.iter().any(|mark| list.marks.binary_search(mark).is_ok()))
}
