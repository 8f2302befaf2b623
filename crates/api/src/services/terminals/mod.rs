//! The `Terminals` service: registers and describes terminals, and manages their credentials and connections.

mod aliases;
mod bulk;
mod credentials;
mod encoded;
pub(super) mod last_connection;
mod list;
mod log_out;
pub(super) mod owner;
mod privacy;
pub(super) mod records;
mod register;
mod requested;
mod sign_in;
mod unregistered;

use std::collections::{BTreeMap, HashMap};

use cluster_grpc::admin::{self, terminals_server::Terminals};
use cluster_proto::{
    AppId, TerminalId, TerminalNo, TerminalSet,
    limits::OWED_PER_TERMINAL_MAX,
    link::{Subscription, UnbindReason},
    login::LoginChange,
};
use futures_util::stream::BoxStream;
use raft_store::CommandBody;
use tables::TerminalRecord;
use tonic::{Request, Response, Status, Streaming};

use super::{Services, page, validate};
use crate::{auth::Caller, intake::Handover, status};

const DAY_MS: u64 = 24 * 3_600 * 1_000;
/// A message of a stream ends with the item that brings it to so many bytes. gRPC clients take 4 MiB unless they are told
/// otherwise, and a credential with its filters and the addresses of all edges may have some hundred KiB.
const MESSAGE_LEN: usize = 1024 * 1024;

#[tonic::async_trait]
impl Terminals for Services {
    type ListStream = BoxStream<'static, Result<admin::ListTerminalsResponse, Status>>;
    type IssueCredentialsStream = BoxStream<'static, Result<admin::IssueCredentialsResponse, Status>>;

    async fn register(
        &self,
        request: Request<admin::RegisterRequest>,
    ) -> Result<Response<admin::RegisterResponse>, Status> {
        let caller = self.authorizer.allow(&request)?;
        self.register_request(&caller, &Handover::of(&request)?).await.map(Response::new)
    }

    async fn register_stream(
        &self,
        request: Request<Streaming<admin::RegisterRequest>>,
    ) -> Result<Response<admin::RegisterStreamResponse>, Status> {
        let handover = Handover::of(&request)?;
        let (caller, messages) = self.authorizer.allow_stream(request)?;
        self.register_from(caller, messages, handover).await.map(Response::new)
    }

    async fn update(
        &self,
        request: Request<admin::UpdateTerminalsRequest>,
    ) -> Result<Response<admin::UpdateTerminalsResponse>, Status> {
        let caller = self.authorizer.allow(&request)?;
        let request = request.into_inner();
        let name = validate::app_name(&request.app).to_owned();
        caller.in_app(&name)?;
        let app = self.app(&name).await?;
        let answer = self.update_terminals(&caller, (app, &name), request).await?;
        tracing::info!(app = name, changed = answer.changed, caller = caller.name, "updated terminals");
        Ok(Response::new(answer))
    }

    async fn delete(
        &self,
        request: Request<admin::DeleteTerminalsRequest>,
    ) -> Result<Response<admin::DeleteTerminalsResponse>, Status> {
        let caller = self.authorizer.allow(&request)?;
        let request = request.into_inner();
        let name = validate::app_name(&request.app).to_owned();
        caller.in_app(&name)?;
        let app = self.app(&name).await?;
        let answer = self.delete_terminals(&caller, (app, &name), request).await?;
        tracing::info!(app = name, deleted = answer.deleted, caller = caller.name, "deleted terminals");
        Ok(Response::new(answer))
    }

    async fn get(
        &self,
        request: Request<admin::GetTerminalRequest>,
    ) -> Result<Response<admin::Terminal>, Status> {
        let (_, name, app, id) = self.named_terminal(request).await?;
        self.linearize().await?;
        let record = self.tables.terminal_by_id(app, &id).ok_or_else(|| status::no_terminal(&id))?;
        let last_seen = self.tables.last_seen(&TerminalSet::one(record.no), self.group().now_ms());
        let owed = self.owed(TerminalSet::one(record.no)).await?;
        Ok(Response::new(self.describe(&name, app, record, &last_seen, &owed).await))
    }

