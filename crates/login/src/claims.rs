//! Derives a terminal's app, id, owner and attributes from the claims that a login step has verified.

use std::collections::HashMap;

use cluster_proto::{
    AppId, TerminalId,
    audience::{check_alias, check_tag_value},
    command::NewTerminal,
    limits::TAGS_MAX,
    login::{
        AttributeClaims, CLIENT_ID, JwtKeys, LoginApp, LoginMethod, LoginStep, StepOptions, TopicRule,
        USER_NAME, USER_NAME_LEN_MAX,
    },
    owner::{Claimant, PASSWD_REALM, Subject},
};
use fabric_core::mqtt::LoggedIn;
use serde_json::Value;

use crate::{Attempt, Identity, required};

/// What a step knows of whom it lets in.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Proof {
    /// An object, or nothing.
    pub(crate) claims: Value,
    /// It has checked the user name.
    pub(crate) has_user: bool,
    pub(crate) serial: Option<u64>,
    pub(crate) is_superuser: bool,
    pub(crate) rules: Vec<TopicRule>,
    pub(crate) issued_at: Option<u64>,
    pub(crate) expires_at: Option<u64>,
}

/// Of the name that is stored as a terminal's owner.
const OWNER_LEN_MAX: usize = 16 * USER_NAME_LEN_MAX;

struct Claims<'a>(&'a Value, &'a Attempt);

pub(crate) fn identity(
    (step, options): (&LoginStep, &StepOptions),
    attempt: &Attempt,
    apps: &HashMap<String, AppId>,
    proof: Proof,
) -> Result<Identity, String> {
    let claims = Claims(&proof.claims, attempt);
    claims.check(&options.required)?;
    let app = match &step.app {
        LoginApp::Fixed(app) => *app,
        LoginApp::Claim(claim) => {
            let name = claims.needed(claim)?;
            *apps
                .get(&name)
                .ok_or_else(|| format!("the claim {claim} is {name:?}, and there is no such app"))?
        }
    };
    let id = TerminalId::new(claims.needed(&step.terminal)?)
        .map_err(|error| format!("the claim {} is not a valid terminal id: {error}", step.terminal))?;
    let mut terminal = match &step.register {
        Some(attributes) => claims.with_attributes(id, attributes)?,
        None => NewTerminal { id, tags: None, alias: None },
    };
    let relabels = step.register.as_ref().filter(|_| options.relabels).map(|from| {
        // A login without the claim removes the alias.
        terminal.alias = from.alias.as_ref().map(|_| terminal.alias.take().unwrap_or_default());
        from.tags.iter().map(|(key, _)| key.clone()).collect()
    });
    let has_user = proof.has_user || is_required_of_a_claim(options, USER_NAME);
    let user = match &options.user_claim {
        Some(claim) => claims.text(claim)?,
        None => attempt.user.clone().filter(|_| has_user),
    };
    let claimant = claims.claimant((step, options), has_user, user.as_deref())?;
    let subject = claims.subject((step, options), &claimant, user.as_deref(), &terminal.id);
    let Proof { serial, is_superuser, rules, issued_at, expires_at, .. } = proof;
    let user = user.map(Into::into);
    let connect_identity = (attempt.client_id.as_str().into(), attempt.user.as_deref().map(Into::into));
    // An id that the edge made up never comes again.
    let register =
        step.register.is_some() && !(attempt.is_id_assigned && terminal.id.as_str() == attempt.client_id);
    let is_by_client_id = step.method == LoginMethod::Passwd { by_client_id: true };
    let login = LoggedIn {
        step: step.id,
        user,
        connect_identity,
        serial,
        is_by_client_id,
        is_superuser,
        rules: rules.into(),
    };
    let is_token = matches!(step.method, LoginMethod::Jwt { .. });
    Ok(Identity {
        app,
        terminal,
        register,
        relabels,
        claimant,
        subject,
        is_token,
        issued_at,
        expires_at,
        login,
    })
}

