//! Tests login with third-party tokens and with HTTP hooks.

use std::{
    io::{Read as _, Write as _},
    net::TcpListener,
    thread,
    time::SystemTime,
};

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use harness::{
    build,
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

/// A server that answers so many calls with this, and is gone then.
pub(crate) fn serve(calls: usize, body: &Value) -> (String, thread::JoinHandle<()>) {
    let (listener, body) = (TcpListener::bind("127.0.0.1:0").unwrap(), body.to_string());
    let url = format!("http://{}/", listener.local_addr().unwrap());
    let serving = thread::spawn(move || {
        // A health probe connects and sends nothing.
        let has_request = |tcp: &std::net::TcpStream| tcp.peek(&mut [0]).is_ok_and(|len| len > 0);
        for mut tcp in listener.incoming().map(Result::unwrap).filter(has_request).take(calls) {
            assert!(tcp.read(&mut [0; 4096]).unwrap() > 0);
            write!(
                tcp,
                "HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}",
                body.len()
            )
            .unwrap();
            let _ = tcp.read_to_end(&mut Vec::new());
        }
    });
    (url, serving)
}

#[test]
fn a_token_of_a_key_set_says_who_it_is_can_be_renewed_and_is_revoked_by_its_date() {
    let (site, key) = (Site::new(), KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap());
    let jwk = json!({ "kty": "OKP", "crv": "Ed25519", "x": URL_SAFE_NO_PAD.encode(key.public_key_raw()) });
    let (url, _) = serve(usize::MAX, &json!({ "keys": [jwk] }));
    site.text("app create shop");
    assert!(site.refused(&format!("login add jwt --jwks {url}")).contains("--audience"));
    site.text(&format!("login add jwt --jwks {url} --audience mqtt --app-claim tenant --register --tag os"));
    let token = |iat| {
        signed(&key, &json!({ "sub": "tv-1", "aud": "mqtt", "tenant": "shop", "os": "tv", "iat": iat }))
    };
    let method = || property::text(id::AUTH_METHOD, "JWT");
    let data = |iat| property::binary(id::AUTH_DATA, token(iat).as_bytes());
    let mut client = site.open(EDGE, &Connect::new(V5, "random").with(method()).with(data(now_s() - 9)));
    site.text("push --app shop --to tag:os=tv --topic news --payload hello");
    assert_eq!(client.take().payload, b"hello");
    client.send(&build::auth(0x19, &[method(), data(now_s() - 5)]));
    assert!(matches!(client.receive(), Packet::Auth(_)));
    let until = site.json("terminal revoke tv-1 --app shop")["issued_until"].as_u64().unwrap();
    client.is_thrown_out(&[NOT_AUTHORIZED]);
    assert_eq!([until, until + 1].map(|iat| site.answer(&device("x", "", &token(iat)))), [NOT_AUTHORIZED, 0]);
}

#[test]
fn a_connection_ends_with_its_token_and_a_private_key_is_not_sent() {
    let (site, key) = (Site::new(), KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap());
    assert!(
        site.refused(&format!("login add jwt --public-key {}", site.file("key", &key.serialize_pem())))
            .contains("-pubout")
    );
    let both = site.file("key", &(key.serialize_pem() + &key.public_key_pem()));
    assert!(!site.text(&format!("login add jwt --public-key {both} --json")).contains("PRIVATE"));
    let ending = |exp| device("tv-1", "", &signed(&key, &json!({ "sub": "tv-1", "exp": exp })));
    site.open(EDGE, &ending(now_s() + 3_600));
    Client::ask(site.nodes.mqtt(EDGE), &ending(now_s() + 3)).0.ends(&[NOT_AUTHORIZED, 0xA0]);
    assert_eq!(site.answer(&ending(now_s())), NOT_AUTHORIZED);
}

#[test]
fn an_edge_that_cannot_reach_the_hook_says_so_and_keeps_who_is_connected() {
    let site = Site::new();
    let (url, serving) = serve(1, &json!({ "result": "allow" }));
    let shown =
        site.text(&format!("login add hook {url} --cache 1h --within 4s --header x-key:hunter2 --json"));
    assert!(shown.contains("x-key") && !shown.contains("hunter2"));
    let mut client = site.open(EDGE, &device("tv-1", "ada", "hunter2"));
    serving.join().unwrap();
    assert_eq!(site.answer(&device("tv-2", "ada", "hunter2")), UNAVAILABLE);
    client.ping();
    assert_eq!(site.answer(&device("tv-1", "ada", "hunter2")), 0, "it is remembered");
    let log = fs::read_to_string(site.nodes.steady().nodes[1].log_path()).unwrap();
    assert!(log.contains("the hook cannot be reached") && !log.contains("hunter2"), "{log}");
}

#[test]
fn a_short_secret_needs_an_option_and_the_audit_log_names_the_host_of_a_hook() {
    let site = Site::new();
    let add = format!("login add jwt --secret-file {}", site.file("secret", "x"));
    assert!(site.refused(&add).contains("--allow-short-secret"));
    site.text(&format!("{add} --allow-short-secret"));
    site.text("login add hook http://127.0.0.1:1/mqtt?key=hunter2");
    let audit = site.text("audit --json");
    assert!(audit.contains("hook, which calls 127.0.0.1:1") && !audit.contains("hunter2"), "{audit}");
}
