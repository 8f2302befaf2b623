//! Outbound HTTP through tinyproxy, whose log shows what it was asked to connect to.

use std::{fs, net::SocketAddr, process::Command};

use chaos_tests::phones::set_services;
use harness::{
    V5,
    build::Connect,
    client::Client,
    eventually,
    process::Process,
    site::{Site, block_on},
};
use tempfile::TempDir;
use wake_mocks::{Kind, Mock};

use super::{EDGE, free_address, start};
use crate::receiver::Receiver;

struct Tinyproxy {
    _server: Process,
    address: SocketAddr,
    dir: TempDir,
}

impl Tinyproxy {
    fn start(more: &str) -> Self {
        let (address, dir) = (free_address(), TempDir::new().unwrap());
        let (file, log) = (dir.path().join("config"), dir.path().join("log"));
        let port = address.port();
        fs::write(
            &file,
            format!("Listen 127.0.0.1\nPort {port}\nLogLevel Connect\nLogFile {log:?}\n{more}\n"),
        )
        .unwrap();
        Self {
            _server: Process::serve(Command::new("tinyproxy").args(["-d", "-c"]).arg(file), address),
            address,
            dir,
        }
    }

    /// Returns whether the proxy was asked for the host and port of this URL.
    fn was_asked_for(&self, url: &str) -> bool {
        let log = fs::read_to_string(self.dir.path().join("log")).unwrap();
        log.contains(&format!("CONNECT {} ", url.split('/').nth(2).unwrap()))
    }
}

/// Starts nodes that know the mock's CA and URLs. They do not allow its network.
fn site_with_wakes(mock: &Mock) -> Site {
    let lines = mock.node_config();
    let wake: Vec<_> = lines.lines().filter(|line| !line.starts_with("allow_networks")).collect();
    let site = start(|site, id| site.node(id).add_config(&wake.join("\n")).unwrap());
    block_on(set_services(&site.cluster, mock, "default")).unwrap();
    site
}

fn is_woken(site: &Site, terminal: &str) -> bool {
    site.succeeds(&["wake", "test", terminal])
}

#[test]
fn running_nodes_move_webhooks_logins_and_traces_to_the_proxy() {
    let proxy = Tinyproxy::start("");
    // The collector refuses every export, whose body is not JSON.
    let [webhook, hook, keys, collector] = [usize::MAX, usize::MAX, usize::MAX, 0].map(Receiver::new);
    let site = start(|site, id| site.configure(id, "traces", &format!("endpoint = '{}'", collector.url)));
    site.ok(&format!("cluster settings --egress-proxy http://{}", proxy.address));

    site.ok(&format!("webhook set {}", webhook.url));
    let mut tv = site.connect(EDGE, &site.login("tv"));
    site.push("terminal:tv", &["--topic", "news", "--payload", "hello"]);
    tv.until("hello");
    eventually("a receipt arrives", || !webhook.state().accepted.is_empty());
    assert!(proxy.was_asked_for(&webhook.url));

    site.ok(&format!("login add jwt --jwks {} --audience mqtt", keys.url));
    site.ok(&format!("login add hook {}", hook.url));
    eventually("the edge calls the hook", || {
        Client::ask(site.mqtt(EDGE), &Connect::new(V5, "other").login("user", "password"));
        !hook.state().accepted.is_empty()
    });
    for server in [&hook, &keys, &collector] {
        eventually(&server.url, || proxy.was_asked_for(&server.url));
    }
}

#[test]
fn wakes_use_the_proxy_and_leave_it_for_an_exception() {
    let (proxy, mock) = (Tinyproxy::start(""), Mock::start());
    let site = site_with_wakes(&mock);
    for (terminal, kind) in [("fcm", Kind::Fcm), ("apns", Kind::Apns)] {
        site.ok(&format!("terminal register {terminal}"));
        site.ok(&format!("terminal address {terminal} --{terminal} {}", mock.device(kind).token()));
    }
    assert!(is_woken(&site, "apns"));
    site.ok(&format!("cluster settings --egress-proxy http://{}", proxy.address));
    eventually("the open connection is replaced", || {
        is_woken(&site, "apns") && proxy.was_asked_for(&mock.apns_url())
    });
    assert!(is_woken(&site, "fcm") && proxy.was_asked_for(&mock.fcm_url()));

    drop(proxy);
    eventually("the proxy is named", || {
        site.output("wake test apns").contains("the egress proxy cannot be reached")
    });
    site.ok("cluster settings --egress-no-proxy 127.0.0.0/8");
    eventually("the wake goes directly", || is_woken(&site, "apns"));
}

#[test]
fn the_proxy_gets_only_the_checked_address_of_a_terminals_endpoint() {
    let (proxy, mock) = (Tinyproxy::start(""), Mock::start());
    let site = site_with_wakes(&mock);
    site.ok(&format!("cluster settings --egress-proxy http://{}", proxy.address));
    let device = mock.device(Kind::WebPush);
    let (by_name, by_address) = (device.endpoint(), device.endpoint().replace("localhost", "127.0.0.1"));
    site.ok("terminal register browser");
    site.ok(&format!(
        "terminal address browser --webpush {}",
        site.file("subscription", &device.subscription())
    ));

    assert!(site.output("wake test browser").contains("not on the public internet"));
    assert!(!proxy.was_asked_for(&by_name) && !proxy.was_asked_for(&by_address) && device.attempts() == 0);

    site.ok("cluster settings --wake-allow-networks 127.0.0.1");
    eventually("the proxy connects to the address", || {
        is_woken(&site, "browser") && proxy.was_asked_for(&by_address)
    });
    assert!(!proxy.was_asked_for(&by_name));

    site.ok("cluster settings --egress-proxy-resolves localhost");
    eventually("the proxy resolves a listed name", || {
        is_woken(&site, "browser") && proxy.was_asked_for(&by_name)
    });
}

#[test]
fn doctor_names_the_proxy_until_its_credentials_are_corrected() {
    let (proxy, webhook) = (Tinyproxy::start("BasicAuth carillon right-password"), Receiver::new(usize::MAX));
    let file = proxy.dir.path().join("credentials");
    fs::write(&file, "carillon:wrong-password\n").unwrap();
    let site = start(|site, id| {
        site.configure(
            id,
            "egress",
            &format!("proxy = 'http://{}'\ncredentials_file = {file:?}", proxy.address),
        )
    });
    site.ok(&format!("webhook set {}", webhook.url));
    site.ok("terminal register tv");
    let push = site.push("terminal:tv", &["--topic", "news", "--payload", "hello"]);
    site.ok(&format!("cancel {push}"));
    eventually("doctor names the proxy", || {
        site.output("doctor").contains("the egress proxy responded with 40")
    });
    let report = site.output("doctor");
    assert!(report.contains("egress.credentials_file") && !report.contains("wrong-password"), "{report}");
    assert!(!report.contains("repair the receiver") && webhook.state().accepted.is_empty(), "{report}");

    fs::write(&file, "carillon:right-password\n").unwrap();
    site.node(1).hang_up().unwrap();
    eventually("the receipt arrives", || !webhook.state().accepted.is_empty());
}
