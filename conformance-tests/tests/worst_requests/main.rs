//! The worst requests of every method, against a node that may have 1 GiB of data.
//!
//! Lists are filled to 1 MiB, which is beyond what a node counts; `WORST_REQUESTS_FULL=1` fills all to the size limit.
#![allow(clippy::print_stdout, reason = "the test prints what it measures")]

use std::{
    fs,
    io::{Read as _, Write as _},
    net::TcpStream,
    process::{Child, Command, Stdio},
    thread,
    time::Instant,
};

use chaos_tests::cluster::{Ports, find_binary};
use cluster_proto::admin::DESCRIPTORS;
use conformance_tests::{eventually, server::scratch, unique};
use flate2::{Compression, write::GzEncoder};
use prost_reflect::{
    DescriptorPool, FieldDescriptor, Kind, MessageDescriptor, MethodDescriptor,
    bytes::{Buf as _, BufMut as _},
    prost::encoding::{WireType, encode_key, encode_varint},
};
use tonic::{
    Request, Status,
    codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder},
    codegen::tokio_stream,
    transport::Endpoint,
};

const MIB: usize = 1024 * 1024;
const FULL: usize = 32 * MIB - 1024;
const REFUSALS: [&str; 5] =
    ["SCOPE_MISSING", "FIELD_TOO_LARGE", "REQUEST_MALFORMED", "TOO_MANY_CALLS", "failed to decode"];

struct Node {
    process: Child,
    dir: std::path::PathBuf,
    api: String,
    admin: String,
}

impl Node {
    fn start() -> Self {
        let (dir, ports) = (scratch(&unique("worst")), Ports::allocate().expect("ports"));
        let mut command = Command::new("prlimit");
        command.arg("--data=1073741824").arg(find_binary().expect("the product"));
        command.args(["dev", "--data-dir"]).arg(dir.join("data"));
        let Ports { mqtt, ws, api, http, link } = ports;
        for (flag, port) in
            [("--mqtt", mqtt), ("--ws", ws), ("--api", api), ("--http", http), ("--link", link)]
        {
            command.args([flag, &format!("127.0.0.1:{port}")]);
        }
        // Each thread's stack and heap count as data, so the result must not depend on the number of cores.
        command.env("TOKIO_WORKER_THREADS", "2");
        let process = command.stdout(Stdio::null()).spawn().expect("prlimit");
        let mut node = Self { process, dir, api: format!("127.0.0.1:{api}"), admin: String::new() };
        eventually("the node is ready", || {
            node.admin =
                fs::read_to_string(node.dir.join("data/admin.token")).unwrap_or_default().trim().into();
            node.json(&node.admin, "GET /v1/apps", b"").starts_with("HTTP/1.1 200")
        });
        node
    }