    async fn list(
        &self,
        request: Request<admin::ListTerminalsRequest>,
    ) -> Result<Response<Self::ListStream>, Status> {
        let caller = self.authorizer.allow(&request)?;
        let request = request.into_inner();
        let name = validate::app_name(&request.app).to_owned();
        caller.in_app(&name)?;
        let app = self.app(&name).await?;
        self.list_terminals(name, app, request).await.map(Response::new)
    }

    async fn list_page(
        &self,
        mut request: Request<admin::ListTerminalsRequest>,
    ) -> Result<Response<admin::TerminalsPage>, Status> {
        let limit = page::ask_one_more(&mut request.get_mut().limit)?;
        let stream = Terminals::list(self, request).await?.into_inner();
        let (terminals, has_more) = page::of(stream, limit, |message| message.terminals).await?;
        let next = terminals.last().filter(|_| has_more).map(|last| last.id.clone()).unwrap_or_default();
        Ok(Response::new(admin::TerminalsPage { terminals, next }))
    }

    async fn set_user(
        &self,
        request: Request<admin::SetUserRecordRequest>,
    ) -> Result<Response<admin::UserRecord>, Status> {
        let caller = self.authorizer.allow(&request)?;
        self.set_user_record(&caller, request.into_inner()).await.map(Response::new)
    }

    async fn export_user(
        &self,
        request: Request<admin::ExportUserRequest>,
    ) -> Result<Response<admin::UserExport>, Status> {
        let caller = self.authorizer.allow(&request)?;
        self.export(&caller, request.into_inner()).await.map(Response::new)
    }

    async fn erase_user(
        &self,
        request: Request<admin::UserRecordRequest>,
    ) -> Result<Response<admin::EraseUserResponse>, Status> {
        let caller = self.authorizer.allow(&request)?;
        self.erase(&caller, request.into_inner()).await.map(Response::new)
    }

    async fn get_user(
        &self,
        request: Request<admin::UserRecordRequest>,
    ) -> Result<Response<admin::UserRecord>, Status> {
        let caller = self.authorizer.allow(&request)?;
        self.get_user_record(&caller, request.into_inner()).await.map(Response::new)
    }

    async fn list_aliases(
        &self,
        request: Request<admin::ListAliasesRequest>,
    ) -> Result<Response<admin::AliasesPage>, Status> {
        let caller = self.authorizer.allow(&request)?;
        let request = request.into_inner();
        let (app, _) = self.app_for(&caller, &request.app).await?;
        self.aliases_page(app, request).await.map(Response::new)
    }

    async fn list_unregistered(
        &self,
        request: Request<admin::ListUnregisteredRequest>,
    ) -> Result<Response<admin::UnregisteredPage>, Status> {
        let caller = self.authorizer.allow(&request)?;
        let request = request.into_inner();
        let (app, _) = self.app_for(&caller, &request.app).await?;
        self.unregistered_page(app, request).await.map(Response::new)
    }

    async fn subscriptions(
        &self,
        request: Request<admin::GetTerminalRequest>,
    ) -> Result<Response<admin::SubscriptionsResponse>, Status> {
        let after = request.get_ref().after.clone();
        let (_, _, app, id) = self.named_terminal(request).await?;
        self.linearize().await?;
        let record = self.tables.terminal_by_id(app, &id).ok_or_else(|| status::no_terminal(&id))?;
        let mut answer = admin::SubscriptionsResponse::default();
        let mut len = 0;
        for Subscription { filter, qos, .. } in
            self.tables.subscriptions(record.no).into_iter().filter(|next| next.filter > after)
        {
            if let Some(last) = answer.subscriptions.last().filter(|_| len >= 2 * MESSAGE_LEN) {
                answer.next.clone_from(&last.filter);
                break;
            }
            len += filter.len() + 8;
            answer.subscriptions.push(admin::Subscription { filter, qos: qos as u32 });
        }
        Ok(Response::new(answer))
    }

    async fn list_listeners(
        &self,
        request: Request<admin::ListListenersRequest>,
    ) -> Result<Response<admin::ListenersResponse>, Status> {
        self.authorizer.allow(&request)?;
        let mut edges = self.edges().await;
        edges.retain(|edge| edge.takes_terminals);
        Ok(Response::new(admin::ListenersResponse { listeners: credentials::urls(&edges) }))
    }

