//! Authenticates callers, and checks their rights against the policy of the method.
//!
//! A caller presents an API token (`authorization: Bearer …`) or an operator's client certificate. A control node that
//! forwards an operator's call marks it with a header. That header is trusted only together with a control node's
//! certificate, so an edge cannot make itself an operator. A certificate is valid until it expires, even if its
//! connection stays open for longer.

mod expired;
mod rights;

use std::{sync::Arc, time::Duration};

use cluster_grpc::admin;
use cluster_proto::{
    AppId,
    access::TokenRow,
    audit::Actor,
    credential::{ApiClaims, Scope},
};
use futures_util::stream::{Stream, StreamExt as _};
use http::{Extensions, HeaderMap, header::AUTHORIZATION};
use net::{
    identity::{Identity, Peer},
    tls::ClientCertificate,
    tokens::{self, ApiTokenCache, AuthError, Keyring},
};
use raft_store::MachineClock;
use tables::Tables;
use tokio::time::timeout;
use tonic::{
    Request, Status,
    transport::server::{TcpConnectInfo, TlsConnectInfo},
};

use self::rights::Rights;
use crate::{
    account::Account,
    expired_tokens::ExpiredTokens,
    methods::{Certificate, Method, Need},
    origin::{Arrival, Origin},
    reason::Reason,
    status,
    token_usage::TokenUsage,
};

/// Set by a control node on the call of an operator that it passes on.
pub(crate) const OPERATOR_HEADER: &str = "carillon-operator";
/// Beside it: when that operator's certificate ends, Unix seconds.
pub(crate) const OPERATOR_UNTIL_HEADER: &str = "carillon-operator-until";

/// The number of verified tokens that are cached with their claims.
const TOKENS_MAX: usize = 4_096;

/// A call that lasts outlives tokens and apps: its caller is looked at again this often.
pub(crate) const CALLER_EVERY: Duration = Duration::from_secs(5);

/// Verifies callers. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Authorizer {
    keyring: Keyring,
    tokens: Arc<ApiTokenCache>,
    /// Noted where services are.
    token_usage: Arc<TokenUsage>,
    expired_tokens: Arc<ExpiredTokens>,
    clock: Arc<dyn MachineClock>,
    /// Where services are.
    tables: Option<Tables>,
    unavailable_until_added: bool,
}

/// A verified caller.
#[derive(Clone, Debug)]
pub(crate) struct Caller {
    /// For logs.
    pub name: String,
    /// Absent for an operator.
    pub token_id: Option<String>,
    /// When its token expires, seconds since the epoch; absent for an operator.
    pub expires_s: Option<u64>,
    arrival: Arrival,
    /// App it is limited to.
    app: Option<String>,
    app_id: Option<u32>,
    rights: Rights,
}

/// The caller of a call that lasts.
#[derive(Debug)]
pub(crate) struct StreamCaller {
    authorizer: Authorizer,
    headers: HeaderMap,
    extensions: Extensions,
    /// A scope that the request needs in addition to the policy of its method.
    extra_scope: Option<Scope>,
    caller: Caller,
    looked_at_ms: u64,
}

impl StreamCaller {
    /// Demands `scope` in addition to the policy of the method, for as long as the call lasts.
    pub(crate) fn also_needing(self, scope: Scope) -> Result<Self, Status> {
        self.caller.may(scope)?;
        Ok(Self { extra_scope: Some(scope), ..self })
    }

    /// Who it is, if it may still do what it began.
    pub(crate) fn now(&mut self) -> Result<&Caller, Status> {
        let now_ms = self.authorizer.now_ms();
        if u128::from(now_ms.abs_diff(self.looked_at_ms)) >= CALLER_EVERY.as_millis() {
            let caller = self.authorizer.allow_parts(&self.headers, &self.extensions)?;
            self.extra_scope.map_or(Ok(()), |scope| caller.may(scope))?;
            self.caller = caller;
            self.looked_at_ms = now_ms;
        }
        Ok(&self.caller)
    }

    /// What it sends next. It is looked at again while it sends nothing, too.
    pub(crate) async fn next<T>(
        &mut self,
        requests: &mut (impl Stream<Item = Result<T, Status>> + Unpin),
    ) -> Result<Option<T>, Status> {
        loop {
            match timeout(CALLER_EVERY, requests.next()).await {
                Ok(Some(Ok(request))) => return self.now().map(|_| Some(request)),
                Ok(end) => return end.transpose(),
                Err(_) => {
                    self.now()?;
                }
            }
        }
    }

