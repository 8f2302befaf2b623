//! The `Apps` service: creates, changes and deletes apps, and issues API tokens.

use cluster_grpc::admin::{self, apps_server::Apps};
use cluster_proto::{
    AppId, Feature, Level,
    audit::{APP_CREATE, APP_DELETE},
    command::{QuotaChange, Quotas},
    credential::{AUDIENCE_API, ApiClaims, Scope},
    limits::subscriptions_per_session_max,
    receipts::Feed,
    settings::UnknownIds,
};
use raft_store::CommandBody;
use tables::{AppRecord, Applied};
use tonic::{Request, Response, Status};

use super::{
    Services,
    access::issue::outlives,
    audit, logins, profile, sending,
    validate::{self, invalid},
};
use crate::{reason::Reason, status};

/// A token for a back-end is renewed at least this often.
pub(crate) const API_TOKEN_TTL_MAX_S: u64 = cluster_proto::access::TTL_MAX_S;
const API_TOKEN_TTL_DEFAULT_S: u64 = 90 * 24 * 3_600;

#[tonic::async_trait]
impl Apps for Services {
    async fn create(
        &self,
        request: Request<admin::CreateAppRequest>,
    ) -> Result<Response<admin::App>, Status> {
        let caller = self.authorizer.allow(&request)?;
        let admin::CreateAppRequest {
            default_time_zone,
            quiet_hours,
            alias_change,
            name,
            quotas,
            unknown_ids,
            denied_publish,
            when_full,
            default_wake,
            rules,
            sending,
        } = request.into_inner();
        validate::new_app(&name)?;
        let rules = logins::read_rules("rules", &rules)?;
        let defaults = profile::defaults(default_time_zone.as_deref(), quiet_hours.as_deref())?;
        let logs_out = self.read_alias_change(alias_change)?;
        let unknown_ids = read_unknown_ids(unknown_ids)?;
        let drops = self.read_denied_publish(denied_publish)?;
        let waits = self.read_when_full(when_full)?;
        let wakes = self.read_default_wake(default_wake)?;
        let sending = self.read_sending(sending.as_ref())?;
        self.check_sending(self.tables.app_by_name(&name), &sending)?;
        let subscriptions = subscriptions(quotas)?.filter(|_| self.tables.app_by_name(&name).is_none());
        let mut what = changes_in_words(quotas, unknown_ids, drops);
        let quotas = Quotas::default().changed(&change(quotas));
        let body = if rules.is_empty() {
            CommandBody::CreateApp { name: name.clone(), quotas }
        } else {
            what = format!("{what} rules: {}", logins::texts(&rules).join("; "));
            CommandBody::CreateAppWithRules { name: name.clone(), quotas, rules }
        };
        let act = caller.act(APP_CREATE, &name, what.trim_start());
        match self.propose_as(act, body).await? {
            Applied::App(app) => {
                self.limit_subscriptions(app, subscriptions).await.map_err(status::done_but)?;
                self.set_unknown_ids(app, unknown_ids).await.map_err(status::done_but)?;
                self.set_alias_change(&caller, (app, &name), logs_out).await.map_err(status::done_but)?;
                self.set_profile_defaults(&caller, (app, &name), defaults).await.map_err(status::done_but)?;
                self.set_denied_publish(app, drops).await.map_err(status::done_but)?;
                self.set_when_full(&caller, (app, &name), waits).await.map_err(status::done_but)?;
                self.set_default_wake(&caller, (app, &name), wakes).await.map_err(status::done_but)?;
                self.set_sending(&caller, (app, &name), sending).await.map_err(status::done_but)?;
                self.describe_app(app, name).await.map(Response::new)
            }
            other => Err(status::unexpected(&other)),
        }
    }

    async fn get(&self, request: Request<admin::GetAppRequest>) -> Result<Response<admin::App>, Status> {
        let caller = self.authorizer.allow(&request)?;
        let name = validate::app_name(&request.into_inner().name).to_owned();
        caller.in_app(&name)?;
        // An update that begins later is newer than the revision of this read.
        drop(self.app_change.lock().await);
        self.linearize().await?;
        let app = self.app(&name).await?;
        self.describe_app(app, name).await.map(Response::new)
    }

