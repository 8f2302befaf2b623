//! `/metrics` over TLS and with a token.

use std::fs;

use harness::{eventually, http::Request, site::Site};

const OLD: &str = "an-old-token-of-some-length";
const NEW: &str = "a-new-token-of-some-length";

#[test]
fn metrics_need_tls_and_a_token_which_sighup_renews_and_probes_need_neither() {
    let files = tempfile::tempdir().expect("a directory");
    let (cert, key, token) =
        (files.path().join("cert"), files.path().join("key"), files.path().join("token"));
    let issue = || {
        let made = rcgen::generate_simple_self_signed(["carillon".to_owned()]).expect("a certificate");
        fs::write(&cert, made.cert.pem()).and_then(|()| fs::write(&key, made.signing_key.serialize_pem()))
    };
    issue().and_then(|()| fs::write(&token, OLD)).expect("write");
    let mut site = Site::with(1, 1).prepare();
    let http = format!("tls_cert = {cert:?}\ntls_key = {key:?}\ntoken_file = {token:?}");
    [1, 2].into_iter().for_each(|id| site.configure(id, "http", &http));
    site.begin();
    let get = |scheme: &str, path: &str, token: &str| {
        let ca = (scheme == "https").then(|| fs::read(&cert).expect("read"));
        let request = Request::new(&format!("GET {path}")).with_token(token);
        let response = request.send_blocking(site.http(1), ca.as_deref());
        response.map_or((0, String::new()), |response| (response.status(), response.text()))
    };

    assert!(get("https", "/metrics", OLD).1.contains("process_cpu_seconds_total "));
    assert_eq!([get("https", "/metrics", NEW).0, get("http", "/metrics", OLD).0], [401, 403]);
    for scheme in ["http", "https"] {
        assert_eq!(get(scheme, "/livez", "").0, 200);
        eventually("it is ready", || get(scheme, "/readyz", "").0 == 200);
    }

    issue().and_then(|()| fs::write(&token, NEW)).expect("write");
    assert_eq!(get("https", "/metrics", OLD).0, 0, "the old certificate is not trusted");
    site.node(1).hang_up().expect("a signal");
    eventually("both are read again", || get("https", "/metrics", NEW).0 == 200);
    assert_eq!(get("https", "/metrics", OLD).0, 401);
}
