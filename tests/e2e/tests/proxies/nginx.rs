//! Every HTTP surface behind nginx, with the manual's configuration and otherwise nginx's defaults.

use std::{fs, net::SocketAddr, process::Command};

use cluster_grpc::admin::{PushRequest, pushes_client::PushesClient};
use harness::{
    V5,
    back_end::expression,
    build::Connect,
    client::Client,
    eventually,
    process::Process,
    site::{Site, block_on},
    websocket::WebSocket,
};
use serde_json::{Value, json};
use tonic::{
    codegen::tokio_stream,
    transport::{Certificate, ClientTlsConfig, Endpoint},
};

use super::{EDGE, curl, free_address, response, start, status};

const ORIGIN: &str = "https://shop.example";

/// nginx in front of the edge. It connects from 127.0.0.2.
struct Front {
    _nginx: Process,
    site: Site,
    /// WebSocket and the inbox, with and without TLS.
    terminals: [SocketAddr; 2],
    api: SocketAddr,
    certificate: String,
}

impl Front {
    fn start() -> Self {
        let (terminals, api) = ([free_address(), free_address()], free_address());
        let site = start(|site, id| {
            site.configure(id, "cluster", &format!("advertise_ws = 'wss://{}'", terminals[0]));
            site.configure(id, "mqtt", "trusted_proxies = ['127.0.0.2']");
        });
        let own = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
        let ports = site.node(EDGE).ports;
        let page = fs::read_to_string("../../docs/operate/proxies.md").unwrap();
        let listings: String =
            page.split("```nginx\n").skip(1).filter_map(|it| it.split("```").next()).collect();
        let certificate = site.file("push.pem", &own.cert.pem());
        let servers = listings
            .replace("listen 443 ssl", &format!("listen {} ssl; listen {}", terminals[0], terminals[1]))
            .replace("listen 8443", &format!("listen {api}"))
            .replace("/etc/nginx/push.pem", &certificate)
            .replace("/etc/nginx/push.key", &site.file("push.key", &own.signing_key.serialize_pem()))
            .replace("10.0.0.5:8083", &format!("127.0.0.1:{}", ports.ws))
            .replace("10.0.0.5:7400", &format!("127.0.0.1:{}", ports.api))
            // These nodes have no `http.tls_cert`.
            .replace("https://10.0.0.5:7480", &format!("http://127.0.0.1:{}", ports.http));
        let dir = site.dir.display();
        let paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
            .map(|it| format!("{it}_temp_path {dir}/{it};"));
        let config = format!(
            "daemon off; master_process off; pid {dir}/nginx.pid; events {{}}\n\
             http {{ access_log off; proxy_bind 127.0.0.2; {}\n{servers} }}",
            paths.concat()
        );
        let _nginx = Process::serve(
            Command::new("nginx").args(["-e", "stderr", "-c", &site.file("nginx.conf", &config)]),
            api,
        );
        Self { _nginx, site, terminals, api, certificate }
    }

    fn curl(&self, address: SocketAddr, path: &str, token: &str) -> Command {
        let mut curl = curl();
        curl.args([
            "--cacert",
            &self.certificate,
            "--oauth2-bearer",
            token,
            &format!("https://{address}{path}"),
        ]);
        curl
    }

    fn call(&self, path: &str) -> Command {
        self.curl(self.api, path, self.site.token())
    }
}

fn body(response: &str) -> Value {
    assert_eq!(status(response), "200", "{response}");
    serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).unwrap()
}