    /// Who it was when it was last looked at.
    pub(crate) fn known(&self) -> &Caller {
        &self.caller
    }
}

impl Authorizer {
    /// Verifies with these keys, by this clock.
    pub(crate) fn new(keyring: Keyring, clock: Arc<dyn MachineClock>) -> Self {
        let tokens = Arc::new(ApiTokenCache::new(TOKENS_MAX));
        Self {
            keyring,
            tokens,
            token_usage: Arc::default(),
            expired_tokens: Arc::default(),
            clock,
            tables: None,
            unavailable_until_added: true,
        }
    }

    /// Chooses the response of [`Self::without_keys`].
    pub(crate) fn unavailable_until_added(self, unavailable_until_added: bool) -> Self {
        Self { unavailable_until_added, ..self }
    }

    /// Returns the refusal of a node that has no signing keys yet.
    pub(crate) fn without_keys(&self) -> Status {
        if self.unavailable_until_added { status::waiting_for_cluster() } else { status::not_initialised() }
    }

    /// Returns an authorizer that also refuses the tokens of a deleted app whose name was reused.
    pub(crate) fn knowing_apps(self, tables: Tables) -> Self {
        Self { tables: Some(tables), ..self }
    }

    /// Milliseconds since the epoch.
    pub(crate) fn now_ms(&self) -> u64 {
        self.clock.read().wall_ms
    }

    /// Whether tokens can be verified here at all.
    pub(crate) fn has_keys(&self) -> bool {
        !self.keyring.is_empty()
    }

    pub(crate) fn keyring(&self) -> &Keyring {
        &self.keyring
    }

    pub(crate) fn token_usage(&self) -> &TokenUsage {
        &self.token_usage
    }

    pub(crate) fn expired_tokens(&self) -> &Arc<ExpiredTokens> {
        &self.expired_tokens
    }

    /// Returns whether the call's token has expired, and it is time to tell the control nodes that it is still presented.
    pub(crate) fn take_turn_to_tell_expiry(&self, headers: &HeaderMap) -> bool {
        let Ok(token) = bearer(headers) else { return false };
        let Ok(claims) = self.tokens.verify_api(&self.keyring, token, 0) else { return false };
        self.expired_tokens.take_turn_to_tell(&row_of(token, claims), self.now_ms() / 1_000)
    }

    /// Whether the token of a call names a key that this node does not have.
    pub(crate) fn lacks_key(&self, headers: &HeaderMap) -> bool {
        key_id(headers).is_some_and(|kid| !self.keyring.has(&kid))
    }

    /// Returns the caller of a request, if the caller has the rights that the method's policy declares.
    pub(crate) fn allow<T>(&self, request: &Request<T>) -> Result<Caller, Status> {
        self.allow_parts(request.metadata().as_ref(), request.extensions())
    }

    /// Like [`Self::allow`], for a long-running call. Also returns the request's message or stream.
    pub(crate) fn allow_stream<T>(&self, request: Request<T>) -> Result<(StreamCaller, T), Status> {
        let caller = self.allow(&request)?;
        let (metadata, extensions, requests) = request.into_parts();
        let authorizer = self.clone();
        let headers = metadata.into_headers();
        let looked_at_ms = self.now_ms();
        Ok((
            StreamCaller { authorizer, headers, extensions, extra_scope: None, caller, looked_at_ms },
            requests,
        ))
    }

    /// Like [`Self::allow`], from the parts of a request. A long-running call repeats this check, because its token may
    /// expire or be revoked, and its app may be deleted.
    pub(crate) fn allow_parts(&self, headers: &HeaderMap, extensions: &Extensions) -> Result<Caller, Status> {
        let need = declared_need(extensions);
        match need {
            Need::Nobody => return Err(status::no_policy()),
            Need::Certificate(certificate) => self.require(certificate, headers, extensions)?,
            _ => {}
        }
        let caller = self.caller(headers, extensions)?;
        self.check_app(&caller)?;
        caller.satisfies(need)?;
        Ok(caller)
    }

    /// Like [`Self::allow`], for a method that nodes call with their certificates. Such a call may have no [`Caller`].
    pub(crate) fn allow_node<T>(&self, request: &Request<T>) -> Result<(), Status> {
        let extensions = request.extensions();
        match declared_need(extensions) {
            Need::Certificate(certificate) => {
                self.require(certificate, request.metadata().as_ref(), extensions)
            }
            Need::AllAppsOrControlNode(_) if self.is_control_node(extensions) => Ok(()),
            Need::Open => Ok(()),
            _ => self.allow(request).map(drop),
        }
    }

