//! Tests invalid input over gRPC, over HTTP/JSON and in a batch, at a node that forwards calls. Every mistake must have
//! its own reason, and a message that says what to do.

use std::{env, fs, sync::Arc, time::Duration};

use cluster_grpc::admin::{
    Audience, CreateAppRequest, PushBatchRequest, PushRequest, ReceiptsRequest, apps_client::AppsClient,
    audience::Of, pushes_client::PushesClient,
};
use harness::cluster::{Cluster, Node};
use http_body_util::{BodyExt as _, Full};
use hyper::{Request as HttpRequest, body::Bytes, client::conn::http1::handshake};
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use tokio::{net::TcpStream, time::timeout};
use tokio_rustls::{
    TlsConnector,
    rustls::{
        ClientConfig, RootCertStore,
        pki_types::{CertificateDer, ServerName, pem::PemObject as _},
    },
};
use tonic::{
    Code, Request, Status,
    transport::{Certificate, Channel, ClientTlsConfig, Endpoint},
};
use tonic_types::StatusExt as _;

const LIMIT: Duration = Duration::from_secs(20);
const DAY_MS: u64 = 24 * 3_600 * 1_000;

/// Where all calls go: a node without the control role, which never leads.
const EDGE: usize = 3;

/// A push that is refused, and how.
struct Mistake {
    push: PushRequest,
    code: Code,
    reason: &'static str,
    /// What the message says to do.
    advice: &'static str,
    /// What the metadata says, beside the field.
    fact: Option<(&'static str, &'static str)>,
}

fn push(key: &str) -> PushRequest {
    PushRequest {
        audience: Some(Audience { of: Some(Of::Expression("all".to_owned())) }),
        topic: "news".to_owned(),
        text: "hello".to_owned(),
        qos: 1,
        idempotency_key: key.to_owned(),
        ..Default::default()
    }
}

fn to(expression: &str) -> PushRequest {
    PushRequest { audience: Some(Audience { of: Some(Of::Expression(expression.to_owned())) }), ..push("") }
}

/// Those the key `used` was not used for are among them.
fn mistakes() -> Vec<Mistake> {
    let invalid = |push, reason, advice, fact| Mistake {
        push,
        code: Code::InvalidArgument,
        reason,
        advice,
        fact: Some(fact),
    };
    vec![
        Mistake {
            push: to("terminal:nobody"),
            code: Code::NotFound,
            reason: "TERMINAL_NOT_FOUND",
            advice: "register",
            fact: None,
        },
        invalid(to("all and"), "EXPRESSION_MALFORMED", "expected ", ("position", "8")),
        invalid(
            PushRequest { topic: "news/#".to_owned(), ..push("") },
            "TOPIC_INVALID",
            "name one topic",
            ("field", "topic"),
        ),
        invalid(
            PushRequest { text: "x".repeat((1 << 20) + 1), ..push("") },
            "PAYLOAD_TOO_LARGE",
            "push the address",
            ("max", "1048576"),
        ),
        invalid(
            PushRequest { ttl_ms: 29 * DAY_MS, ..push("") },
            "TTL_TOO_LONG",
            "ask for less",
            ("max", "2419200000"),
        ),
        Mistake {
            push: PushRequest { topic: "sport".to_owned(), ..push("used") },
            code: Code::AlreadyExists,
            reason: "IDEMPOTENCY_KEY_REUSED",
            advice: "choose a new key",
            fact: None,
        },
    ]
}

fn as_json(push: &PushRequest) -> Value {
    let Some(Audience { of: Some(Of::Expression(expression)) }) = &push.audience else { panic!("{push:?}") };
    json!({
        "audience": { "expression": expression }, "topic": push.topic, "text": push.text, "qos": push.qos,
        "ttlMs": push.ttl_ms, "idempotencyKey": push.idempotency_key,
    })
}

/// Code, reason and message of a refusal, as any of the three ways tells it.
fn check(mistake: &Mistake, code: Code, reason: &str, message: &str) {
    assert_eq!((code, reason), (mistake.code, mistake.reason), "{message}");
    assert!(message.contains(mistake.advice), "{reason}: {message}");
}

fn reason(status: &Status) -> String {
    let info = status.get_details_error_info().unwrap_or_else(|| panic!("{status:?} has no reason"));
    assert_eq!(info.domain, "carillon");
    info.reason
}

struct World {
    cluster: Cluster,
    channel: Channel,
}

impl World {
    async fn start() -> Self {
        let dir = env::temp_dir().join(format!("carillon-refusals-{}", std::process::id()));
        let cluster = Cluster::start(&dir, 3, 1).await.unwrap();
        assert!(!cluster.nodes[EDGE].control);
        let tls =
            ClientTlsConfig::new().ca_certificate(Certificate::from_pem(&cluster.ca)).domain_name("carillon");
        let uri = format!("https://{}", Node::address(cluster.nodes[EDGE].ports.api));
        let channel = Endpoint::from_shared(uri).unwrap().tls_config(tls).unwrap().connect_lazy();
        Self { cluster, channel }
    }

