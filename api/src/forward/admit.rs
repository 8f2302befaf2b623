//! What happens before a service decodes a request: the scope is checked, items are counted, and memory is reserved.

use std::convert::Infallible;

use bytes::Bytes;
use http::{Extensions, HeaderMap, Request, Response, request::Parts};
use http_body_util::BodyExt as _;
use prost_reflect::MethodDescriptor;
use tonic::{Status, body::Body};
use tower::Service;

use super::{
    Call, Forward, answer_here,
    body::{Sent, Watched},
    methods,
    older::Older,
    target::Target,
};
use crate::{
    auth::Account,
    intake::{Intake, REQUEST_LEN_MAX},
};

/// The limit of the services that every node answers by itself: tonic's default.
const LOCAL_LEN_MAX: usize = 4 * 1024 * 1024;

impl Forward {
    /// Refuses a caller that lacks the scope for a method. One that this node cannot verify is left to the service.
    pub(crate) async fn admit(
        &self,
        path: &str,
        headers: &HeaderMap,
        extensions: &Extensions,
    ) -> Result<Intake, Status> {
        let Ok(caller) = self.gate.caller(headers, extensions) else {
            return Ok(self.memory.intake(Account::Unknown));
        };
        let scope = methods::scope(path);
        let Err(lacking) = caller.may(scope) else { return Ok(self.memory.intake(caller.account())) };
        // As in the services, a token that is revoked or whose app is deleted is told that first.
        self.inquiry.confirm(headers, extensions).await?;
        if let Older::Read(tables) = &self.older
            && *self.target.borrow() == Target::Here
        {
            self.gate.clone().knowing_apps(tables.clone()).allow_still(headers, extensions, scope)?;
        }
        Err(lacking)
    }

    /// The request of a method that is never forwarded. Some of those need no token.
    pub(super) fn local(&self, parts: Parts, body: Body) -> Request<Body> {
        let account = match self.gate.caller(&parts.headers, &parts.extensions) {
            Ok(caller) => caller.account(),
            Err(_) if self.gate.is_control_node(&parts.extensions) => Account::Cluster,
            Err(_) => Account::Unknown,
        };
        let input = methods::descriptor(parts.uri.path()).map(MethodDescriptor::input);
        Request::from_parts(parts, self.memory.intake(account).stream(body, input, LOCAL_LEN_MAX))
    }
}

impl Call {
    /// Receives and counts the whole request, so that it can be sent again to the next leader.
    pub(super) async fn receive(&mut self, body: Body) -> Result<(), Status> {
        self.bytes = self.intake.receive(body).await?;
        self.cost = self.intake.count(self.input(), &self.bytes).await?;
        Ok(())
    }

    pub(super) async fn check_level(&self, older: &Older) -> Result<(), Status> {
        let (older, uri, bytes) = (older.clone(), self.parts.uri.clone(), Bytes::clone(&self.bytes));
        self.intake.parse(bytes.len(), move || older.check(uri.path(), &bytes)).await
    }

    /// The request of a stream that this node answers.
    pub(super) fn streamed(&self, body: Body) -> Request<Body> {
        self.request(self.intake.stream(body, self.input(), REQUEST_LEN_MAX))
    }

    /// Has this node's service answer, once there is memory to decode the request.
    pub(super) async fn answer<S>(&self, inner: S) -> Result<Response<Body>, Status>
    where
        S: Service<Request<Body>, Response = Response<Body>, Error = Infallible> + Send + 'static,
        S::Future: Send,
    {
        let reserved = self.intake.reserve(self.cost).await?;
        let request = self.request(Body::new(Watched::new(self.bytes.clone(), Sent::default())));
        let response = answer_here(inner, request).await?;
        if !methods::descriptor(self.parts.uri.path()).is_some_and(MethodDescriptor::is_server_streaming) {
            return Ok(response);
        }
        // A streamed response keeps parts of its request.
        Ok(response.map(|body| {
            Body::new(body.map_err(move |error| {
                let _kept = &reserved;
                error
            }))
        }))
    }

    fn input(&self) -> Option<prost_reflect::MessageDescriptor> {
        methods::descriptor(self.parts.uri.path()).map(MethodDescriptor::input)
    }
}