    async fn kick(
        &self,
        request: Request<admin::GetTerminalRequest>,
    ) -> Result<Response<admin::KickResponse>, Status> {
        let (caller, name, app, id) = self.terminal_to_change(request).await?;
        // No check of registration: an anonymous client can be ended too.
        let kick = async {
            self.control.disconnect(app, &id, UnbindReason::Kicked).await.ok_or_else(status::presence_unknown)
        };
        let was_online = self.recorded(caller.routine("terminal.kick", &name, &id), kick).await?;
        Ok(Response::new(admin::KickResponse { was_online }))
    }

    async fn issue_credentials(
        &self,
        request: Request<admin::IssueCredentialsRequest>,
    ) -> Result<Response<Self::IssueCredentialsStream>, Status> {
        let caller = self.authorizer.allow(&request)?;
        let request = request.into_inner();
        let name = validate::app_name(&request.app).to_owned();
        caller.in_app(&name)?;
        self.issue(&caller, name, request).await.map(Response::new)
    }

    async fn issue_credentials_page(
        &self,
        request: Request<admin::IssueCredentialsRequest>,
    ) -> Result<Response<admin::IssueCredentialsResponse>, Status> {
        let asked = request.get_ref().ids.len();
        let too_many = |most| validate::too_much("ids", asked, most, "in one response; split the call");
        self.authorizer.allow(&request)?;
        if asked > page::ITEMS_MAX {
            return Err(too_many(page::ITEMS_MAX));
        }
        let stream = self.issue_credentials(request).await?.into_inner();
        match page::of(stream, asked, |message| message.credentials).await? {
            (credentials, false) => Ok(Response::new(admin::IssueCredentialsResponse { credentials })),
            (those_that_fit, true) => Err(too_many(those_that_fit.len())),
        }
    }

    async fn sign_in(
        &self,
        request: Request<admin::SignInRequest>,
    ) -> Result<Response<admin::SignInResponse>, Status> {
        let caller = self.authorizer.allow(&request)?;
        self.sign_user_in(&caller, request.into_inner()).await.map(Response::new)
    }

    async fn sign_out(
        &self,
        request: Request<admin::SignOutRequest>,
    ) -> Result<Response<admin::SignOutResponse>, Status> {
        let caller = self.authorizer.allow(&request)?;
        self.sign_user_out(&caller, request.into_inner()).await.map(Response::new)
    }

    async fn renew_credential(
        &self,
        request: Request<admin::RenewCredentialRequest>,
    ) -> Result<Response<admin::Credential>, Status> {
        let caller = self.authorizer.allow(&request)?;
        self.renew_for_user(&caller, request.into_inner()).await.map(Response::new)
    }

    async fn log_out(
        &self,
        request: Request<admin::LogOutRequest>,
    ) -> Result<Response<admin::LogOutResponse>, Status> {
        let caller = self.authorizer.allow(&request)?;
        let taken = self.log_user_out(&caller, request.into_inner()).await?;
        Ok(Response::new(admin::LogOutResponse { taken }))
    }

    async fn revoke(
        &self,
        request: Request<admin::GetTerminalRequest>,
    ) -> Result<Response<admin::RevokeResponse>, Status> {
        let (caller, name, app, id) = self.terminal_to_change(request).await?;
        // A credential issued in the second of the last revocation is dated after it, and must be void too.
        let issued_until = (self.authorizer.now_ms() / 1_000).max(self.tables.revoked_until(app, &id) + 1);
        let act = caller.routine("terminal.revoke", &name, &id);
        self.commit_as(act, CommandBody::Revoke { app, terminal: Some(id), issued_until }).await?;
        Ok(Response::new(admin::RevokeResponse { issued_until }))
    }

    async fn readmit(
        &self,
        request: Request<admin::GetTerminalRequest>,
    ) -> Result<Response<admin::ReadmitResponse>, Status> {
        let (caller, name, app, id) = self.terminal_to_change(request).await?;
        let act = caller.routine("terminal.readmit", &name, &id);
        self.commit_as(act, CommandBody::Login(LoginChange::Readmit(app, id))).await?;
        Ok(Response::new(admin::ReadmitResponse {}))
    }

