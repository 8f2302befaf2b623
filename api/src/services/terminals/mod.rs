//! The service of terminals: registration, credentials, and what is known of one.

mod bulk;
mod register;

use std::collections::BTreeMap;

use cluster_proto::{
    AppId, TerminalId, TerminalNo, TerminalSet,
    admin::{self, terminals_server::Terminals},
    credential::{AUDIENCE_TERMINAL, Scope, SigningKey, TerminalClaims},
    limits::OWED_PER_TERMINAL_MAX,
    link::{Subscription, UnbindReason},
};
use futures_util::stream::{BoxStream, StreamExt as _, unfold};
use net::tokens;
use prost::Message as _;
use raft_store::{CommandBody, Tables, command::NewTerminal, tables::TerminalRecord};
use tonic::{Request, Response, Status, Streaming};

use super::{Services, audience, validate};
use crate::{reason, status};

/// Credentials in one message; signing that many takes about 40 ms.
const CREDENTIALS_CHUNK: usize = 1_000;
const DAY_MS: u64 = 24 * 3_600 * 1_000;
/// Terminals in one message of a list.
const PAGE_LEN: usize = 500;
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
        let caller = self.gate.allow(&request, Scope::Terminals)?;
        let request = request.into_inner();
        let name = validate::app_name(&request.app);
        caller.in_app(name)?;
        let app = self.app(name).await?;
        let terminals = validate::terminals(request.terminals)?;
        let all = terminals.len() as u64;
        let (_, registered) = self.register_all(app, terminals).await?;
        let updated = all.saturating_sub(registered);
        Ok(Response::new(admin::RegisterResponse { registered, updated }))
    }

    async fn register_stream(
        &self,
        request: Request<Streaming<admin::RegisterRequest>>,
    ) -> Result<Response<admin::RegisterStreamResponse>, Status> {
        let (caller, messages) = self.gate.allow_stream(request, Scope::Terminals)?;
        self.register_from(caller, messages).await.map(Response::new)
    }

    async fn update(
        &self,
        request: Request<admin::UpdateTerminalsRequest>,
    ) -> Result<Response<admin::UpdateTerminalsResponse>, Status> {
        let caller = self.gate.allow(&request, Scope::Terminals)?;
        let request = request.into_inner();
        let name = validate::app_name(&request.app).to_owned();
        caller.in_app(&name)?;
        let app = self.app(&name).await?;
        let answer = self.update_terminals(app, request).await?;
        tracing::info!(app = name, changed = answer.changed, caller = caller.name, "update terminals");
        Ok(Response::new(answer))
    }

    async fn delete(
        &self,
        request: Request<admin::DeleteTerminalsRequest>,
    ) -> Result<Response<admin::DeleteTerminalsResponse>, Status> {
        let caller = self.gate.allow(&request, Scope::Terminals)?;
        let request = request.into_inner();
        let name = validate::app_name(&request.app).to_owned();
        caller.in_app(&name)?;
        let app = self.app(&name).await?;
        let answer = self.delete_terminals(app, request).await?;
        tracing::info!(app = name, deleted = answer.deleted, caller = caller.name, "delete terminals");
        Ok(Response::new(answer))
    }

    async fn get(
        &self,
        request: Request<admin::GetTerminalRequest>,
    ) -> Result<Response<admin::Terminal>, Status> {
        let (name, app, id) = self.one(request, Scope::Read).await?;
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
        let caller = self.gate.allow(&request, Scope::Read)?;
        let request = request.into_inner();
        let name = validate::app_name(&request.app).to_owned();
        caller.in_app(&name)?;
        let app = self.app(&name).await?;
        let after = validate::after(request.after)?;
        let order = match request.audience {
            Some(audience) => {
                let meant = self.meant(app, audience::of_terminals(Some(audience))?, String::new()).await?;
                let after = match after {
                    Some(id) => {
                        // It may have been deleted since it was listed.
                        let no = self
                            .tables
                            .terminal_by_id(app, &id)
                            .map(|record| record.no)
                            .filter(|no| no.is_registered());
                        no.or_else(|| self.tables.former_no(app, &id))
                            .ok_or_else(|| status::no_terminal(&id))?
                    }
                    None => TerminalNo(0),
                };
                Order::Of(meant, after)
            }
            None => {
                self.linearize().await?;
                Order::All(after)
            }
        };
        let left = if request.limit == 0 { u64::MAX } else { u64::from(request.limit) };
        let pages = Pages { services: self.clone(), name, app, order, left, read: Vec::new().into_iter() };
        Ok(Response::new(unfold(pages, Pages::next).boxed()))
    }

    async fn subscriptions(
        &self,
        request: Request<admin::GetTerminalRequest>,
    ) -> Result<Response<admin::SubscriptionsResponse>, Status> {
        let after = request.get_ref().after.clone();
        let (_, app, id) = self.one(request, Scope::Read).await?;
        self.linearize().await?;
        let record = self.tables.terminal_by_id(app, &id).ok_or_else(|| status::no_terminal(&id))?;
        let (mut answer, mut len) = (admin::SubscriptionsResponse::default(), 0);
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

    async fn kick(
        &self,
        request: Request<admin::GetTerminalRequest>,
    ) -> Result<Response<admin::KickResponse>, Status> {
        let (_, app, id) = self.one(request, Scope::Terminals).await?;
        // No check of registration: an anonymous client can be ended too.
        let was_online = self.control.disconnect(app, &id, UnbindReason::Kicked).await;
        let was_online = was_online.ok_or_else(status::presence_unknown)?;
        Ok(Response::new(admin::KickResponse { was_online }))
    }

    async fn issue_credentials(
        &self,
        request: Request<admin::IssueCredentialsRequest>,
    ) -> Result<Response<Self::IssueCredentialsStream>, Status> {
        let caller = self.gate.allow(&request, Scope::Terminals)?;
        let request = request.into_inner();
        let name = validate::app_name(&request.app).to_owned();
        caller.in_app(&name)?;
        let ttl_s = validate::credential_ttl(request.ttl_s)?;
        let publish = validate::permissions("publish", request.publish)?;
        let subscribe = validate::permissions("subscribe", request.subscribe)?;
        let ids = validate::ids("ids", request.ids)?;
        if subscribe.iter().flatten().any(|filter| may_show_sys(filter, &ids)) {
            caller.everywhere().map_err(|refused| {
                let why = format!("subscribe: $SYS tells of all apps, and {}", refused.message());
                reason::reworded(&refused, why)
            })?;
        }
        let app = self.app(&name).await?;
        let numbered = self.numbered(app, ids).await?;
        let key = self.tables.signing_key().ok_or_else(status::not_initialised)?;
        let edges = self.edges().await;
        let edges: Vec<_> =
            edges.into_iter().map(|e| e.addresses.mqtt).filter(|mqtt| !mqtt.is_empty()).collect();
        tracing::info!(app = name, count = numbered.len(), caller = caller.name, "issue credentials");
        let now_s = self.gate.now_ms() / 1_000;
        let issuer = Issuer { name, app, ttl_s, publish, subscribe, key, edges, now_s };
        let issue = Issue { tables: self.tables.clone(), issuer, rest: numbered.into_iter() };
        Ok(Response::new(unfold(issue, Issue::next).boxed()))
    }

    async fn revoke(
        &self,
        request: Request<admin::GetTerminalRequest>,
    ) -> Result<Response<admin::RevokeResponse>, Status> {
        let (_, app, id) = self.one(request, Scope::Terminals).await?;
        // A credential issued in the second of the last revocation is dated after it, and must be void too.
        let issued_until = (self.gate.now_ms() / 1_000).max(self.tables.revoked_until(app, &id) + 1);
        let body = CommandBody::Revoke { app, terminal: Some(id), issued_until };
        self.commit(body).await?;
        Ok(Response::new(admin::RevokeResponse { issued_until }))
    }
}