/// The app and the terminal that a proof names, whether or not it admits them.
pub(crate) fn named(
    step: &LoginStep,
    attempt: &Attempt,
    apps: &HashMap<String, AppId>,
    proof: &Proof,
) -> (Option<AppId>, Option<TerminalId>) {
    let claims = Claims(&proof.claims, attempt);
    let app = match &step.app {
        LoginApp::Fixed(app) => Some(*app),
        LoginApp::Claim(claim) => claims.needed(claim).ok().and_then(|name| apps.get(&name).copied()),
    };
    (app, claims.needed(&step.terminal).ok().and_then(|id| TerminalId::new(id).ok()))
}

/// The terminal id that a step would give, if that follows from CONNECT alone.
pub(crate) fn unproven_id(
    (step, options): (&LoginStep, &StepOptions),
    attempt: &Attempt,
) -> Option<TerminalId> {
    let id = Claims(&Value::Null, attempt).needed(&step.terminal).ok().or_else(|| {
        let (_, value) = options.required.iter().find(|(claim, _)| *claim == step.terminal)?;
        required::expand(value, attempt).ok()
    });
    TerminalId::new(id?).ok()
}

/// Whether a claim that the step verifies must equal this field of CONNECT.
fn is_required_of_a_claim(options: &StepOptions, field: &str) -> bool {
    let is_verified = |claim: &str| ![CLIENT_ID, USER_NAME].contains(&claim);
    options
        .required
        .iter()
        .any(|(claim, value)| is_verified(claim) && required::is_placeholder_of(value, field))
}

/// Steps of one realm have the same users. A step's id would not do: it changes when the step is added again.
fn realm(step: &LoginStep) -> &str {
    match &step.method {
        LoginMethod::Passwd { .. } => PASSWD_REALM,
        LoginMethod::Jwt { issuer, .. } if !issuer.is_empty() => issuer,
        // A secret is changed by adding a second step. No step's name has a space.
        LoginMethod::Jwt { keys: JwtKeys::Shared(_), .. } => "tokens with a secret",
        _ => &step.name,
    }
}

/// A time in seconds since the epoch, if the object has one of this name.
pub(crate) fn time(object: &Value, name: &str) -> Result<Option<u64>, String> {
    match &object[name] {
        Value::Null => Ok(None),
        value => value
            .as_f64()
            .or_else(|| value.as_str()?.parse::<u64>().ok().map(|s| s as f64))
            .map(|s| Some(s as u64))
            .ok_or_else(|| format!("{name} must be a number of seconds since the epoch")),
    }
}

/// EMQX replaces the client id by this field. Ignoring it would give the device the session of an id of its own choice.
pub(crate) fn refuse_override(object: &Value) -> Result<(), String> {
    match &object["clientid_override"] {
        value if value.is_null() || value == "" => Ok(()),
        _ => Err(
            "clientid_override is not supported: give the id in another claim, and name that claim with --terminal"
                .to_owned(),
        ),
    }
}

fn text(name: &str, value: Option<&Value>) -> Result<Option<String>, String> {
    match value {
        None | Some(Value::Null) => Ok(None),
        Some(Value::String(text)) => Ok(Some(text.clone())),
        Some(value @ (Value::Number(_) | Value::Bool(_))) => Ok(Some(value.to_string())),
        Some(_) => Err(format!("the claim {name} is a list or an object, not one value")),
    }
}