    /// Returns the caller if its token or certificate is valid, has some scope, and belongs to no deleted app.
    pub(crate) fn authenticate(
        &self,
        headers: &HeaderMap,
        extensions: &Extensions,
    ) -> Result<Caller, Status> {
        let caller = self.caller(headers, extensions)?;
        self.check_app(&caller)?;
        caller
            .may(Scope::Read)
            .or_else(|lacking| caller.may(Scope::Backup).map_err(|_| lacking))
            .map(|()| caller)
    }

    /// A name may be given again when its app is deleted; a number never is.
    fn check_app(&self, caller: &Caller) -> Result<(), Status> {
        match self.tables.as_ref().and_then(|tables| caller.missing_app(tables)) {
            None => Ok(()),
            Some(name) => Err(Reason::TokenInvalid.status(format!(
                "the app {name:?} that this token was issued for is deleted: ask for a new token"
            ))),
        }
    }

    /// If the call comes from an operator whose certificate has not ended: when it will, Unix seconds.
    pub(crate) fn operator(&self, headers: &HeaderMap, extensions: &Extensions) -> Option<u64> {
        operator_until_s(headers, extensions).filter(|until_s| self.now_ms() / 1_000 <= *until_s)
    }

    /// Whether a control node calls, with a certificate that has not ended.
    pub(crate) fn is_control_node(&self, extensions: &Extensions) -> bool {
        let chain = extensions.get::<TlsConnectInfo<TcpConnectInfo>>().and_then(TlsConnectInfo::peer_certs);
        chain.as_ref().and_then(|chain| chain.first()).is_some_and(|own| {
            matches!(Peer::from_certificate(own), Ok(Peer::Node(Identity { roles, .. })) if roles.control)
                && ClientCertificate::of(own).is_some_and(|shown| self.now_ms() / 1_000 <= shown.until_s)
        })
    }

    /// Checks that a call comes with a certificate.
    pub(crate) fn require(
        &self,
        certificate: Certificate,
        headers: &HeaderMap,
        extensions: &Extensions,
    ) -> Result<(), Status> {
        let is_operator = || self.operator(headers, extensions).is_some();
        let (is_shown, why) = match certificate {
            Certificate::Operator => (
                is_operator(),
                "this method needs an operator certificate: present one \
                 (the CLI: --cert and --key)",
            ),
            Certificate::BootstrapOperator => (
                is_operator(),
                "bootstrapping a cluster needs an operator certificate: create one with `carillon certs operator`",
            ),
            Certificate::Node => (
                Arrival::of(headers, extensions).origin().via.is_some(),
                "this method is only for nodes, and needs a node certificate",
            ),
            Certificate::ControlNode => (
                self.is_control_node(extensions),
                "this method is only for control nodes: call \
                     carillon.v1.Diagnosis instead",
            ),
        };
        if is_shown { Ok(()) } else { Err(Reason::OperatorNeeded.status(why)) }
    }

    /// Describes the API token of a call, from its own claims.
    pub(crate) fn token_row(&self, headers: &HeaderMap) -> Result<TokenRow, Status> {
        let token = bearer(headers)?;
        let claims = self.tokens.verify_api(&self.keyring, token, self.now_ms() / 1_000);
        let claims = claims.map_err(|error| self.refusal(token, &error))?;
        Ok(row_of(token, claims))
    }

    /// Explains why a token does not verify.
    fn refusal(&self, token: &str, error: &AuthError) -> Status {
        // No token has expired at time 0, so this reads the claims and still checks the signature.
        if let AuthError::Expired(_) = error
            && let Ok(claims) = self.tokens.verify_api(&self.keyring, token, 0)
        {
            let refusal = Reason::TokenExpired.status(expired::message(&claims));
            self.expired_tokens.note(row_of(token, claims), self.now_ms() / 1_000);
            return refusal;
        }
        status::auth(error)
    }

