//! Sends the most expensive requests of every method to a node whose data segment is limited to 1 GiB.
//!
//! Lists are filled to 1 MiB, which exceeds a node's limit on items. `WORST_REQUESTS_FULL=1` fills all of them to the
//! size limit, and lets the largest registration run to its end.

mod expanding;
mod node;

use std::{io::Write as _, thread};

use cluster_grpc::admin::DESCRIPTORS;
use flate2::{Compression, write::GzEncoder};
use prost_reflect::{
    DescriptorPool, FieldDescriptor, Kind, MessageDescriptor, MethodDescriptor,
    prost::encoding::{WireType, encode_key, encode_varint},
};

use self::node::Node;

const MIB: usize = 1024 * 1024;
const FULL: usize = 32 * MIB - 1024;
const REFUSALS: [&str; 7] = [
    "SCOPE_MISSING",
    "OPERATOR_NEEDED",
    "APP_NOT_ALLOWED",
    "FIELD_TOO_LARGE",
    "REQUEST_MALFORMED",
    "TOO_MANY_CALLS",
    "failed to decode",
];

fn methods() -> Vec<MethodDescriptor> {
    let pool = DescriptorPool::decode(DESCRIPTORS).expect("descriptors");
    pool.services().flat_map(|service| service.methods().collect::<Vec<_>>()).collect()
}

/// By its service and name: `Pushes.Push`.
fn method(name: &str) -> MethodDescriptor {
    methods().into_iter().find(|method| method.full_name() == format!("carillon.v1.{name}")).expect(name)
}

/// The HTTP method and a path.
fn route(method: &MethodDescriptor) -> Option<String> {
    let (option, options) =
        (method.parent_pool().get_extension_by_name("google.api.http")?, method.options());
    let rule = options.get_extension(&option);
    let (verb, path) = rule.as_message()?.fields().find(|(field, _)| field.name() != "body")?;
    let path: Vec<_> = path.as_str()?.split(['{', '}']).step_by(2).collect();
    Some(format!("{} {}", verb.name().to_uppercase(), path.join("1")))
}

/// The path to each list and map, through each type of message once.
fn lists(message: &MessageDescriptor, seen: &mut Vec<MessageDescriptor>) -> Vec<Vec<FieldDescriptor>> {
    seen.push(message.clone());
    let mut paths = Vec::new();
    for field in message.fields() {
        if field.is_list() || field.is_map() {
            paths.push(vec![field.clone()]);
        }
        if let Some(inner) = field.kind().as_message().filter(|inner| !seen.contains(inner)).cloned() {
            paths.extend(lists(&inner, seen).into_iter().map(|path| [vec![field.clone()], path].concat()));
        }
    }
    paths
}

fn delimited(number: u32, bytes: &[u8]) -> Vec<u8> {
    let mut field = Vec::new();
    encode_key(number, WireType::LengthDelimited, &mut field);
    encode_varint(bytes.len() as u64, &mut field);
    field.extend_from_slice(bytes);
    field
}

fn filled_protobuf(path: &[FieldDescriptor], len: usize) -> Vec<u8> {
    let (list, outer) = path.split_last().expect("a list");
    let item = delimited(list.number(), if list.is_packed() { &[0] } else { &[] });
    outer.iter().rev().fold(item.repeat(len / item.len()), |inner, field| delimited(field.number(), &inner))
}

