//! Measures how fast control nodes send wakes to mock services in this process, and their CPU time.

use std::{num::NonZero, path::Path, thread, time::Duration};

use anyhow::{Context as _, Result, ensure};
use bench_report::{Report, Value};
use cluster_grpc::admin::{
    self, DeviceAddress, ImportDevicesRequest, NativeApp, Notification, PushRequest, TagValues,
    wakes_client::WakesClient,
};
use harness::{
    back_end::{BackEnd, expression},
    cluster::{Cluster, Listeners, Node},
};
use ring::{
    agreement::{ECDH_P256, EphemeralPrivateKey, UnparsedPublicKey, agree_ephemeral},
    error::Unspecified,
    rand::SystemRandom,
};
use tokio::time::{Instant, sleep};
use wake_mocks::{Device, Kind, Mock, Settings};

use super::process::resident;
use crate::phones;

const ROUNDS: u64 = 2;
const NATIVE_ROUNDS: u64 = 5;
const AGREEMENTS_PER_CORE: usize = 20_000;
const LIMIT: Duration = Duration::from_secs(1_800);

/// Measures one node and then a group of `nodes`, and compares the CPU time of their busiest nodes.
pub(super) async fn run(dir: &Path, addresses: u64, nodes: u64, report: &mut Report) -> Result<()> {
    let alone = measure(&dir.join("alone"), addresses, 1, report).await?;
    if nodes > 1 {
        let ratio = measure(&dir.join("group"), addresses, nodes, report).await?.div_duration_f64(alone);
        report.add(
            &format!("CPU time of the busiest of {nodes} nodes, against a single node"),
            [Value(ratio, "×")],
        );
    }
    Ok(())
}

/// Pushes in turn to sealed and to native addresses of one node, and compares the best rates. FCM is left out, because its
/// quota limits both.
pub(super) async fn compare_native(dir: &Path, addresses: u64, report: &mut Report) -> Result<()> {
    let mock = Mock::with(Settings { only_counts: true, ..Settings::default() });
    let cluster = Cluster::start_tuned(dir, 1, 0, Listeners::default(), &mock.node_config()).await?;
    let back_end = BackEnd::new(&cluster)?;
    phones::set_services(&cluster, &mock, "default").await?;
    for kind in [Kind::WebPush, Kind::Apns] {
        let mut groups = Vec::new();
        for native in [NativeApp::Unspecified, NativeApp::Platform] {
            groups.push((import(&back_end, &mock.device(kind), native, addresses).await?, Duration::MAX));
        }
        for round in 0..NATIVE_ROUNDS {
            for (audience, best) in &mut groups {
                let (push, accepted) = (back_end.push(request(audience, round)).await?.push, Instant::now());
                while woken(&back_end, push, accepted).await? < addresses {
                    sleep(Duration::from_millis(20)).await;
                }
                *best = accepted.elapsed().min(*best);
            }
        }
        let [sealed, native] = [0, 1].map(|at| addresses as f64 / groups[at].1.as_secs_f64());
        let values = [Value(native, "/s"), Value(sealed, "/s"), Value(native / sealed, "×")];
        report.add(&format!("{kind:?}: native wakes; sealed wakes; ratio"), values);
    }
    cluster.stop().await
}

/// Returns how many terminals are woken, or an error if not all will be.
async fn woken(back_end: &BackEnd, push: u64, accepted: Instant) -> Result<u64> {
    let wake = back_end.status(push).await?.wake.context("the push does not wake")?;
    ensure!(wake.unwakeable == 0 && accepted.elapsed() < LIMIT, "not all were woken: {wake:?}");
    Ok(wake.woken)
}

