//! What an edge makes of a TLS proxy's URL and of `X-Forwarded-For`. The tests themselves play the proxy.

use std::time::{Duration, Instant};

use harness::{
    V5,
    build::Connect,
    client::{Client, Stream as _},
    eventually,
    packet::Packet,
    property::{Properties as _, id},
    websocket::WebSocket,
};
use serde_json::json;

use super::{CONTROL, EDGE, curl, free_address, response, start, status};

#[test]
fn limits_and_records_have_the_address_that_a_trusted_proxy_names() {
    let site = start(|site, node| {
        let trusted = if node == EDGE { "trusted_proxies = ['127.0.0.1']" } else { "" };
        site.configure(node, "mqtt", &format!("connections_per_address = 1\n{trusted}"))
    });
    let ask = |node, header: &str| {
        WebSocket::ask(site.ws(node), "/mqtt", &format!("mqtt\r\nX-Forwarded-For: {header}"))
    };
    let connect = |node, terminal: &str, header: &str| {
        let mut client = Client::over(Box::new(ask(node, header).1.unwrap()), V5);
        assert_eq!(client.login(&site.login(terminal)).reason, 0);
        client
    };
    let _clients = [
        connect(EDGE, "first", "192.0.2.99, 192.0.2.1"),
        connect(EDGE, "second", "192.0.2.2"),
        connect(EDGE, "local", "127.0.0.9"),
        connect(CONTROL, "untrusted", "192.0.2.3"),
    ];
    for (terminal, address) in
        [("first", "192.0.2.1:0"), ("second", "192.0.2.2:0"), ("untrusted", "127.0.0.1:")]
    {
        eventually(address, || site.ok(&format!("terminal get {terminal}")).contains(address));
    }
    for header in ["192.0.2.1", "127.0.0.1, 192.0.2.2", "127.0.0.9"] {
        assert_eq!(status(&ask(EDGE, header).0), "429", "{header}");
    }
    // The proxy's own entry would follow the cookie, so the first one must not be charged.
    let cookie = "c".repeat(11_000);
    assert_eq!(status(&ask(EDGE, &format!("192.0.2.1\r\nCookie: {cookie}")).0), "431");
    let inbox = |from: &str| {
        let url = format!("http://{}/inbox", site.ws(EDGE));
        response(curl().args(["-H", &format!("X-Forwarded-For: {from}"), &url]))
    };
    assert_eq!([status(&inbox("192.0.2.1")), status(&inbox("192.0.2.4"))], ["429", "401"]);
}

#[test]
fn credentials_and_redirects_name_the_tls_proxy() {
    let site = start(|site, node| {
        site.configure(node, "cluster", &format!("advertise_ws = 'wss://push-{node}.example'"))
    });
    let credential = site.json("terminal credential tv");
    let listeners = credential["listeners"].as_array().unwrap();
    let websockets: Vec<_> = listeners.iter().filter(|url| url.as_str().unwrap().starts_with("ws")).collect();
    assert_eq!(json!(websockets), json!(["wss://push-1.example:443/mqtt", "wss://push-2.example:443/mqtt"]));

    let mut client = Client::over(Box::new(WebSocket::open(site.ws(EDGE))), V5);
    let connect = Connect::new(V5, "tv").login("default", credential["token"].as_str().unwrap());
    assert_eq!(client.login(&connect).reason, 0);
    site.ok("cluster drain 2");
    let Some(Packet::Disconnect(end)) = client.next(Instant::now() + Duration::from_secs(60)) else {
        panic!("no DISCONNECT")
    };
    assert_eq!(end.properties.text(id::SERVER_REFERENCE).unwrap(), "push-1.example:443");
}

#[test]
fn an_idle_websocket_through_a_proxy_is_pinged() {
    let site = start(|site, node| {
        site.configure(node, "mqtt", "trusted_proxies = ['127.0.0.1']\nproxy_ping = '1s'")
    });
    let mut socket = WebSocket::open(site.ws(EDGE));
    socket.send(&site.login("tv").bytes()).unwrap();
    eventually("two pings arrive", || {
        // Fails when its time is up.
        let _ = socket.receive(&mut Vec::new(), Instant::now() + Duration::from_millis(100));
        socket.pings >= 2
    });
}

#[test]
fn doctor_warns_of_wake_services_until_the_inbox_has_a_trusted_certificate() {
    let listener = format!("wss_address = '{}'", free_address());
    let mut site =
        start(|site, node| site.configure(node, "mqtt", if node == EDGE { &listener } else { "" }));
    let warns = || site.output("doctor").contains("inbox-certificate");
    assert!(!warns());
    site.ok("wake set webpush --subject mailto:ops@shop.example");
    assert!(warns());

    let own = rcgen::generate_simple_self_signed(["push.example".to_owned()]).unwrap();
    let pem = site.file("public.pem", &(own.cert.pem() + &own.signing_key.serialize_pem()));
    let certificate = format!("tls_cert = '{pem}'\ntls_key = '{pem}'");
    for (section, lines) in
        [("mqtt", certificate.as_str()), ("cluster", "advertise_ws = 'wss://push.example'")]
    {
        site.configure(EDGE, section, lines);
        site.kill(EDGE);
        site.heal();
        site.edit_config(EDGE, lines, "");
        let report = site.output("doctor");
        assert!(!report.contains("inbox-certificate") && !report.contains("unreachable"), "{report}");
    }
}