    async fn update(
        &self,
        request: Request<admin::UpdateAppRequest>,
    ) -> Result<Response<admin::App>, Status> {
        let caller = self.authorizer.allow(&request)?;
        let admin::UpdateAppRequest {
            default_time_zone,
            quiet_hours,
            alias_change,
            name,
            quotas,
            unknown_ids,
            denied_publish,
            when_full,
            default_wake,
            sending,
        } = request.into_inner();
        let name = validate::app_name(&name).to_owned();
        caller.in_app(&name)?;
        // Waiting lets backlogs exceed the cluster's limit, and a denied PUBLISH is a matter of the ACL rules.
        if quotas.is_some_and(|quotas| quotas != admin::Quotas::default())
            || when_full != 0
            || denied_publish != 0
        {
            caller.everywhere()?;
        }
        let app = self.app(&name).await?;
        let subscriptions = subscriptions(quotas)?;
        let unknown_ids = read_unknown_ids(unknown_ids)?;
        let drops = self.read_denied_publish(denied_publish)?;
        let waits = self.read_when_full(when_full)?;
        let wakes = self.read_default_wake(default_wake)?;
        let logs_out = self.read_alias_change(alias_change)?;
        let defaults = profile::defaults(default_time_zone.as_deref(), quiet_hours.as_deref())?;
        let body = CommandBody::SetQuotas { app, change: change(quotas) };
        let sending = self.read_sending(sending.as_ref())?;
        let _changing = self.app_change.lock().await;
        self.check_sending(Some(app), &sending)?;
        self.commit_as(caller.act("app.update", &name, changes_in_words(quotas, unknown_ids, drops)), body)
            .await?;
        self.limit_subscriptions(app, subscriptions).await.map_err(status::done_but)?;
        self.set_unknown_ids(app, unknown_ids).await.map_err(status::done_but)?;
        self.set_alias_change(&caller, (app, &name), logs_out).await.map_err(status::done_but)?;
        self.set_profile_defaults(&caller, (app, &name), defaults).await.map_err(status::done_but)?;
        self.set_denied_publish(app, drops).await.map_err(status::done_but)?;
        self.set_when_full(&caller, (app, &name), waits).await.map_err(status::done_but)?;
        self.set_default_wake(&caller, (app, &name), wakes).await.map_err(status::done_but)?;
        self.set_sending(&caller, (app, &name), sending).await.map_err(status::done_but)?;
        self.describe_app(app, name).await.map(Response::new)
    }

    async fn delete(
        &self,
        request: Request<admin::DeleteAppRequest>,
    ) -> Result<Response<admin::DeleteAppResponse>, Status> {
        let caller = self.authorizer.allow(&request)?;
        let admin::DeleteAppRequest { name, confirm } = request.into_inner();
        if name.is_empty() || confirm != name {
            let why = format!(
                "confirm is {confirm:?}: repeat the name of the app, {name:?}, to delete the app and all its data"
            );
            return Err(invalid(Reason::FieldInvalid, "confirm", why));
        }
        let app = self.app(&name).await?;
        self.commit_as(caller.act(APP_DELETE, &name, ""), CommandBody::DeleteApp { app }).await?;
        tracing::info!(app = name, caller = caller.name, "deleted an app");
        Ok(Response::new(admin::DeleteAppResponse {}))
    }

    async fn list(
        &self,
        request: Request<admin::ListAppsRequest>,
    ) -> Result<Response<admin::ListAppsResponse>, Status> {
        let caller = self.authorizer.allow(&request)?;
        let admin::ListAppsRequest { after, limit } = request.into_inner();
        let after = match after.as_str() {
            "" => AppId(0),
            name => {
                caller.in_app(name)?;
                self.app(name).await?
            }
        };
        self.linearize().await?;
        let limit = if limit == 0 { usize::MAX } else { limit as usize };
        let apps = self.tables.apps().into_iter().filter(|(id, _)| *id > after);
        let apps = apps.filter(|(_, name)| caller.in_app(name).is_ok()).take(limit);
        let mut described = Vec::new();
        for (id, name) in apps {
            // One may be deleted meanwhile.
            described.extend(self.describe_app(id, name).await.ok());
        }
        Ok(Response::new(admin::ListAppsResponse { apps: described }))
    }

    async fn set_webhook(
        &self,
        request: Request<admin::SetWebhookRequest>,
    ) -> Result<Response<admin::SetWebhookResponse>, Status> {
        self.put_webhook(request, Feed::Receipts).await.map(Response::new)
    }

    async fn get_webhook(
        &self,
        request: Request<admin::WebhookRequest>,
    ) -> Result<Response<admin::Webhook>, Status> {
        self.show_webhook(request, Feed::Receipts).await.map(Response::new)
    }

    async fn remove_webhook(
        &self,
        request: Request<admin::WebhookRequest>,
    ) -> Result<Response<admin::RemoveWebhookResponse>, Status> {
        self.drop_webhook(request, Feed::Receipts).await.map(Response::new)
    }

