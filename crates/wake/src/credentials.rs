//! Checks the credentials of a service, and defines how they are stored.

pub(crate) mod google;

use std::{collections::BTreeMap, fmt};

use cluster_proto::wake::Service;
use serde::{Deserialize, Serialize};

use self::google::ExternalAccount;
use crate::{
    Invalid,
    address::check_channel,
    endpoint::{Endpoint, is_host_name},
    keys::EcKey,
};

/// The most channels of a webhook, and the highest rate of one.
const CHANNELS_MAX: usize = 16;
const RATE_MAX: u32 = 100_000;

/// What an operator provides for a service. Bytes are the contents of files.
#[derive(Clone)]
pub enum Credentials {
    /// Web Push and UnifiedPush.
    WebPush {
        /// A `mailto:` or `https:` URL at which services can reach the operator.
        subject: String,
        /// An existing VAPID key.
        private_key: Option<Vec<u8>>,
    },
    /// Firebase Cloud Messaging.
    Fcm {
        /// The JSON key of a service account, or the configuration of an external account.
        service_account: Vec<u8>,
    },
    /// The Apple Push Notification service.
    Apns {
        /// The key for production, and for the sandbox unless that has its own.
        key: ApnsKey,
        /// The key for the sandbox.
        sandbox: Option<ApnsKey>,
        /// The id of the developer team.
        team_id: String,
        /// The app's bundle id.
        topic: String,
    },
    /// The operator's own receiver.
    Webhook {
        /// The caller has checked it.
        url: String,
        /// Empty keeps the stored secret.
        secret: Vec<u8>,
        /// Each as `NAME=RATE`.
        channels: Vec<String>,
    },
}

/// A signing key for APNs.
#[derive(Clone)]
pub struct ApnsKey {
    /// The id that Apple has given the key.
    pub id: String,
    /// The `.p8` file. Empty keeps the stored key with this id.
    pub file: Vec<u8>,
}

impl fmt::Debug for ApnsKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ApnsKey").field("id", &self.id).finish_non_exhaustive()
    }
}

impl Credentials {
    /// Returns whether these make nodes log in with a token from one of their files.
    pub fn uses_node_identity(&self) -> bool {
        matches!(self, Self::Fcm { service_account } if google::is_external(service_account))
    }

    /// Fills in the secrets that were left out. A new Web Push key would void every subscription.
    pub(crate) fn keep_secrets(
        &mut self,
        open: impl FnOnce() -> Result<Stored, Invalid>,
    ) -> Result<(), Invalid> {
        match self {
            Self::WebPush { private_key: kept @ None, .. } => {
                if let Stored::WebPush { key, .. } = open()? {
                    *kept = Some(key.into_bytes());
                }
            }
            Self::Apns { key, sandbox, .. } => {
                let given = [("private_key", Some(key)), ("sandbox_private_key", sandbox.as_mut())];
                let missing: Vec<_> = given
                    .into_iter()
                    .filter_map(|(field, key)| Some((field, key.filter(|it| it.file.is_empty())?)))
                    .collect();
                if !missing.is_empty()
                    && let Stored::Apns { key, key_id, sandbox, .. } = open()?
                {
                    let stored: Vec<_> = sandbox.into_iter().chain([StoredKey { key_id, key }]).collect();
                    for (field, key) in missing {
                        let same = stored.iter().find(|it| it.key_id == key.id);
                        let same = same.ok_or_else(|| {
                            Invalid::new(field, "the stored key has another id: provide the new key")
                        })?;
                        key.file = same.key.clone().into_bytes();
                    }
                }
            }
            Self::Webhook { secret: kept, .. } if kept.is_empty() => {
                if let Stored::Webhook { secret, .. } = open()? {
                    *kept = secret;
                }
            }
            Self::WebPush { .. } | Self::Fcm { .. } | Self::Webhook { .. } => {}
        }
        Ok(())
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Credentials(..)")
    }
}

/// A stored format, as JSON: the names must not change.
#[derive(PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Stored {
    WebPush {
        subject: String,
        key: String,
    },
    Fcm {
        project: String,
        email: String,
        key_id: Option<String>,
        key: String,
    },
    Apns {
        key_id: String,
        team_id: String,
        topic: String,
        key: String,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        sandbox: Option<StoredKey>,
    },
    Federated(ExternalAccount),
    Webhook {
        url: String,
        secret: Vec<u8>,
        channels: Vec<String>,
    },
}

#[derive(PartialEq, Serialize, Deserialize)]
pub(crate) struct StoredKey {
    pub(crate) key_id: String,
    pub(crate) key: String,
}

