//! The section `[backup]` with its defaults.

use std::{path::PathBuf, time::Duration};

use backups::{S3Options, Settings};
use net::pem::CaSource;

use super::Config;

/// `[backup]`.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs)]
pub struct Backup {
    pub url: Option<String>,
    pub recipients: Vec<String>,
    pub every: Duration,
    pub keep: usize,
    pub s3_endpoint: Option<String>,
    pub s3_region: Option<String>,
    pub s3_ca: Option<CaSource>,
    pub s3_checksums: bool,
    pub s3_credentials_file: Option<PathBuf>,
    pub s3_instance_credentials: bool,
}

impl Default for Backup {
    fn default() -> Self {
        Self {
            url: None,
            recipients: Vec::new(),
            every: Duration::from_secs(3_600),
            keep: 48,
            s3_endpoint: None,
            s3_region: None,
            s3_ca: None,
            s3_checksums: false,
            s3_credentials_file: None,
            s3_instance_credentials: false,
        }
    }
}

impl Config {
    /// Returns the settings of scheduled backups.
    pub fn backups(&self) -> Settings {
        let backup = self.backup.clone();
        Settings {
            url: backup.url,
            every: backup.every,
            keep: backup.keep,
            recipients: backup.recipients,
            s3: S3Options {
                endpoint: backup.s3_endpoint,
                region: backup.s3_region,
                ca: backup.s3_ca,
                checksums: backup.s3_checksums,
                credentials_file: backup.s3_credentials_file,
                instance_credentials: backup.s3_instance_credentials,
            },
            data_dir: self.node.data_dir.clone(),
            disk_reserve: self.storage.disk_reserve.0,
        }
    }
}
