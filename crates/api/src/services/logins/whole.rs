//! Describes, checks and replaces the list of login steps as a whole. Marks stand for the secrets.

use std::collections::HashSet;

use cluster_grpc::admin::{self, login::Method};
use cluster_proto::{
    AppId, Feature,
    login::{JwtKeys, LoginApp, LoginChange, LoginMethod, LoginStep, STEPS_MAX, StepOptions},
};
use futures_util::future::try_join_all;
use raft_store::CommandBody;
use tables::Tables;
use tonic::Status;

use super::{read_rules, secrets, steps, texts};
use crate::{
    auth::Caller,
    reason::Reason,
    services::{
        Services,
        secret_marks::{STORED_SECRET, mark, none_stored},
        validate::{self, too_much, wrong},
    },
    status,
};

/// How many audit records are proposed together, so that they share a write to the log.
const RECORDS_AT_ONCE: usize = 30;

/// A valid login step.
#[derive(Clone)]
pub(in crate::services) struct Step {
    pub step: LoginStep,
    options: StepOptions,
    /// The step as a `Configuration` has it.
    pub described: admin::Login,
}

/// Returns the cluster's steps.
pub(in crate::services) fn stored(tables: &Tables) -> Vec<Step> {
    let (logins, options) = tables.logins_with_options();
    let describe = |step: LoginStep| {
        let app = match step.app {
            LoginApp::Fixed(app) => tables.app_name(app)?,
            LoginApp::Claim(_) => String::new(),
        };
        let (options, method) = (options.of(step.id).cloned().unwrap_or_default(), step.method.clone());
        Some(Step::new(step, options, app, Some(&method)))
    };
    logins.steps.into_iter().filter_map(describe).collect()
}

/// Validates each step of a new list. A step that is `stored` already stays valid, even if it would be refused today.
pub(in crate::services) fn read(
    asked: &[admin::Login],
    stored: &[Step],
    find_app: impl Fn(&str) -> Result<AppId, Status>,
) -> Vec<Result<Step, Status>> {
    let mut names = HashSet::new();
    let mut read = Vec::new();
    for login in asked {
        let old = stored.iter().find(|old| old.step.name == login.name);
        read.push(match names.insert(&login.name) {
            true => Step::read(login, old, &find_app),
            false => Err(wrong(Reason::FieldInvalid, "login.name", "two steps have this name: rename one")),
        });
    }
    read
}

impl Step {
    fn read(
        asked: &admin::Login,
        old: Option<&Self>,
        find_app: impl Fn(&str) -> Result<AppId, Status>,
    ) -> Result<Self, Status> {
        let app_name = steps::app_name(asked)?;
        let app = match app_name {
            "" => LoginApp::Claim(asked.app_claim.clone()),
            name => LoginApp::Fixed(find_app(name)?),
        };
        if let Some(old) = old.filter(|old| old.described == *asked) {
            return Ok(old.clone());
        }
        let old_method = old.map(|old| &old.step.method);
        let mut filled = asked.clone();
        fill_secrets(old_method, &mut filled.method)?;
        let (step, options) = steps::read(&filled, app, Feature::ConfigurationFiles.level())?;
        Ok(Self::new(step, options, app_name.to_owned(), old_method))
    }

    /// Marks each secret by comparing it with that of the `old` method.
    fn new(step: LoginStep, options: StepOptions, app: String, old: Option<&LoginMethod>) -> Self {
        let mut described = steps::to_proto(step.clone(), options.clone(), app);
        match (&step.method, &mut described.method) {
            (LoginMethod::Jwt { keys: new @ JwtKeys::Shared(secret), .. }, Some(Method::Jwt(jwt))) => {
                jwt.secret = mark(matches!(old, Some(LoginMethod::Jwt { keys, .. }) if keys == new)).into();
                jwt.allow_short_secret = secret.0.len() < steps::SECRET_LEN_MIN;
            }
            (LoginMethod::Hook(new), Some(Method::Hook(hook))) => {
                for header in &new.headers {
                    let is_stored =
                        matches!(old, Some(LoginMethod::Hook(old)) if old.headers.contains(header));
                    hook.headers.insert(header.0.clone(), mark(is_stored));
                }
            }
            _ => {}
        }
        Self { step, options, described }
    }
}

/// Replaces each [`STORED_SECRET`] by the secret of the `old` method.
fn fill_secrets(old: Option<&LoginMethod>, new: &mut Option<Method>) -> Result<(), Status> {
    match new {
        Some(Method::Jwt(jwt)) if jwt.secret == STORED_SECRET.as_bytes() => {
            let Some(LoginMethod::Jwt { keys: JwtKeys::Shared(secret), .. }) = old else {
                return Err(none_stored("login.jwt.secret"));
            };
            jwt.secret.clone_from(&secret.0);
            jwt.allow_short_secret = true;
            Ok(())
        }
        Some(Method::Hook(hook)) if hook.headers.values().any(|value| value == STORED_SECRET) => {
            let Some(old @ LoginMethod::Hook(_)) = old else { return Err(none_stored("login.hook.headers")) };
            hook.headers.values_mut().filter(|value| *value == STORED_SECRET).for_each(String::clear);
            secrets::keep(old.clone(), new.as_mut())
        }
        _ => Ok(()),
    }
}

impl Services {
    pub(super) async fn replace_logins(
        &self,
        caller: &Caller,
        request: admin::ReplaceLoginsRequest,
    ) -> Result<(), Status> {
        self.require(Feature::ConfigurationFiles)?;
        if request.logins.len() > STEPS_MAX {
            return Err(too_much("logins", request.logins.len(), STEPS_MAX, "steps"));
        }
        self.linearize().await?;
        let find_app = |name: &str| self.tables.app_by_name(name).ok_or_else(|| status::no_app(name));
        let old = stored(&self.tables);
        let new = read(&request.logins, &old, find_app).into_iter().collect::<Result<Vec<_>, _>>()?;

        // The audit log gets the records that single changes would leave.
        let removed = old.iter().filter(|old| new.iter().all(|new| new.step.name != old.step.name));
        let mut acts: Vec<_> = removed.map(|old| caller.act("login.remove", "", &old.step.name)).collect();
        for new in new.iter().filter(|new| old.iter().all(|old| old.described != new.described)) {
            acts.push(caller.act("login.add", &new.described.app, steps::audited(&new.step)));
        }
        let mut rules = Vec::new();
        for (at, asked) in request.rules.iter().enumerate() {
            let name = validate::app_name(&asked.app);
            let of_app = read_rules(&format!("rules[{at}].rules"), &asked.rules)?;
            acts.push(caller.act("login.rules", name, texts(&of_app).join("; ")));
            rules.push((find_app(name)?, of_app));
        }

        let names: Vec<_> = new.iter().map(|new| new.step.name.as_str()).collect();
        let act = caller.act("login.replace", "", format!("steps [{}]", names.join(", ")));
        let steps = new.into_iter().map(|new| (new.step, new.options)).collect();
        self.commit_as(act, CommandBody::Login(LoginChange::Replace { steps, rules })).await?;
        for some in acts.chunks(RECORDS_AT_ONCE) {
            try_join_all(some.iter().map(|act| self.record(act.clone()))).await.map_err(status::done_but)?;
        }
        Ok(())
    }
}
