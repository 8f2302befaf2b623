//! Reads Google's credential files. Their URLs are ignored, because an app's administrator could otherwise make the node
//! call any server.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{Stored, is_name};
use crate::keys::{self, RsaKey};

/// The configuration of workload identity federation. A stored format, as JSON: the names must not change.
#[derive(PartialEq, Serialize, Deserialize)]
pub(crate) struct ExternalAccount {
    pub(crate) project: String,
    /// The service account that is impersonated.
    pub(crate) email: String,
    /// The provider of the identity pool.
    pub(crate) audience: String,
    /// Where each control node finds its own token.
    pub(crate) file: String,
}

pub(super) fn is_external(file: &[u8]) -> bool {
    keys::json(file).is_ok_and(|json| json["type"] == "external_account")
}

pub(super) fn read(file: &[u8]) -> Result<Stored, String> {
    const HINT: &str = "download a key in the Firebase console, under Project settings > Service accounts";
    let json = keys::json(file).map_err(|why| format!("{why}; {HINT}"))?;
    if json.get("project_info").is_some() {
        return Err(format!("this is the app's google-services.json, not a service account: {HINT}"));
    }
    if json["type"] == "external_account" {
        return read_external(&json).map(Stored::Federated);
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

fn read_external(json: &Value) -> Result<ExternalAccount, String> {
    const HINT: &str = "run `gcloud iam workload-identity-pools create-cred-config` with --service-account and \
                        --credential-source-file";
    let source = &json["credential_source"];
    let is_text = matches!(source["format"]["type"].as_str(), None | Some("text"));
    let file = source["file"]
        .as_str()
        .filter(|path| is_text && path.starts_with('/') && !path.contains(char::is_control));
    let file = file
        .ok_or_else(|| format!("credential_source must be the absolute path of a file with a JWT: {HINT}"))?;
    let audience = json["audience"].as_str().filter(|name| name.starts_with("//iam.googleapis.com/"));
    let audience = audience.ok_or_else(|| format!("audience is missing or malformed: {HINT}"))?;
    let url = json["service_account_impersonation_url"].as_str().unwrap_or_default();
    let email = url.rsplit('/').next().and_then(|last| last.strip_suffix(":generateAccessToken"));
    let email = email
        .filter(|email| is_name(email, "@-._"))
        .ok_or_else(|| format!("no service account is named: {HINT}"))?;
    let own_project = || email.split_once('@')?.1.strip_suffix(".iam.gserviceaccount.com");
    let project = json["project_id"].as_str().or_else(own_project).filter(|name| is_name(name, "-.:"));
    let project =
        project.ok_or("the service account names no project: add the Firebase project as project_id")?;
    let [project, email, audience, file] = [project, email, audience, file].map(str::to_owned);
    Ok(ExternalAccount { project, email, audience, file })
}
