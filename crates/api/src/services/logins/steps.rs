//! Validates and adds login steps, and converts them to protobuf without their secrets.

use cluster_grpc::admin::{self, login::Method};
use cluster_proto::{
    Feature, Level,
    audience::check_tag_key,
    limits::{TAGS_MAX, TERMINAL_ID_LEN_MAX},
    link::ListenerKind,
    login::{
        AttributeClaims, CLIENT_ID, JwtKeys, LoginApp, LoginChange, LoginHook, LoginMethod, LoginStep,
        Secret, StepOptions, USER_NAME,
    },
};
use outbound::webhook::check_url;
use raft_store::CommandBody;
use tables::Refusal;
use tonic::Status;

use super::{options, secrets};
use crate::{
    auth::Caller,
    reason::Reason,
    services::{
        Services,
        validate::{self, invalid, too_much, wrong},
    },
    status,
};

/// As the default and the most. A CONNECT waits for five seconds in all.
const HOOK_TIMEOUT_MS: (u32, u32) = (3_000, 4_000);
const HOOK_CALLS: (u32, u32) = (64, 1_024);
const HOOK_CACHE_MS: (u32, u32) = (60_000, 24 * 3_600_000);
/// RFC 7518, section 3.2.
pub(super) const SECRET_LEN_MIN: usize = 32;
const ANY_AUDIENCE: &str = "*";

impl Services {
    pub(super) async fn add_step(
        &self,
        caller: &Caller,
        request: admin::AddLoginRequest,
    ) -> Result<(), Status> {
        let mut asked =
            request.login.ok_or_else(|| invalid(Reason::FieldMissing, "login", "login is missing"))?;
        if request.keep_secrets {
            let old = self.tables.logins().steps.into_iter().find(|old| old.name == asked.name);
            let old = old.ok_or_else(|| status::refusal(&Refusal::UnknownLogin(asked.name.clone())))?;
            secrets::keep(old.method, asked.method.as_mut())?;
        }
        let app_name = app_name(&asked)?;
        let app = match app_name {
            "" => LoginApp::Claim(asked.app_claim.clone()),
            name => LoginApp::Fixed(self.app(name).await?),
        };
        let (step, options) = read(&asked, app, self.tables.level())?;
        if !request.replace && self.tables.logins().steps.iter().any(|other| other.name == step.name) {
            let why = format!(
                "a login step {:?} already exists: choose another name, or replace it (--replace)",
                step.name
            );
            return Err(Reason::LoginExists.status(why));
        }
        let act = caller.act("login.add", app_name, audited(&step));
        let before = Some(request.before).filter(|before| !before.is_empty());
        let step = Box::new(step);
        let change = match options == StepOptions::default() {
            true => LoginChange::SetStep { step, before },
            false if !self.tables.has(Feature::LoginOptions) => {
                return Err(status::upgrade_unfinished(Feature::LoginOptions.level(), ""));
            }
            false => LoginChange::SetStepWithOptions { step, before, options: Box::new(options) },
        };
        self.commit_as(act, CommandBody::Login(change)).await
    }

    pub(super) fn steps(&self) -> admin::LoginsResponse {
        let ((logins, options), apps) = (self.tables.logins_with_options(), self.tables.apps());
        let show = |step: LoginStep| {
            let name = apps.iter().find(|(app, _)| step.app == LoginApp::Fixed(*app));
            let options = options.of(step.id).cloned().unwrap_or_default();
            to_proto(step, options, name.map(|(_, name)| name.clone()).unwrap_or_default())
        };
        let revoked = logins.revoked.into_iter().map(|list| admin::RevokedCertificates {
            issuer: list.issuer,
            issued_at_ms: list.issued_s.saturating_mul(1_000),
            count: list.marks.len() as u64,
        });
        admin::LoginsResponse {
            logins: logins.steps.into_iter().map(show).collect(),
            revoked: revoked.collect(),
        }
    }
}

