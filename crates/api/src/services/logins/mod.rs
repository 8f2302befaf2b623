//! The `Logins` service: manages login steps, certificate revocation lists, password users and ACL rules.
//!
//! Except for users and for reading rules, the methods need an administrator of all apps. A login step sees the
//! passwords of every app, and makes edges call the servers that it names.

pub(crate) mod listeners;
mod options;
mod secrets;
mod steps;
mod trial;
mod users;
pub(super) mod whole;

use cluster_grpc::admin::{self, logins_server::Logins};
use cluster_proto::login::{LoginChange, RULES_MAX, TopicRule};
use fabric_core::mqtt::rules;
use raft_store::CommandBody;
use tonic::{Request, Response, Status};

use super::{
    Services,
    validate::{self, too_much, wrong},
};
use crate::{auth::Caller, reason::Reason};

#[tonic::async_trait]
impl Logins for Services {
    async fn add(
        &self,
        request: Request<admin::AddLoginRequest>,
    ) -> Result<Response<admin::LoginsResponse>, Status> {
        let caller = self.allow_upgraded(&request).await?;
        self.add_step(&caller, request.into_inner()).await?;
        Ok(Response::new(self.steps()))
    }

    async fn list(
        &self,
        request: Request<admin::ListLoginsRequest>,
    ) -> Result<Response<admin::LoginsResponse>, Status> {
        self.allow_upgraded(&request).await?;
        Ok(Response::new(self.steps()))
    }

    async fn remove(
        &self,
        request: Request<admin::RemoveLoginRequest>,
    ) -> Result<Response<admin::LoginsResponse>, Status> {
        let caller = self.allow_upgraded(&request).await?;
        let name = request.into_inner().name;
        validate::name("name", "the name of a step", &name)?;
        let act = caller.act("login.remove", "", &name);
        self.commit_as(act, CommandBody::Login(LoginChange::RemoveStep(name))).await?;
        Ok(Response::new(self.steps()))
    }

    async fn replace(
        &self,
        request: Request<admin::ReplaceLoginsRequest>,
    ) -> Result<Response<admin::LoginsResponse>, Status> {
        let caller = self.allow_upgraded(&request).await?;
        self.replace_logins(&caller, request.into_inner()).await?;
        Ok(Response::new(self.steps()))
    }

    async fn test(
        &self,
        request: Request<admin::TestLoginRequest>,
    ) -> Result<Response<admin::TestLoginResponse>, Status> {
        self.allow_upgraded(&request).await?;
        self.try_login(request.into_inner()).await.map(Response::new)
    }

    async fn set_revocation_list(
        &self,
        request: Request<admin::SetRevocationListRequest>,
    ) -> Result<Response<admin::LoginsResponse>, Status> {
        let caller = self.allow_upgraded(&request).await?;
        let wrong = |why: &str| wrong(Reason::FieldInvalid, "list", why);
        let list = login::certificate::revocation_list(&request.get_ref().list).map_err(|why| wrong(&why))?;
        let kept = self.tables.logins().revoked;
        if kept.iter().any(|kept| kept.is_same_as(&list) && kept.issued_s > list.issued_s) {
            return Err(wrong(
                "the cluster already has a newer revocation list from this CA: have the CA issue a new list",
            ));
        }
        let act =
            caller.act("login.crl", "", format_args!("{} certificates of {}", list.marks.len(), list.issuer));
        self.commit_as(act, CommandBody::Login(LoginChange::SetRevocationList(list))).await?;
        Ok(Response::new(self.steps()))
    }

    async fn set_users(
        &self,
        request: Request<admin::SetUsersRequest>,
    ) -> Result<Response<admin::ChangedUsersResponse>, Status> {
        let caller = self.authorizer.allow(&request)?;
        self.put_users(&caller, request.into_inner()).await.map(Response::new)
    }

    async fn remove_users(
        &self,
        request: Request<admin::RemoveUsersRequest>,
    ) -> Result<Response<admin::ChangedUsersResponse>, Status> {
        let caller = self.authorizer.allow(&request)?;
        self.drop_users(&caller, request.into_inner()).await.map(Response::new)
    }

    async fn list_users(
        &self,
        request: Request<admin::ListUsersRequest>,
    ) -> Result<Response<admin::ListUsersResponse>, Status> {
        let caller = self.authorizer.allow(&request)?;
        self.user_page(&caller, request.into_inner()).await.map(Response::new)
    }

    async fn set_rules(
        &self,
        request: Request<admin::TopicRules>,
    ) -> Result<Response<admin::TopicRules>, Status> {
        let caller = self.allow_upgraded(&request).await?;
        let name = validate::app_name(&request.get_ref().app).to_owned();
        let app = self.app(&name).await?;
        let all = read_rules("rules", &request.get_ref().rules)?;
        let rules = texts(&all);
        let act = caller.act("login.rules", &name, rules.join("; "));
        self.commit_as(act, CommandBody::Login(LoginChange::SetRules(app, all))).await?;
        Ok(Response::new(admin::TopicRules { app: name, rules }))
    }

    async fn get_rules(
        &self,
        request: Request<admin::GetRulesRequest>,
    ) -> Result<Response<admin::TopicRules>, Status> {
        let caller = self.authorizer.allow(&request)?;
        let name = validate::app_name(&request.get_ref().app).to_owned();
        caller.in_app(&name)?;
        self.upgraded().await?;
        let app = self.app(&name).await?;
        Ok(Response::new(admin::TopicRules { app: name, rules: texts(self.tables.logins().rules_of(app)) }))
    }
}

impl Services {
    /// Authorises a request, and checks that the cluster has the level of logins and bridges.
    pub(super) async fn allow_upgraded<T: Sync>(&self, request: &Request<T>) -> Result<Caller, Status> {
        let caller = self.authorizer.allow(request)?;
        self.upgraded().await?;
        Ok(caller)
    }
}

pub(super) fn read_rules(field: &str, texts: &[String]) -> Result<Vec<TopicRule>, Status> {
    if texts.len() > RULES_MAX {
        return Err(too_much(field, texts.len(), RULES_MAX, "rules"));
    }
    let read = |(at, text): (usize, &String)| {
        rules::parse(text)
            .map_err(|why| wrong(Reason::FieldInvalid, &format!("{field}[{at}]"), format!("{text:?}: {why}")))
    };
    texts.iter().enumerate().map(read).collect()
}

pub(super) fn texts(all: &[TopicRule]) -> Vec<String> {
    all.iter().map(rules::text).collect()
}
