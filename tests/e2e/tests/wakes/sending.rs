//! Real nodes wake the devices of mock services.

use chaos_tests::phones::{register, set_services};
use cluster_grpc::admin::{Notification, PushRequest, StatusResponse, TargetState, WakeForm, WakeOptions};
use harness::{
    back_end::{self, BackEnd, expression, push_to, until},
    cluster::{Cluster, Listeners},
};
use tempfile::TempDir;
use wake_mocks::{Device, Kind, Mock, Script};

const TITLE: &str = "Your parcel is here";

struct Site {
    cluster: Cluster,
    back_end: BackEnd,
    mock: Mock,
    _dir: TempDir,
}

impl Site {
    async fn start(nodes: u64) -> Self {
        let (mock, dir) = (Mock::start(), TempDir::new().unwrap());
        let listeners = Listeners { anonymous: true, websocket: false };
        let cluster =
            Cluster::start_tuned(dir.path(), nodes, 0, listeners, &mock.node_config()).await.unwrap();
        set_services(&cluster, &mock, "default").await.unwrap();
        Self { back_end: BackEnd::new(&cluster).unwrap(), cluster, mock, _dir: dir }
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

    async fn listed(&self, push: u64, state: TargetState) -> Vec<String> {
        self.back_end.targets(push, state).await.unwrap().into_iter().collect()
    }
}

#[tokio::test]
async fn one_push_reaches_every_kind_of_device_and_no_service_can_read_it() {
    let site = Site::start(1).await;
    let mut devices = Vec::new();
    for kind in
        [Kind::WebPush, Kind::UnifiedPush, Kind::Fcm, Kind::FcmInstallation, Kind::Apns, Kind::ApnsSandbox]
    {
        devices.push(site.device(&format!("{kind:?}"), kind, &[]).await);
    }
    let push = site.push("a", "all", WakeOptions::default()).await;
    site.marked(push, 6, 0).await;
    assert_eq!(site.listed(push, TargetState::Pending).await.len(), 6);
    for device in devices {
        let [wake] = &device.received()[..] else { panic!("{:?} was not woken once", device.kind()) };
        assert_eq!(wake.envelope["id"], push.to_string());
        assert_eq!(wake.envelope["notification"]["title"], TITLE);
        assert!(!format!("{} {:?}", wake.request, wake.headers).contains(TITLE));
    }
}

#[tokio::test]
async fn a_recall_counts_as_cancelled_only_where_the_text_cannot_have_arrived() {
    let site = Site::start(1).await;
    site.device("woken", Kind::Fcm, &[]).await;
    site.device("gone", Kind::WebPush, &[Script::Gone]).await;
    let rejected = site.device("rejected", Kind::Apns, &[Script::Error(400, "BadDeviceToken")]).await;
    let sealed = site.push("a", "all", WakeOptions::default()).await;
    let reasons = site.marked(sealed, 1, 2).await.wake.unwrap().unwakeable_by_reason;
    assert_eq!((reasons["address-gone"], reasons["address-rejected"]), (1, 1));
    site.back_end.cancel(sealed).await.unwrap();
    assert_eq!(site.listed(sealed, TargetState::Sent).await, ["woken"]);
    assert_eq!(site.listed(sealed, TargetState::Cancelled).await, ["gone", "rejected"]);

    let signal =
        site.push("b", "all", WakeOptions { form: WakeForm::Signal.into(), ..Default::default() }).await;
    let reasons = site.marked(signal, 1, 2).await.wake.unwrap().unwakeable_by_reason;
    assert_eq!((reasons["no-address"], reasons["address-rejected"], rejected.attempts()), (1, 1, 1));
    site.back_end.cancel(signal).await.unwrap();
    assert_eq!(site.listed(signal, TargetState::Cancelled).await.len(), 3);
}

#[tokio::test]
async fn a_terminal_that_acknowledges_has_opted_out_or_has_logged_out_is_not_woken() {
    let site = Site::start(1).await;
    let mut spared = Vec::new();
    for id in ["tv", "opted-out", "logged-out"] {
        spared.push(site.device(id, Kind::WebPush, &[]).await);
    }
    site.device("asleep", Kind::WebPush, &[]).await;
    site.cluster.command(&["opt-out", "add", "opted-out"]).await.unwrap();
    site.cluster.command(&["terminal", "logout", "logged-out"]).await.unwrap();
    let tv = back_end::Device::start("tv".to_owned(), vec![site.cluster.nodes[0].ports.mqtt], None);
    site.back_end.push(push_to("terminal:tv", "hello")).await.unwrap();
    until("the television is connected", async || tv.received().len() == 1).await;
    let push = site.push("a", "all", WakeOptions::default()).await;
    site.marked(push, 1, 1).await;
    let waiting = async || site.cluster.nodes[0].metric("carillon_wakes_waiting{app=\"1\"}").await.unwrap();
    until("the grace period is over", async || waiting().await == 0.0).await;
    assert_eq!(site.listed(push, TargetState::Delivered).await, ["tv"]);
    assert_eq!(spared.iter().map(Device::attempts).sum::<usize>(), 0);
}

#[tokio::test]
async fn a_new_leader_repeats_only_the_wake_that_had_no_response() {
    let mut site = Site::start(3).await;
    let silent = site.device("silent", Kind::UnifiedPush, &[Script::Hang]).await;
    let throttled = site.device("throttled", Kind::WebPush, &[Script::RetryAfter(429, "1")]).await;
    let prompt = site.device("prompt", Kind::Apns, &[]).await;
    let push = site.push("a", "all", WakeOptions::default()).await;
    site.marked(push, 2, 0).await;
    silent.attempted(1).await;
    let leader = site.back_end.leader().await.unwrap();
    site.cluster.node(leader).kill().await.unwrap();
    site.marked(push, 3, 0).await;
    assert_eq!([&silent, &throttled, &prompt].map(Device::attempts), [2, 2, 1]);
}