    async fn import(
        &self,
        request: Request<admin::ImportRequest>,
    ) -> Result<Response<admin::ImportResponse>, Status> {
        let caller = self.authorizer.allow(&request)?;
        self.take_over(&caller, request.into_inner()).await.map(Response::new)
    }

    async fn issue_token(
        &self,
        request: Request<admin::IssueTokenRequest>,
    ) -> Result<Response<admin::IssueTokenResponse>, Status> {
        let caller = self.authorizer.allow(&request)?;
        let app = match request.get_ref().app.as_str() {
            "" => {
                caller.everywhere()?;
                None
            }
            app => {
                caller.in_app(app)?;
                Some(self.app(app).await?)
            }
        };
        let claims = claims(request.get_ref(), app, self.authorizer.now_ms() / 1_000)?;
        let (token, id) = self.issue_api_token(&caller, claims.clone()).await?;
        // A revocation of the caller that was made meanwhile may have missed the new token.
        self.authorizer.allow(&request)?;
        tracing::info!(holder = claims.sub, app = ?claims.app, scopes = ?claims.scopes, caller = caller.name, "issued an API token");
        let outlives_issuer = outlives(&claims, &caller);
        Ok(Response::new(admin::IssueTokenResponse { token, expires: claims.exp, id, outlives_issuer }))
    }
}

impl Services {
    async fn limit_subscriptions(&self, app: AppId, most: Option<u32>) -> Result<(), Status> {
        let Some(most) = most else { return Ok(()) };
        self.commit(CommandBody::SetSubscriptionQuota { app, most }).await
    }

    async fn set_unknown_ids(&self, app: AppId, setting: Option<UnknownIds>) -> Result<(), Status> {
        let Some(setting) = setting else { return Ok(()) };
        self.commit(CommandBody::SetUnknownIds(app, setting)).await
    }

    /// Whether the app is to drop denied publishes; `None`: no change.
    pub(super) fn read_denied_publish(&self, number: i32) -> Result<Option<bool>, Status> {
        match admin::DeniedPublish::try_from(number) {
            Ok(admin::DeniedPublish::Unspecified) => Ok(None),
            Ok(setting) => {
                self.require(Feature::DeniedPublish).map(|()| Some(setting == admin::DeniedPublish::Drop))
            }
            Err(_) => {
                let why = format!("denied_publish is {number}: it must be 1 (DISCONNECT) or 2 (DROP)");
                Err(invalid(Reason::FieldInvalid, "denied_publish", why))
            }
        }
    }

    async fn set_denied_publish(&self, app: AppId, drops: Option<bool>) -> Result<(), Status> {
        let Some(drops) = drops else { return Ok(()) };
        self.commit(CommandBody::SetDeniedPublish { app, drops }).await
    }

    async fn describe_app(&self, app: AppId, name: String) -> Result<admin::App, Status> {
        let connections = self.control.connected_to(app).await;
        Ok(admin::App { connections, ..self.stored_app(app, name)? })
    }

    /// Describes an app without its connections.
    pub(super) fn stored_app(&self, app: AppId, name: String) -> Result<admin::App, Status> {
        let AppRecord { quotas, subscriptions_max, terminals, stored_bytes } =
            self.tables.app_record(app).ok_or_else(|| status::no_app(&name))?;
        let quotas = admin::Quotas {
            terminals: Some(quotas.terminals),
            connections: Some(quotas.connections),
            pushes_per_s: Some(quotas.pushes_per_s),
            pushes_burst: Some(quotas.pushes_burst),
            stored_bytes: Some(quotas.stored_bytes),
            subscriptions: Some(subscriptions_max).filter(|most| *most > 0),
        };
        let unknown_ids = match self.tables.unknown_ids(app) {
            UnknownIds::Skip => admin::UnknownIds::Skip,
            UnknownIds::Refuse => admin::UnknownIds::Refuse,
        };
        let denied_publish = match self.tables.drops_denied(app) {
            true => admin::DeniedPublish::Drop,
            false => admin::DeniedPublish::Disconnect,
        };
        let quotas = Some(quotas);
        let unknown_ids = unknown_ids.into();
        let denied_publish = denied_publish.into();
        let defaults = self.tables.profile_defaults(app);
        Ok(admin::App {
            default_time_zone: defaults.time_zone,
            quiet_hours: profile::text(defaults.quiet_hours),
            id: app.0,
            name,
            quotas,
            terminals,
            stored_bytes,
            connections: 0,
            alias_change: self.alias_change(app).into(),
            when_full: self.when_full(app).into(),
            default_wake: self.default_wake(app).into(),
            sending: Some(sending::describe(&self.tables.sending_rules(app).unwrap_or_default())),
            unknown_ids,
            denied_publish,
        })
    }
}

