//! Endpoints that terminals name. Every name resolves to the mock or to nothing.

use std::{
    net::Ipv4Addr,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

use cluster_proto::wake::{Target, Unwakeable};
use wake::{Client, Network, Options, Verdict, is_public};
use wake_mocks::{Kind, Script};

use crate::fixture::{Fixture, account, client, options, vapid};

fn at_host(host: &str) -> Fixture {
    let mut f = Fixture::new(Kind::WebPush);
    f.to.address.target = Target::WebPush(f.device.endpoint().replace("localhost", host));
    f
}

#[tokio::test]
async fn a_name_that_resolves_to_loopback_is_not_called_unless_allowed() {
    for ip in [Ipv4Addr::LOCALHOST.into(), Ipv4Addr::LOCALHOST.to_ipv6_mapped().into()] {
        let mut f = at_host("push.mock.test");
        let options = Options { allow_networks: vec![], ..options(&f.mock) };
        f.account =
            account(&Client::with_resolver(options, Arc::new(move |_| Ok(vec![ip]))).unwrap(), vapid(None));
        assert_eq!(f.send().await.verdict, Verdict::Failed(Unwakeable::AddressForbidden));
        assert_eq!(f.mock.counts().connections, 0);
    }
    at_host("push.mock.test").deliver().await;
}

#[tokio::test]
async fn each_connection_resolves_the_name_exactly_once() {
    static LOOKUPS: AtomicUsize = AtomicUsize::new(0);
    let mut f = at_host("push.mock.test");
    let resolver = Arc::new(|_: &str| {
        LOOKUPS.fetch_add(1, Relaxed);
        Ok(vec![Ipv4Addr::LOCALHOST.into()])
    });
    f.account = account(&Client::with_resolver(options(&f.mock), resolver).unwrap(), vapid(None));
    f.device.script([Script::RefuseStream]);
    f.deliver().await;
    assert_eq!((LOOKUPS.load(Relaxed), f.mock.counts().connections), (2, 2));
}

#[tokio::test]
async fn a_host_that_is_unknown_or_not_trusted_gets_nothing() {
    let mut without_ca = at_host("localhost");
    without_ca.account = account(&client(Options { ca: None, ..options(&without_ca.mock) }), vapid(None));
    for (f, words) in
        [(without_ca, "wake.ca"), (at_host("other.test"), "another name"), (at_host("no.test"), "resolve")]
    {
        let response = f.send().await;
        assert!(
            matches!(response.verdict, Verdict::RetryService(_)) && response.text.contains(words),
            "{response:?}"
        );
        assert_eq!(f.device.attempts(), 0);
    }
}

/// Only classifies: no client is involved.
#[test]
fn special_ranges_are_not_public_even_inside_ipv6() {
    let v4 = "0.0.0.0 10.1.2.3 100.64.0.1 127.0.0.1 169.254.1.1 172.31.0.1 192.0.0.1 192.0.2.1 192.168.0.1 \
              198.19.0.1 224.0.0.1 255.255.255.255";
    let wrapped =
        v4.split(' ').flat_map(|ip| ["", "::", "::ffff:", "64:ff9b::"].map(|prefix| format!("{prefix}{ip}")));
    let v6 = "::1 fd00::1 fe80::1 fec0::1 ff02::1 2001::1 2001:db8::1 2002:a00:1:: 64:ff9b:1::1 3fff::1";
    for ip in wrapped.chain(v6.split(' ').map(String::from)) {
        assert!(!is_public(ip.parse().unwrap()), "{ip}");
    }
    for ip in ["100.128.0.0", "172.32.0.0", "64:ff9b::172.32.0.0", "2001:200::"] {
        assert!(is_public(ip.parse().unwrap()), "{ip}");
    }
}

#[test]
fn a_network_is_a_range_or_one_address() {
    assert_eq!("10.0.0.5".parse::<Network>().unwrap().to_string(), "10.0.0.5/32");
    assert!("10.0.0.5/8".parse::<Network>().unwrap_err().contains("10.0.0.0/8"));
    assert!("10.0.0.0/33".parse::<Network>().is_err());
}