    /// The caller of a raw request, whatever it may do.
    pub(crate) fn caller(&self, headers: &HeaderMap, extensions: &Extensions) -> Result<Caller, Status> {
        let arrival = Arrival::of(headers, extensions);
        match operator_until_s(headers, extensions) {
            Some(until_s) if self.now_ms() / 1_000 <= until_s => return Ok(Caller::operator(arrival)),
            Some(_) if !headers.contains_key(AUTHORIZATION) => {
                let why =
                    "the operator's certificate has expired: create a new one with `carillon certs operator`";
                return Err(Reason::OperatorNeeded.status(why));
            }
            _ => {}
        }
        if !self.has_keys() {
            return Err(self.without_keys());
        }
        let token = bearer(headers)?;
        let now_s = self.now_ms() / 1_000;
        let claims = self.tokens.verify_api(&self.keyring, token, now_s);
        let mut claims = claims.map_err(|error| self.refusal(token, &error))?;
        let rights = Rights::of_token(&claims);
        let id = tokens::api_id(token, claims.jti.take());
        if self.keyring.revoked().has(&id, &claims.sub, claims.app.as_deref(), claims.iat) {
            let why = format!("the token {id} of {:?} is revoked: ask for a new one", claims.sub);
            return Err(Reason::TokenRevoked.status(why));
        }
        if self.tables.is_some() {
            let row = || TokenRow::new(id.clone(), tokens::key_id(token).unwrap_or_default(), claims.clone());
            self.token_usage.note(&id, now_s, row);
        }
        let token_id = Some(id);
        let expires_s = Some(claims.exp);
        Ok(Caller {
            name: claims.sub,
            token_id,
            expires_s,
            arrival,
            app: claims.app,
            app_id: claims.app_id,
            rights,
        })
    }
}

impl Caller {
    fn operator(arrival: Arrival) -> Self {
        Self {
            name: "operator".to_owned(),
            token_id: None,
            expires_s: None,
            arrival,
            app: None,
            app_id: None,
            rights: Rights::of_operator(),
        }
    }

    /// Returns the name of the token's app if the tables do not have that app.
    pub(crate) fn missing_app(&self, tables: &Tables) -> Option<&str> {
        let (name, id) = self.app.as_deref().zip(self.app_id)?;
        tables.app_by_name(name).is_none_or(|app| app.0 != id).then_some(name)
    }

    pub(crate) fn account(&self) -> Account {
        Account::of(self.app.as_deref(), self.app_id)
    }

    /// Checks the caller's scopes and app against a method's policy. Certificates are checked by the [`Authorizer`].
    pub(crate) fn satisfies(&self, need: Need) -> Result<(), Status> {
        match need {
            Need::Scope(scope) => self.may(scope),
            Need::AllApps(scope) | Need::AllAppsOrControlNode(scope) => {
                self.may(scope)?;
                self.everywhere()
            }
            Need::Trace => self.may_trace(),
            Need::Open => Ok(()),
            // An operator has this scope.
            Need::Certificate(_) => self.may(Scope::Admin),
            Need::Nobody => Err(status::no_policy()),
        }
    }

    /// Checks that it has a scope.
    pub(crate) fn may(&self, scope: Scope) -> Result<(), Status> {
        if self.rights.include(scope) { Ok(()) } else { Err(lacks(self, scope)) }
    }

    /// Checks that the caller may trace terminals or pushes.
    fn may_trace(&self) -> Result<(), Status> {
        if self.rights.include(Scope::Terminals) || self.rights.include(Scope::Send) {
            return Ok(());
        }
        let why = format!(
            "the token of {:?} lacks the scope \"terminals\" to trace a terminal, and \"send\" or \"push\" to trace a \
             push: use another token",
            self.name
        );
        Err(scope_missing(Scope::Terminals, why))
    }

    /// The number of the app that it is limited to.
    pub(crate) fn app_id(&self) -> Option<AppId> {
        self.app_id.map(AppId)
    }

    /// As the audit log names it.
    pub(crate) fn actor(&self) -> Actor {
        let Origin { address, via, certificate } = self.arrival.origin();
        Actor {
            name: self.name.clone(),
            id: self.token_id.clone().unwrap_or(certificate),
            is_operator: self.token_id.is_none(),
            from: address.map(|address| address.to_string()).unwrap_or_default(),
            via,
        }
    }

    /// Converts the caller to the response of `Access/Caller`.
    pub(crate) fn into_proto(self, level: cluster_proto::Level) -> admin::CallerResponse {
        admin::CallerResponse {
            level: level.number(),
            name: self.name,
            token_id: self.token_id.unwrap_or_default(),
            app: self.app.unwrap_or_default(),
            scopes: self.rights.names(),
        }
    }

    /// The app that a list is narrowed to: the one asked for, or else the caller's own; `None`: all.
    pub(crate) fn narrowed(&self, asked: &str) -> Result<Option<String>, Status> {
        match asked {
            "" => Ok(self.app.clone()),
            name => self.in_app(name).map(|()| Some(name.to_owned())),
        }
    }

