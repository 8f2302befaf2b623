//! Starts a node whose data segment is limited to 1 GiB, and sends it calls with arbitrary bytes.

use std::fs;

use harness::{
    http,
    site::{Site, block_on},
};
use prost_reflect::{
    MethodDescriptor,
    bytes::{Buf as _, BufMut as _},
};
use tonic::{
    Request, Status,
    codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder},
    codegen::tokio_stream,
    transport::Endpoint,
};

pub(crate) struct Node {
    site: Site,
    pub(crate) admin: String,
}

impl Node {
    pub(crate) fn start() -> Self {
        let site = Site::start_dev_with(|node| {
            node.data_limit = Some(1 << 30);
            // Each thread's stack and heap count as data, so the result must not depend on the number of cores.
            node.environment = &[("TOKIO_WORKER_THREADS", "2")];
        });
        Self { admin: site.token().to_owned(), site }
    }

    pub(crate) fn token(&self, app: &str, scope: &str) -> String {
        self.site.issue(&format!("token test --app {app} --scope {scope}"))
    }

    /// Returns the status and the body of the response, or why there is none.
    pub(crate) fn json(&self, token: &str, route: &str, body: &[u8]) -> String {
        let request = http::Request::new(route).with_token(token).with_body(body);
        let response = request.send_blocking(self.site.api(1), None);
        response.map_or_else(|error| format!("{error:#}"), |it| format!("{} {}", it.status(), it.text()))
    }

    pub(crate) fn grpc(&self, token: &str, method: &MethodDescriptor, message: Vec<u8>) -> String {
        self.stream(token, method, vec![message])
    }

    /// `OK` and the text of the responses, or the status. A single request gets only its first response.
    pub(crate) fn stream(&self, token: &str, method: &MethodDescriptor, messages: Vec<Vec<u8>>) -> String {
        let call = async {
            let endpoint = Endpoint::from_shared(format!("http://{}", self.site.api(1))).expect("an address");
            let mut client = tonic::client::Grpc::new(endpoint.connect_lazy());
            client.ready().await.expect("a lazy channel");
            let mut request = Request::new(tokio_stream::iter(messages));
            request.metadata_mut().insert("authorization", format!("Bearer {token}").parse().expect("ASCII"));
            let path = format!("/{}/{}", method.parent_service().full_name(), method.name());
            let responses = client.streaming(request, path.parse().expect("a path"), Raw).await?;
            let (mut responses, mut text) = (responses.into_inner(), "OK ".to_owned());
            while let Some(response) = responses.message().await? {
                text.push_str(&response);
                if !method.is_client_streaming() {
                    break;
                }
            }
            Ok::<_, Status>(text)
        };
        match block_on(call) {
            Ok(text) => text,
            Err(status) => format!("{} {}", status.message(), String::from_utf8_lossy(status.details())),
        }
    }

    /// Returns the CPU time that the node has used.
    pub(crate) fn cpu_ms(&self) -> u128 {
        self.site.node(1).cpu().expect("the CPU time").as_millis()
    }

    pub(crate) fn assert_alive(&self) {
        assert!(self.json(&self.admin, "GET /v1/apps", b"").starts_with("200 "));
        let status =
            fs::read_to_string(format!("/proc/{}/status", self.site.node(1).pid().unwrap())).expect("status");
        status
            .lines()
            .filter(|line| line.contains("VmHWM") || line.contains("VmData"))
            .for_each(|line| println!("{line}"));
    }
}

/// Sends bytes as they are, and reads responses as text.
struct Raw;

impl Codec for Raw {
    type Encode = Vec<u8>;
    type Decode = String;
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
    type Item = String;
    type Error = Status;

    fn decode(&mut self, from: &mut DecodeBuf<'_>) -> Result<Option<String>, Status> {
        Ok(Some(String::from_utf8_lossy(&from.copy_to_bytes(from.remaining())).into_owned()))
    }
}
