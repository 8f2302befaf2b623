//! `carillon login add`: builds the request that adds a login step, which is one method of authenticating devices.

use std::{collections::HashMap, path::PathBuf, time::Duration};

use base64::{Engine as _, engine::general_purpose::STANDARD_NO_PAD};
use clap::{ArgGroup, Args, Subcommand};
use cluster_grpc::admin::{self, login::Method};

use super::read_line;
use crate::{
    cli::{Failure, input::files},
    config::parse_duration,
};

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum AddCommand {
    /// Authenticate with the passwords of the app's users; see `carillon login passwd`
    #[command(visible_alias = "password")]
    Passwd {
        /// Look users up by client id instead of by user name
        #[arg(long)]
        by_client_id: bool,
        #[command(flatten)]
        step: StepArgs,
    },
    /// Authenticate with a JWT from another issuer, sent as the password
    Jwt {
        #[command(flatten)]
        jwt: JwtArgs,
        #[command(flatten)]
        step: StepArgs,
    },
    /// Authenticate by calling your HTTP server, like EMQX's HTTP authentication
    Hook {
        #[command(flatten)]
        hook: HookArgs,
        #[command(flatten)]
        step: StepArgs,
    },
    /// Authenticate with the TLS client certificate; its claims are cn, o, ou, subject, dns, uri and email
    Certificate {
        #[command(flatten)]
        step: StepArgs,
    },
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("keys").required(true))]
pub(in crate::cli) struct JwtArgs {
    /// The URL of the issuer's JWK set
    #[arg(long, value_name = "URL", group = "keys")]
    jwks: Option<String>,
    /// A file with the issuer's public keys or certificates, as PEM or as a JWK set
    #[arg(long, value_name = "FILE", group = "keys")]
    public_key: Option<PathBuf>,
    /// A file with the issuer's shared secret (HS256), on one line
    #[arg(long, value_name = "FILE", group = "keys")]
    secret_file: Option<PathBuf>,
    /// Decode the secret from base64
    #[arg(long, requires = "secret_file")]
    base64: bool,
    /// Accept a secret that is shorter than 32 bytes
    #[arg(long, requires = "secret_file")]
    allow_short_secret: bool,
    /// The required value of the claim iss
    #[arg(long, value_name = "ISS")]
    issuer: Option<String>,
    /// An accepted value of the claim aud, or * for any; may be repeated. Required with --jwks
    #[arg(long, value_name = "AUD")]
    audience: Vec<String>,
    /// Allow a --jwks URL without TLS even if it is on another machine
    #[arg(long)]
    allow_http: bool,
}

#[derive(Debug, Args)]
pub(in crate::cli) struct HookArgs {
    /// The URL to which each login is posted
    url: String,
    /// A header for every request: "NAME: VALUE", or @FILE with such a line; may be repeated
    #[arg(long, value_name = "HEADER")]
    header: Vec<String>,
    /// The timeout of a request, at most 4s
    #[arg(long, value_name = "DURATION", default_value = "3s", value_parser = parse_duration)]
    within: Duration,
    /// Maximum number of concurrent requests per edge
    #[arg(long, value_name = "N", default_value_t = 64, value_parser = clap::value_parser!(u32).range(1..))]
    calls: u32,
    /// How long an edge caches a successful login; 0s disables the cache
    #[arg(long, value_name = "DURATION", default_value = "1m", value_parser = parse_duration)]
    cache: Duration,
    /// Allow a URL without TLS even if it is on another machine
    #[arg(long)]
    allow_http: bool,
}

#[derive(Debug, Args)]
#[command(next_help_heading = "Options of every step (mqtt:client-id and mqtt:user count as claims)")]
pub(in crate::cli) struct StepArgs {
    /// The name of the step [default: the name of its method]
    #[arg(long)]
    name: Option<String>,
    /// Insert the step before this one [default: append it]
    #[arg(long, value_name = "NAME")]
    before: Option<String>,
    /// Replace the step of this name, with all its options; terminals that it admitted stay connected
    #[arg(long)]
    replace: bool,
    /// Apply the step only on this listener; may be repeated
    #[arg(long, value_name = "KIND", value_parser = ["tcp", "tls", "ws", "wss"])]
    listener: Vec<String>,
    /// Apply the step only to client ids with this prefix
    #[arg(long, value_name = "TEXT")]
    client_id_prefix: Option<String>,
    /// Apply the step only to user names with this prefix
    #[arg(long, value_name = "TEXT")]
    user_prefix: Option<String>,
    /// Deny the login unless the claim has this value, or contains it if the claim is a list; may be repeated
    ///
    /// In the value, {mqtt:client-id} and {mqtt:user}, or EMQX's ${clientid} and ${username}, stand for the fields of
    /// CONNECT.
    #[arg(long, value_name = "CLAIM=VALUE")]
    require: Vec<String>,
    /// The claim that {user} stands for in ACL rules; '' for none [default: cn of a certificate]
    #[arg(long, value_name = "CLAIM")]
    user_claim: Option<String>,
    /// Let the step's users log in as terminals of its other users (step), or as any terminal (app)
    #[arg(long, value_name = "SCOPE", value_parser = ["step", "app"])]
    share_ids: Option<String>,
    /// CAs to trust (PEM)
    ///
    /// For a hook or a JWK set, they are trusted in addition to the system's CAs. A certificate step accepts only
    /// certificates that they issued.
    #[arg(long, value_name = "FILE")]
    trust: Option<PathBuf>,
    /// The claim that holds the terminal id [default: sub of a JWT, cn of a certificate, otherwise mqtt:client-id]
    #[arg(long, value_name = "CLAIM")]
    terminal: Option<String>,
    /// The claim that holds the name of the app, instead of --app
    #[arg(long, value_name = "CLAIM")]
    app_claim: Option<String>,
    /// Register the terminal at its first login, so that pushes can address it
    ///
    /// A terminal whose id the edge had to generate is not registered.
    #[arg(long)]
    register: bool,
    /// The claim that becomes the terminal's alias at registration; a missing claim sets nothing
    #[arg(long, value_name = "CLAIM", requires = "register")]
    alias: Option<String>,
    /// A claim that becomes a tag at registration, as CLAIM or KEY=CLAIM; may be repeated
    ///
    /// A missing claim sets nothing, and a list gives the tag several values.
    #[arg(long, value_name = "CLAIM", requires = "register")]
    tag: Vec<String>,
    /// Update the alias and tags at every login, not only at registration
    ///
    /// A change of alias is a logout: pushes to the old alias are dropped.
    #[arg(long, requires = "register")]
    relabel: bool,
}