impl Services {
    async fn one(
        &self,
        request: Request<admin::GetTerminalRequest>,
        scope: Scope,
    ) -> Result<(String, AppId, TerminalId), Status> {
        let caller = self.gate.allow(&request, scope)?;
        let request = request.into_inner();
        let name = validate::app_name(&request.app).to_owned();
        caller.in_app(&name)?;
        let app = self.app(&name).await?;
        Ok((name, app, validate::id("id", request.id)?))
    }

    /// The numbers of these terminals; registers those that have none.
    async fn numbered(
        &self,
        app: AppId,
        ids: Vec<TerminalId>,
    ) -> Result<Vec<(TerminalId, TerminalNo)>, Status> {
        // A client that is merely connected has a lent number: it is registered now.
        let known = |id: &TerminalId| {
            self.tables.terminal_by_id(app, id).map(|record| record.no).filter(|no| no.is_registered())
        };
        let missing: Vec<_> = ids.iter().filter(|id| known(id).is_none()).cloned().collect();
        let new = missing.iter().map(|id| NewTerminal { id: id.clone(), tags: None, alias: None }).collect();
        let (nos, _) = self.register_all(app, new).await?;
        let new: std::collections::HashMap<_, _> = missing.into_iter().zip(nos).collect();
        let number = |id: TerminalId| {
            let no = new.get(&id).copied().or_else(|| known(&id)).ok_or_else(|| status::no_terminal(&id))?;
            Ok((id, no))
        };
        ids.into_iter().map(number).collect()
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
        admin::Terminal {
            app: name.to_owned(),
            no: record.no.0,
            tags: record.tags.into_iter().collect(),
            online: edge.is_some(),
            edge: edge.map_or(0, |edge| edge.0),
            registered_at_ms: self.tables.true_ms(record.registered_at_ms),
            owed: owed.get(&record.no).map_or(0, |owed| *owed as u64),
            session: self.tables.session(record.no).is_some_and(|session| session.expiry_s > 0),
            alias: record.alias.unwrap_or_default(),
            last_seen_ms: match (edge, last_seen.get(&record.no)) {
                // Connected, and not recorded yet.
                (Some(_), _) => self.gate.now_ms() / DAY_MS * DAY_MS,
                (None, day) => day.map_or(0, |day| u64::from(*day) * DAY_MS),
            },
            id: record.id.into(),
        }
    }
}

