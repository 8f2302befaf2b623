//! Adds, removes and lists the password users of an app.

use std::collections::HashSet;

use cluster_grpc::admin;
use cluster_proto::{
    AppId, Feature,
    audit::Act,
    login::{
        LoginApp, LoginChange, LoginMethod, Secret, TopicRule, USER_NAME_LEN_MAX, USERS_PER_CHANGE_MAX, User,
    },
};
use login::hash::Hash;
use raft_store::CommandBody;
use tables::Applied;
use tonic::Status;

use super::{read_rules, texts};
use crate::{
    auth::Caller,
    reason::{self, Reason},
    services::{
        Services,
        access::page_len,
        validate::{self, too_much, wrong},
    },
    status,
};

/// Of the rules of one user: each of its connections keeps them.
const RULES_LEN_MAX: usize = 16 * 1024;
/// Bytes of users in one command, and in one answer.
const USERS_LEN_MAX: usize = 2 * 1024 * 1024;

impl Services {
    pub(super) async fn put_users(
        &self,
        caller: &Caller,
        request: admin::SetUsersRequest,
    ) -> Result<admin::ChangedUsersResponse, Status> {
        let (name, app) = self.app_of_users(caller, &request.app).await?;
        if prost::Message::encoded_len(&request) > USERS_LEN_MAX {
            return Err(status::too_large(USERS_LEN_MAX));
        }
        let names: Vec<_> = request.users.iter().map(|user| user.name.as_str()).collect();
        check_names("users", &names)?;
        let act = caller.routine("user.set", name, names.join(", "));
        if request.rules_only {
            return self.change_password_users(act, app, self.rules_of_users(caller, app, &request)?).await;
        }
        let read = |(at, asked): (usize, &admin::User)| {
            let mut user = user(caller, at, asked)?;
            if request.keep_rules && user.rules.is_empty() {
                user.rules = self.tables.user(app, &asked.name).map(|row| row.user.rules).unwrap_or_default();
            }
            Ok((asked.name.clone(), Some(user)))
        };
        let users = request.users.iter().enumerate().map(read).collect::<Result<_, Status>>()?;
        self.change_password_users(act, app, LoginChange::SetUsers(app, users)).await
    }

    fn rules_of_users(
        &self,
        caller: &Caller,
        app: AppId,
        request: &admin::SetUsersRequest,
    ) -> Result<LoginChange, Status> {
        self.require(Feature::LoginOptions)?;
        let read = |(at, asked): (usize, &admin::User)| {
            if request.keep_rules || asked.is_superuser || !asked.hash.is_empty() {
                let why = "only the rules can be changed with this option: leave out keep_rules, hash and is_superuser";
                return Err(wrong(Reason::FieldsConflict, "rules_only", why));
            }
            if self.tables.user(app, &asked.name).is_none() {
                let why =
                    format!("there is no user {:?}: add it with its hash, without rules_only", asked.name);
                return Err(wrong(Reason::FieldInvalid, &format!("users[{at}].name"), why));
            }
            Ok((asked.name.clone(), own_rules(caller, at, asked)?))
        };
        Ok(LoginChange::SetUserRules(
            app,
            request.users.iter().enumerate().map(read).collect::<Result<_, _>>()?,
        ))
    }

    pub(super) async fn drop_users(
        &self,
        caller: &Caller,
        request: admin::RemoveUsersRequest,
    ) -> Result<admin::ChangedUsersResponse, Status> {
        let (name, app) = self.app_of_users(caller, &request.app).await?;
        check_names("names", &request.names.iter().map(String::as_str).collect::<Vec<_>>())?;
        let act = caller.routine("user.remove", name, request.names.join(", "));
        let users = request.names.into_iter().map(|name| (name, None)).collect();
        self.change_password_users(act, app, LoginChange::SetUsers(app, users)).await
    }

