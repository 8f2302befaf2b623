//! Checks that every method demands the rights that its `policy` option declares.
//!
//! The rights are checked twice, by the forwarding layer and by the handler. So the handlers are also called directly,
//! without the forwarding layer, which would otherwise hide a handler that forgets its check.

use std::{fmt::Debug, sync::Arc, time::Duration};

use bytes::Bytes;
use cluster_grpc::admin;
use cluster_proto::{NodeId, credential::Scope};
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http_body_util::Full;
use net::{live_trace::LiveTraces, tokens::Keyring};
use raft_store::{ClusterSettings, SystemClock};
use rustls::pki_types::CertificateDer;
use telemetry::{Health, History};
use tokio::task::JoinSet;
use tonic::{Status, body::Body, service::Routes};
use tower::{Service, ServiceExt as _};

use super::{Member, Node, TTL_MAX, in_time, token, wakes, webhooks};
use crate::{
    account::Account,
    auth::Authorizer,
    diagnosis::{self, Machine, ThisNode},
    forward::channels::Channels,
    intake::{Memory, REQUEST_LEN_MAX, wire::PREFIX_LEN},
    methods::{self, Method, Need},
    reason,
    server::serving::add_services,
    services::Services,
};

const SCOPES: [Scope; 6] =
    [Scope::Read, Scope::Send, Scope::Push, Scope::Terminals, Scope::Backup, Scope::Admin];

/// Returns the reason for which a token for all apps, with only `held`, must be refused.
fn expected_refusal(need: Need, held: Scope) -> Option<&'static str> {
    let includes = |needed| {
        held == needed
            || held == Scope::Admin
            || (needed == Scope::Read && held != Scope::Backup)
            || (held, needed) == (Scope::Push, Scope::Send)
    };
    match need {
        Need::Scope(needed) | Need::AllApps(needed) | Need::AllAppsOrControlNode(needed) => {
            (!includes(needed)).then_some("SCOPE_MISSING")
        }
        Need::Trace => (!includes(Scope::Send) && !includes(Scope::Terminals)).then_some("SCOPE_MISSING"),
        Need::Certificate(_) => Some("OPERATOR_NEEDED"),
        Need::Open => None,
        Need::Nobody => Some("INTERNAL"),
    }
}

/// Returns a gRPC request with one empty message.
fn request(method: &Method, token: &str) -> http::Request<Body> {
    http::Request::post(&method.path)
        .version(http::Version::HTTP_2)
        .header(CONTENT_TYPE, "application/grpc")
        .header(AUTHORIZATION, format!("Bearer {token}"))
        .body(Body::new(Full::new(Bytes::from_static(&[0; PREFIX_LEN]))))
        .expect("request")
}

/// Returns the reason for which a service refuses a request, or an empty string if the service responds.
async fn refusal<S>(service: S, request: http::Request<Body>) -> String
where
    S: Service<http::Request<Body>, Response = http::Response<Body>, Error: Debug>,
{
    let response = in_time(service.oneshot(request)).await.expect("response");
    Status::from_header_map(response.headers()).map(|status| reason::info(&status).reason).unwrap_or_default()
}

/// The handlers of a control node, without the forwarding layer.
struct Handlers {
    routes: Routes,
    _tasks: JoinSet<()>,
}

impl Handlers {
    fn of(member: &Member) -> Self {
        let keyring = Keyring::new(member.group().tables().public_keys());
        let authorizer = Authorizer::new(keyring, Arc::new(SystemClock));
        let services =
            Services::new(member.control.clone(), authorizer.clone(), TTL_MAX, webhooks(), wakes());
        let this_node =
            ThisNode::new(Arc::new(UnusedMachine), authorizer, Health::new(&[]), History::default());
        let mut tasks = JoinSet::new();
        let routes = diagnosis::routes(this_node, Some(services.clone()), Channels::new(None), &mut tasks);
        Self { routes: add_services(routes, services), _tasks: tasks }
    }

    /// Calls a handler with `method` attached, as the forwarding layer would.
    async fn refusal(&self, method: &'static Method, token: &str) -> String {
        let mut request = request(method, token);
        request.extensions_mut().insert(method);
        let intake = Memory::new().intake(Account::Cluster);
        let request = intake.stream(request, Some(method.descriptor.input()), REQUEST_LEN_MAX);
        refusal(self.routes.clone(), request).await
    }
}

/// The calls that would use the machine are all refused first.
#[derive(Debug)]
struct UnusedMachine;

impl Machine for UnusedMachine {
    fn id(&self) -> NodeId {
        NodeId(1)
    }

    fn live_traces(&self) -> &LiveTraces {
        panic!("a trace was not refused")
    }

    fn report(&self, _: Option<ClusterSettings>) -> admin::NodeReport {
        admin::NodeReport::default()
    }

    fn check_certificate(&self, _: &[CertificateDer<'_>]) -> admin::CheckCertificateResponse {
        admin::CheckCertificateResponse::default()
    }

    fn log(&self) -> admin::NodeLogLevel {
        admin::NodeLogLevel::default()
    }

    fn check_log(&self, _: &str) -> Result<(), String> {
        Ok(())
    }

    fn change_log(&self, _: Option<(&str, Duration)>) -> Result<(), String> {
        Ok(())
    }
}

#[tokio::test]
async fn every_method_demands_its_declared_scope_before_and_in_its_handler() {
    let node = Node::leading(Member::founded().await);
    let channel = node.channel().await;
    let handlers = Handlers::of(&node.member);
    for held in SCOPES {
        let token = token(&node.member, &[held], None);
        for method in methods::all() {
            let Some(expected) = expected_refusal(method.need, held) else { continue };
            let path = &method.path;
            assert_eq!(refusal(channel.clone(), request(method, &token)).await, expected, "{path}, {held:?}");
            assert_eq!(handlers.refusal(method, &token).await, expected, "handler of {path}, {held:?}");
        }
    }
}

#[tokio::test]
async fn every_handler_checks_the_token_and_its_app() {
    let member = Member::founded().await;
    let handlers = Handlers::of(&member);
    let of_one_app = token(&member, &[Scope::Admin], Some("default"));
    for method in methods::all().filter(|method| !matches!(method.need, Need::Certificate(_) | Need::Open)) {
        assert_eq!(handlers.refusal(method, "a.b.c").await, "TOKEN_INVALID", "{}", method.path);
        if matches!(method.need, Need::AllApps(_) | Need::AllAppsOrControlNode(_)) {
            assert_eq!(handlers.refusal(method, &of_one_app).await, "APP_NOT_ALLOWED", "{}", method.path);
        }
    }
}

#[tokio::test]
async fn the_declared_scope_is_enough_for_a_method_of_one_app() {
    let node = Node::leading(Member::founded().await);
    let channel = node.channel().await;
    for method in methods::all() {
        let Need::Scope(scope) = method.need else { continue };
        let request = request(method, &token(&node.member, &[scope], None));
        assert_ne!(refusal(channel.clone(), request).await, "SCOPE_MISSING", "{}", method.path);
    }
}

#[tokio::test]
async fn a_method_without_a_policy_refuses_even_an_administrator() {
    let member = Member::founded().await;
    let handlers = Handlers::of(&member);
    let token = token(&member, &[Scope::Admin], None);
    let method = methods::without_policy();
    assert_eq!(handlers.refusal(method, &token).await, "INTERNAL");
    // A request that has not passed the forwarding layer has no method attached.
    assert_eq!(refusal(handlers.routes.clone(), request(method, &token)).await, "INTERNAL");
}
