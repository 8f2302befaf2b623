//! Admits a request before a service decodes it: checks the caller's rights, counts the request's items, and reserves
//! memory.

use std::convert::Infallible;

use bytes::Bytes;
use cluster_proto::Level;
use http::{Extensions, HeaderMap, Request, Response};
use http_body_util::BodyExt as _;
use tonic::{Status, body::Body};
use tower::Service;

use super::{
    Call, Forward, answer_here,
    body::{Sent, Watched},
    target::Target,
    version_guard::VersionGuard,
};
use crate::{
    account::Account,
    intake::{self, Handover, Intake, REQUEST_LEN_MAX, Reserved},
    methods::{self, Kind, Method, Need},
    revision, status,
};

/// The limit of the services that every node answers by itself: tonic's default.
const LOCAL_LEN_MAX: usize = 4 * 1024 * 1024;

/// Proof that this node has authenticated a call and checked its scope. As an extension of a request, it saves doing so
/// again.
#[derive(Clone, Debug)]
pub(crate) struct Admitted(pub(crate) Intake);

impl Forward {
    /// Returns the request's body, unless this node knows too little to judge the call. This precedes every other check.
    pub(crate) async fn pass_gate(
        &self,
        method: Option<&Method>,
        headers: &HeaderMap,
        extensions: &Extensions,
        body: Body,
    ) -> Result<Body, Status> {
        let Some(method) = method else { return Ok(body) };
        let Err(refused) = self.gate.pass(&self.authorizer, method, headers, extensions).await else {
            return Ok(body);
        };
        // Closing a connection with unread input may discard the response.
        if method.kind != Kind::Stream {
            intake::discard(body).await;
        }
        Err(refused)
    }

    /// Admits the usual caller, whose token is valid and has the method's scope. Any other must go through
    /// [`super::token_check::TokenCheck::know`] and [`Self::admit`], which say what is wrong.
    pub(crate) fn admit_at_once(
        &self,
        method: &Method,
        headers: &HeaderMap,
        extensions: &Extensions,
    ) -> Option<Admitted> {
        let Need::Scope(scope) = method.need else { return None };
        let caller = self.authorizer.caller(headers, extensions).ok()?;
        caller.may(scope).ok().map(|()| Admitted(self.memory.intake(caller.account())))
    }

    /// Refuses a caller that lacks the scope or the certificate for a method. A token that this node cannot verify is
    /// left to the service.
    pub(crate) async fn admit(
        &self,
        method: Option<&Method>,
        headers: &HeaderMap,
        extensions: &Extensions,
    ) -> Result<Intake, Status> {
        // Health and reflection have no policy. They need no token, so any scope will do.
        let need = method.map_or(Need::Open, |method| method.need);
        match need {
            Need::Nobody => return Err(status::no_policy()),
            Need::Certificate(certificate) => self.authorizer.require(certificate, headers, extensions)?,
            _ => {}
        }
        let caller = match self.authorizer.caller(headers, extensions) {
            Ok(caller) => caller,
            Err(_) if self.authorizer.is_control_node(extensions) => {
                return Ok(self.memory.intake(Account::Cluster));
            }
            Err(refused) if matches!(need, Need::AllAppsOrControlNode(_)) => return Err(refused),
            Err(_) => return Ok(self.memory.intake(Account::Unknown)),
        };
        let allowed = match need {
            Need::Certificate(_) => Ok(()),
            Need::AllAppsOrControlNode(_) if self.authorizer.is_control_node(extensions) => Ok(()),
            // Only the service checks the token's app, because only the service knows which apps are deleted.
            Need::AllApps(scope) => caller.may(scope),
            need => caller.satisfies(need),
        };
        let Err(lacking) = allowed else { return Ok(self.memory.intake(caller.account())) };
        // As in the services, a token that is revoked or whose app is deleted is told that first.
        self.token_check.confirm(headers, extensions).await?;
        if let VersionGuard::Read(tables) = &self.version_guard
            && *self.target.borrow() == Target::Here
        {
            self.authorizer.clone().knowing_apps(tables.clone()).authenticate(headers, extensions)?;
        }
        Err(lacking)
    }

    /// The request of a method that is never forwarded.
    pub(super) async fn local(
        &self,
        method: Option<&Method>,
        request: Request<Body>,
    ) -> Result<Request<Body>, Status> {
        let (parts, body) = request.into_parts();
        let body = self.pass_gate(method, &parts.headers, &parts.extensions, body).await?;
        if let Some(open) = method.filter(|method| method.need == Need::Open) {
            let (request, input) = (Request::from_parts(parts, body), Some(open.descriptor.input()));
            return Ok(self.memory.intake(Account::Unknown).stream(request, input, methods::OPEN_LEN_MAX));
        }
        if let Some(Need::Certificate(certificate)) = method.map(|method| method.need) {
            self.authorizer.require(certificate, &parts.headers, &parts.extensions)?;
        }
        // Health and reflection are for everybody, and who is asked about a token does not ask in turn.
        if method.is_some_and(|method| method.path != methods::CHECK_TOKEN) {
            self.token_check.confirm(&parts.headers, &parts.extensions).await?;
        }
        let intake = self.admit(method, &parts.headers, &parts.extensions).await?;
        let input = method.map(|method| method.descriptor.input());
        Ok(intake.stream(Request::from_parts(parts, body), input, LOCAL_LEN_MAX))
    }
}

impl Call {
    /// Receives and counts the whole request, so that it can be sent again to the next leader.
    pub(super) async fn receive(&mut self, body: Body) -> Result<(), Status> {
        self.bytes = self.intake.receive(body).await?;
        self.cost = self.intake.count(Some(self.method.descriptor.input()), &self.bytes).await?;
        Ok(())
    }

    pub(super) async fn check_level(&self, version_guard: &VersionGuard) -> Result<(), Status> {
        if version_guard.level().is_none_or(|level| level >= Level::NEWEST) {
            return Ok(());
        }
        let version_guard = version_guard.clone();
        let uri = self.parts.uri.clone();
        let bytes = Bytes::clone(&self.bytes);
        self.intake.parse(bytes.len(), move || version_guard.check(uri.path(), &bytes)).await
    }

    /// The request of a stream that this node answers.
    pub(super) fn streamed(&self, body: Body) -> Request<Body> {
        self.intake.stream(self.request(body), Some(self.method.descriptor.input()), REQUEST_LEN_MAX)
    }

    /// Has this node's service answer, once there is memory to decode the request.
    pub(super) async fn answer<S>(&self, inner: S) -> Result<Response<Body>, Status>
    where
        S: Service<Request<Body>, Response = Response<Body>, Error = Infallible> + Send + 'static,
        S::Future: Send,
    {
        let condition = revision::condition(&self.parts.headers)?;
        let reserved = self.intake.reserve(self.cost).await?;
        let handover = Handover::new(self.intake.clone());
        let bytes =
            handover.put(Some(&self.method.descriptor.input()), self.bytes.clone(), Reserved::default());
        let mut request = self.request(Body::new(Watched::new(bytes, Sent::default())));
        request.extensions_mut().insert(handover);
        let response = revision::scope(condition, answer_here(inner, request)).await?;
        if !self.method.descriptor.is_server_streaming() {
            return Ok(response);
        }
        // A streamed response keeps parts of its request.
        let reserved = reserved.without_turn();
        Ok(response.map(|body| {
            Body::new(body.map_err(move |error| {
                let _kept = &reserved;
                error
            }))
        }))
    }
}
