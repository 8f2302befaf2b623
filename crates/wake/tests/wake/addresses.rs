//! Parsing what terminals present. Nothing is sent.

use cluster_proto::{
    TerminalNo,
    wake::{Address, InboxAccess},
};
use serde_json::json;
use wake::{Invalid, address, inbox_secret};

use crate::fixture::rfc;

fn subscription(endpoint: &str) -> Result<Address, Invalid> {
    let json = json!({ "endpoint": endpoint, "keys": { "p256dh": rfc::PUBLIC, "auth": rfc::AUTH } });
    address::web_push(format!("\u{feff}{json}\r\n").as_bytes())
}

#[test]
fn an_address_has_one_spelling() {
    let target = subscription("https://Push.Test:443/upA?up=1").unwrap().target;
    assert_eq!(
        (target.as_str(), &*wake::destination(&target)),
        ("https://push.test/upA?up=1", "push.test:443")
    );
    for url in ["https://push.test:08443", "https://push.test:8443?a=/b", "HTTPS://push.test:8443//a:1"] {
        assert_eq!(wake::destination(&subscription(url).unwrap().target), "push.test:8443", "{url}");
    }
    assert_eq!(address::apns(&"AB".repeat(32), false, None).unwrap().target.as_str(), "ab".repeat(32));
}

#[test]
fn an_endpoint_needs_https_and_a_plain_host_name() {
    let hosts = [
        "",
        "u@a.test",
        "127.0.0.1",
        "[::1]",
        "0x7f.1",
        "0x7f000001",
        "2130706433",
        "a.test:0",
        "a.test:99999",
    ];
    let others = ["http://a.test/".into(), "https://a.test/#a".into(), format!("https://a.test/{:03000}", 0)];
    for url in hosts.map(|host| format!("https://{host}/x")).into_iter().chain(others) {
        assert_eq!(subscription(&url).expect_err(&url).field, "endpoint");
    }
}

#[test]
fn malformed_keys_and_tokens_are_refused() {
    assert!(address::web_push(br#"{"endpoint":"https://a.test/"}"#).unwrap_err().why.contains("keys.p256dh"));
    assert_eq!(address::key(&rfc::PUBLIC.replace("sr7", "sr8"), rfc::AUTH).unwrap_err().field, "p256dh");
    assert_eq!(address::key(rfc::PUBLIC, "AAAA").unwrap_err().field, "auth");
    address::key(&(rfc::PUBLIC.replace('-', "+").replace('_', "/") + "="), rfc::AUTH).unwrap();
    for bad in ["", "a b", "[]", "../x"] {
        assert!(address::fcm(bad, false, None).is_err() && address::apns(bad, false, None).is_err());
        assert!(address::web_push(bad.as_bytes()).is_err());
    }
}

#[test]
fn an_inbox_secret_names_its_terminal() {
    let no = TerminalNo(70_000);
    let (text, secret_hash) = inbox_secret::generate(no);
    assert_eq!(inbox_secret::parse(&text), Some(InboxAccess { no, secret_hash }));
    assert_ne!(inbox_secret::generate(no).1, secret_hash);
    assert!((0..text.len()).all(|len| inbox_secret::parse(&text[..len]).is_none()));
}

#[test]
fn an_endpoint_under_invalid_is_refused() {
    assert!(
        subscription("https://permanently-removed.INVALID/x").unwrap_err().why.contains("another browser")
    );
    subscription("https://invalid.test/x").unwrap();
}
