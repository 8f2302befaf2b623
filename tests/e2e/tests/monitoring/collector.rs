//! An OTLP/HTTP collector for tests, which decodes requests with OpenTelemetry's own schema.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use harness::{http::Response, mock_server::MockServer};
use prost_reflect::{DescriptorPool, DynamicMessage};
use serde_json::Value;

const REQUEST: &str = "opentelemetry.proto.collector.trace.v1.ExportTraceServiceRequest";

/// Ids are hexadecimal, as in a `traceparent`.
#[derive(Clone, Debug)]
pub(crate) struct Span {
    pub(crate) name: String,
    pub(crate) trace: String,
    pub(crate) id: String,
    pub(crate) parent: String,
    pub(crate) error: String,
    /// Its own and those of its process.
    pub(crate) attributes: BTreeMap<String, String>,
}

pub(crate) struct Collector {
    pub(crate) server: MockServer,
    spans: Arc<Mutex<Vec<Span>>>,
}

impl Collector {
    /// The first posts get these statuses and bodies, and later ones 200. Only the spans of posts with 200 are kept.
    pub(crate) fn start(first: &'static [(u16, &'static [u8])]) -> Self {
        let (spans, mut first) = (Arc::<Mutex<Vec<Span>>>::default(), first.iter());
        let kept = Arc::clone(&spans);
        let server = MockServer::start(move |post| {
            assert_eq!(
                (post.route(), post.header("content-type")),
                ("POST /v1/traces", Some("application/x-protobuf"))
            );
            let (status, body) = first.next().copied().unwrap_or((200, &[]));
            kept.lock().expect("lock").extend(decode(&post.body).into_iter().filter(|_| status == 200));
            Response::new(status).with_body(body)
        });
        Self { server, spans }
    }

    pub(crate) fn spans(&self, wanted: impl Fn(&Span) -> bool) -> Vec<Span> {
        self.spans.lock().expect("lock").iter().filter(|span| wanted(span)).cloned().collect()
    }

    /// Waits for the first such.
    pub(crate) fn span(&self, wanted: impl Fn(&Span) -> bool) -> Span {
        harness::eventually("a span", || !self.spans(&wanted).is_empty());
        self.spans(wanted).remove(0)
    }
}

fn decode(body: &[u8]) -> Vec<Span> {
    let request = DescriptorPool::decode(opentelemetry_proto::DESCRIPTORS)
        .expect("definitions")
        .get_message_by_name(REQUEST);
    let request = DynamicMessage::decode(request.expect("the request"), body).expect("OTLP");
    let request = serde_json::to_value(request).expect("JSON");
    let mut spans = Vec::new();
    for process in list(&request["resourceSpans"]) {
        for span in list(&process["scopeSpans"]).flat_map(|scope| list(&scope["spans"])) {
            let ns = |field: &str| text(&span[field]).parse::<u64>().expect("a time");
            assert!(ns("startTimeUnixNano") <= ns("endTimeUnixNano") && span["kind"].is_string(), "{span}");
            let attributes = list(&process["resource"]["attributes"]).chain(list(&span["attributes"]));
            spans.push(Span {
                name: text(&span["name"]),
                trace: hex(&span["traceId"]),
                id: hex(&span["spanId"]),
                parent: hex(&span["parentSpanId"]),
                error: text(&span["status"]["message"]),
                attributes: attributes.map(attribute).collect(),
            });
        }
    }
    spans
}

fn attribute(pair: &Value) -> (String, String) {
    let value = pair["value"].as_object().and_then(|one| one.values().next()).expect("a value");
    (text(&pair["key"]), value.as_str().map_or_else(|| value.to_string(), str::to_owned))
}

fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

fn hex(bytes: &Value) -> String {
    BASE64_STANDARD.decode(text(bytes)).expect("base64").iter().map(|byte| format!("{byte:02x}")).collect()
}
