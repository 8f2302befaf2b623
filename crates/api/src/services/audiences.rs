//! The `Audiences` service: manages an app's saved audiences and its opt-out list.

use cluster_grpc::admin::{self, audiences_server::Audiences};
use cluster_proto::{
    Audience,
    audience::{OptOut, check_alias},
    command::AudienceChange,
    limits::SAVED_AUDIENCE_LEN_MAX,
    rows::QueueId,
};
use fabric_core::audience::Text;
use raft_store::CommandBody;
use tables::Applied;
use tonic::{Request, Response, Status};

use super::{Services, audience_request, category, deferred::DeferredWork, page, validate};
use crate::{reason::Reason, status};

/// Of saved audiences, each of which may be large.
const SAVED_PER_PAGE: usize = 50;

#[tonic::async_trait]
impl Audiences for Services {
    async fn save(
        &self,
        request: Request<admin::SaveAudienceRequest>,
    ) -> Result<Response<admin::SavedAudience>, Status> {
        let caller = self.authorizer.allow(&request)?;
        let asked = request.into_inner();
        let (app, app_name) = self.app_for(&caller, &asked.app).await?;
        validate::name("name", "the name of an audience", &asked.name)?;
        if audience_request::names_user(asked.audience.as_ref()) {
            let why =
                "a saved audience cannot use user: write alias, and give a scheduled push late_audience";
            return Err(validate::wrong(Reason::AudienceInvalid, "audience", why));
        }
        let mut audience = audience_request::read(asked.audience)?;
        let is_of_a_push = |part: &Audience| {
            matches!(part, Audience::Topic | Audience::Online | Audience::Offline | Audience::Saved(_))
        };
        if audience.mentions(&is_of_a_push) {
            let why = "a saved audience cannot use topic, online, offline or saved: add them in the push, as in \
                 `saved:NAME and online`";
            return Err(validate::wrong(Reason::AudienceInvalid, "audience", why));
        }
        let expression = Text(&audience).to_string();
        if expression.len() > SAVED_AUDIENCE_LEN_MAX {
            let unit = "bytes in text form; give the terminals a tag, and select them by that";
            return Err(validate::too_much("audience", expression.len(), SAVED_AUDIENCE_LEN_MAX, unit));
        }
        // What a push to it would be refused for is told now.
        self.resolve_audience(app, audience.clone(), String::new()).await?;
        audience_request::allow_deleted(&mut audience);
        let act = caller.routine("audience.save", app_name, format_args!("{} as {expression}", asked.name));
        let body = CommandBody::Audience(AudienceChange::Save {
            app,
            name: asked.name.clone(),
            audience: Some(audience),
        });
        self.commit_as(act, body).await?;
        Ok(Response::new(admin::SavedAudience { name: asked.name, expression }))
    }

    async fn remove(
        &self,
        request: Request<admin::RemoveAudienceRequest>,
    ) -> Result<Response<admin::RemoveAudienceResponse>, Status> {
        let caller = self.authorizer.allow(&request)?;
        let asked = request.into_inner();
        let (app, app_name) = self.app_for(&caller, &asked.app).await?;
        validate::name("name", "the name of an audience", &asked.name)?;
        let act = caller.routine("audience.remove", app_name, &asked.name);
        self.commit_as(
            act,
            CommandBody::Audience(AudienceChange::Save { app, name: asked.name, audience: None }),
        )
        .await?;
        Ok(Response::new(admin::RemoveAudienceResponse {}))
    }

    async fn list(
        &self,
        request: Request<admin::ListAudiencesRequest>,
    ) -> Result<Response<admin::ListAudiencesResponse>, Status> {
        let caller = self.authorizer.allow(&request)?;
        let asked = request.into_inner();
        let (app, _) = self.app_for(&caller, &asked.app).await?;
        self.linearize().await?;
        let mut saved = self.tables.saved_audiences(app, &asked.after, SAVED_PER_PAGE + 1);
        let next =
            last_before_more(&mut saved, SAVED_PER_PAGE).map(|(name, _)| name.clone()).unwrap_or_default();
        let told = |(name, audience)| admin::SavedAudience { name, expression: Text(&audience).to_string() };
        Ok(Response::new(admin::ListAudiencesResponse {
            audiences: saved.into_iter().map(told).collect(),
            next,
        }))
    }

    async fn opt_out(
        &self,
        request: Request<admin::OptOutRequest>,
    ) -> Result<Response<admin::OptOutResponse>, Status> {
        self.set_opt_outs(request, true).await.map(Response::new)
    }

    async fn opt_in(
        &self,
        request: Request<admin::OptOutRequest>,
    ) -> Result<Response<admin::OptOutResponse>, Status> {
        self.set_opt_outs(request, false).await.map(Response::new)
    }