    fn pushes(&self) -> PushesClient<Channel> {
        PushesClient::new(self.channel.clone())
    }

    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        let token = format!("Bearer {}", self.cluster.admin_token);
        request.metadata_mut().insert("authorization", token.parse().unwrap());
        request.set_timeout(LIMIT);
        request
    }

    /// Status and error of a call over HTTP/JSON that fails: of a push, where there is a body.
    async fn refused_over_http(&self, path: &str, body: Option<Value>) -> (u16, Value) {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_slice(&self.cluster.ca).unwrap()).unwrap();
        let config = ClientConfig::builder_with_provider(harness::mutual_tls::provider())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots)
            .with_no_client_auth();
        let stream = TcpStream::connect(Node::address(self.cluster.nodes[EDGE].ports.api)).await.unwrap();
        let name = ServerName::try_from("carillon").unwrap();
        let stream = TlsConnector::from(Arc::new(config)).connect(name, stream).await.unwrap();
        let (mut send, connection) = handshake(TokioIo::new(stream)).await.unwrap();
        tokio::spawn(connection);
        let request = HttpRequest::builder()
            .method(if body.is_some() { "POST" } else { "GET" })
            .uri(path)
            .header("host", "carillon")
            .header("authorization", format!("Bearer {}", self.cluster.admin_token))
            .body(Full::new(Bytes::from(body.map(|body| body.to_string()).unwrap_or_default())))
            .unwrap();
        let response = timeout(LIMIT, send.send_request(request)).await.expect("in time").unwrap();
        let status = response.status().as_u16();
        let body = timeout(LIMIT, response.into_body().collect()).await.expect("in time").unwrap().to_bytes();
        let mut answer: Value = serde_json::from_slice(&body).unwrap();
        (status, answer["error"].take())
    }

    /// The first cursor of an app's receipts.
    async fn cursor_of(&self, app: &str) -> String {
        let request = ReceiptsRequest { app: app.to_owned(), until_now: true, ..Default::default() };
        let mut stream = self.pushes().receipts(self.request(request)).await.unwrap().into_inner();
        stream.message().await.unwrap().unwrap().cursor
    }

    async fn end(self) {
        let dir = env::temp_dir().join(format!("carillon-refusals-{}", std::process::id()));
        self.cluster.stop().await.unwrap();
        fs::remove_dir_all(dir).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_mistake_has_a_reason_of_its_own_and_says_what_to_do_at_a_node_that_does_not_lead() {
    let world = World::start().await;
    world.pushes().push(world.request(push("used"))).await.unwrap();
    for mistake in mistakes() {
        let status =
            world.pushes().push(world.request(mistake.push.clone())).await.expect_err(mistake.reason);
        check(&mistake, status.code(), &reason(&status), status.message());
        let facts = status.get_details_error_info().unwrap().metadata;
        let (status, error) = world.refused_over_http("/v1/pushes", Some(as_json(&mistake.push))).await;
        let (http, name) = match mistake.code {
            Code::NotFound => (404, "NOT_FOUND"),
            Code::AlreadyExists => (409, "ALREADY_EXISTS"),
            _ => (400, "INVALID_ARGUMENT"),
        };
        assert_eq!((status, &error["code"]), (http, &json!(name)), "{error}");
        check(&mistake, mistake.code, error["reason"].as_str().unwrap(), error["message"].as_str().unwrap());
        assert_eq!(error["metadata"], json!(facts));
        if let Some((name, fact)) = mistake.fact {
            assert_eq!(facts[name], fact);
        }
    }
    the_good_ones_of_a_batch_are_accepted(&world).await;
    cursors_that_are_none_are_refused(&world).await;
    world.end().await;
}

async fn the_good_ones_of_a_batch_are_accepted(world: &World) {
    let mistakes = mistakes();
    let good = (0..).map(|n| push(&format!("good-{n}")));
    let requests = mistakes.iter().zip(good).flat_map(|(wrong, good)| [wrong.push.clone(), good]).collect();
    let request = world.request(PushBatchRequest { requests });
    let results = world.pushes().push_batch(request).await.unwrap().into_inner().results;
    assert_eq!(results.len(), 2 * mistakes.len());
    for (pair, mistake) in results.chunks(2).zip(&mistakes) {
        let [wrong, good] = pair else { panic!("{pair:?}") };
        check(mistake, Code::from(wrong.code as i32), &wrong.reason, &wrong.message);
        assert!(wrong.response.is_none());
        assert!(
            good.response.as_ref().is_some_and(|answer| answer.push > 0) && good.reason.is_empty(),
            "{good:?}"
        );
    }
}

async fn cursors_that_are_none_are_refused(world: &World) {
    let create = CreateAppRequest { name: "shop".to_owned(), ..Default::default() };
    AppsClient::new(world.channel.clone()).create(world.request(create)).await.unwrap();
    for cursor in ["nonsense".to_owned(), world.cursor_of("shop").await] {
        let request = ReceiptsRequest { cursor: cursor.clone(), ..Default::default() };
        let status = world.pushes().receipts(world.request(request)).await.expect_err(&cursor);
        assert_eq!((status.code(), reason(&status).as_str()), (Code::InvalidArgument, "CURSOR_INVALID"));
        assert!(status.message().contains("an empty one to begin"), "{status}");
        let (http, error) = world.refused_over_http(&format!("/v1/receipts?cursor={cursor}"), None).await;
        assert_eq!((http, &error["reason"]), (400, &json!("CURSOR_INVALID")), "{error}");
        assert_eq!(error["message"], status.message());
    }
}