pub(super) fn subscriptions(quotas: Option<admin::Quotas>) -> Result<Option<u32>, Status> {
    let most = subscriptions_per_session_max(Level::NEWEST);
    match quotas.and_then(|quotas| quotas.subscriptions) {
        Some(asked) if asked as usize > most => {
            Err(validate::too_much("quotas.subscriptions", asked as usize, most, "subscriptions"))
        }
        asked => Ok(asked),
    }
}

pub(super) fn read_unknown_ids(number: i32) -> Result<Option<UnknownIds>, Status> {
    match admin::UnknownIds::try_from(number) {
        Ok(admin::UnknownIds::Unspecified) => Ok(None),
        Ok(admin::UnknownIds::Skip) => Ok(Some(UnknownIds::Skip)),
        Ok(admin::UnknownIds::Refuse) => Ok(Some(UnknownIds::Refuse)),
        Err(_) => {
            let why = format!("unknown_ids is {number}: it must be 1 (SKIP) or 2 (REFUSE)");
            Err(invalid(Reason::FieldInvalid, "unknown_ids", why))
        }
    }
}

fn change(quotas: Option<admin::Quotas>) -> QuotaChange {
    let quotas = quotas.unwrap_or_default();
    QuotaChange {
        terminals: quotas.terminals,
        connections: quotas.connections,
        pushes_per_s: quotas.pushes_per_s,
        pushes_burst: quotas.pushes_burst,
        stored_bytes: quotas.stored_bytes,
    }
}

fn changes_in_words(
    quotas: Option<admin::Quotas>,
    unknown_ids: Option<UnknownIds>,
    drops: Option<bool>,
) -> String {
    let quotas = quotas.unwrap_or_default();
    let quotas = audit::given([
        ("terminals", quotas.terminals),
        ("connections", quotas.connections),
        ("pushes_per_s", quotas.pushes_per_s),
        ("pushes_burst", quotas.pushes_burst),
        ("stored_bytes", quotas.stored_bytes),
        ("subscriptions", quotas.subscriptions.map(u64::from)),
    ]);
    let setting = match unknown_ids {
        None => "",
        Some(UnknownIds::Skip) => "unknown_ids=skip",
        Some(UnknownIds::Refuse) => "unknown_ids=refuse",
    };
    let denied = match drops {
        None => "",
        Some(true) => "denied_publish=drop",
        Some(false) => "denied_publish=disconnect",
    };
    [quotas.as_str(), setting, denied]
        .into_iter()
        .filter(|words| !words.is_empty())
        .collect::<Vec<_>>()
        .join(" ")
}

fn claims(request: &admin::IssueTokenRequest, app: Option<AppId>, now_s: u64) -> Result<ApiClaims, Status> {
    let mut scopes = Vec::new();
    for name in &request.scopes {
        let scope = scope(name)?;
        if !scopes.contains(&scope) {
            scopes.push(scope);
        }
    }
    if scopes.is_empty() {
        let why = "scopes is empty: name admin, push, send, terminals, read or backup";
        return Err(invalid(Reason::FieldMissing, "scopes", why));
    }
    if app.is_some() && scopes.contains(&Scope::Backup) {
        let why = "a backup contains all apps, so the scope backup needs a token for all apps (--all-apps)";
        return Err(invalid(Reason::FieldsConflict, "scopes", why));
    }
    validate::token_name(&request.name)?;
    let ttl_s = validate::lifetime("ttl_s", request.ttl_s, API_TOKEN_TTL_DEFAULT_S, API_TOKEN_TTL_MAX_S, "")?;
    Ok(ApiClaims {
        aud: AUDIENCE_API.to_owned(),
        sub: request.name.clone(),
        app: Some(request.app.clone()).filter(|app| !app.is_empty()),
        app_id: app.map(|app| app.0),
        scopes,
        iat: now_s,
        exp: now_s + ttl_s,
        jti: None,
    })
}

fn scope(name: &str) -> Result<Scope, Status> {
    match name {
        "admin" => Ok(Scope::Admin),
        "push" => Ok(Scope::Push),
        "send" => Ok(Scope::Send),
        "terminals" => Ok(Scope::Terminals),
        "read" => Ok(Scope::Read),
        "backup" => Ok(Scope::Backup),
        other => {
            let why =
                format!("there is no scope {other:?}: use admin, push, send, terminals, read or backup");
            Err(invalid(Reason::FieldInvalid, "scopes", why))
        }
    }
}
