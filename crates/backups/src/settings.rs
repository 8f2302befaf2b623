//! The settings of scheduled backups, and their validation.

#![expect(deprecated, reason = "the keys of backups are X25519 keys, which are not post-quantum")]

use std::{path::PathBuf, time::Duration};

use age::x25519::Recipient;
use http::Uri;
use net::pem::CaSource;

use crate::location::Location;

const RECIPIENTS_MAX: usize = 32;
const KEEP_MAX: usize = 10_000;

/// The section `[backup]`, and what else a backup needs from the node's configuration.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Settings {
    /// `None` disables scheduled backups.
    pub url: Option<String>,
    /// With zero, backups are stored only on request.
    pub every: Duration,
    /// With zero, no backup is deleted.
    pub keep: usize,
    /// Public keys in the age format.
    pub recipients: Vec<String>,
    /// How to reach a bucket.
    pub s3: S3Options,
    /// The node's data directory, in which no backup is stored.
    pub data_dir: PathBuf,
    /// `storage.disk_reserve` in bytes.
    pub disk_reserve: u64,
}

/// How to reach an S3 server. The variables of the AWS tools supply what is not set.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct S3Options {
    /// The server's URL, unless it is AWS.
    pub endpoint: Option<String>,
    /// The bucket's region.
    pub region: Option<String>,
    /// CAs to trust in addition to those of the system.
    pub ca: Option<CaSource>,
    /// A file with an access key.
    pub credentials_file: Option<PathBuf>,
    /// Whether to ask the cloud's metadata service if there is no access key.
    pub instance_credentials: bool,
    /// Whether uploads carry a checksum. Not every server accepts one.
    pub checksums: bool,
}

impl Settings {
    /// Returns what is wrong, and what to do. No value is quoted, because a mistaken one may be a secret.
    pub fn problems(&self) -> Vec<String> {
        let endpoint = self.s3.endpoint.as_deref().and_then(|url| check_endpoint(url).err());
        let region = self.s3.region.as_deref().and_then(|region| check_region(region).err());
        let is_too_often = !self.every.is_zero() && self.every < Duration::from_secs(1);
        let problems = [
            self.url.as_ref().and_then(|_| self.location().err()),
            self.recipients().err(),
            is_too_often.then(|| "`backup.every` must be at least 1s, or 0s for no schedule".to_owned()),
            (self.keep > KEEP_MAX).then(|| format!("`backup.keep` must be at most {KEEP_MAX}, or 0 for all")),
            endpoint.map(|why| format!("`backup.s3_endpoint` {why}")),
            region.map(|why| format!("`backup.s3_region` {why}")),
        ];
        problems.into_iter().flatten().collect()
    }

    pub(crate) fn location(&self) -> Result<Location, String> {
        let location = self.url.as_deref().unwrap_or_default().parse::<Location>();
        match location.map_err(|why| format!("`backup.url` {why}"))? {
            location if location.split_file().is_none() => Ok(location),
            _ => {
                Err("`backup.url` ends like the name of a backup file: name a directory or a prefix"
                    .to_owned())
            }
        }
    }

    pub(crate) fn recipients(&self) -> Result<Vec<Recipient>, String> {
        if self.url.is_some() && self.recipients.is_empty() {
            return Err("`backup.url` needs `backup.recipients`, because scheduled backups are always encrypted: set \
                        both, with the public key that `carillon backup key --out FILE` prints"
                .to_owned());
        }
        if self.recipients.len() > RECIPIENTS_MAX {
            return Err(format!("`backup.recipients` may have at most {RECIPIENTS_MAX} keys"));
        }
        let parse = |(key, number): (&String, usize)| {
            key.trim().parse::<Recipient>().map_err(|_| {
                format!(
                    "item {number} of `backup.recipients` is not a public key (age1…): give the key that `carillon \
                     backup key` printed, not a file name or the secret key"
                )
            })
        };
        self.recipients.iter().zip(1..).map(parse).collect()
    }
}

pub(crate) fn check_endpoint(url: &str) -> Result<(), &'static str> {
    let is_server = url.parse::<Uri>().is_ok_and(|url| {
        matches!(url.scheme_str(), Some("http" | "https")) && url.host().is_some_and(|host| !host.is_empty())
    });
    if is_server && !url.contains(['@', '?', '#']) {
        Ok(())
    } else {
        Err("must be a URL like https://s3.example.org, without credentials or options")
    }
}

/// The region becomes part of a host name.
pub(crate) fn check_region(region: &str) -> Result<(), &'static str> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_');
    if region.chars().all(is_allowed) { Ok(()) } else { Err("must be a name like eu-central-1") }
}

#[cfg(test)]
mod tests {
    use age::{secrecy::ExposeSecret as _, x25519::Identity};

    use super::*;

    fn settings(recipient: &str) -> Settings {
        Settings {
            url: Some("s3://b/p".to_owned()),
            recipients: vec![recipient.to_owned()],
            ..Settings::default()
        }
    }

    #[test]
    fn a_location_needs_a_public_key_and_a_secret_one_is_not_quoted() {
        let key = Identity::generate();
        assert_eq!(settings(&key.to_public().to_string()).problems(), [""; 0]);
        assert!(
            Settings { recipients: Vec::new(), ..settings("") }.problems()[0].contains("always encrypted")
        );
        let problems = settings(key.to_string().expose_secret()).problems();
        assert!(
            problems[0].contains("not a public key") && !problems[0].contains("AGE-SECRET"),
            "{problems:?}"
        );
    }

    #[test]
    fn an_endpoint_and_a_region_name_only_a_server() {
        assert_eq!(check_endpoint("http://127.0.0.1:9000/"), Ok(()));
        for url in ["s3.example.org", "ftp://a", "https://id:key@a", "https://a/?key", "https://a b"] {
            assert!(check_endpoint(url).is_err(), "{url}");
        }
        assert!(check_region("example.org/").is_err());
    }
}
