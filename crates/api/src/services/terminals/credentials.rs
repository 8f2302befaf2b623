//! `Terminals/IssueCredentials`: signs the credentials with which terminals connect, and registers unknown terminals
//! first.

use std::{
    collections::{HashMap, HashSet},
    time::Duration,
};

use cluster_grpc::admin;
use cluster_proto::{
    AppId, TerminalId, TerminalNo,
    command::NewTerminal,
    credential::{AUDIENCE_TERMINAL, SigningKey, TerminalClaims},
    owner::Owner,
};
use control::EdgeInfo;
use futures_util::stream::{BoxStream, StreamExt as _, unfold};
use net::tokens;
use prost::Message as _;
use tables::Tables;
use tonic::Status;

use super::MESSAGE_LEN;
use crate::{
    auth::Caller,
    reason::{self, Reason},
    services::{Services, validate},
    status,
};

/// Credentials in one message; signing that many takes about 40 ms.
const CREDENTIALS_CHUNK: usize = 1_000;
/// A call waits at most this long for a date after a logout.
const LOGOUT_WAIT_MAX_MS: u64 = 5_000;

impl Services {
    /// Credentials for terminals of the app `name`.
    pub(super) async fn issue(
        &self,
        caller: &Caller,
        name: String,
        request: admin::IssueCredentialsRequest,
    ) -> Result<BoxStream<'static, Result<admin::IssueCredentialsResponse, Status>>, Status> {
        let ids = validate::ids("ids", request.ids)?;
        let grant = Grant::read(caller, &ids, request.ttl_s, request.publish, request.subscribe)?;
        let app = self.app(&name).await?;
        let numbered = self.numbered(app, ids).await?;
        self.add_owners(app, numbered.iter().map(|(id, _)| (id.clone(), Owner::Proven)).collect()).await?;
        self.outwait_logouts(app, &numbered).await?;
        self.still_leads().await?;
        let issuer = self.credential_issuer(app, &name, grant).await?;
        tracing::info!(app = name, count = numbered.len(), caller = caller.name, "issuing credentials");
        let now_s = self.authorizer.now_ms() / 1_000;
        let issue = Issue { tables: self.tables.clone(), issuer, now_s, rest: numbered.into_iter() };
        Ok(unfold(issue, Issue::next).boxed())
    }

    pub(super) async fn credential_issuer(
        &self,
        app: AppId,
        name: &str,
        grant: Grant,
    ) -> Result<Issuer, Status> {
        let key = self.tables.signing_key().ok_or_else(status::not_initialised)?;
        let mut edges = self.edges().await;
        edges.retain(|edge| edge.takes_terminals);
        let listeners = urls(&edges);
        let edges = edges
            .iter()
            .map(|edge| edge.public_tls.public_address(&edge.addresses.mqtt))
            .filter(|mqtt| !mqtt.is_empty())
            .collect();
        Ok(Issuer { name: name.to_owned(), app, grant, key, edges, listeners })
    }

    /// Waits until a new credential is dated after those of the previous users, which the inbox refuses.
    pub(super) async fn outwait_logouts(
        &self,
        app: AppId,
        terminals: &[(TerminalId, TerminalNo)],
    ) -> Result<(), Status> {
        if !self.tables.waking_apps().contains(&app) {
            return Ok(());
        }
        // After a sign-out, the revocation already makes the date later.
        let refused_until = |(id, no): &(TerminalId, TerminalNo)| {
            self.tables.logged_out_at(*no).filter(|until| *until > self.tables.revoked_until(app, id))
        };
        let from_ms = terminals.iter().filter_map(refused_until).max().map_or(0, |until| (until + 1) * 1_000);
        match from_ms.saturating_sub(self.authorizer.now_ms()) {
            0 => {}
            wait_ms @ ..=LOGOUT_WAIT_MAX_MS => tokio::time::sleep(Duration::from_millis(wait_ms)).await,
            wait_ms => {
                let why = format!(
                    "a terminal's user changed many times just before its logout, so a new credential could not be \
                     told from the old ones: try again in {wait_ms} ms"
                );
                return Err(Reason::RateExceeded.status_with([(reason::WAIT_MS, wait_ms.to_string())], why));
            }
        }
        Ok(())
    }

    /// The numbers of these terminals; registers those that have none.
    async fn numbered(
        &self,
        app: AppId,
        ids: Vec<TerminalId>,
    ) -> Result<Vec<(TerminalId, TerminalNo)>, Status> {
        // A client that is merely connected has a temporary number: it is registered now.
        let known = |id: &TerminalId| {
            self.tables.terminal_by_id(app, id).map(|record| record.no).filter(|no| no.is_registered())
        };
        let missing: Vec<_> = ids.iter().filter(|id| known(id).is_none()).cloned().collect();
        self.refuse_bridges(app, missing.iter())?;
        self.check_quota(app, missing.iter().cloned().map(Ok)).await?;
        let without_attributes = |id| Ok((NewTerminal { id, tags: None, alias: None }.into(), 0));
        let (nos, _) = self
            .register_all(app, missing.len(), missing.clone().into_iter().map(without_attributes))
            .await?;
        let new: HashMap<_, _> = missing.into_iter().zip(nos).collect();
        let number = |id: TerminalId| {
            let no = new.get(&id).copied().or_else(|| known(&id)).ok_or_else(|| status::no_terminal(&id))?;
            Ok((id, no))
        };
        ids.into_iter().map(number).collect()
    }
}