    async fn set_owner(
        &self,
        request: Request<admin::SetOwnerRequest>,
    ) -> Result<Response<admin::SetOwnerResponse>, Status> {
        let caller = self.authorizer.allow(&request)?;
        self.replace_owner(&caller, request.into_inner()).await?;
        Ok(Response::new(admin::SetOwnerResponse {}))
    }
}

impl Services {
    /// Authorises a request, and returns its caller, the name and number of its app, and its terminal.
    pub(super) async fn named_terminal(
        &self,
        request: Request<admin::GetTerminalRequest>,
    ) -> Result<(Caller, String, AppId, TerminalId), Status> {
        let caller = self.authorizer.allow(&request)?;
        let request = request.into_inner();
        let name = validate::app_name(&request.app).to_owned();
        caller.in_app(&name)?;
        let app = self.app(&name).await?;
        let id = validate::id("id", request.id)?;
        Ok((caller, name, app, id))
    }

    /// Like [`Self::named_terminal`], but refuses the terminal of a bridge.
    async fn terminal_to_change(
        &self,
        request: Request<admin::GetTerminalRequest>,
    ) -> Result<(Caller, String, AppId, TerminalId), Status> {
        let (caller, name, app, id) = self.named_terminal(request).await?;
        self.refuse_bridges(app, [&id].into_iter())?;
        Ok((caller, name, app, id))
    }

    /// How many pushes each is owed. Outside the runtime's own threads: the sets of thousands may have to be read.
    async fn owed(&self, nos: TerminalSet) -> Result<BTreeMap<TerminalNo, usize>, Status> {
        self.read_long(move |tables| {
            nos.iter().map(|no| (no, tables.owed_len(no, OWED_PER_TERMINAL_MAX))).collect()
        })
        .await
    }

    async fn describe(
        &self,
        name: &str,
        app: AppId,
        record: TerminalRecord,
        last_seen: &BTreeMap<TerminalNo, u32>,
        owed: &BTreeMap<TerminalNo, usize>,
    ) -> admin::Terminal {
        let edge = self.control.where_is(app, &record.id).await;
        let (tags, tag_lists) = by_key(&record.tags);
        let last = self.tables.last_connection(record.no);
        let profile = self.tables.profile(record.no);
        admin::Terminal {
            app: name.to_owned(),
            no: record.no.0,
            tags,
            tag_lists,
            opted_out: !self.tables.opted_out(app, &TerminalSet::one(record.no)).is_empty(),
            opted_out_categories: self.tables.opted_out_categories(app, record.no).into_iter().collect(),
            language: profile.language.unwrap_or_default(),
            time_zone: profile.time_zone.unwrap_or_default(),
            quiet_hours: super::profile::text(profile.quiet_hours),
            owner: self.tables.owner(app, &record.id).map(|row| row.owner.to_string()).unwrap_or_default(),
            online: edge.is_some(),
            edge: edge.map_or(0, |edge| edge.0),
            registered_at_ms: self.tables.true_ms(record.registered_at_ms),
            owed: owed.get(&record.no).map_or(0, |owed| *owed as u64),
            session: self.tables.session(record.no).is_some_and(|session| session.expiry_s > 0),
            alias: record.alias.unwrap_or_default(),
            last_seen_ms: match (edge, last_seen.get(&record.no)) {
                // Connected, and not recorded yet.
                (Some(_), _) => self.authorizer.now_ms() / DAY_MS * DAY_MS,
                (None, day) => day.map_or(0, |day| u64::from(*day) * DAY_MS),
            },
            last_connection: last.connection.map(|it| last_connection::show_connection(&self.tables, it)),
            last_refusal: last.refusal.map(last_connection::show_refusal),
            wake_address: self.describe_address(app, record.no),
            id: record.id.into(),
        }
    }
}

/// Sorted tags as those with one value, and those with several.
fn by_key(tags: &[(String, String)]) -> (HashMap<String, String>, HashMap<String, admin::TagValues>) {
    let mut single = HashMap::new();
    let mut lists = HashMap::new();
    for same in tags.chunk_by(|(one, _), (other, _)| one == other) {
        let values = same.iter().map(|(_, value)| value.clone());
        match same {
            [tag] => single.extend([tag.clone()]),
            _ => lists.extend([(same[0].0.clone(), admin::TagValues { values: values.collect() })]),
        }
    }
    (single, lists)
}
