use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpListener,
    task::JoinHandle,
};

use super::*;

const WITHIN: Duration = Duration::from_secs(20);

fn through(proxy: &str, no_proxy: &[&str]) -> Route {
    let no_proxy = no_proxy.iter().map(|entry| entry.parse().unwrap()).collect();
    Route { proxy: Some(proxy.parse().unwrap()), no_proxy, ..Route::default() }
}

/// Starts a proxy that sends `response` to one request. Its task returns that request.
async fn proxy(response: &'static str) -> (Route, JoinHandle<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let route = through(&format!("http://{}", listener.local_addr().unwrap()), &[]);
    let serve = async move {
        let (mut tcp, _) = listener.accept().await.unwrap();
        let mut request = Vec::new();
        while !request.ends_with(b"\r\n\r\n") {
            request.push(tcp.read_u8().await.unwrap());
        }
        tcp.write_all(response.as_bytes()).await.unwrap();
        String::from_utf8(request).unwrap()
    };
    (route, tokio::spawn(serve))
}

fn credentials(content: &str) -> Result<Credentials, String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), content).unwrap();
    Credentials::read(file.path())
}

#[test]
fn exceptions_match_whole_names_subdomains_and_literal_addresses() {
    let route = through(
        "http://proxy.example:3128",
        &["Hooks.example", "*.corp.example", ".lan", "10.0.0.0/8", "fd00::1"],
    );
    for host in ["hooks.example", "HOOKS.example.", "a.b.corp.example", "nas.lan", "10.1.2.3", "[fd00::1]"] {
        assert!(!route.is_proxied(host), "{host}");
    }
    for host in
        ["a.hooks.example", "myhooks.example", "corp.example", "xcorp.example", "10.example", "[fd00::2]"]
    {
        assert!(route.is_proxied(host), "{host}");
    }
}

#[test]
fn only_a_proxy_on_this_machine_is_asked_for_loopback_hosts() {
    for host in ["localhost", "127.0.0.1", "[::1]"] {
        assert!(!through("http://proxy.example:3128", &[]).is_proxied(host), "{host}");
        assert!(through("http://127.0.0.1:3128", &[]).is_proxied(host), "{host}");
    }
}

#[test]
fn the_proxy_resolves_only_listed_names_that_it_is_used_for() {
    let proxy_resolves = vec!["*.push.example".parse().unwrap()];
    let route = Route { proxy_resolves, ..through("http://proxy.example:3128", &["own.push.example"]) };
    assert!(route.proxy_may_resolve("web.push.example"));
    for host in ["own.push.example", "evilpush.example", "web.push.example.evil.example"] {
        assert!(!route.proxy_may_resolve(host), "{host}");
    }
    assert!(!Route { proxy: None, ..route }.proxy_may_resolve("web.push.example"));
}

#[test]
fn malformed_proxies_and_patterns_are_refused() {
    for text in [
        "proxy:3128",
        "http://proxy",
        "https://proxy:1",
        "socks5://proxy:1",
        "http://proxy:0",
        "http://proxy:1/x",
    ] {
        assert!(text.parse::<Proxy>().unwrap_err().contains("http://HOST:PORT"), "{text}");
    }
    let refusal = "http://me:hunter2@proxy:1".parse::<Proxy>().unwrap_err();
    assert!(refusal.contains("egress.credentials_file") && !refusal.contains("hunter2"), "{refusal}");
    assert_eq!("http://[::1]:8888/".parse::<Proxy>().unwrap().to_string(), "http://[::1]:8888");
    for text in ["", "*", "*.", "a.example:443", "https://a.example", "a b", "*.1", "10.0.0.1/8", "10.0.0.*"]
    {
        assert!(text.parse::<HostPattern>().is_err(), "{text}");
    }
    assert!("10.0.0.1".parse::<NamePattern>().is_err());
}

#[test]
fn credentials_are_one_line_however_the_file_was_saved() {
    assert_eq!(credentials("\u{feff}me:a:b\r\n").unwrap(), credentials("me:a:b").unwrap());
    for content in ["", "hunter2", ":hunter2", "me:hunter2\nyou:hunter2"] {
        let refusal = credentials(content).unwrap_err();
        assert!(refusal.contains("USER:PASSWORD") && !refusal.contains("hunter2"), "{refusal}");
    }
}

#[tokio::test]
async fn the_proxy_gets_the_name_of_a_trusted_host_and_the_credentials() {
    let (route, request) = proxy("HTTP/1.0 200 Connection established\r\nVia: test\r\n\r\n").await;
    let route = Route { credentials: Some(credentials("me:pw").unwrap()), ..route };
    route.connect("hooks.example", 443, WITHIN).await.unwrap();
    assert_eq!(
        request.await.unwrap(),
        "CONNECT hooks.example:443 HTTP/1.1\r\nHost: hooks.example:443\r\nProxy-Authorization: Basic bWU6cHc=\r\n\r\n"
    );
}

#[tokio::test]
async fn the_proxy_gets_only_the_address_of_a_checked_host() {
    let (route, request) = proxy("HTTP/1.1 200 OK\r\n\r\n").await;
    route.connect_checked("push.example", "[::1]:8443".parse().unwrap(), WITHIN).await.unwrap();
    assert_eq!(request.await.unwrap(), "CONNECT [::1]:8443 HTTP/1.1\r\nHost: [::1]:8443\r\n\r\n");
}

#[tokio::test]
async fn every_failure_of_the_proxy_is_named_as_the_proxys() {
    let cases = [
        ("HTTP/1.1 407 No\r\n\r\n", "set egress.credentials_file"),
        ("HTTP/1.1 403 No\r\n\r\n<html>", "403 Forbidden: allow CONNECT"),
        ("HTTP/1.1 503 No\r\n\r\n", "cannot reach the server"),
        ("SSH-2.0\r\n", "not valid HTTP"),
        ("HTTP/1.1 200 OK\r\n", "closed the connection"),
    ];
    for (response, expected) in cases {
        let error =
            proxy(response).await.0.connect("hooks.example", 443, WITHIN).await.unwrap_err().to_string();
        assert!(error.starts_with("the egress proxy ") && error.contains(expected), "{error}");
    }
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let route = through(&format!("http://{}", silent.local_addr().unwrap()), &[]);
    let error = route.connect("hooks.example", 443, Duration::from_millis(40)).await.unwrap_err();
    assert!(matches!(error, Error::Proxy(_)), "{error}");
}

/// The only test that changes the route of the process.
#[tokio::test]
async fn only_loopback_is_called_until_the_route_is_known() {
    hold();
    assert!(matches!(route("hooks.example").await, Err(Error::UnknownRoute)));
    assert!(!route("localhost").await.unwrap().is_proxied("localhost"));
    let before = version();
    let (waited, ()) =
        tokio::join!(route("hooks.example"), async { set(through("http://127.0.0.1:1", &[])) });
    assert!(waited.unwrap().is_proxied("hooks.example") && version() != before);
    set(Route::default());
}
