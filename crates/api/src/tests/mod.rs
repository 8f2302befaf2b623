//! Tests the API as callers see it, with real servers and connections over a real control group. Each test sets where a
//! server forwards calls, so that a server can be wrong about the leader.

mod batches;
mod edge;
mod forward;
mod joins;
mod lagging;
mod member;
mod merged;
mod policies;
mod released;
mod services;
mod tls;
mod wires;

use std::{net::SocketAddr, sync::Arc, time::Duration};

use cluster_proto::credential::{AUDIENCE_API, ApiClaims, Scope};
use futures_util::stream::unfold;
use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusHandle};
use net::{
    level::ReportedLevel,
    tls::{Loaded, TlsSlot},
    tokens::{self, Keyring},
};
use outbound::{
    wakes::Wakes,
    webhook::{WebhookOptions, Webhooks},
};
use raft_store::{MachineClock as _, SystemClock};
use telemetry::Health;
use tokio::{
    net::TcpListener,
    runtime,
    sync::{mpsc, watch},
};
use tonic::{Request, transport::Channel};

use self::member::{LateClock, Member};
use crate::{
    auth::Authorizer,
    forward::{
        Forward,
        channels::Channels,
        target::{Remote, Target},
        token_check::Peers,
        version_guard::VersionGuard,
    },
    server::{limited_listener::LimitedListener, serving::Bound},
    services::Services,
    tls::ServerTls,
};

const TTL_MAX: Duration = Duration::from_secs(86_400);

/// Of the tokens of tests.
const TOKEN_TTL: Duration = Duration::from_secs(600);
/// Nothing takes longer unless it hangs; generous, because machines are shared.
const LIMIT: Duration = Duration::from_secs(60);
const LOOK_EVERY: Duration = Duration::from_millis(10);

async fn in_time<T>(done: impl Future<Output = T>) -> T {
    tokio::time::timeout(LIMIT, done).await.expect("in time")
}

/// Waits for what nothing announces.
async fn eventually(mut holds: impl AsyncFnMut() -> bool) {
    let mut look = tokio::time::interval(LOOK_EVERY);
    in_time(async {
        while !holds().await {
            look.tick().await;
        }
    })
    .await;
}

/// Tests with thousands of terminals take turns: on a busy machine, applying them side by side takes longer than the log
/// waits for an entry.
static THOUSANDS: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

/// A runtime whose tasks are gone when it is dropped: none may hold the tables when their directory goes.
struct Threads(Option<runtime::Runtime>);

impl Threads {
    fn new(on_start: impl Fn() + Send + Sync + 'static) -> Self {
        let runtime = runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .on_thread_start(on_start)
            .enable_all()
            .build();
        Self(Some(runtime.expect("runtime")))
    }

    fn handle(&self) -> &runtime::Handle {
        self.0.as_ref().expect("not dropped").handle()
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        // No runtime may wait for another.
        std::thread::scope(|scope| drop(scope.spawn(|| drop(self.0.take()))));
    }
}

/// One node's API.
struct Node {
    /// What callers' tokens and certificates are compared with.
    clock: Arc<LateClock>,
    /// The level of the cluster, as far as the node knows. Pushes are merged only once it is set.
    level: ReportedLevel,
    metrics: PrometheusHandle,
    address: SocketAddr,
    target: watch::Sender<Target>,
    /// Its own, so that all of it can end at once, connections included.
    _threads: Threads,
    member: Member,
}

impl Node {
    fn start(member: Member, target: Target) -> Self {
        Self::start_with(member, target, None)
    }