/// Pushes twice to all addresses: first without connections to the service, and then with them. Returns the CPU time of
/// the busiest node for both.
async fn measure(dir: &Path, addresses: u64, nodes: u64, report: &mut Report) -> Result<Duration> {
    let mock = Mock::with(Settings { only_counts: true, ..Settings::default() });
    let mut cluster = Cluster::start_tuned(dir, nodes, 0, Listeners::default(), &mock.node_config()).await?;
    let back_end = BackEnd::new(&cluster)?;
    phones::set_services(&cluster, &mock, "default").await?;
    let audience = import(&back_end, &mock.device(Kind::WebPush), NativeApp::Unspecified, addresses).await?;
    let leader = back_end.leader().await?;
    let leader_pid = cluster.node(leader).pid()?;
    let memory = || resident(leader_pid).map(|[now, _]| now);
    let cpu = || cluster.nodes.iter().map(Node::cpu).collect::<Result<Vec<_>>>();
    let cpu_since = |before: &[Duration]| -> Result<Vec<_>> {
        Ok(cpu()?.into_iter().zip(before).map(|(now, before)| now - *before).collect())
    };
    let mut total = vec![Duration::ZERO; cluster.nodes.len()];
    for round in 0..ROUNDS {
        let (cpu_before, resident_before) = (cpu()?, memory()?);
        let push = back_end.push(request(&audience, round)).await?.push;
        let accepted = Instant::now();
        while mock.counts().accepted == round * addresses && accepted.elapsed() < LIMIT {
            sleep(Duration::from_millis(1)).await;
        }
        let (first, mut resident_max) = (accepted.elapsed(), resident_before);
        while woken(&back_end, push, accepted).await? < addresses {
            resident_max = resident_max.max(memory()?);
            sleep(Duration::from_millis(100)).await;
        }
        ensure!(mock.counts().accepted == (round + 1) * addresses, "some wakes were repeated");
        let used = cpu_since(&cpu_before)?;
        total.iter_mut().zip(&used).for_each(|(total, used)| *total += *used);
        let rate = addresses as f64 / accepted.elapsed().as_secs_f64();
        report.note(&format!("Push {} to {addresses} addresses; node {leader} of {nodes} leads.", round + 1));
        report.add("wakes", [Value(rate, "/s")]);
        report.add("until the first wake", [first]);
        report.add("CPU time of each node", used);
        report.add(
            "the leader's resident memory before; at most",
            [resident_before, resident_max].map(Value::bytes),
        );
        let ceiling = tokio::task::spawn_blocking(key_agreement_rate).await?;
        report.add("key agreements alone, on all cores", [Value(ceiling, "/s")]);
    }
    cluster.stop().await?;
    total.into_iter().max().context("the cluster has no nodes")
}

/// RFC 8291 needs a new key and an agreement for each message, so this rate is the machine's ceiling.
fn key_agreement_rate() -> f64 {
    let agree = || -> Result<(), Unspecified> {
        let key = EphemeralPrivateKey::generate(&ECDH_P256, &SystemRandom::new())?;
        let peer = UnparsedPublicKey::new(&ECDH_P256, key.compute_public_key()?);
        agree_ephemeral(key, &peer, |_| ())
    };
    let (cores, began) = (thread::available_parallelism().map_or(1, NonZero::get), Instant::now());
    thread::scope(|scope| {
        for _ in 0..cores {
            scope.spawn(|| (0..AGREEMENTS_PER_CORE).try_for_each(|_| agree()).expect("valid keys"));
        }
    });
    (cores * AGREEMENTS_PER_CORE) as f64 / began.elapsed().as_secs_f64()
}

/// Imports addresses with the tag `group`. They share one key, which saves the node nothing: each wake has its own key
/// agreement.
async fn import(back_end: &BackEnd, device: &Device, native: NativeApp, addresses: u64) -> Result<String> {
    let kind = if device.kind() == Kind::Apns { "apns" } else { "webpush" };
    let group = format!("{kind}-{}", i32::from(native));
    let nth = |n: u64| {
        let token = match device.kind() {
            Kind::Apns => format!("{:02x}{n:062x}", i32::from(native)),
            _ => device.endpoint().replace("/push/", &format!("/push/{group}-{n}-")),
        };
        let (kind, p256dh, auth) = (kind.to_owned(), device.p256dh(), device.auth());
        admin::Device {
            id: format!("{group}-{n}"),
            tags: [("group".to_owned(), TagValues { values: vec![group.clone()] })].into(),
            address: Some(DeviceAddress { kind, token, p256dh, auth, native: native.into() }),
            ..Default::default()
        }
    };
    for first in (0..addresses).step_by(1_000) {
        let devices = (first..addresses).take(1_000).map(nth).collect();
        back_end
            .call(
                ImportDevicesRequest { app: "default".to_owned(), devices, restore_deleted: false },
                |channel, request| async move { WakesClient::new(channel).import_devices(request).await },
            )
            .await?;
    }
    Ok(format!("tag:group={group}"))
}

fn request(audience: &str, round: u64) -> PushRequest {
    let notification = Notification { title: "t".repeat(40), body: "b".repeat(160), ..Default::default() };
    PushRequest {
        audience: Some(expression(audience)),
        qos: 1,
        idempotency_key: format!("{audience} {round}"),
        notification: Some(Box::new(notification)),
        wake: Some(Box::default()),
        ..Default::default()
    }
}