    pub(super) async fn user_page(
        &self,
        caller: &Caller,
        request: admin::ListUsersRequest,
    ) -> Result<admin::ListUsersResponse, Status> {
        let (_, app) = self.app_of_users(caller, &request.app).await?;
        let limit = page_len(request.limit);
        let found = self.read_long(move |tables| tables.users(app, &request.after, limit + 1)).await?;
        let mut users = Vec::<admin::User>::new();
        let mut len = 0;
        for (name, user) in found {
            if let Some(last) = users.last().filter(|_| users.len() == limit || len > USERS_LEN_MAX) {
                return Ok(admin::ListUsersResponse { next: last.name.clone(), users });
            }
            let method =
                String::from_utf8_lossy(&user.hash.0).parse().map_or("unknown", |hash: Hash| hash.method());
            let is_superuser = user.is_superuser;
            let rules = texts(&user.rules);
            len += rules.iter().map(String::len).sum::<usize>();
            users.push(admin::User { name, hash: method.to_owned(), is_superuser, rules });
        }
        Ok(admin::ListUsersResponse { users, next: String::new() })
    }

    async fn app_of_users<'a>(&self, caller: &Caller, asked: &'a str) -> Result<(&'a str, AppId), Status> {
        let name = validate::app_name(asked);
        caller.in_app(name)?;
        self.upgraded().await?;
        Ok((name, self.app(name).await?))
    }

    async fn change_password_users(
        &self,
        act: Act,
        app: AppId,
        change: LoginChange,
    ) -> Result<admin::ChangedUsersResponse, Status> {
        let changed = match self.propose_as(act, CommandBody::Login(change)).await? {
            Applied::Changed { changed, .. } => changed,
            other => return Err(status::unexpected(&other)),
        };
        let mut steps = self.tables.logins().steps.into_iter();
        let has_step = steps.any(|step| {
            step.app == LoginApp::Fixed(app) && matches!(step.method, LoginMethod::Passwd { .. })
        });
        Ok(admin::ChangedUsersResponse { changed, has_step })
    }
}

fn check_names(field: &str, names: &[&str]) -> Result<(), Status> {
    if names.len() > USERS_PER_CHANGE_MAX {
        return Err(too_much(field, names.len(), USERS_PER_CHANGE_MAX, "users; split the call"));
    }
    validate::some(field, names.len())?;
    let mut seen = HashSet::new();
    for (at, name) in names.iter().enumerate() {
        let why = match name.len() {
            1..=USER_NAME_LEN_MAX if seen.insert(name) => continue,
            1..=USER_NAME_LEN_MAX => format!("{name:?} is named twice"),
            _ => format!("a user name must have 1 to {USER_NAME_LEN_MAX} bytes"),
        };
        return Err(wrong(Reason::FieldInvalid, &format!("{field}[{at}]"), why));
    }
    Ok(())
}

fn user(caller: &Caller, at: usize, asked: &admin::User) -> Result<User, Status> {
    asked
        .hash
        .parse::<Hash>()
        .map_err(|why| wrong(Reason::FieldInvalid, &format!("users[{at}].hash"), why))?;
    let rules = own_rules(caller, at, asked)?;
    Ok(User { hash: Secret(asked.hash.clone().into()), is_superuser: asked.is_superuser, rules })
}

fn own_rules(caller: &Caller, at: usize, asked: &admin::User) -> Result<Vec<TopicRule>, Status> {
    let field = format!("users[{at}].rules");
    let len = asked.rules.iter().map(String::len).sum();
    if len > RULES_LEN_MAX {
        return Err(too_much(&field, len, RULES_LEN_MAX, "bytes"));
    }
    let rules = read_rules(&field, &asked.rules)?;
    if rules.iter().any(|rule| rule.allows && rule.filter.starts_with('$')) {
        caller.everywhere().map_err(|refused| {
            reason::reworded(
                &refused,
                format!("{field}: $SYS contains data of all apps, and {}", refused.message()),
            )
        })?;
    }
    Ok(rules)
}
