//! Name servers that do not respond. Every name resolves to the mock or to nothing.

use std::{net::Ipv4Addr, sync::Arc, time::Duration};

use cluster_proto::wake::Target;
use futures_util::future::join_all;
use tokio::{runtime::Handle, sync::watch, time};
use wake::{Client, Verdict};
use wake_mocks::{Kind, Script};

use crate::fixture::{Fixture, account, options, row, vapid};

/// Counts the lookups of names that begin with `slow`, which hang until the count is dropped.
fn with_slow_names() -> (Fixture, Client, watch::Receiver<usize>) {
    let mut f = Fixture::new(Kind::WebPush);
    let (count, hanging) = watch::channel(0);
    let resolver = move |host: &str| {
        if !host.starts_with("slow") {
            return Ok(vec![Ipv4Addr::LOCALHOST.into()]);
        }
        count.send_modify(|count| *count += 1);
        Handle::current().block_on(count.closed());
        Ok(vec![])
    };
    let client = Client::with_resolver(options(&f.mock), Arc::new(resolver)).unwrap();
    f.account = account(&client, vapid(None));
    (f, client, hanging)
}

/// Sends to each host, and advances the clock until all have timed out.
async fn time_out(f: &Fixture, hosts: impl Iterator<Item = String>) {
    let sends = join_all(hosts.map(|host| async move {
        let mut to = f.to.clone();
        to.address.target = Target::WebPush(format!("https://{host}/x"));
        assert!(matches!(f.send_to(&to).await.verdict, Verdict::RetryService(_)));
    }));
    time::pause();
    tokio::select! {
        _ = sends => {}
        () = async { loop { time::advance(Duration::from_millis(50)).await } } => {}
    }
    time::resume();
}

#[tokio::test]
async fn a_host_has_one_lookup_at_a_time_even_after_a_time_out() {
    let (mut f, client, mut hanging) = with_slow_names();
    for _ in 0..2 {
        f.account = account(&client, vapid(None));
        time_out(&f, (1..40).map(|port| format!("slow.test:{port}"))).await;
    }
    f.deliver().await;
    assert_eq!(*hanging.wait_for(|&count| count >= 1).await.unwrap(), 1);
}

#[tokio::test]
async fn slow_names_of_one_account_do_not_block_another() {
    let (mut f, client, mut hanging) = with_slow_names();
    time_out(&f, (0..200).map(|n| format!("slow{n}.test"))).await;
    f.account = account(&client, vapid(None));
    f.deliver().await;
    assert_eq!(*hanging.wait_for(|&count| count >= 16).await.unwrap(), 16);
}

#[tokio::test]
async fn a_host_that_resolved_before_does_not_wait_behind_new_ones() {
    let (mut f, client, mut hanging) = with_slow_names();
    assert_eq!(f.send_to(&row(&f.mock.device(Kind::WebPush))).await.verdict, Verdict::Accepted);
    for app in 0..8 {
        f.account = account(&client, vapid(None));
        time_out(&f, (0..20).map(|n| format!("slow{app}-{n}.test"))).await;
    }
    hanging.wait_for(|&count| count == 128).await.unwrap();
    f.device.script([Script::RefuseStream]);
    f.deliver().await;
}
