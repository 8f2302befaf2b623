//! Checks the credentials of a service, and defines how they are stored.

use std::fmt;

use cluster_proto::wake::Service;
use serde::{Deserialize, Serialize};

use crate::{
    Invalid,
    endpoint::{Endpoint, is_host_name},
    keys::{self, EcKey, RsaKey},
};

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
        /// The JSON key of a service account.
        service_account: Vec<u8>,
    },
    /// The Apple Push Notification service.
    Apns {
        /// The `.p8` file.
        private_key: Vec<u8>,
        /// The id of that key.
        key_id: String,
        /// The id of the developer team.
        team_id: String,
        /// The app's bundle id.
        topic: String,
    },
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
    WebPush { subject: String, key: String },
    Fcm { project: String, email: String, key_id: Option<String>, key: String },
    Apns { key_id: String, team_id: String, topic: String, key: String },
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
                read_service_account(&service_account).map_err(|why| Invalid::new("service_account", why))
            }
            Credentials::Apns { private_key, key_id, team_id, topic } => {
                let key = EcKey::read(&private_key).map_err(invalid_key)?.private_base64();
                for (field, id) in [("key_id", &key_id), ("team_id", &team_id)] {
                    if id.len() != 10 || !id.bytes().all(|c| c.is_ascii_uppercase() || c.is_ascii_digit()) {
                        return Err(Invalid::new(field, "Apple's ids have 10 capital letters or digits"));
                    }
                }
                if !is_name(&topic, ".-") {
                    return Err(Invalid::new("topic", "pass the app's bundle id, such as com.example.app"));
                }
                Ok(Self::Apns { key_id, team_id, topic, key })
            }
        }
    }

    pub(crate) fn service(&self) -> Service {
        match self {
            Self::WebPush { .. } => Service::WebPush,
            Self::Fcm { .. } => Service::Fcm,
            Self::Apns { .. } => Service::Apns,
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
            Self::Apns { key_id, team_id, topic, .. } => {
                vec![detail("team_id", team_id), detail("key_id", key_id), detail("topic", topic)]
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

/// Ignores `token_uri`, with which an app's admin could make the node call any URL.
fn read_service_account(file: &[u8]) -> Result<Stored, String> {
    const HINT: &str = "download a key in the Firebase console, under Project settings > Service accounts";
    let json = keys::json(file).map_err(|why| format!("{why}; {HINT}"))?;
    if json.get("project_info").is_some() {
        return Err(format!("this is the app's google-services.json, not a service account: {HINT}"));
    }
    if json["type"] != "service_account" {
        return Err(format!("this is not the key of a service account: {HINT}"));
    }
    let name = |member: &str, punctuation| {
        let name = json[member].as_str().filter(|name| is_name(name, punctuation));
        name.map(str::to_owned).ok_or_else(|| format!("{member} is missing or malformed: {HINT}"))
    };
    let key = json["private_key"].as_str().ok_or_else(|| format!("private_key is missing: {HINT}"))?;
    RsaKey::read(key)?;
    Ok(Stored::Fcm {
        project: name("project_id", "-.:")?,
        email: name("client_email", "@-._")?,
        key_id: name("private_key_id", "-").ok(),
        key: key.to_owned(),
    })
}

fn is_name(text: &str, punctuation: &str) -> bool {
    text.len() <= 255
        && text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || punctuation.contains(c))
}
