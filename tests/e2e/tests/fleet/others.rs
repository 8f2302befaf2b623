//! Tests login with third-party tokens and with HTTP hooks.

use std::time::SystemTime;

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use harness::{
    build,
    http::Response,
    mock_server::MockServer,
    packet::Packet,
    property::{self, id},
};
use rcgen::{KeyPair, SigningKey as _};

use super::*;

fn now_s() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs()
}

fn signed(key: &KeyPair, claims: &Value) -> String {
    let message =
        [&json!({ "alg": "EdDSA" }), claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
    format!("{message}.{}", URL_SAFE_NO_PAD.encode(key.sign(message.as_bytes()).unwrap()))
}

/// Returns a server that responds to every call with this body.
pub(crate) fn serve(body: &Value) -> MockServer {
    let body = body.to_string();
    MockServer::start(move |_| Response::new(200).with_body(&body))
}

/// Asserts that the server was called, and stops it.
pub(crate) fn stop_after_call(server: MockServer) {
    assert!(!server.requests().is_empty());
}

#[test]
fn a_token_of_a_key_set_says_who_it_is_can_be_renewed_and_is_revoked_by_its_date() {
    let (site, key) = (fleet(), KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap());
    let jwk = json!({ "kty": "OKP", "crv": "Ed25519", "x": URL_SAFE_NO_PAD.encode(key.public_key_raw()) });
    let server = serve(&json!({ "keys": [jwk] }));
    let url = server.url();
    site.ok("app create shop");
    site.refuses(&format!("login add jwt --jwks {url}"), "--audience");
    site.ok(&format!("login add jwt --jwks {url} --audience mqtt --app-claim tenant --register --tag os"));
    let token = |iat| {
        signed(&key, &json!({ "sub": "tv-1", "aud": "mqtt", "tenant": "shop", "os": "tv", "iat": iat }))
    };
    let method = || property::text(id::AUTH_METHOD, "JWT");
    let data = |iat| property::binary(id::AUTH_DATA, token(iat).as_bytes());
    let mut client = site.open(EDGE, &Connect::new(V5, "random").with(method()).with(data(now_s() - 9)));
    site.ok("push --app shop --to tag:os=tv --topic news --payload hello");
    assert_eq!(client.take().payload, b"hello");
    client.send(&build::auth(0x19, &[method(), data(now_s() - 5)]));
    assert!(matches!(client.receive(), Packet::Auth(_)));
    let until = site.json("terminal revoke tv-1 --app shop")["issued_until"].as_u64().unwrap();
    client.is_thrown_out(&[NOT_AUTHORIZED]);
    assert_eq!(
        [until, until + 1].map(|iat| site.connack(EDGE, &device("x", "", &token(iat)))),
        [NOT_AUTHORIZED, 0]
    );
}

#[test]
fn a_connection_ends_with_its_token_and_a_private_key_is_not_sent() {
    let (site, key) = (fleet(), KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap());
    site.refuses(
        &format!("login add jwt --public-key {}", site.file("key", &key.serialize_pem())),
        "-pubout",
    );
    let both = site.file("key", &(key.serialize_pem() + &key.public_key_pem()));
    assert!(!site.ok(&format!("login add jwt --public-key {both} --json")).contains("PRIVATE"));
    let ending = |exp| device("tv-1", "", &signed(&key, &json!({ "sub": "tv-1", "exp": exp })));
    site.open(EDGE, &ending(now_s() + 3_600));
    Client::ask(site.mqtt(EDGE), &ending(now_s() + 3)).0.ends(&[NOT_AUTHORIZED, 0xA0]);
    assert_eq!(site.connack(EDGE, &ending(now_s())), NOT_AUTHORIZED);
}

#[test]
fn an_edge_that_cannot_reach_the_hook_says_so_and_keeps_who_is_connected() {
    let site = fleet();
    let server = serve(&json!({ "result": "allow" }));
    let url = server.url();
    let shown =
        site.ok(&format!("login add hook {url} --cache 1h --within 4s --header x-key:hunter2 --json"));
    assert!(shown.contains("x-key") && !shown.contains("hunter2"));
    let mut client = site.open(EDGE, &device("tv-1", "ada", "hunter2"));
    stop_after_call(server);
    assert_eq!(site.connack(EDGE, &device("tv-2", "ada", "hunter2")), UNAVAILABLE);
    client.ping();
    assert_eq!(site.connack(EDGE, &device("tv-1", "ada", "hunter2")), 0, "it is remembered");
    let log = site.log(EDGE);
    assert!(log.contains("the hook cannot be reached") && !log.contains("hunter2"), "{log}");
}

#[test]
fn a_short_secret_needs_an_option_and_the_audit_log_names_the_host_of_a_hook() {
    let site = fleet();
    let add = format!("login add jwt --secret-file {}", site.file("secret", "x"));
    site.refuses(&add, "--allow-short-secret");
    site.ok(&format!("{add} --allow-short-secret"));
    site.ok("login add hook http://127.0.0.1:1/mqtt?key=hunter2");
    let audit = site.ok("audit --json");
    assert!(audit.contains("hook, which calls 127.0.0.1:1") && !audit.contains("hunter2"), "{audit}");
}
