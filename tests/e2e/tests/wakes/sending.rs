//! Real nodes wake the devices of mock services.

use chaos_tests::phones::{register, set_services};
use cluster_grpc::admin::{
    Notification, PushRequest, StatusResponse, TargetState, WakeForm, WakeOptions,
    terminals_client::TerminalsClient,
};
use harness::{
    back_end::{self, BackEnd, expression, push_to, until},
    site::Site,
};
use wake_mocks::{Device, Kind, Mock, Script};

const TITLE: &str = "Your parcel is here";

/// A cluster with mock push services, and its back-end.
struct World {
    site: Site,
    back_end: BackEnd,
    mock: Mock,
}

impl World {
    async fn start(nodes: u64) -> Self {
        Self::start_with(nodes, "").await
    }

    /// `settings` continue the section `[wake]`.
    async fn start_with(nodes: u64, settings: &str) -> Self {
        let mock = Mock::start();
        let site = Site::with(nodes, 0).anonymous().settings(&(mock.node_config() + settings)).start();
        set_services(&site.cluster, &mock, "default").await.unwrap();
        Self { back_end: site.back_end(), site, mock }
    }

    async fn device(&self, id: &str, kind: Kind, script: &[Script]) -> Device {
        let device = self.mock.device(kind);
        device.script(script.iter().copied());
        register(&self.back_end, "default", id, &device).await.unwrap();
        device
    }

    async fn push(&self, key: &str, to: &str, wake: WakeOptions) -> u64 {
        let request = PushRequest {
            audience: Some(expression(to)),
            qos: 1,
            idempotency_key: key.to_owned(),
            notification: Some(Box::new(Notification { title: TITLE.to_owned(), ..Default::default() })),
            wake: Some(Box::new(wake)),
            ..Default::default()
        };
        self.back_end.push(request).await.unwrap().push
    }

    async fn marked(&self, push: u64, woken: u64, unwakeable: u64) -> StatusResponse {
        let has_marks = |status: &StatusResponse| {
            status.wake.as_ref().is_some_and(|wake| (wake.woken, wake.unwakeable) == (woken, unwakeable))
        };
        let status = self.back_end.status_when(push, "the marks", has_marks).await.unwrap();
        assert_eq!(self.mock.violations(), [""; 0]);
        status
    }

    async fn browsers(&self, count: usize) -> Vec<Device> {
        let mut devices = Vec::new();
        for n in 0..count {
            devices.push(self.device(&format!("browser-{n}"), Kind::WebPush, &[]).await);
        }
        devices
    }

    /// Returns the ids of the leader and of both followers.
    async fn roles(&self) -> [u64; 3] {
        let leader = self.back_end.leader().await.unwrap();
        [leader, leader % 3 + 1, (leader + 1) % 3 + 1]
    }

    async fn attempts_of(&mut self, node: u64) -> f64 {
        self.site.cluster.node(node).metric("carillon_wake_node_attempts_total").await.unwrap()
    }