impl AddCommand {
    pub(super) fn request(self, app: &str) -> Result<admin::AddLoginRequest, Failure> {
        let (kind, method, step) = match self {
            Self::Passwd { by_client_id, step } => {
                ("passwd", Method::Passwd(admin::PasswdLogin { by_client_id }), step)
            }
            Self::Jwt { jwt, step } => ("jwt", Method::Jwt(jwt.read()?), step),
            Self::Hook { hook, step } => ("hook", Method::Hook(hook.read()?), step),
            Self::Certificate { step } => {
                ("certificate", Method::Certificate(admin::CertificateLogin {}), step)
            }
        };
        let mut tags = HashMap::new();
        for tag in &step.tag {
            let (key, claim) = tag.split_once('=').unwrap_or((tag, tag));
            if tags.insert(key.to_owned(), claim.to_owned()).is_some() {
                return Err(Failure::Usage(format!("--tag {key} is given twice")));
            }
        }
        let login = admin::Login {
            name: step.name.unwrap_or_else(|| kind.to_owned()),
            app: if step.app_claim.is_some() && app == "default" { "" } else { app }.to_owned(),
            app_claim: step.app_claim.unwrap_or_default(),
            listeners: step.listener,
            client_id_prefix: step.client_id_prefix.unwrap_or_default(),
            method: Some(method),
            trust: step.trust.as_deref().map(files::read_pem).transpose()?.unwrap_or_default(),
            terminal: step.terminal.unwrap_or_default(),
            register: step.register,
            alias: step.alias.unwrap_or_default(),
            tags,
            require: required_claims(&step.require)?,
            user_claim: step.user_claim,
            user_prefix: step.user_prefix.unwrap_or_default(),
            share_ids: step.share_ids.unwrap_or_default(),
            relabel: step.relabel,
        };
        Ok(admin::AddLoginRequest {
            login: Some(login),
            before: step.before.unwrap_or_default(),
            replace: step.replace,
            keep_secrets: false,
        })
    }
}

fn required_claims(given: &[String]) -> Result<HashMap<String, String>, Failure> {
    let mut required = HashMap::new();
    for text in given {
        let Some((claim, value)) = text.split_once('=') else {
            return Err(Failure::Usage(format!("--require {text} has no value: give CLAIM=VALUE")));
        };
        if required.insert(claim.to_owned(), value.to_owned()).is_some() {
            return Err(Failure::Usage(format!("--require {claim} is given twice")));
        }
    }
    Ok(required)
}

impl JwtArgs {
    fn read(self) -> Result<admin::JwtLogin, Failure> {
        let mut secret =
            self.secret_file.as_deref().map(read_line).transpose()?.unwrap_or_default().into_bytes();
        if self.base64 {
            secret = decode_secret(&secret)?;
        }
        Ok(admin::JwtLogin {
            jwks_url: self.jwks.unwrap_or_default(),
            public_keys: self.public_key.as_deref().map(files::read_pem).transpose()?.unwrap_or_default(),
            secret,
            issuer: self.issuer.unwrap_or_default(),
            audiences: self.audience,
            allow_short_secret: self.allow_short_secret,
            allow_http: self.allow_http,
        })
    }
}

/// Decodes a shared secret from either alphabet of base64, with or without padding.
pub(in crate::cli) fn decode_secret(encoded: &[u8]) -> Result<Vec<u8>, Failure> {
    let text =
        String::from_utf8_lossy(encoded).trim().trim_end_matches('=').replace('-', "+").replace('_', "/");
    STANDARD_NO_PAD.decode(text).map_err(|_| Failure::Refused("the secret is not base64".to_owned()))
}

impl HookArgs {
    fn read(self) -> Result<admin::HookLogin, Failure> {
        let mut headers = HashMap::new();
        for header in self.header {
            let line = header
                .strip_prefix('@')
                .map_or_else(|| Ok(header.clone()), |path| read_line(path.as_ref()))?;
            let (name, value) = line
                .split_once(':')
                .ok_or(Failure::Usage("--header, or the line in its file, must be NAME: VALUE".to_owned()))?;
            if headers.insert(name.trim().to_lowercase(), value.trim().to_owned()).is_some() {
                return Err(Failure::Usage(format!("--header {name} is given twice")));
            }
        }
        if self.url.contains("${") {
            return Err(Failure::Usage(
                "placeholders are not supported in the URL: the hook receives all fields in the request body"
                    .to_owned(),
            ));
        }
        let ms = |time: Duration| u32::try_from(time.as_millis()).unwrap_or(u32::MAX);
        Ok(admin::HookLogin {
            url: self.url,
            headers,
            timeout_ms: ms(self.within).max(1),
            calls_max: self.calls,
            cache_ms: Some(ms(self.cache)),
            allow_http: self.allow_http,
        })
    }
}
