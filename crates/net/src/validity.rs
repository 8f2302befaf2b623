//! Reads and checks the validity period of a certificate.

use std::{
    path::{Path, PathBuf},
    time::{SystemTime, UNIX_EPOCH},
};

use rustls::pki_types::CertificateDer;
use x509_parser::prelude::{FromDer as _, X509Certificate};

use crate::error::CertsError;

/// The validity period of a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Validity {
    /// The file that contains the certificate.
    pub file: PathBuf,
    /// The start of the period, in Unix seconds.
    pub from_s: i64,
    /// The end of the period, in Unix seconds.
    pub until_s: i64,
}

impl Validity {
    /// Reads the validity period of the first certificate in `chain`.
    pub fn of(file: &Path, chain: &[CertificateDer<'_>]) -> Result<Self, CertsError> {
        let unusable = || CertsError::Pem { path: file.to_owned(), what: "certificate" };
        let (_, certificate) =
            X509Certificate::from_der(chain.first().ok_or_else(unusable)?).map_err(|_| unusable())?;
        let validity = certificate.validity();
        let from_s = validity.not_before.timestamp();
        let until_s = validity.not_after.timestamp();
        Ok(Self { file: file.to_owned(), from_s, until_s })
    }

    /// Checks that the certificate is valid now.
    pub fn check_now(&self) -> Result<(), CertsError> {
        self.check(now_s())
    }

    pub(crate) fn check(&self, now_s: i64) -> Result<(), CertsError> {
        let path = self.file.clone();
        match now_s {
            now_s if now_s >= self.until_s => Err(CertsError::Expired { path }),
            now_s if now_s < self.from_s => Err(CertsError::NotYetValid { path }),
            _ => Ok(()),
        }
    }
}

pub(crate) fn now_s() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs() as i64)
}