    /// Checks that the caller may read events, which contain payloads.
    pub(crate) fn may_read_events(&self) -> Result<(), Status> {
        if self.rights.include_events() {
            return Ok(());
        }
        let name = &self.name;
        let advice = self.rights.payload_advice();
        Err(scope_missing(
            Scope::Read,
            format!(
                "events contain payloads, which the token of {name:?} may not read; they need a token issued with the \
                 scope \"read\" or \"push\": {advice}"
            ),
        ))
    }

    /// Checks that it may act in this app.
    pub(crate) fn in_app(&self, name: &str) -> Result<(), Status> {
        match &self.app {
            Some(own) if own != name => Err(other_app(
                own,
                &format!(
                    "this token is for app {own:?}, not {name:?}: name the token's app in the request (--app), or use another token"
                ),
            )),
            _ => Ok(()),
        }
    }

    /// Checks that it is not limited to an app.
    pub(crate) fn everywhere(&self) -> Result<(), Status> {
        match &self.app {
            Some(own) => Err(other_app(
                own,
                &format!(
                    "this token is for app {own:?} only: this call needs a token for all apps (--all-apps)"
                ),
            )),
            None => Ok(()),
        }
    }
}

/// Returns what the method of a request demands. The forwarding layer attaches the method; without it nobody is allowed.
fn declared_need(extensions: &Extensions) -> Need {
    extensions.get::<&'static Method>().map_or(Need::Nobody, |method| method.need)
}

/// If the call comes from an operator, directly or through a control node: the end of the certificates it rests on.
fn operator_until_s(headers: &HeaderMap, extensions: &Extensions) -> Option<u64> {
    let chain = extensions.get::<TlsConnectInfo<TcpConnectInfo>>()?.peer_certs()?;
    let certificate = chain.first()?;
    if !headers.contains_key(OPERATOR_HEADER) && !Peer::may_be_operator(certificate) {
        return None;
    }
    let told = match Peer::from_certificate(certificate).ok()? {
        Peer::Operator => None,
        Peer::Node(Identity { roles, .. }) if roles.control && headers.contains_key(OPERATOR_HEADER) => {
            headers.get(OPERATOR_UNTIL_HEADER).and_then(|until| until.to_str().ok()?.parse().ok())
        }
        Peer::Node(_) => return None,
    };
    Some(ClientCertificate::of(certificate)?.until_s.min(told.unwrap_or(u64::MAX)))
}

fn row_of(token: &str, claims: ApiClaims) -> TokenRow {
    TokenRow::new(
        tokens::api_id(token, claims.jti.clone()),
        tokens::key_id(token).unwrap_or_default(),
        claims,
    )
}

/// The id of the key that the token of a call names.
pub(crate) fn key_id(headers: &HeaderMap) -> Option<String> {
    tokens::key_id(bearer(headers).ok()?)
}

fn bearer(headers: &HeaderMap) -> Result<&str, Status> {
    let missing = || {
        Reason::TokenMissing
            .status("no token: send `authorization: Bearer TOKEN` (the CLI: --token or CARILLON_TOKEN)")
    };
    let value = headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok()).ok_or_else(missing)?;
    let (scheme, token) = value.split_once(' ').ok_or_else(missing)?;
    if scheme.eq_ignore_ascii_case("bearer") { Ok(token.trim()) } else { Err(missing()) }
}

fn other_app(own: &str, why: &str) -> Status {
    Reason::AppNotAllowed.status_with([("app", own.to_owned())], why)
}

fn lacks(caller: &Caller, scope: Scope) -> Status {
    let lacking = format!("the token of {:?} lacks the scope {:?}", caller.name, scope.name());
    match scope {
        // Programs know this refusal with the scope `push`, which allows the call too.
        Scope::Send => scope_missing(Scope::Push, format!("{lacking} or \"push\": use another token")),
        // The same holds for `admin`.
        Scope::Backup => scope_missing(Scope::Admin, format!("{lacking} or \"admin\": use another token")),
        Scope::Push => scope_missing(scope, format!("{lacking}: {}", caller.rights.payload_advice())),
        _ => scope_missing(scope, format!("{lacking}: use another token")),
    }
}

fn scope_missing(scope: Scope, why: String) -> Status {
    Reason::ScopeMissing.status_with([("scope", scope.name().to_owned())], why)
}