/// The listeners of these edges. Edges behind one load balancer share theirs.
pub(super) fn urls(edges: &[EdgeInfo]) -> Vec<String> {
    let mut seen = HashSet::new();
    let all = edges.iter().flat_map(|edge| &edge.listeners);
    all.filter(|listener| seen.insert(*listener)).map(|(kind, address)| kind.url(address)).collect()
}

/// Whether a filter in the credential of one of these may match topics below `$SYS`, whose counters are of all apps. No
/// filter that begins with a wildcard does.
fn may_show_sys(filter: &str, ids: &[TerminalId]) -> bool {
    filter.starts_with('$')
        || (filter.starts_with("{terminal}") && ids.iter().any(|id| id.as_str().starts_with('$')))
}

/// How long a credential lasts, and which topics it allows.
#[derive(Clone)]
pub(super) struct Grant {
    ttl_s: u64,
    publish: Option<Vec<String>>,
    subscribe: Option<Vec<String>>,
}

impl Grant {
    pub(super) fn read(
        caller: &Caller,
        ids: &[TerminalId],
        ttl_s: u64,
        publish: Option<admin::Filters>,
        subscribe: Option<admin::Filters>,
    ) -> Result<Self, Status> {
        let ttl_s = validate::credential_ttl(ttl_s)?;
        let publish = validate::permissions("publish", publish)?;
        let subscribe = validate::permissions("subscribe", subscribe)?;
        if subscribe.iter().flatten().any(|filter| may_show_sys(filter, ids)) {
            caller.everywhere().map_err(|refused| {
                let why = format!("subscribe: $SYS contains data of all apps, and {}", refused.message());
                reason::reworded(&refused, why)
            })?;
        }
        Ok(Self { ttl_s, publish, subscribe })
    }
}

/// What every credential of a call shares.
#[derive(Clone)]
pub(super) struct Issuer {
    name: String,
    app: AppId,
    grant: Grant,
    key: SigningKey,
    edges: Vec<String>,
    listeners: Vec<String>,
}

/// Credentials in progress.
struct Issue {
    tables: Tables,
    issuer: Issuer,
    now_s: u64,
    rest: std::vec::IntoIter<(TerminalId, TerminalNo)>,
}

impl Issue {
    /// Signing is work for a core: done outside the runtime's own threads, a message at a time, and only as fast as
    /// the caller reads.
    async fn next(mut self) -> Option<(Result<admin::IssueCredentialsResponse, Status>, Self)> {
        if self.rest.as_slice().is_empty() {
            return None;
        }
        let tables = self.tables.clone();
        let issuer = self.issuer.clone();
        let now_s = self.now_s;
        let mut rest = std::mem::take(&mut self.rest);
        let signed = tokio::task::spawn_blocking(move || {
            let mut credentials = Vec::new();
            let mut len = 0;
            while len < MESSAGE_LEN
                && credentials.len() < CREDENTIALS_CHUNK
                && let Some((id, no)) = rest.next()
            {
                // One issued in the very second of a revocation is meant to be valid.
                let iat = now_s.max(tables.revoked_until(issuer.app, &id) + 1);
                let credential = issuer.credential(id, no, iat)?;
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
    pub(super) fn credential(
        &self,
        id: TerminalId,
        no: TerminalNo,
        iat: u64,
    ) -> Result<admin::Credential, tokens::IssueError> {
        let claims = TerminalClaims {
            aud: AUDIENCE_TERMINAL.to_owned(),
            app: self.name.clone(),
            app_id: self.app.0,
            sub: id.into(),
            no: no.0,
            iat,
            exp: iat + self.grant.ttl_s,
            publish: self.grant.publish.clone(),
            subscribe: self.grant.subscribe.clone(),
        };
        Ok(admin::Credential {
            token: tokens::issue_terminal(&self.key, &claims)?,
            terminal: claims.sub,
            username: claims.app,
            expires: claims.exp,
            edges: self.edges.clone(),
            listeners: self.listeners.clone(),
        })
    }
}
