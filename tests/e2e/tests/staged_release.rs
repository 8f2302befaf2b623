//! Tests scheduled pushes, paced pushes and staged roll-outs against real processes.
#![allow(
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "a test fails by panicking and tells what it saw"
)]

use std::{
    sync::mpsc::{Receiver, channel},
    thread,
    time::{Instant, SystemTime, UNIX_EPOCH},
};

use cluster_grpc::admin::{
    Explanation, HoldRequest, OnLow, PushRequest, Release, ReleasePhase, ReleaseStatus, Stage, Stages,
    StatusResponse, pushes_client::PushesClient, release::Pace,
};
use harness::{
    V311,
    back_end::{BackEnd, LIMIT, push_to},
    build::Connect,
    packet::Packet,
    site::Site,
};

const TERMINALS: usize = 40;
const ONLINE: usize = 10;

struct World {
    site: Site,
    back_end: BackEnd,
}

impl World {
    async fn start() -> (Self, Vec<String>) {
        let site = Site::start(3, 1);
        let back_end = site.back_end();
        let tokens = back_end.credentials((0..TERMINALS).map(id).collect()).await.unwrap();
        let tokens = (0..TERMINALS).map(|n| tokens[&id(n)].clone()).collect();
        (Self { site, back_end }, tokens)
    }

    async fn push(&self, text: &str, release: Release) -> u64 {
        let request = PushRequest { release: Some(release), ..push_to("all", text) };
        self.back_end.push(request).await.unwrap().push
    }

    async fn until(&self, push: u64, what: &str, is: impl Fn(&StatusResponse) -> bool) -> StatusResponse {
        self.back_end.status_when(push, what, is).await.unwrap()
    }

    async fn explain(&self, push: u64, terminal: &str) -> Explanation {
        self.back_end.explain(push, terminal).await.unwrap().explanation()
    }

    async fn hold(&self, push: u64) -> ReleaseStatus {
        let request = HoldRequest { push, app: String::new() };
        let answer = self
            .back_end
            .call(request, |channel, request| async move { PushesClient::new(channel).hold(request).await });
        answer.await.unwrap().release.unwrap()
    }

    async fn resume(&self, push: u64) -> ReleaseStatus {
        let request = HoldRequest { push, app: String::new() };
        let answer = self.back_end.call(request, |channel, request| async move {
            PushesClient::new(channel).resume(request).await
        });
        answer.await.unwrap().release.unwrap()
    }

    /// Connects a terminal to the edge, and returns the payloads that it receives, each with its time of arrival.
    fn connect(&self, n: usize, token: &str) -> Receiver<(String, u64)> {
        let mut client = self.site.open(4, &Connect::new(V311, &id(n)).login("default", token));
        let (sender, receiver) = channel();
        thread::spawn(move || {
            while let Some(Packet::Publish(message)) = client.next(Instant::now() + 10 * LIMIT) {
                client.acknowledge(&message);
                let _ = sender.send((message.text(), now_ms()));
            }
        });
        receiver
    }
}

fn id(n: usize) -> String {
    format!("tv-{n}")
}

fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as u64
}

fn rfc_3339(at_ms: u64) -> String {
    jiff::Timestamp::from_millisecond(at_ms as i64).unwrap().to_string()
}