#[test]
fn the_api_the_console_and_the_metrics_work_with_a_plain_proxy_pass() {
    let front = Front::start();
    for (path, expected) in [
        ("/", "content-security-policy"),
        ("/console.js", "text/javascript"),
        ("/openapi.json", "/v1/pushes"),
        ("/v1/apps", "carillon-revision"),
        ("/livez", "alive"),
        ("/readyz", "ready"),
        ("/metrics", "carillon_"),
    ] {
        let got = response(front.call(path).args(["-H", &format!("Origin: https://{}", front.api)]));
        assert!(status(&got) == "200" && got.contains(expected), "{path}: {got}");
    }
    front.site.ok("terminal register a/b");
    assert_eq!(body(&response(&mut front.call("/v1/terminals/a%2Fb")))["id"], "a/b");
    assert!(response(&mut front.call("/v1/terminals/none")).contains("TERMINAL_NOT_FOUND"));

    let request = json!({ "audience": { "expression": "all" }, "topic": "news", "qos": 1 }).to_string();
    let push = body(&response(front.call("/v1/pushes").args(["--json", &request])))["push"].take();
    // None of these streams ends, so a line arrives only if nginx does not buffer it.
    let watch = format!("/v1/pushes/{}:watch", push.as_str().unwrap());
    for path in [&watch, "/v1/receipts", "/v1/events", "/v1/trace?terminal=a%2Fb"] {
        let (_curl, lines) = Process::with_lines(front.call(path).arg("--no-buffer"));
        let line = lines.recv().expect(path);
        assert!(serde_json::from_str::<Value>(&line).unwrap().get("error").is_none(), "{path}: {line}");
    }
}

#[test]
fn a_grpc_stream_of_several_megabytes_passes_grpc_pass() {
    let front = Front::start();
    front.site.ok("terminal register tv");
    let push = |number| PushRequest {
        audience: Some(expression("terminal:tv")),
        topic: "news".to_owned(),
        payload: vec![7; 100_000],
        qos: 1,
        idempotency_key: format!("key-{number}"),
        ..Default::default()
    };
    let request = front.site.grpc_request(tokio_stream::iter((0..30).map(push).collect::<Vec<_>>()));
    let tls =
        ClientTlsConfig::new().ca_certificate(Certificate::from_pem(fs::read(&front.certificate).unwrap()));
    block_on(async {
        let endpoint =
            Endpoint::from_shared(format!("https://{}", front.api)).unwrap().tls_config(tls).unwrap();
        let mut client = PushesClient::new(endpoint.connect().await.unwrap());
        let mut results = client.push_stream(request).await.unwrap().into_inner();
        for _ in 0..30 {
            let result = results.message().await.unwrap().unwrap();
            assert!(result.response.is_some(), "{result:?}");
        }
        assert!(results.message().await.unwrap().is_none());
        assert_eq!(client.push(push(30)).await.unwrap_err().code(), tonic::Code::Unauthenticated);
    });
}

#[test]
fn a_terminal_uses_the_websocket_and_the_inbox_under_its_own_address() {
    let front = Front::start();
    let site = &front.site;
    site.ok(&format!("wake origins {ORIGIN}"));
    let credential = site.credential("phone");
    let inbox = |path: &str, token: &str, arguments: &[&str]| {
        let mut curl = front.curl(front.terminals[0], path, token);
        response(curl.args(["-H", &format!("Origin: {ORIGIN}")]).args(arguments))
    };
    let preflight = inbox("/inbox/address", "", &["-X", "OPTIONS"]);
    assert!(status(&preflight) == "204" && preflight.contains("access-control-allow-methods"), "{preflight}");
    let address = json!({ "fcm": { "token": "a".repeat(140) } }).to_string();
    let secret =
        body(&inbox("/inbox/address", &credential, &["-X", "PUT", "--json", &address]))["secret"].take();
    let secret = secret.as_str().unwrap();
    let push = site.push("terminal:phone", &["--topic", "news", "--payload", "first"]).to_string();
    let fetched = inbox("/inbox", secret, &[]);
    assert!(fetched.contains(&format!("access-control-allow-origin: {ORIGIN}")), "{fetched}");
    assert_eq!(body(&fetched)["pushes"].as_array().unwrap().len(), 1);
    let report = json!({ "delivered": [push] }).to_string();
    assert_eq!(body(&inbox("/inbox:report", secret, &["--json", &report]))["known"], 1);

    let (_, socket) = WebSocket::ask(front.terminals[1], "/mqtt", "mqtt\r\nX-Forwarded-For: 192.0.2.66");
    let mut client = Client::over(Box::new(socket.unwrap()), V5);
    assert_eq!(client.login(&Connect::new(V5, "phone").login("default", &credential)).reason, 0);
    site.push("terminal:phone", &["--topic", "news", "--payload", "second"]);
    client.until("second");
    eventually("the address is recorded", || site.ok("terminal get phone").contains("127.0.0.1:0"));
}