/// Returns the name of a step's app, which is empty if a claim names the app.
pub(super) fn app_name(asked: &admin::Login) -> Result<&str, Status> {
    match (asked.app.as_str(), asked.app_claim.as_str()) {
        (name, "") => Ok(validate::app_name(name)),
        ("", _) => Ok(""),
        _ => Err(wrong(
            Reason::FieldsConflict,
            "login.app_claim",
            "give either login.app_claim or login.app, not both",
        )),
    }
}

/// Validates a step. `level` is the cluster's.
pub(super) fn read(
    asked: &admin::Login,
    app: LoginApp,
    level: Level,
) -> Result<(LoginStep, StepOptions), Status> {
    let step = step(asked, app)?;
    let options = options::read(asked, &step, level)?;
    check_claims(&step, &options)?;
    check_listeners(&step)?;
    login::check(&step, &options).map_err(|why| wrong(Reason::FieldInvalid, "login", why))?;
    Ok((step, options))
}

/// The name of a step, and the host that it calls. The rest of a URL may hold a secret.
pub(super) fn audited(step: &LoginStep) -> String {
    let host = match &step.method {
        LoginMethod::Hook(LoginHook { url, .. }) | LoginMethod::Jwt { keys: JwtKeys::Url(url), .. } => {
            check_url(url, true).ok().and_then(|url| url.into_parts().authority)
        }
        _ => None,
    };
    host.map_or_else(|| step.name.clone(), |host| format!("{}, which calls {host}", step.name))
}

pub(super) fn listener(field: &str, name: &str) -> Result<ListenerKind, Status> {
    let all = [ListenerKind::Tcp, ListenerKind::Tls, ListenerKind::Ws, ListenerKind::Wss];
    let unknown = || {
        wrong(Reason::FieldInvalid, field, format!("there is no listener {name:?}: use tcp, tls, ws or wss"))
    };
    all.into_iter().find(|kind| kind.name() == name).ok_or_else(unknown)
}

fn step(asked: &admin::Login, app: LoginApp) -> Result<LoginStep, Status> {
    validate::name("login.name", "the name of a step", &asked.name)?;
    if asked.client_id_prefix.len() > TERMINAL_ID_LEN_MAX {
        return Err(too_much(
            "login.client_id_prefix",
            asked.client_id_prefix.len(),
            TERMINAL_ID_LEN_MAX,
            "bytes",
        ));
    }
    let (method, terminal) = match &asked.method {
        Some(Method::Passwd(passwd)) => {
            (LoginMethod::Passwd { by_client_id: passwd.by_client_id }, CLIENT_ID)
        }
        Some(Method::Jwt(asked)) => (jwt(asked)?, "sub"),
        Some(Method::Hook(asked)) => (LoginMethod::Hook(hook(asked)?), CLIENT_ID),
        Some(Method::Certificate(_)) => (LoginMethod::Certificate, "cn"),
        None => {
            return Err(wrong(
                Reason::FieldMissing,
                "login",
                "give one of passwd, jwt, hook and certificate",
            ));
        }
    };
    Ok(LoginStep {
        id: 0,
        name: asked.name.clone(),
        app,
        listeners: asked
            .listeners
            .iter()
            .map(|name| listener("login.listeners", name))
            .collect::<Result<_, _>>()?,
        client_id_prefix: asked.client_id_prefix.clone(),
        method,
        trust: asked.trust.clone(),
        terminal: if asked.terminal.is_empty() { terminal } else { &asked.terminal }.to_owned(),
        register: attributes(asked)?,
    })
}

fn check_listeners(step: &LoginStep) -> Result<(), Status> {
    let is_clear = |kind: &ListenerKind| matches!(kind, ListenerKind::Tcp | ListenerKind::Ws);
    let has_no_tls = !step.listeners.is_empty() && step.listeners.iter().all(is_clear);
    if matches!(step.method, LoginMethod::Certificate) && has_no_tls {
        let why = "terminals present certificates only at tls and wss: name one of these listeners";
        return Err(wrong(Reason::FieldsConflict, "login.listeners", why));
    }
    Ok(())
}