    fn start_with(member: Member, target: Target, tls: Option<ServerTls>) -> Self {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("bind");
        listener.set_nonblocking(true).expect("nonblocking");
        let address = listener.local_addr().expect("address");
        let recorder: &_ = Box::leak(Box::new(PrometheusBuilder::new().build_recorder()));
        let threads = Threads::new(move || std::mem::forget(metrics::set_default_local_recorder(recorder)));
        let clock = Arc::new(LateClock::default());
        let (target, watched) = watch::channel(target);
        let keyring = Keyring::new(member.group().tables().public_keys());
        let authorizer = Authorizer::new(keyring, clock.clone());
        let services =
            Services::new(member.control.clone(), authorizer.clone(), TTL_MAX, webhooks(), wakes());
        let level = ReportedLevel::default();
        let told = level.clone();
        threads.handle().spawn(async move {
            let listener = TcpListener::from_std(listener).expect("listener");
            let channels = Channels::new(tls.as_ref());
            let (health, older) = (Health::new(&[]), VersionGuard::Reported(told));
            let forward =
                Forward::new(watched, channels, authorizer, older, Peers::Listed(Vec::new().into()));
            let bound = Bound {
                console: crate::Console::WithApi,
                limited: LimitedListener::new(listener, usize::MAX),
                tls: tls.map(slot),
                forward,
                health,
                diagnosis: Default::default(),
            };
            bound.serve(Some(services), std::future::pending()).await.expect("serve");
        });
        Self { clock, level, metrics: recorder.handle(), address, target, _threads: threads, member }
    }

    /// A node that leads.
    fn leading(member: Member) -> Self {
        Self::start(member, Target::Here)
    }

    /// A node that passes calls on to another.
    fn behind(leader: &Self) -> Self {
        Self::start(leader.member.clone(), leader.remote())
    }

    fn remote(&self) -> Target {
        Target::Leader(Remote { api: self.address.to_string() })
    }

    /// It has refused a call for not leading; after that it knows who does.
    async fn refuses_and_learns_of(&self, leader: &Self) {
        eventually(async || self.metrics.render().contains(r#"code="Unavailable""#)).await;
        self.target.send_replace(leader.remote());
    }

    /// As by SIGKILL: connections break, nothing is answered.
    fn kill(self) -> Member {
        self.member
    }

    async fn channel(&self) -> Channel {
        let endpoint = tonic::transport::Endpoint::from_shared(format!("http://{}", self.address));
        endpoint.expect("endpoint").connect().await.expect("connect")
    }
}

fn slot(tls: ServerTls) -> Arc<TlsSlot> {
    let load =
        move || Ok(Loaded { config: crate::tls::config(&tls)?, certificates: Vec::new(), terminals: None });
    TlsSlot::new("api", load).expect("certificates")
}

/// A request with a token of these scopes, for all apps or for one.
fn with<M>(member: &Member, scopes: &[Scope], app: Option<&str>, message: M) -> Request<M> {
    let mut request = Request::new(message);
    let token = token(member, scopes, app);
    request.metadata_mut().insert("authorization", format!("Bearer {token}").parse().expect("ascii"));
    request
}

fn now_s() -> u64 {
    SystemClock.read().wall_ms / 1_000
}

fn token(member: &Member, scopes: &[Scope], app: Option<&str>) -> String {
    token_with_id(member, scopes, app, Some(format!("{:016x}", rand::random::<u64>())))
}

/// Tokens of 0.1.0 have no id.
fn token_with_id(member: &Member, scopes: &[Scope], app: Option<&str>, jti: Option<String>) -> String {
    let now = now_s();
    let claims = ApiClaims {
        aud: AUDIENCE_API.to_owned(),
        sub: "test".to_owned(),
        app: app.map(str::to_owned),
        app_id: None,
        scopes: scopes.to_vec(),
        iat: now,
        exp: now + TOKEN_TTL.as_secs(),
        jti,
    };
    tokens::issue_api(&member.key(), &claims).expect("issue")
}

/// What is sent later goes up the stream of a call.
fn stream_of<M: Send>(messages: mpsc::Receiver<M>) -> impl futures_util::Stream<Item = M> + Send {
    unfold(messages, |mut messages| async move { messages.recv().await.map(|next| (next, messages)) })
}

fn admin<M>(member: &Member, message: M) -> Request<M> {
    with(member, &[Scope::Admin], None, message)
}

/// The sender is not run.
fn wakes() -> Arc<Wakes> {
    Wakes::new(Ok(wake::Options::default()).into(), webhooks()).expect("default options")
}

/// They are not run: nothing is posted.
fn webhooks() -> Arc<Webhooks> {
    let second = Duration::from_secs(1);
    let options = WebhookOptions {
        ca: None,
        allow_http: false,
        allow_hosts: Vec::new(),
        timeout: second,
        retry_min: second,
        retry_max: second,
        split_failing: true,
    };
    Webhooks::new(options).expect("a client")
}