    async fn listed(&self, push: u64, state: TargetState) -> Vec<String> {
        self.back_end.targets(push, state).await.unwrap().into_iter().collect()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_push_reaches_every_kind_of_device_and_no_service_can_read_it() {
    let world = World::start(1).await;
    let mut devices = Vec::new();
    for kind in
        [Kind::WebPush, Kind::UnifiedPush, Kind::Fcm, Kind::FcmInstallation, Kind::Apns, Kind::ApnsSandbox]
    {
        devices.push(world.device(&format!("{kind:?}"), kind, &[]).await);
    }
    let push = world.push("a", "all", WakeOptions::default()).await;
    world.marked(push, 6, 0).await;
    assert_eq!(world.listed(push, TargetState::Pending).await.len(), 6);
    for device in devices {
        let [wake] = &device.received()[..] else { panic!("{:?} was not woken once", device.kind()) };
        assert_eq!(wake.envelope["id"], push.to_string());
        assert_eq!(wake.envelope["notification"]["title"], TITLE);
        assert!(!format!("{} {:?}", wake.request, wake.headers).contains(TITLE));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wake_has_its_terminals_values_and_becomes_a_signal_if_they_are_too_long() {
    let world = World::start(1).await;
    let mut devices = Vec::new();
    for (id, name) in [("short", "Ada".to_owned()), ("long", "x".repeat(250))] {
        devices.push(world.device(id, Kind::Fcm, &[]).await);
        let request = cluster_grpc::admin::UpdateTerminalsRequest {
            audience: Some(expression(&format!("terminal:{id}"))),
            set_tags: [("name".to_owned(), name)].into(),
            ..Default::default()
        };
        let update = |channel, request| async move { TerminalsClient::new(channel).update(request).await };
        world.back_end.call(request, update).await.unwrap();
    }
    let notification =
        Notification { title: "Hi {{name}}".to_owned(), body: "{{name}}".repeat(20), ..Default::default() };
    let request = PushRequest {
        audience: Some(expression("all")),
        qos: 1,
        template: true,
        notification: Some(Box::new(notification)),
        wake: Some(Box::default()),
        ..Default::default()
    };
    let push = world.back_end.push(request).await.unwrap().push;
    world.marked(push, 2, 0).await;
    let [short, long] = [0, 1].map(|at| devices[at].received()[0].envelope.clone());
    assert_eq!(short["notification"]["title"], "Hi Ada");
    assert_eq!((long["id"].as_str(), long.get("notification")), (Some(&*push.to_string()), None));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_recall_counts_as_cancelled_only_where_the_text_cannot_have_arrived() {
    let world = World::start(1).await;
    world.device("woken", Kind::Fcm, &[]).await;
    world.device("gone", Kind::WebPush, &[Script::Gone]).await;
    let rejected = world.device("rejected", Kind::Apns, &[Script::Error(400, "BadDeviceToken")]).await;
    let sealed = world.push("a", "all", WakeOptions::default()).await;
    let reasons = world.marked(sealed, 1, 2).await.wake.unwrap().unwakeable_by_reason;
    assert_eq!((reasons["address-gone"], reasons["address-rejected"]), (1, 1));
    world.back_end.cancel(sealed).await.unwrap();
    assert_eq!(world.listed(sealed, TargetState::Sent).await, ["woken"]);
    assert_eq!(world.listed(sealed, TargetState::Cancelled).await, ["gone", "rejected"]);

    let signal =
        world.push("b", "all", WakeOptions { form: WakeForm::Signal.into(), ..Default::default() }).await;
    let reasons = world.marked(signal, 1, 2).await.wake.unwrap().unwakeable_by_reason;
    assert_eq!((reasons["no-address"], reasons["address-rejected"], rejected.attempts()), (1, 1, 1));
    world.back_end.cancel(signal).await.unwrap();
    assert_eq!(world.listed(signal, TargetState::Cancelled).await.len(), 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_terminal_that_acknowledges_has_opted_out_or_has_logged_out_is_not_woken() {
    let world = World::start(1).await;
    let mut spared = Vec::new();
    for id in ["tv", "opted-out", "logged-out"] {
        spared.push(world.device(id, Kind::WebPush, &[]).await);
    }
    world.device("asleep", Kind::WebPush, &[]).await;
    world.site.ok("opt-out add opted-out");
    world.site.ok("terminal logout logged-out");
    let tv = back_end::Device::start("tv".to_owned(), vec![world.site.cluster.nodes[0].ports.mqtt], None);
    world.back_end.push(push_to("terminal:tv", "hello")).await.unwrap();
    until("the television is connected", async || tv.received().len() == 1).await;
    let push = world.push("a", "all", WakeOptions::default()).await;
    world.marked(push, 1, 1).await;
    let waiting =
        async || world.site.cluster.nodes[0].metric("carillon_wakes_waiting{app=\"1\"}").await.unwrap();
    until("the grace period is over", async || waiting().await == 0.0).await;
    assert_eq!(world.listed(push, TargetState::Delivered).await, ["tv"]);
    assert_eq!(spared.iter().map(Device::attempts).sum::<usize>(), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_leader_repeats_only_the_wake_that_had_no_response() {
    let mut world = World::start(3).await;
    let silent = world.device("silent", Kind::UnifiedPush, &[Script::Hang]).await;
    let throttled = world.device("throttled", Kind::WebPush, &[Script::RetryAfter(429, "1")]).await;
    let prompt = world.device("prompt", Kind::Apns, &[]).await;
    let push = world.push("a", "all", WakeOptions::default()).await;
    world.marked(push, 2, 0).await;
    silent.attempted(1).await;
    let leader = world.back_end.leader().await.unwrap();
    world.site.kill(leader);
    world.marked(push, 3, 0).await;
    assert_eq!([&silent, &throttled, &prompt].map(Device::attempts), [2, 2, 1]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_loses_its_quorum_for_a_moment_repeats_no_wake() {
    let mut world = World::start_with(2, "leader_only = true\n").await;
    let slow = world.device("slow", Kind::UnifiedPush, &[Script::Hang]).await;
    let term = |site: &Site| harness::answer::number(&site.ok("cluster status --json"), "term");
    let (leader, first_term) = (world.back_end.leader().await.unwrap(), term(&world.site));
    let push = world.push("a", "all", WakeOptions::default()).await;
    slow.attempted(1).await;
    world.site.kill(3 - leader);
    until("the leader has no quorum", async || world.site.log(leader).contains("cannot reach a quorum"))
        .await;
    slow.release();
    world.site.launch(3 - leader);
    world.marked(push, 1, 0).await;
    let elections = term(&world.site) - first_term;
    assert!(slow.attempts() as u64 <= 1 + elections, "{} attempts, {elections} elections", slow.attempts());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn followers_send_wakes_and_one_that_may_not_reach_the_service_costs_none() {
    let mut world = World::start(3).await;
    let [_, able, unable] = world.roles().await;
    let networks =
        world.mock.node_config().lines().find(|line| line.starts_with("allow_networks")).unwrap().to_owned();
    world.site.cluster.node(unable).remove_config(&networks).unwrap();
    world.site.cluster.node(unable).restart().await.unwrap();
    world.site.cluster.wait_ready().await.unwrap();
    let (devices, mut pushes) = (world.browsers(12).await, 0);
    while world.attempts_of(able).await.min(world.attempts_of(unable).await) == 0.0 {
        pushes += 1;
        assert!(pushes < 100, "a follower gets no wakes");
        let push = world.push(&pushes.to_string(), "all", WakeOptions::default()).await;
        world.marked(push, 12, 0).await;
    }
    for device in devices {
        let titles: Vec<_> =
            device.received().iter().map(|wake| wake.envelope["notification"]["title"].clone()).collect();
        assert_eq!(titles, vec![TITLE; pushes]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_wakes_of_a_killed_follower_are_repeated_once() {
    let mut world = World::start(3).await;
    let [leader, follower, _] = world.roles().await;
    let devices = world.browsers(8).await;
    for round in 0..10 {
        // The followers get wakes once they have replied to the leader, which calls them after this push.
        let push = world.push(&format!("first-{round}"), "all", WakeOptions::default()).await;
        world.marked(push, 8, 0).await;
        let (before, attempts) = (world.attempts_of(follower).await, devices[0].attempts());
        devices.iter().for_each(|device| device.script([Script::Hang]));
        let push = world.push(&format!("hanging-{round}"), "all", WakeOptions::default()).await;
        until("all wakes hang", async || devices.iter().all(|device| device.attempts() > attempts)).await;
        let held = world.attempts_of(follower).await - before;
        if held > 0.0 {
            world.site.kill(follower);
        }
        world.marked(push, 8, 0).await;
        assert!(devices.iter().all(|device| device.attempts() == attempts + 2));
        if held > 0.0 {
            let lost = format!("carillon_wake_node_failures_total{{node=\"{follower}\",reason=\"lost\"}}");
            return assert_eq!(world.site.cluster.node(leader).metric(&lost).await.unwrap(), held);
        }
    }
    panic!("the follower gets no wakes");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_setting_keeps_wakes_on_the_leader() {
    let mut world = World::start_with(3, "leader_only = true\n").await;
    let [leader, ..] = world.roles().await;
    world.browsers(8).await;
    for key in ["a", "b", "c"] {
        let push = world.push(key, "all", WakeOptions::default()).await;
        world.marked(push, 8, 0).await;
    }
    assert_eq!(world.attempts_of(leader).await, 24.0);
}