fn attributes(asked: &admin::Login) -> Result<Option<AttributeClaims>, Status> {
    let mut tags: Vec<_> = asked.tags.clone().into_iter().collect();
    tags.sort();
    if tags.len() > TAGS_MAX {
        return Err(too_much("login.tags", tags.len(), TAGS_MAX, "tags"));
    }
    for (key, _) in &tags {
        check_tag_key(key)
            .map_err(|error| wrong(Reason::LabelInvalid, "login.tags", format!("{key:?}: {error}")))?;
    }
    let attributes =
        AttributeClaims { alias: Some(asked.alias.clone()).filter(|alias| !alias.is_empty()), tags };
    if !asked.register && attributes != AttributeClaims::default() {
        return Err(wrong(
            Reason::FieldMissing,
            "login.register",
            "only registered terminals have alias and tags: set register",
        ));
    }
    Ok(asked.register.then_some(attributes))
}

/// A claim that the method never has would refuse everybody, or set no attributes, without any error.
fn check_claims(step: &LoginStep, options: &StepOptions) -> Result<(), Status> {
    let own: Option<&[&str]> = match step.method {
        LoginMethod::Passwd { .. } => Some(&[]),
        LoginMethod::Certificate => Some(&login::certificate::CLAIMS),
        LoginMethod::Jwt { .. } | LoginMethod::Hook(_) => None,
    };
    let mut named = vec![("login.terminal", &step.terminal)];
    if let LoginApp::Claim(claim) = &step.app {
        named.push(("login.app_claim", claim));
    }
    for AttributeClaims { alias, tags } in step.register.iter() {
        named.extend(alias.iter().map(|claim| ("login.alias", claim)));
        named.extend(tags.iter().map(|(_, claim)| ("login.tags", claim)));
    }
    named.extend(options.required.iter().map(|(claim, _)| ("login.require", claim)));
    named.extend(options.user_claim.iter().map(|claim| ("login.user_claim", claim)));
    let known = [&[CLIENT_ID, USER_NAME], own.unwrap_or_default()].concat();
    let is_unknown = |claim: &str| {
        claim.is_empty() || ((own.is_some() || claim.starts_with("mqtt:")) && !known.contains(&claim))
    };
    match named.into_iter().find(|(_, claim)| is_unknown(claim)) {
        Some((field, claim)) => Err(wrong(
            Reason::FieldInvalid,
            field,
            format!("there is no claim {claim:?}; there are {}", known.join(", ")),
        )),
        None => Ok(()),
    }
}

fn jwt(asked: &admin::JwtLogin) -> Result<LoginMethod, Status> {
    let keys = match (asked.jwks_url.as_str(), asked.public_keys.as_str(), &asked.secret[..]) {
        ("", "", []) => {
            return Err(wrong(Reason::FieldMissing, "login.jwt", "give jwks_url, public_keys or secret"));
        }
        (_, "", []) if asked.audiences.is_empty() => {
            let why = "an issuer also signs tokens for other services: name the aud of your tokens (--audience), or * \
                 to accept any";
            return Err(wrong(Reason::FieldMissing, "login.jwt.audiences", why));
        }
        (text, "", []) => JwtKeys::Url(url("login.jwt.jwks_url", text, asked.allow_http)?),
        ("", keys, []) => JwtKeys::Public(keys.to_owned()),
        ("", "", secret) if secret.starts_with(b"-----BEGIN") => {
            return Err(wrong(
                Reason::FieldInvalid,
                "login.jwt.secret",
                "the secret is in PEM format: give it as a public key instead",
            ));
        }
        ("", "", secret) if secret.len() < SECRET_LEN_MIN && !asked.allow_short_secret => {
            let why = format!(
                "a secret under {SECRET_LEN_MIN} bytes can be guessed from one token: use a longer one, or \
                 allow it (--allow-short-secret)"
            );
            return Err(wrong(Reason::FieldInvalid, "login.jwt.secret", why));
        }
        ("", "", secret) => JwtKeys::Shared(Secret(secret.to_vec())),
        _ => {
            return Err(wrong(
                Reason::FieldsConflict,
                "login.jwt",
                "give one of jwks_url, public_keys and secret",
            ));
        }
    };
    let is_any = asked.audiences.iter().any(|audience| audience == ANY_AUDIENCE);
    if is_any && asked.audiences.iter().any(|audience| audience != ANY_AUDIENCE) {
        let why =
            "* accepts tokens for any audience, and the other entries only some: leave out * or the others";
        return Err(wrong(Reason::FieldsConflict, "login.jwt.audiences", why));
    }
    let audiences = if is_any { Vec::new() } else { asked.audiences.clone() };
    Ok(LoginMethod::Jwt { keys, issuer: asked.issuer.clone(), audiences })
}

