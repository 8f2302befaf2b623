//! From what a step has proven to app, terminal and labels.

use std::collections::HashMap;

use cluster_proto::{
    AppId, TerminalId,
    audience::{check_alias, check_tag_value},
    command::NewTerminal,
    limits::TAGS_MAX,
    login::{CLIENT_ID, LabelClaims, LoginApp, LoginStep, TopicRule, USER_NAME},
};
use fabric_core::mqtt::LoggedIn;
use serde_json::Value;

use crate::{Attempt, Identity};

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

struct Claims<'a>(&'a Value, &'a Attempt);

pub(crate) fn identity(
    step: &LoginStep,
    attempt: &Attempt,
    apps: &HashMap<String, AppId>,
    proof: Proof,
) -> Result<Identity, String> {
    let claims = Claims(&proof.claims, attempt);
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
        .map_err(|error| format!("the claim {} is no terminal id: {error}", step.terminal))?;
    let terminal = match &step.register {
        Some(labels) => claims.labelled(id, labels)?,
        None => NewTerminal { id, tags: None, alias: None },
    };
    let Proof { has_user, serial, is_superuser, rules, issued_at, expires_at, .. } = proof;
    let user = attempt.user.as_deref().filter(|_| has_user).map(Into::into);
    let said = (attempt.client_id.as_str().into(), attempt.user.as_deref().map(Into::into));
    // An id that the edge made up never comes again.
    let register =
        step.register.is_some() && !(attempt.is_id_assigned && terminal.id.as_str() == attempt.client_id);
    let login = LoggedIn { step: step.id, user, said, serial, is_superuser, rules: rules.into() };
    Ok(Identity { app, terminal, register, issued_at, expires_at, login })
}

/// A time in seconds since the epoch, if the object has one of this name.
pub(crate) fn time(object: &Value, name: &str) -> Result<Option<u64>, String> {
    match &object[name] {
        Value::Null => Ok(None),
        value => value
            .as_f64()
            .or_else(|| value.as_str()?.parse::<u64>().ok().map(|s| s as f64))
            .map(|s| Some(s as u64))
            .ok_or_else(|| format!("its {name} is no number of seconds")),
    }
}

/// EMQX replaces the client id by this field. Ignoring it would give the device the session of an id of its own choice.
pub(crate) fn refuse_override(object: &Value) -> Result<(), String> {
    match &object["clientid_override"] {
        value if value.is_null() || value == "" => Ok(()),
        _ => Err(
            "clientid_override is not supported: give the id in another claim, and name that with --terminal"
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
        self.text(name)?.ok_or_else(|| format!("it has no claim {name}"))
    }

    /// A claim that is missing gives no label.
    fn labelled(&self, id: TerminalId, from: &LabelClaims) -> Result<NewTerminal, String> {
        let mut tags = Vec::new();
        for (key, claim) in &from.tags {
            for value in self.texts(claim)? {
                check_tag_value(&value).map_err(|error| format!("the claim {claim}: {error}"))?;
                tags.push((key.clone(), value));
            }
        }
        tags.sort();
        tags.dedup();
        if tags.len() > TAGS_MAX {
            return Err(format!("its claims make {} tags, the most is {TAGS_MAX}", tags.len()));
        }
        let alias = from.alias.as_ref().map(|claim| self.text(claim)).transpose()?.flatten();
        let alias = alias.filter(|alias| !alias.is_empty());
        alias
            .as_deref()
            .map_or(Ok(()), check_alias)
            .map_err(|error| format!("the claim of its alias: {error}"))?;
        Ok(NewTerminal { id, tags: Some(tags), alias })
    }
}