impl Stored {
    pub(crate) fn check(credentials: Credentials) -> Result<Self, Invalid> {
        match credentials {
            Credentials::WebPush { subject, private_key } => {
                check_subject(&subject)?;
                let key = private_key.map_or_else(EcKey::generate, |file| EcKey::read(&file));
                Ok(Self::WebPush { subject, key: key.map_err(invalid_key)?.private_base64() })
            }
            Credentials::Fcm { service_account } => {
                google::read(&service_account).map_err(|why| Invalid::new("service_account", why))
            }
            Credentials::Apns { key, sandbox, team_id, topic } => {
                let StoredKey { key_id, key } = check_apns_key(key, ["private_key", "key_id"])?;
                let sandbox = sandbox
                    .map(|key| check_apns_key(key, ["sandbox_private_key", "sandbox_key_id"]))
                    .transpose()?;
                check_apple_id("team_id", &team_id)?;
                if !is_name(&topic, ".-") {
                    return Err(Invalid::new("topic", "pass the app's bundle id, such as com.example.app"));
                }
                Ok(Self::Apns { key_id, team_id, topic, key, sandbox })
            }
            Credentials::Webhook { secret, .. } if secret.is_empty() => {
                let why = "a new webhook needs a secret: provide whsec_ followed by the output of `openssl rand -base64 32`";
                Err(Invalid::new("secret", why))
            }
            Credentials::Webhook { url, secret, channels } => {
                let channels = check_channels(&channels).map_err(|why| Invalid::new("channels", why))?;
                Ok(Self::Webhook { url, secret, channels })
            }
        }
    }

    pub(crate) fn service(&self) -> Service {
        match self {
            Self::WebPush { .. } => Service::WebPush,
            Self::Fcm { .. } | Self::Federated(_) => Service::Fcm,
            Self::Apns { .. } => Service::Apns,
            Self::Webhook { .. } => Service::Webhook,
        }
    }

    /// Returns what may be shown.
    pub(crate) fn details(&self) -> Result<Vec<(String, String)>, Invalid> {
        let detail = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        Ok(match self {
            Self::WebPush { subject, key } => {
                let key = EcKey::read(key.as_bytes()).map_err(invalid_key)?;
                vec![detail("subject", subject), detail("public_key", &key.public_base64())]
            }
            Self::Fcm { project, email, .. } => {
                vec![detail("project", project), detail("client_email", email)]
            }
            Self::Federated(ExternalAccount { project, email, file, .. }) => {
                vec![detail("project", project), detail("client_email", email), detail("token_file", file)]
            }
            Self::Apns { key_id, team_id, topic, sandbox, .. } => {
                let own = [detail("team_id", team_id), detail("key_id", key_id), detail("topic", topic)];
                own.into_iter()
                    .chain(sandbox.as_ref().map(|it| detail("sandbox_key_id", &it.key_id)))
                    .collect()
            }
            // The rest of the URL may be secret.
            Self::Webhook { url, channels, .. } => {
                let host = url.split(['/', '?', '#']).nth(2).unwrap_or_default();
                vec![detail("host", host), detail("channels", &channels.join(" "))]
            }
        })
    }
}

pub(crate) fn invalid_key(why: String) -> Invalid {
    Invalid::new("private_key", why)
}

/// Only Apple refuses a subject without a public domain, so the mistake would otherwise be noticed late.
fn check_subject(subject: &str) -> Result<(), Invalid> {
    let host = match subject.strip_prefix("mailto:").and_then(|address| address.split_once('@')) {
        Some((user, host)) => is_name(user, "._%+-'").then(|| host.to_ascii_lowercase()),
        None => Endpoint::parse(subject).ok().map(|url| url.host),
    };
    let why = match host.as_deref().filter(|host| is_host_name(host)).map(|host| host.rsplit_once('.')) {
        None => "pass a contact address, such as mailto:ops@example.com or https://example.com",
        Some(None | Some((_, "localhost" | "local" | "invalid"))) => {
            "Apple refuses a subject at localhost or another local name: use a public domain"
        }
        Some(_) => return Ok(()),
    };
    Err(Invalid::new("subject", why))
}

fn check_apns_key(
    ApnsKey { id, file }: ApnsKey,
    [key_field, id_field]: [&'static str; 2],
) -> Result<StoredKey, Invalid> {
    let key = EcKey::read(&file).map_err(|why| Invalid::new(key_field, why))?.private_base64();
    check_apple_id(id_field, &id)?;
    Ok(StoredKey { key_id: id, key })
}

fn check_apple_id(field: &'static str, id: &str) -> Result<(), Invalid> {
    let is_valid = id.len() == 10 && id.bytes().all(|c| c.is_ascii_uppercase() || c.is_ascii_digit());
    is_valid.then_some(()).ok_or_else(|| Invalid::new(field, "Apple's ids have 10 capital letters or digits"))
}

/// Returns the channels in the order of their names.
fn check_channels(given: &[String]) -> Result<Vec<String>, String> {
    if !(1..=CHANNELS_MAX).contains(&given.len()) {
        return Err(format!("give 1 to {CHANNELS_MAX} channels, such as huawei=6000"));
    }
    let mut rates = BTreeMap::new();
    for text in given {
        let (name, rate) = text.split_once('=').unwrap_or((text, ""));
        check_channel(name)?;
        let rate = rate.parse().ok().filter(|rate| (1..=RATE_MAX).contains(rate));
        let rate = rate.ok_or_else(|| {
            format!("give {name} a rate of 1 to {RATE_MAX} wakes a second, as in {name}=500")
        })?;
        if rates.insert(name, rate).is_some() {
            return Err(format!("{name} is given twice: remove one"));
        }
    }
    Ok(rates.iter().map(|(name, rate)| format!("{name}={rate}")).collect())
}

fn is_name(text: &str, punctuation: &str) -> bool {
    text.len() <= 255
        && text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || punctuation.contains(c))
}