fn filled_json(path: &[FieldDescriptor], len: usize) -> Vec<u8> {
    let (list, outer) = path.split_last().expect("a list");
    let value = match list.kind() {
        Kind::Message(entry) if list.is_map() => entry.map_entry_value_field().kind(),
        kind => kind,
    };
    let empty = if value.as_message().is_some() { "{}" } else { r#""""# };
    let (open, item, close) =
        if list.is_map() { ('{', format!(r#""":{empty}"#), '}') } else { ('[', empty.into(), ']') };
    let items = format!("{item},").repeat((len / (item.len() + 1)).max(210_000));
    let inner = format!(r#"{{"{}":{open}{items}{item}{close}}}"#, list.name());
    let wrap = |inner: String, field: &FieldDescriptor| match field.name() {
        _ if field.parent_message().is_map_entry() => format!(r#"{{"key":{inner}}}"#),
        name if field.is_list() => format!(r#"{{"{name}":[{inner}]}}"#),
        name => format!(r#"{{"{name}":{inner}}}"#),
    };
    outer.iter().rev().fold(inner, wrap).into_bytes()
}

/// An audience of 1,000 `not`, or bytes that are no message if the request has no audience.
fn deep_protobuf(message: &MessageDescriptor) -> Vec<u8> {
    let nested = |field: FieldDescriptor| {
        let not = field.kind().as_message()?.get_field_by_name("not")?.number();
        Some(delimited(field.number(), &(0..1_000).fold(Vec::new(), |inner, _| delimited(not, &inner))))
    };
    message.fields().find_map(nested).unwrap_or_else(|| vec![0xff; 1_000])
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut packed = GzEncoder::new(Vec::new(), Compression::fast());
    packed.write_all(bytes).expect("pack");
    packed.finish().expect("pack")
}

fn is_full() -> bool {
    std::env::var_os("WORST_REQUESTS_FULL").is_some()
}

fn list_len() -> usize {
    if is_full() { FULL } else { MIB }
}

/// Prints the CPU time that the node used meanwhile.
fn measured(node: &Node, what: &str, call: impl FnOnce() -> String) -> String {
    let (before, response) = (node.cpu_ms(), call());
    println!("{} ms of CPU: {what}", node.cpu_ms() - before);
    response
}

fn assert_refused(node: &Node, what: &str, call: impl FnOnce() -> String) {
    let response = measured(node, what, call);
    let is_clear = REFUSALS.iter().any(|refusal| response.contains(refusal));
    assert!(is_clear || response.contains("message length too large"), "{what}: {response:.500}");
}

#[test]
fn every_grpc_method_refuses_its_worst_requests() {
    let node = Node::start();
    for token in [node.token("default", "read"), node.admin.clone()] {
        for method in methods() {
            let name = method.full_name();
            assert_refused(&node, name, || node.grpc(&token, &method, deep_protobuf(&method.input())));
            for path in lists(&method.input(), &mut Vec::new()) {
                let message = filled_protobuf(&path, list_len());
                assert_refused(&node, name, || node.grpc(&token, &method, message));
            }
        }
    }
    node.assert_alive();
}

#[test]
fn every_json_route_refuses_its_worst_requests() {
    let node = Node::start();
    let deep = r#"{"audience":"#.repeat(1_000);
    for token in [node.token("default", "read"), node.admin.clone()] {
        for (route, method) in methods().iter().filter_map(|method| Some((route(method)?, method))) {
            assert_refused(&node, &route, || node.json(&token, &route, &gzip(deep.as_bytes())));
            for path in lists(&method.input(), &mut Vec::new()) {
                let body = filled_json(&path, list_len());
                assert_refused(&node, &route, || node.json(&token, &route, &body));
            }
        }
    }
    node.assert_alive();
}

#[test]
fn traces_and_methods_that_need_a_certificate_check_rights_before_decoding() {
    let node = Node::start();
    let reader = node.token("default", "read");
    for (names, reason) in [
        ("Diagnosis.Trace Diagnosis.TracePage", "SCOPE_MISSING"),
        ("ThisNode.Report", "APP_NOT_ALLOWED"),
        ("Cluster.Init Cluster.AcceptLoss Access.CheckToken", "OPERATOR_NEEDED"),
        ("ThisNode.Collected", "OPERATOR_NEEDED"),
        ("ThisNode.Edges ThisNode.Log ThisNode.Record ThisNode.Counted ThisNode.Follow", "OPERATOR_NEEDED"),
        ("ThisNode.CheckCertificate", "OPERATOR_NEEDED"),
    ] {
        for name in names.split(' ') {
            let response = node.grpc(&reader, &method(name), vec![0xff]);
            assert!(response.contains(reason), "{name}: {response}");
        }
    }
    assert!(node.json(&reader, "GET /v1/trace", b"{").contains("SCOPE_MISSING"));
    assert!(node.grpc("", &method("ThisNode.Report"), vec![0xff]).contains("TOKEN_"));
}

#[test]
fn a_body_that_unpacks_to_nothing_but_byte_order_marks_is_not_read_to_its_end() {
    let node = Node::start();
    let line = gzip(format!("{}\n", "\u{feff}".repeat(MIB)).as_bytes());
    let response = measured(&node, "marks", || node.json(&node.admin, "POST /v1/pushes", &line.repeat(30)));
    assert!(response.contains("the text is longer"), "{response}");
}

#[test]
fn many_requests_of_the_largest_size_are_refused_while_another_app_is_served() {
    let node = Node::start();
    node.json(&node.admin, "POST /v1/apps", br#"{"name": "other"}"#);
    let [reader, sender] = ["read", "send"].map(|scope| node.token("default", scope));
    let other = node.token("other", "terminals");
    let batch = method("Pushes.PushBatch");
    let path = &lists(&batch.input(), &mut Vec::new())[0];
    let (message, bomb) = (filled_protobuf(path, FULL), gzip(&filled_json(path, FULL)));
    assert!(node.json(&reader, "POST /v1/pushes:batch", &bomb).contains("SCOPE_MISSING"));
    assert!(node.grpc(&reader, &batch, message.clone()).contains("SCOPE_MISSING"));
    let terminals: Vec<_> =
        (0..5_000).map(|n| format!(r#"{{"id": "t{n}", "tags": {{"os": "tv"}}}}"#)).collect();
    let register = format!(r#"{{"app": "other", "terminals": [{}]}}"#, terminals.join(","));
    thread::scope(|threads| {
        for _ in 0..12 {
            threads.spawn(|| assert_refused(&node, "many", || node.grpc(&sender, &batch, message.clone())));
            threads.spawn(|| {
                assert_refused(&node, "bomb", || node.json(&sender, "POST /v1/pushes:batch", &bomb))
            });
        }
        let response = node.json(&other, "POST /v1/terminals", register.as_bytes());
        assert!(response.contains(r#""registered":"5000""#), "{response}");
    });
    node.assert_alive();
}