fn hook(asked: &admin::HookLogin) -> Result<LoginHook, Status> {
    let number = |field: &str, asked: Option<u32>, (default, max): (u32, u32)| match asked.unwrap_or(default)
    {
        asked if asked > max => {
            Err(too_much(&format!("login.hook.{field}"), asked as usize, max as usize, ""))
        }
        asked => Ok(asked),
    };
    let given = |value| Some(value).filter(|value| *value != 0);
    let mut headers: Vec<_> =
        asked.headers.iter().map(|(name, value)| (name.clone(), Secret(value.clone().into()))).collect();
    headers.sort_by(|one, other| one.0.cmp(&other.0));
    Ok(LoginHook {
        url: url("login.hook.url", &asked.url, asked.allow_http)?,
        headers,
        timeout_ms: number("timeout_ms", given(asked.timeout_ms), HOOK_TIMEOUT_MS)?,
        calls_max: number("calls_max", given(asked.calls_max), HOOK_CALLS)?,
        cache_ms: number("cache_ms", asked.cache_ms, HOOK_CACHE_MS)?,
    })
}

fn url(field: &str, text: &str, allow_http: bool) -> Result<String, Status> {
    let why = match (check_url(text, true), check_url(text, allow_http)) {
        (_, Ok(_)) => return Ok(text.to_owned()),
        (Ok(_), _) => {
            "http is allowed only for this machine: use https, or allow it (--allow-http)".to_owned()
        }
        (Err(why), _) => why,
    };
    Err(wrong(Reason::FieldInvalid, field, why))
}

pub(super) fn to_proto(step: LoginStep, options: StepOptions, app: String) -> admin::Login {
    let options = options::to_proto(options, &step.method);
    let is_clear = |url: &str| check_url(url, false).is_err();
    let method = match step.method {
        LoginMethod::Passwd { by_client_id } => Method::Passwd(admin::PasswdLogin { by_client_id }),
        LoginMethod::Jwt { keys, issuer, audiences } => {
            let audiences = if audiences.is_empty() { vec![ANY_AUDIENCE.to_owned()] } else { audiences };
            let jwt = admin::JwtLogin { issuer, audiences, ..Default::default() };
            Method::Jwt(match keys {
                JwtKeys::Url(jwks_url) => {
                    admin::JwtLogin { allow_http: is_clear(&jwks_url), jwks_url, ..jwt }
                }
                JwtKeys::Public(public_keys) => admin::JwtLogin { public_keys, ..jwt },
                JwtKeys::Shared(_) => jwt,
            })
        }
        LoginMethod::Hook(LoginHook { url, headers, timeout_ms, calls_max, cache_ms }) => {
            Method::Hook(admin::HookLogin {
                allow_http: is_clear(&url),
                url,
                headers: headers.into_iter().map(|(name, _)| (name, String::new())).collect(),
                timeout_ms,
                calls_max,
                cache_ms: Some(cache_ms),
            })
        }
        LoginMethod::Certificate => Method::Certificate(admin::CertificateLogin {}),
    };
    let register = step.register.is_some();
    let attributes = step.register.unwrap_or_default();
    admin::Login {
        name: step.name,
        app,
        app_claim: if let LoginApp::Claim(claim) = step.app { claim } else { String::new() },
        listeners: step.listeners.iter().map(|kind| kind.name().to_owned()).collect(),
        client_id_prefix: step.client_id_prefix,
        method: Some(method),
        trust: step.trust,
        terminal: step.terminal,
        register,
        alias: attributes.alias.unwrap_or_default(),
        tags: attributes.tags.into_iter().collect(),
        ..options
    }
}
