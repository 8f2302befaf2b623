//! Tests invalid input over gRPC, over HTTP/JSON and in a batch, at a node that forwards calls. Every mistake must have
//! its own reason, and a message that says what to do.

use cluster_grpc::admin::{
    Audience, PushBatchRequest, PushRequest, ReceiptsRequest, audience::Of, pushes_client::PushesClient,
};
use harness::{back_end::LIMIT, http::Request, site::Site};
use serde_json::{Value, json};
use tonic::{Code, Status, transport::Channel};
use tonic_types::StatusExt as _;

const DAY_MS: u64 = 24 * 3_600 * 1_000;

/// Where all calls go: a node without the control role, which never leads.
const EDGE: u64 = 4;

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

fn pushes(site: &Site) -> PushesClient<Channel> {
    PushesClient::new(site.endpoint(EDGE).timeout(LIMIT).connect_lazy())
}

/// Returns the status and the error of a request over HTTP/JSON that fails.
fn refused_over_http(site: &Site, request: Request) -> (u16, Value) {
    let response = site.request(EDGE, request);
    (response.status(), response.json()["error"].take())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_mistake_has_a_reason_of_its_own_and_says_what_to_do_at_a_node_that_does_not_lead() {
    let site = Site::start(3, 1);
    pushes(&site).push(site.grpc_request(push("used"))).await.unwrap();
    for mistake in mistakes() {
        let status =
            pushes(&site).push(site.grpc_request(mistake.push.clone())).await.expect_err(mistake.reason);
        check(&mistake, status.code(), &reason(&status), status.message());
        let facts = status.get_details_error_info().unwrap().metadata;
        let (status, error) = refused_over_http(
            &site,
            Request::new("POST /v1/pushes").with_body(as_json(&mistake.push).to_string()),
        );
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
    the_good_ones_of_a_batch_are_accepted(&site).await;
    cursors_that_are_none_are_refused(&site).await;
    site.finish();
}

async fn the_good_ones_of_a_batch_are_accepted(site: &Site) {
    let mistakes = mistakes();
    let good = (0..).map(|n| push(&format!("good-{n}")));
    let requests = mistakes.iter().zip(good).flat_map(|(wrong, good)| [wrong.push.clone(), good]).collect();
    let request = site.grpc_request(PushBatchRequest { requests });
    let results = pushes(site).push_batch(request).await.unwrap().into_inner().results;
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

async fn cursors_that_are_none_are_refused(site: &Site) {
    site.ok("app create shop");
    let of_shop = site.json_lines("receipts --app shop")[0]["cursor"].as_str().unwrap().to_owned();
    for cursor in ["nonsense".to_owned(), of_shop] {
        let request = ReceiptsRequest { cursor: cursor.clone(), ..Default::default() };
        let status = pushes(site).receipts(site.grpc_request(request)).await.expect_err(&cursor);
        assert_eq!((status.code(), reason(&status).as_str()), (Code::InvalidArgument, "CURSOR_INVALID"));
        assert!(status.message().contains("an empty one to begin"), "{status}");
        let (http, error) =
            refused_over_http(site, Request::new(&format!("GET /v1/receipts?cursor={cursor}")));
        assert_eq!((http, &error["reason"]), (400, &json!("CURSOR_INVALID")), "{error}");
        assert_eq!(error["message"], status.message());
    }
}
