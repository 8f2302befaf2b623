//! Assembles a node's gRPC server from its listeners, the HTTP/JSON and forwarding layers, the services, the health
//! check and reflection.

use std::{future::Future, sync::Arc, time::Duration};

use cluster_grpc::admin::{
    DESCRIPTORS, access_server::AccessServer, apps_server::AppsServer, archive_server::ArchiveServer,
    audiences_server::AudiencesServer, bridges_server::BridgesServer, cluster_server::ClusterServer,
    configurations_server::ConfigurationsServer, events_server::EventsServer,
    fallbacks_server::FallbacksServer, joins_server::JoinsServer, logins_server::LoginsServer,
    pushes_server::PushesServer, terminals_server::TerminalsServer, topics_server::TopicsServer,
    wakes_server::WakesServer,
};
use futures_util::{FutureExt as _, future::try_join_all};
use net::tls::TlsSlot;
use telemetry::Health;
use tonic::{service::Routes, transport};
use tonic_health::{ServingStatus, server::HealthReporter};

use super::{Console, limited_listener::LimitedListener, listener};
use crate::{
    forward::{Forward, REQUEST_LEN_MAX},
    json::{Json, Serves},
    methods::OPEN_LEN_MAX,
    services::Services,
};

/// Calls of one connection at a time; more wait.
const STREAMS_MAX: u32 = 1_024;
/// Clients behind a NAT that is gone are noticed.
const KEEP_ALIVE_EVERY: Duration = Duration::from_secs(30);
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(20);

/// Why the server ended.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ServeError {
    /// The transport.
    #[error("failed to serve the API: {0}")]
    Transport(#[from] transport::Error),
    /// Reflection.
    #[error("failed to serve gRPC reflection: {0}")]
    Reflection(String),
    /// The routes of HTTP/JSON.
    #[error("failed to serve the API over HTTP/JSON: {0}")]
    Json(String),
}

/// A server about to serve.
pub(crate) struct Bound {
    pub(crate) limited: LimitedListener,
    pub(crate) console: Console,
    /// Absent: in clear.
    pub(crate) tls: Option<Arc<TlsSlot>>,
    pub(crate) forward: Forward,
    pub(crate) health: Health,
    /// The services of [`crate::diagnosis`].
    pub(crate) diagnosis: Routes,
}

impl Bound {
    /// Serves until `stop` resolves, then finishes the calls in flight. `services` is absent on a node without the
    /// control role, which passes everything on.
    pub(crate) async fn serve(
        self,
        services: Option<Services>,
        stop: impl Future<Output = ()> + Send,
    ) -> Result<(), ServeError> {
        let (reporter, health) = tonic_health::server::health_reporter();
        let unusable = |error: tonic_reflection::server::Error| ServeError::Reflection(error.to_string());
        let reflection = reflection_builder().build_v1().map_err(unusable)?;
        // What most tools speak still.
        let reflection_alpha = reflection_builder().build_v1alpha().map_err(unusable)?;
        let mut routes =
            self.diagnosis.add_service(health).add_service(reflection).add_service(reflection_alpha);
        if let Some(services) = services {
            routes = add_services(routes, services);
        }
        let serves = Serves { grpc: true, console: matches!(self.console, Console::WithApi) };
        let json = Json::new(self.forward.clone(), serves).map_err(ServeError::Json)?;
        let mut listeners = Vec::new();
        if let Console::Apart(listener) = self.console {
            listeners
                .push((self.limited.beside(listener), json.serving(Serves { grpc: false, console: true })));
        }
        listeners.push((self.limited, json));
        let stop = stop.shared();
        let serve = try_join_all(listeners.into_iter().map(|(limited, json)| {
            // HTTP/1.1 is for JSON; the time a request's head may take is hyper's default, 30 seconds.
            let router = transport::Server::builder()
                .accept_http1(true)
                .max_concurrent_streams(STREAMS_MAX)
                .http2_keepalive_interval(Some(KEEP_ALIVE_EVERY))
                .http2_keepalive_timeout(Some(KEEP_ALIVE_TIMEOUT))
                .layer(json)
                .layer(self.forward.clone())
                .add_routes(routes.clone());
            let tls = self.tls.clone();
            let stop = stop.clone();
            async move {
                match tls {
                    Some(tls) => router.serve_with_incoming_shutdown(listener::tls(limited, tls), stop).await,
                    None => router.serve_with_incoming_shutdown(listener::plain(limited), stop).await,
                }
            }
        }));
        tokio::select! {
            served = serve => Ok(served.map(drop)?),
            never = report(reporter, self.health) => match never {},
        }
    }
}

/// Adds the services of a control node, apart from those of [`crate::diagnosis`].
pub(crate) fn add_services(routes: Routes, services: Services) -> Routes {
    routes
        .add_service(PushesServer::new(services.clone()).max_decoding_message_size(REQUEST_LEN_MAX))
        .add_service(TerminalsServer::new(services.clone()).max_decoding_message_size(REQUEST_LEN_MAX))
        .add_service(AccessServer::new(services.clone()))
        .add_service(LoginsServer::new(services.clone()).max_decoding_message_size(REQUEST_LEN_MAX))
        .add_service(AudiencesServer::new(services.clone()))
        .add_service(BridgesServer::new(services.clone()))
        .add_service(ConfigurationsServer::new(services.clone()).max_decoding_message_size(REQUEST_LEN_MAX))
        .add_service(TopicsServer::new(services.clone()))
        .add_service(EventsServer::new(services.clone()))
        .add_service(FallbacksServer::new(services.clone()))
        .add_service(WakesServer::new(services.clone()))
        .add_service(ArchiveServer::new(services.clone()))
        .add_service(AppsServer::new(services.clone()).max_decoding_message_size(REQUEST_LEN_MAX))
        .add_service(JoinsServer::new(services.clone()).max_decoding_message_size(OPEN_LEN_MAX))
        .add_service(ClusterServer::new(services))
}

fn reflection_builder() -> tonic_reflection::server::Builder<'static> {
    tonic_reflection::server::Builder::configure()
        .register_encoded_file_descriptor_set(DESCRIPTORS)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
}

/// Keeps `grpc.health.v1` equal to `/readyz`.
async fn report(reporter: HealthReporter, health: Health) -> std::convert::Infallible {
    let mut changes = health.watch();
    loop {
        let ready = changes.borrow_and_update().is_empty();
        let status = if ready { ServingStatus::Serving } else { ServingStatus::NotServing };
        reporter.set_service_status("", status).await;
        if changes.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}