impl Claims<'_> {
    /// Names may have dots in them; where none has, a dot goes into an object.
    fn value(&self, name: &str) -> Option<&Value> {
        self.0.get(name).or_else(|| name.split('.').try_fold(self.0, |inside, part| inside.get(part)))
    }

    /// Of one value, or of a list of them.
    fn texts(&self, name: &str) -> Result<Vec<String>, String> {
        match self.value(name) {
            Some(Value::Array(values)) => {
                values.iter().filter_map(|one| text(name, Some(one)).transpose()).collect()
            }
            _ => Ok(self.text(name)?.into_iter().collect()),
        }
    }

    fn text(&self, name: &str) -> Result<Option<String>, String> {
        match name {
            CLIENT_ID => Ok(Some(self.1.client_id.clone())),
            USER_NAME => Ok(self.1.user.clone()),
            _ => text(name, self.value(name)),
        }
    }

    fn needed(&self, name: &str) -> Result<String, String> {
        self.text(name)?.ok_or_else(|| format!("the claim {name} is missing"))
    }

    fn check(&self, all: &[(String, String)]) -> Result<(), String> {
        for (claim, value) in all {
            if !self.texts(claim)?.contains(&required::expand(value, self.1)?) {
                return Err(format!("the claim {claim} is not {value:?}, which the step requires"));
            }
        }
        Ok(())
    }

    /// `has_user`: the user name of CONNECT is proven. `user`: what `{user}` stands for.
    fn claimant(
        &self,
        (step, options): (&LoginStep, &StepOptions),
        has_user: bool,
        user: Option<&str>,
    ) -> Result<Claimant, String> {
        let is_proven = match step.terminal.as_str() {
            CLIENT_ID => {
                step.method == LoginMethod::Passwd { by_client_id: true }
                    || is_required_of_a_claim(options, CLIENT_ID)
            }
            USER_NAME => has_user,
            _ => true,
        };
        let name = match (user, &step.method) {
            _ if is_proven => return Ok(Claimant::Proven),
            (Some(user), _) => Some(user.to_owned()),
            (None, LoginMethod::Jwt { .. }) => match self.text("sub")? {
                // As EMQX's manual has it.
                None => self.text("username")?,
                sub => sub,
            },
            (None, LoginMethod::Certificate) => self.text("subject")?,
            (None, LoginMethod::Passwd { by_client_id: true }) => self.text(CLIENT_ID)?,
            (None, _) => self.1.user.clone(),
        };
        match name.unwrap_or_default() {
            name if name.len() > OWNER_LEN_MAX => {
                Err(format!("the user name is longer than {OWNER_LEN_MAX} bytes"))
            }
            name => Ok(Claimant::User { realm: realm(step).to_owned(), name, sharing: options.sharing }),
        }
    }

    /// `user`: what `{user}` stands for.
    fn subject(
        &self,
        (step, options): (&LoginStep, &StepOptions),
        claimant: &Claimant,
        user: Option<&str>,
        id: &TerminalId,
    ) -> Subject {
        let is_proven = *claimant == Claimant::Proven;
        let name = match step.method {
            _ if options.user_claim.is_some() => user.map(str::to_owned),
            LoginMethod::Certificate | LoginMethod::Passwd { .. } if is_proven => return Subject::Device,
            // A hook may check only the password, and leave the user name to the client.
            LoginMethod::Hook(_) if step.terminal != USER_NAME => None,
            LoginMethod::Jwt { .. } if user.is_none() => {
                ["sub", "username"].into_iter().find_map(|claim| self.text(claim).ok().flatten())
            }
            _ => user.map(str::to_owned),
        };
        match name {
            Some(name) if is_proven && name == id.as_str() => Subject::Device,
            Some(name) if name.len() <= OWNER_LEN_MAX => Subject::Person(name),
            _ => Subject::Unknown,
        }
    }

    /// A missing claim sets no attribute.
    fn with_attributes(&self, id: TerminalId, from: &AttributeClaims) -> Result<NewTerminal, String> {
        let mut tags = Vec::new();
        for (key, claim) in &from.tags {
            for value in self.texts(claim)? {
                check_tag_value(&value)
                    .map_err(|error| format!("the claim {claim} is not a valid tag value: {error}"))?;
                tags.push((key.clone(), value));
            }
        }
        tags.sort();
        tags.dedup();
        if tags.len() > TAGS_MAX {
            return Err(format!("the claims produce {} tags; the maximum is {TAGS_MAX}", tags.len()));
        }
        let alias = from.alias.as_ref().map(|claim| self.text(claim)).transpose()?.flatten();
        let alias = alias.filter(|alias| !alias.is_empty());
        alias
            .as_deref()
            .map_or(Ok(()), check_alias)
            .map_err(|error| format!("the claim for the alias is invalid: {error}"))?;
        Ok(NewTerminal { id, tags: Some(tags), alias })
    }
}