    async fn list_opt_outs(
        &self,
        request: Request<admin::ListOptOutsRequest>,
    ) -> Result<Response<admin::ListOptOutsResponse>, Status> {
        let caller = self.authorizer.allow(&request)?;
        let asked = request.into_inner();
        let (app, _) = self.app_for(&caller, &asked.app).await?;
        let category = category::read(&asked.category)?;
        let after = match asked.after.split_once(':') {
            None if asked.after.is_empty() => None,
            Some(("terminal", id)) => Some(OptOut::Terminal(validate::id("after", id.to_owned())?)),
            Some(("alias", alias)) => Some(OptOut::Alias(alias.to_owned())),
            _ => {
                return Err(validate::wrong(
                    Reason::FieldInvalid,
                    "after",
                    "must be the `next` of the previous page, or empty",
                ));
            }
        };
        self.linearize().await?;
        let mut names = self.tables.opt_outs(app, category.as_deref(), after.as_ref(), page::ITEMS_MAX + 1);
        let next = last_before_more(&mut names, page::ITEMS_MAX).map(written).unwrap_or_default();
        let categories = self.tables.opt_out_categories(app).into_iter().collect();
        let mut answer = admin::ListOptOutsResponse { next, categories, ..Default::default() };
        for name in names {
            match name {
                OptOut::Terminal(id) => answer.ids.push(id.into()),
                OptOut::Alias(alias) => answer.aliases.push(alias),
            }
        }
        Ok(Response::new(answer))
    }
}

impl Services {
    async fn set_opt_outs(
        &self,
        request: Request<admin::OptOutRequest>,
        is_out: bool,
    ) -> Result<admin::OptOutResponse, Status> {
        let caller = self.authorizer.allow(&request)?;
        let asked = request.into_inner();
        let (app, app_name) = self.app_for(&caller, &asked.app).await?;
        let names = names(asked.ids, asked.aliases)?;
        let ids =
            names.iter().filter_map(|name| if let OptOut::Terminal(id) = name { Some(id) } else { None });
        self.refuse_bridges(app, ids.filter(|_| is_out))?;
        let what = names.iter().map(written).collect::<Vec<_>>().join(", ");
        let category = category::read(&asked.category)?;
        if let Some((category, rules)) =
            category.as_ref().filter(|_| is_out).zip(self.tables.sending_rules(app))
        {
            super::sending::check_declared(&rules, "category", category)?;
        }
        let (what, change) = match category {
            None => (what, AudienceChange::SetOptOuts { app, names, is_out }),
            Some(category) => (
                format!("category {category}: {what}"),
                AudienceChange::SetCategoryOptOuts { app, category, names, is_out },
            ),
        };
        let act = caller.routine(if is_out { "opt-out.add" } else { "opt-out.remove" }, app_name, what);
        let deferred = DeferredWork::from_now(&self.tables, QueueId::OptOuts(app));
        let applied = self.propose_as(act, CommandBody::Audience(change)).await?;
        deferred.finished().await;
        match applied {
            Applied::Changed { changed, .. } => Ok(admin::OptOutResponse { changed }),
            other => Err(status::unexpected(&other)),
        }
    }
}

fn names(ids: Vec<String>, aliases: Vec<String>) -> Result<Vec<OptOut>, Status> {
    match ids.len() + aliases.len() {
        0 => {
            return Err(validate::invalid(
                Reason::FieldMissing,
                "ids",
                "ids and aliases are empty: name at least one",
            ));
        }
        len if len > page::ITEMS_MAX => {
            return Err(validate::too_much(
                "ids",
                len,
                page::ITEMS_MAX,
                "ids and aliases together; split the call",
            ));
        }
        _ => {}
    }
    let id = |(at, id)| validate::id(&format!("ids[{at}]"), id).map(OptOut::Terminal);
    let alias = |(at, alias): (_, String)| match check_alias(&alias) {
        Ok(()) => Ok(OptOut::Alias(alias)),
        Err(error) => Err(validate::wrong(Reason::LabelInvalid, &format!("aliases[{at}]"), error)),
    };
    ids.into_iter().enumerate().map(id).chain(aliases.into_iter().enumerate().map(alias)).collect()
}

fn written(name: &OptOut) -> String {
    match name {
        OptOut::Terminal(id) => format!("terminal:{id}"),
        OptOut::Alias(alias) => format!("alias:{alias}"),
    }
}

/// Cuts a list to a page; answers its last item if anything was cut off.
fn last_before_more<T>(items: &mut Vec<T>, limit: usize) -> Option<&T> {
    let has_more = items.len() > limit;
    items.truncate(limit);
    items.last().filter(|_| has_more)
}