/// Whether a filter in the credential of one of these may match topics below `$SYS`, whose counters are of all apps. No
/// filter that begins with a wildcard does.
fn may_show_sys(filter: &str, ids: &[TerminalId]) -> bool {
    filter.starts_with('$')
        || (filter.starts_with("{terminal}") && ids.iter().any(|id| id.as_str().starts_with('$')))
}

/// A list in progress.
struct Pages {
    services: Services,
    name: String,
    app: AppId,
    order: Order,
    left: u64,
    /// Read, and not told yet.
    read: std::vec::IntoIter<TerminalRecord>,
}

/// What is listed, and after which.
enum Order {
    All(Option<TerminalId>),
    Of(TerminalSet, TerminalNo),
}

impl Pages {
    async fn next(mut self) -> Option<(Result<admin::ListTerminalsResponse, Status>, Self)> {
        if self.read.as_slice().is_empty() {
            self.read_on()?;
        }
        let nos = self.read.as_slice().iter().map(|record| record.no).collect();
        let last_seen = self.services.tables.last_seen(&nos, self.services.group().now_ms());
        let owed = match self.services.owed(nos).await {
            Ok(owed) => owed,
            Err(status) => return Some((Err(status), self)),
        };
        let (mut terminals, mut len) = (Vec::with_capacity(self.read.len()), 0);
        while len < MESSAGE_LEN
            && let Some(record) = self.read.next()
        {
            let terminal = self.services.describe(&self.name, self.app, record, &last_seen, &owed).await;
            len += terminal.encoded_len();
            terminals.push(terminal);
        }
        Some((Ok(admin::ListTerminalsResponse { terminals }), self))
    }

    /// `None` at the end.
    fn read_on(&mut self) -> Option<()> {
        let limit = usize::try_from(self.left).unwrap_or(usize::MAX).min(PAGE_LEN);
        let records = match &self.order {
            Order::All(after) => self.services.tables.list_terminals(self.app, after.as_ref(), limit),
            Order::Of(meant, after) => self.services.page_of(meant, *after, limit),
        };
        let last = records.last()?;
        match &mut self.order {
            Order::All(after) => *after = Some(last.id.clone()),
            Order::Of(_, after) => *after = last.no,
        }
        self.left -= records.len() as u64;
        self.read = records.into_iter();
        Some(())
    }
}

/// What every credential of a call shares.
#[derive(Clone)]
struct Issuer {
    name: String,
    app: AppId,
    ttl_s: u64,
    publish: Option<Vec<String>>,
    subscribe: Option<Vec<String>>,
    key: SigningKey,
    edges: Vec<String>,
    now_s: u64,
}

/// Credentials in progress.
struct Issue {
    tables: Tables,
    issuer: Issuer,
    rest: std::vec::IntoIter<(TerminalId, TerminalNo)>,
}

impl Issue {
    /// Signing is work for a core: done outside the runtime's own threads, a message at a time, and only as fast as
    /// the caller reads.
    async fn next(mut self) -> Option<(Result<admin::IssueCredentialsResponse, Status>, Self)> {
        if self.rest.as_slice().is_empty() {
            return None;
        }
        let (tables, issuer) = (self.tables.clone(), self.issuer.clone());
        let mut rest = std::mem::take(&mut self.rest);
        let signed = tokio::task::spawn_blocking(move || {
            let (mut credentials, mut len) = (Vec::new(), 0);
            while len < MESSAGE_LEN
                && credentials.len() < CREDENTIALS_CHUNK
                && let Some((id, no)) = rest.next()
            {
                let revoked_until = tables.revoked_until(issuer.app, &id);
                let credential = issuer.credential(id, no, revoked_until)?;
                len += credential.encoded_len();
                credentials.push(credential);
            }
            Ok::<_, tokens::IssueError>((credentials, rest))
        });
        let answer = match signed.await {
            Ok(Ok((credentials, rest))) => {
                self.rest = rest;
                Ok(admin::IssueCredentialsResponse { credentials })
            }
            Ok(Err(error)) => Err(status::issue(&error)),
            Err(_) => Err(status::going_down()),
        };
        Some((answer, self))
    }
}

impl Issuer {
    fn credential(
        &self,
        id: TerminalId,
        no: TerminalNo,
        revoked_until: u64,
    ) -> Result<admin::Credential, tokens::IssueError> {
        // One issued in the very second of a revocation is meant to be valid.
        let iat = self.now_s.max(revoked_until + 1);
        let claims = TerminalClaims {
            aud: AUDIENCE_TERMINAL.to_owned(),
            app: self.name.clone(),
            app_id: self.app.0,
            sub: id.into(),
            no: no.0,
            iat,
            exp: iat + self.ttl_s,
            publish: self.publish.clone(),
            subscribe: self.subscribe.clone(),
        };
        Ok(admin::Credential {
            token: tokens::issue_terminal(&self.key, &claims)?,
            terminal: claims.sub,
            username: claims.app,
            expires: claims.exp,
            edges: self.edges.clone(),
        })
    }
}