    fn token(&self, app: &str, scope: &str) -> String {
        let body = format!(r#"{{"name": "test", "app": "{app}", "scopes": ["{scope}"]}}"#);
        let response = self.json(&self.admin, "POST /v1/tokens", body.as_bytes());
        response.split("\"token\":\"").nth(1).and_then(|rest| rest.split('"').next()).expect(&response).into()
    }

    /// The response, or why there is none.
    fn json(&self, token: &str, route: &str, body: &[u8]) -> String {
        let call = || {
            let (mut stream, len, mut response) = (TcpStream::connect(&self.api)?, body.len(), String::new());
            let headers =
                format!("authorization: Bearer {token}\r\ncontent-length: {len}\r\nconnection: close");
            stream.write_all(format!("{route} HTTP/1.1\r\nhost: node\r\n{headers}\r\n\r\n").as_bytes())?;
            stream.write_all(body)?;
            stream.read_to_string(&mut response).map(|_| response)
        };
        call().unwrap_or_else(|error| error.to_string())
    }

    fn grpc(&self, token: &str, method: &MethodDescriptor, message: Vec<u8>) -> String {
        let call = async {
            let endpoint = Endpoint::from_shared(format!("http://{}", self.api)).expect("an address");
            let mut client = tonic::client::Grpc::new(endpoint.connect_lazy());
            client.ready().await.expect("a lazy channel");
            let mut request = Request::new(tokio_stream::once(message));
            request.metadata_mut().insert("authorization", format!("Bearer {token}").parse().expect("ASCII"));
            let path = format!("/{}/{}", method.parent_service().full_name(), method.name());
            client.streaming(request, path.parse().expect("a path"), Raw).await?.into_inner().message().await
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        match runtime.block_on(call) {
            Ok(_) => "OK".to_owned(),
            Err(status) => format!("{} {}", status.message(), String::from_utf8_lossy(status.details())),
        }
    }

    fn assert_alive(&self) {
        assert!(self.json(&self.admin, "GET /v1/apps", b"").starts_with("HTTP/1.1 200"));
        let status = fs::read_to_string(format!("/proc/{}/status", self.process.id())).expect("status");
        status
            .lines()
            .filter(|line| line.contains("VmHWM") || line.contains("VmData"))
            .for_each(|line| println!("{line}"));
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        let _ = (self.process.kill(), self.process.wait(), fs::remove_dir_all(&self.dir));
    }
}

/// Sends bytes as they are, and ignores responses.
struct Raw;

impl Codec for Raw {
    type Encode = Vec<u8>;
    type Decode = ();
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for Raw {
    type Item = Vec<u8>;
    type Error = Status;

    fn encode(&mut self, message: Vec<u8>, into: &mut EncodeBuf<'_>) -> Result<(), Status> {
        into.put_slice(&message);
        Ok(())
    }
}

impl Decoder for Raw {
    type Item = ();
    type Error = Status;

    fn decode(&mut self, from: &mut DecodeBuf<'_>) -> Result<Option<()>, Status> {
        from.advance(from.remaining());
        Ok(Some(()))
    }
}

fn methods() -> Vec<MethodDescriptor> {
    let pool = DescriptorPool::decode(DESCRIPTORS).expect("descriptors");
    pool.services().flat_map(|service| service.methods().collect::<Vec<_>>()).collect()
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

fn list_len() -> usize {
    if std::env::var_os("WORST_REQUESTS_FULL").is_some() { FULL } else { MIB }
}

fn assert_refused(what: &str, call: impl FnOnce() -> String) {
    let (began, response) = (Instant::now(), call());
    println!("{} ms {what}", began.elapsed().as_millis());
    let is_clear = REFUSALS.iter().any(|refusal| response.contains(refusal));
    assert!(is_clear || response.contains("message length too large"), "{what}: {response:.500}");
}

#[test]
fn every_grpc_method_refuses_its_worst_requests() {
    let node = Node::start();
    for token in [node.token("default", "read"), node.admin.clone()] {
        for method in methods() {
            let name = method.full_name();
            assert_refused(name, || node.grpc(&token, &method, deep_protobuf(&method.input())));
            for path in lists(&method.input(), &mut Vec::new()) {
                let message = filled_protobuf(&path, list_len());
                assert_refused(name, || node.grpc(&token, &method, message));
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
            assert_refused(&route, || node.json(&token, &route, &gzip(deep.as_bytes())));
            for path in lists(&method.input(), &mut Vec::new()) {
                let body = filled_json(&path, list_len());
                assert_refused(&route, || node.json(&token, &route, &body));
            }
        }
    }
    node.assert_alive();
}

#[test]
fn many_requests_of_the_largest_size_are_refused_while_another_app_is_served() {
    let node = Node::start();
    node.json(&node.admin, "POST /v1/apps", br#"{"name": "other"}"#);
    let [reader, sender] = ["read", "send"].map(|scope| node.token("default", scope));
    let other = node.token("other", "terminals");
    let batch = methods().into_iter().find(|method| method.name() == "PushBatch").expect("PushBatch");
    let path = &lists(&batch.input(), &mut Vec::new())[0];
    let (message, bomb) = (filled_protobuf(path, FULL), gzip(&filled_json(path, FULL)));
    assert!(node.json(&reader, "POST /v1/pushes:batch", &bomb).contains("SCOPE_MISSING"));
    assert!(node.grpc(&reader, &batch, message.clone()).contains("SCOPE_MISSING"));
    let terminals: Vec<_> =
        (0..5_000).map(|n| format!(r#"{{"id": "t{n}", "tags": {{"os": "tv"}}}}"#)).collect();
    let register = format!(r#"{{"app": "other", "terminals": [{}]}}"#, terminals.join(","));
    thread::scope(|threads| {
        for _ in 0..12 {
            threads.spawn(|| assert_refused("many", || node.grpc(&sender, &batch, message.clone())));
            threads.spawn(|| assert_refused("bomb", || node.json(&sender, "POST /v1/pushes:batch", &bomb)));
        }
        let response = node.json(&other, "POST /v1/terminals", register.as_bytes());
        assert!(response.contains(r#""registered":"5000""#), "{response}");
    });
    node.assert_alive();
}