fn next(terminal: &Receiver<(String, u64)>) -> (String, u64) {
    terminal.recv_timeout(LIMIT).expect("a message")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pushes_are_released_at_their_time_at_their_pace_and_in_stages() {
    let (mut world, tokens) = World::start().await;
    let online: Vec<_> = (0..ONLINE).map(|n| world.connect(n, &tokens[n])).collect();
    let first = world.push("hello", Release::default()).await;
    world.until(first, "terminals are connected", |status| status.delivered == ONLINE as u64).await;
    for terminal in &online {
        assert_eq!(next(terminal).0, "hello");
    }
    a_schedule_survives_the_leader(&mut world, &online).await;
    a_pace_is_kept(&world).await;
    a_roll_out_is_held_resumed_and_halted(&world).await;
    world.site.finish();
}

async fn a_schedule_survives_the_leader(world: &mut World, online: &[Receiver<(String, u64)>]) {
    let at_ms = (now_ms() + 6_000).div_ceil(1_000) * 1_000;
    let scheduled =
        world.push("later", Release { at: rfc_3339(at_ms), pace: None, ..Default::default() }).await;
    let status = world.back_end.status(scheduled).await.unwrap();
    assert_eq!((status.audience, status.pending), (TERMINALS as u64, TERMINALS as u64));
    let release = status.release.unwrap();
    assert_eq!((release.phase(), release.next_at_ms), (ReleasePhase::WaitingForTime, at_ms));
    assert_eq!(world.explain(scheduled, &id(0)).await, Explanation::NotReleased);
    let leader = world.back_end.leader().await.unwrap();
    println!("kill node {leader}, the leader");
    world.site.kill(leader);
    for terminal in online {
        let (text, came_ms) = next(terminal);
        assert_eq!(text, "later");
        assert!(came_ms >= at_ms, "{} ms early", at_ms - came_ms);
    }
    let status = world.until(scheduled, "everyone online has it", |s| s.delivered == ONLINE as u64).await;
    assert_eq!(status.release.unwrap().phase(), ReleasePhase::Released);
    assert_ne!(world.explain(scheduled, &id(ONLINE)).await, Explanation::NotReleased);
    world.site.launch(leader);
}

async fn a_pace_is_kept(world: &World) {
    let began_ms = now_ms();
    let paced = world
        .push("slowly", Release { at: String::new(), pace: Some(Pace::PerSecond(10)), ..Default::default() })
        .await;
    let half = world.until(paced, "half is released", |status| status.release.unwrap().released >= 20).await;
    assert!(half.release.unwrap().released < TERMINALS as u64, "not all at once");
    let held = world.hold(paced).await;
    if held.released < TERMINALS as u64 {
        assert_eq!(held.phase(), ReleasePhase::Held);
    }
    world.resume(paced).await;
    world.until(paced, "all is released", |s| s.release.unwrap().phase() == ReleasePhase::Released).await;
    // The first of four parts goes at once.
    assert!(now_ms() - began_ms >= 2_000, "faster than its pace");
}

async fn a_roll_out_is_held_resumed_and_halted(world: &World) {
    let stages = |on_low: OnLow| {
        let half = Stage { upto: 5_000, wait_ms: 1_000, delivered_min: 10_000 };
        let stages = vec![half, Stage { upto: 10_000, wait_ms: 0, delivered_min: 0 }];
        Release {
            at: String::new(),
            pace: Some(Pace::Stages(Stages { stages, on_low: on_low as i32, count_offline: true })),
            ..Default::default()
        }
    };
    let is = |phase: ReleasePhase| move |status: &StatusResponse| status.release.unwrap().phase() == phase;
    let held = world.push("carefully", stages(OnLow::Hold)).await;
    let status = world.until(held, "most are offline", is(ReleasePhase::HeldLow)).await;
    let release = status.release.unwrap();
    assert!(release.released > 0 && release.released < TERMINALS as u64 && release.share < 10_000);
    assert_eq!(world.resume(held).await.phase(), ReleasePhase::Released);
    world.until(held, "everyone online has it", |status| status.delivered == ONLINE as u64).await;

    let halted = world.push("bravely", stages(OnLow::Halt)).await;
    let status = world.until(halted, "it is recalled", |status| status.pending == 0).await;
    assert_eq!(status.release.unwrap().phase(), ReleasePhase::Halted);
    assert_eq!(status.delivered + status.cancelled, TERMINALS as u64);
    assert!(status.cancelled >= (TERMINALS - ONLINE) as u64);

    let aborted = world.push("in vain", stages(OnLow::Hold)).await;
    world.until(aborted, "a part is released", |status| status.release.unwrap().released > 0).await;
    world.back_end.cancel(aborted).await.unwrap();
    let status = world.until(aborted, "all is settled", |status| status.pending == 0).await;
    assert_eq!(status.release.unwrap().phase(), ReleasePhase::Released, "as far as it ever will be");
}
