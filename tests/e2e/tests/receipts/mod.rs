//! Tests the receipt stream and webhooks: the receipts that they report must add up to the status of every push.
#![allow(
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "a test fails by panicking and tells what it saw"
)]

mod webhook;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use cluster_grpc::admin::{
    CreateAppRequest, GetTerminalRequest, NewTerminal, NodeRequest, PushRequest, ReceiptsRequest,
    ReceiptsResponse, SetWebhookRequest, TargetState, Webhook, WebhookRequest, apps_client::AppsClient,
    cluster_client::ClusterClient, pushes_client::PushesClient, terminals_client::TerminalsClient,
};
use harness::{
    back_end::{BackEnd, Device, LIMIT, pages, push_to, until},
    cluster::Node,
    site::Site,
};
use roaring::RoaringBitmap;
use tokio::task::JoinHandle;
use tonic::{Code, Status, Streaming};

/// Idempotency keys that were used.
static KEYS: AtomicU64 = AtomicU64::new(0);

type Id = String;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn receipts_over_the_loss_of_the_leader_are_how_every_push_stands() {
    let mut world = World::start(3, "");
    world.register(90).await;
    let _online: Vec<_> = (0..12).map(|n| world.connect(n)).collect();
    let follower = Follower::start(&world, true);
    let sets = Follower::start(&world, false);
    let mut pushes = Vec::new();
    for n in 0..6 {
        pushes.push(world.push("all", 600_000, 1).await);
        pushes.push(world.push(&format!("terminal:{},tv-80", id(n)), 1_500, 1).await);
        pushes.push(world.push("terminal:tv-1,tv-2,tv-81", 600_000, 0).await);
        if n == 2 {
            let leader = world.back_end.leader().await.unwrap();
            println!("kill node {leader}, the leader");
            world.site.kill(leader);
        }
    }
    let cancelled = world.push("all", 600_000, 1).await;
    world.back_end.cancel(cancelled).await.unwrap();
    pushes.push(cancelled);
    // Until nothing changes any more: those connected have everything, the short-lived ones are expired.
    for push in &pushes {
        until(&format!("push {push} is settled for those online"), async || {
            let pending = world.targets(*push, TargetState::Pending).await;
            pending.iter().all(|id| number(id) >= 12) && !(pending.contains("tv-80") && world.is_short(*push))
        })
        .await;
    }
    for push in &pushes {
        until(&format!("the receipts of push {push} are how it stands"), async || {
            let stands = world.stands(*push).await;
            let told = follower.told(*push);
            let counted = sets.counted(*push);
            let expected: BTreeMap<_, _> =
                stands.iter().map(|(state, ids)| (state.clone(), ids.len() as u64)).collect();
            told == stands && counted == expected
        })
        .await;
    }
    assert!(follower.broken() > 0, "the stream did not notice the loss of the leader");
    // Everything is told at most twice, by cursors that lead on.
    assert!(follower.most_often() <= 2, "a delta came {} times", follower.most_often());
    world.site.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cursor_too_old_is_told_how_every_push_stands_and_then_what_happens() {
    let settings = "[receipts]\nretention = \"1s\"\n";
    let world = World::start(1, settings);
    world.register(80).await;
    let first = world.receipts(ReceiptsRequest { until_now: true, ..Default::default() }).await.unwrap();
    assert_eq!((first.len(), first[0].began_at), (1, 0), "nothing happened yet: {first:?}");
    let old = first[0].cursor.clone();
    let broad = world.push("all", 300, 1).await;
    let offline = world.push("terminal:tv-1,tv-2", 600_000, 0).await;
    until("the first deltas are removed", async || {
        world.receipts(ReceiptsRequest { until_now: true, ..Default::default() }).await.unwrap()[0].began_at
            > 0
            && world.targets(broad, TargetState::Expired).await.len() == 80
    })
    .await;
    until("all deltas are removed", async || {
        world.receipts(ReceiptsRequest { until_now: true, ..Default::default() }).await.unwrap().len() == 1
    })
    .await;
    for expand in [true, false] {
        let request = ReceiptsRequest { cursor: old.clone(), expand, until_now: true, ..Default::default() };
        let told = world.receipts(request).await.unwrap();
        assert!(told[1..].iter().all(|message| message.coalesced && message.began_at > 0), "{told:?}");
        let mut sets: Vec<_> = told.iter().flat_map(|message| &message.deltas).collect();
        sets.retain(|delta| delta.state != "accepted");
        let seen: Vec<_> = sets.iter().map(|d| (d.push, d.state.as_str(), d.terminals)).collect();
        assert_eq!(seen, [(broad, "expired", 80), (offline, "dropped", 2)], "one set per push and state");
        assert_eq!(sets[1].reason, "offline");
        // Going on in the middle misses nothing of what comes after.
        let middle = told.iter().find(|message| message.deltas.iter().any(|d| d.push == broad)).unwrap();
        let request =
            ReceiptsRequest { cursor: middle.cursor.clone(), expand, until_now: true, ..Default::default() };
        let rest = world.receipts(request).await.unwrap();
        assert!(rest.iter().flat_map(|message| &message.deltas).all(|delta| delta.push == offline));
        assert!(rest.len() > 1);
    }
    // The same stream goes on with what happens then.
    let mut stream = world.open(ReceiptsRequest { cursor: old, ..Default::default() }).await.unwrap();
    let mut last = 0;
    let mut after = None;
    while last < 2 {
        let message = tokio::time::timeout(LIMIT, stream.message()).await.unwrap().unwrap().unwrap();
        last = if message.deltas.iter().any(|delta| delta.push == offline) { 2 } else { last };
    }
    let new = world.push("terminal:tv-3", 600_000, 0).await;
    while after.is_none() {
        let message = tokio::time::timeout(LIMIT, stream.message()).await.unwrap().unwrap().unwrap();
        after = message.deltas.iter().any(|d| d.push == new && d.state == "dropped").then_some(message);
    }
    assert!(!after.unwrap().coalesced);
    world.site.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cursor_that_is_none_is_refused_and_says_what_to_do() {
    let world = World::start(1, "");
    world.register(1).await;
    let create = CreateAppRequest { name: "shop".into(), ..Default::default() };
    let created = world
        .back_end
        .call(create, |channel, request| async move { AppsClient::new(channel).create(request).await });
    created.await.unwrap();
    world.push("all", 600_000, 0).await;
    let good = world.receipts(ReceiptsRequest { until_now: true, ..Default::default() }).await.unwrap();
    let good = good.last().unwrap().cursor.clone();
    let shop = ReceiptsRequest { app: "shop".into(), until_now: true, ..Default::default() };
    let shop = world.receipts(shop).await.unwrap()[0].cursor.clone();
    let refused = async |cursor: &str| {
        let request = ReceiptsRequest { cursor: cursor.to_owned(), ..Default::default() };
        let status = world.receipts(request).await.unwrap_err();
        assert_eq!(status.code(), Code::InvalidArgument, "{cursor}: {status}");
        assert!(status.message().contains("an empty one to begin with"), "{status}");
        status.message().to_owned()
    };
    assert!(refused("garbage").await.contains("not a valid cursor"));
    assert!(refused(&format!("{good}00")).await.contains("not a valid cursor"));
    assert!(refused(&shop).await.contains("another app"));
    // Of another cluster, which has come further.
    let other = World::start(1, "");
    other.register(1).await;
    for _ in 0..40 {
        other.push("all", 600_000, 0).await;
    }
    let further = other.receipts(ReceiptsRequest { until_now: true, ..Default::default() }).await.unwrap();
    assert!(refused(&further.last().unwrap().cursor).await.contains("has not reached"));
    let both = ReceiptsRequest { cursor: good, from_now: true, ..Default::default() };
    assert_eq!(world.receipts(both).await.unwrap_err().code(), Code::InvalidArgument);
    other.site.finish();
    world.site.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn settled_pushes_go_after_their_retention_and_whoever_asks_is_told_so() {
    let settings = "[push]\nretention = \"1s\"\n\n[receipts]\nretention = \"1s\"\n";
    let world = World::start(1, settings);
    world.register(2).await;
    let begin = world.receipts(ReceiptsRequest { until_now: true, ..Default::default() }).await.unwrap();
    let begin = begin[0].cursor.clone();
    let stays = world.push("terminal:tv-0", 600_000, 1).await;
    let begun = Instant::now();
    // The terminal is offline: it is dropped as soon as that is committed.
    let settled = world.push("terminal:tv-1", 600_000, 0).await;
    until("the settled push is removed", async || world.back_end.status(settled).await.is_err()).await;
    assert!(begun.elapsed() >= Duration::from_secs(1), "it was removed before its time");
    let gone = world.back_end.status(settled).await.unwrap_err();
    assert_eq!(gone.code(), Code::NotFound);
    assert!(gone.message().contains("push.retention"), "{gone}");
    let listed = world.back_end.targets(settled, TargetState::Dropped).await;
    assert_eq!(listed.unwrap_err().code(), Code::NotFound);
    assert_eq!(world.back_end.status(stays).await.unwrap().pending, 1, "one that is not settled stays");
    // The stream says where it begins, and the removed push is not told any more.
    until("the stream begins later", async || {
        let told = world.receipts(ReceiptsRequest { until_now: true, ..Default::default() }).await.unwrap();
        told[0].began_at > 0 && told.iter().flat_map(|message| &message.deltas).next().is_none()
    })
    .await;
    // Whoever has missed its end is told that it is gone.
    for expand in [true, false] {
        let request =
            ReceiptsRequest { cursor: begin.clone(), expand, until_now: true, ..Default::default() };
        let told = world.receipts(request).await.unwrap();
        let told: Vec<_> = told.iter().flat_map(|message| &message.deltas).collect();
        let told: Vec<_> = told.iter().map(|delta| (delta.push, delta.state.as_str())).collect();
        assert_eq!(told, [(stays, "accepted"), (settled, "purged")]);
    }
    world.site.finish();
}

fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as u64
}

/// A cluster, and calls to it.
struct World {
    site: Site,
    back_end: Arc<BackEnd>,
    short: Mutex<BTreeSet<u64>>,
}

fn id(n: u32) -> Id {
    format!("tv-{n}")
}

fn number(id: &str) -> u32 {
    id["tv-".len()..].parse().unwrap()
}

impl World {
    fn start(control: u64, settings: &str) -> Self {
        let site = Site::with(control, 0).anonymous().settings(settings).start();
        Self { back_end: Arc::new(site.back_end()), site, short: Mutex::default() }
    }

    async fn register(&self, count: u32) {
        let new = |n| NewTerminal { id: id(n), ..Default::default() };
        self.back_end.register((0..count).map(new).collect()).await.unwrap();
    }

    /// How sets name a terminal.
    async fn number(&self, n: u32) -> Id {
        let request = GetTerminalRequest { id: id(n), ..Default::default() };
        let terminal = self.back_end.call(request, |channel, request| async move {
            TerminalsClient::new(channel).get(request).await
        });
        format!("#{}", terminal.await.unwrap().no)
    }

    /// A terminal that acknowledges what it gets.
    fn connect(&self, n: u32) -> Device {
        let mut ports: Vec<_> = self.site.cluster.nodes.iter().map(|node| node.ports.mqtt).collect();
        let first = n as usize % ports.len();
        ports.rotate_left(first);
        Device::start(id(n), ports, None)
    }

    async fn push(&self, to: &str, ttl_ms: u64, qos: u32) -> u64 {
        let key = format!("key-{}", KEYS.fetch_add(1, Ordering::Relaxed));
        let request = PushRequest { ttl_ms, qos, ..push_to(to, &key) };
        let push = self.back_end.push(request).await.unwrap().push;
        if ttl_ms < 10_000 {
            self.short.lock().unwrap().insert(push);
        }
        push
    }

    fn is_short(&self, push: u64) -> bool {
        self.short.lock().unwrap().contains(&push)
    }

    async fn targets(&self, push: u64, state: TargetState) -> BTreeSet<Id> {
        self.back_end.targets(push, state).await.unwrap()
    }

    /// Who is in which state, those settled.
    async fn stands(&self, push: u64) -> BTreeMap<String, BTreeSet<Id>> {
        use TargetState::{Cancelled, Collapsed, Delivered, Dropped, Expired, Sent};
        let mut stands = BTreeMap::new();
        for state in [Delivered, Sent, Expired, Cancelled, Collapsed, Dropped] {
            let ids = self.targets(push, state).await;
            if !ids.is_empty() {
                stands.insert(state.as_str_name().to_ascii_lowercase(), ids);
            }
        }
        stands
    }

    async fn open(&self, request: ReceiptsRequest) -> Result<Streaming<ReceiptsResponse>, Status> {
        open(&self.back_end, request).await
    }

    /// All of a stream that ends.
    async fn receipts(&self, request: ReceiptsRequest) -> Result<Vec<ReceiptsResponse>, Status> {
        let stream = self.back_end.call(request, |channel, request| async move {
            pages(PushesClient::new(channel).receipts(request).await?).await
        });
        stream.await
    }
}

async fn open(back_end: &BackEnd, request: ReceiptsRequest) -> Result<Streaming<ReceiptsResponse>, Status> {
    let opened = back_end
        .call(request, |channel, request| async move { PushesClient::new(channel).receipts(request).await });
    opened.await
}

/// A task that ends with its handle.
struct Task(JoinHandle<()>);

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Log index, push, state, and who.
type Delta = (u64, u64, String, Vec<Id>, Vec<u8>);

/// What a consumer knows that unites what it is told. Delivered wins over sent.
#[derive(Default)]
struct ConsumerState {
    ids: BTreeMap<(u64, String), BTreeSet<Id>>,
    sets: BTreeMap<(u64, String), RoaringBitmap>,
    /// How often each was told.
    times: BTreeMap<Delta, usize>,
    broken: usize,
}

impl ConsumerState {
    fn take(&mut self, message: ReceiptsResponse) {
        for delta in message.deltas.into_iter().filter(|delta| delta.state != "accepted") {
            let key =
                (message.log_index, delta.push, delta.state.clone(), delta.ids.clone(), delta.set.clone());
            *self.times.entry(key).or_default() += 1;
            let of = (delta.push, delta.state);
            if !delta.set.is_empty() {
                let set = RoaringBitmap::deserialize_from(&delta.set[..]).unwrap();
                assert_eq!(set.len(), delta.terminals);
                *self.sets.entry(of.clone()).or_default() |= set;
            }
            self.ids.entry(of).or_default().extend(delta.ids);
        }
    }

    fn of(&self, push: u64) -> BTreeMap<String, BTreeSet<Id>> {
        by_state(&self.ids, push)
    }
}

fn by_state(all: &BTreeMap<(u64, String), BTreeSet<Id>>, push: u64) -> BTreeMap<String, BTreeSet<Id>> {
    let of_push = all.iter().filter(|((of, _), _)| *of == push);
    let mut states: BTreeMap<_, _> = of_push.map(|((_, state), ids)| (state.clone(), ids.clone())).collect();
    let delivered = states.get("delivered").cloned().unwrap_or_default();
    if let Some(sent) = states.get_mut("sent") {
        sent.retain(|id| !delivered.contains(id));
    }
    states.retain(|_, ids| !ids.is_empty());
    states
}

/// Follows the stream with its cursor, at one node after the other.
struct Follower {
    told: Arc<Mutex<ConsumerState>>,
    _task: Task,
}

impl Follower {
    fn start(world: &World, expand: bool) -> Self {
        let told = Arc::new(Mutex::new(ConsumerState::default()));
        let (back_end, shared) = (Arc::clone(&world.back_end), Arc::clone(&told));
        let task = tokio::spawn(async move {
            let mut cursor = String::new();
            loop {
                let request = ReceiptsRequest { cursor: cursor.clone(), expand, ..Default::default() };
                let mut stream = open(&back_end, request).await.unwrap();
                loop {
                    match stream.message().await {
                        Ok(Some(message)) => {
                            cursor = message.cursor.clone();
                            shared.lock().unwrap().take(message);
                        }
                        Ok(None) => panic!("a stream that follows does not end"),
                        Err(_) => break,
                    }
                }
                shared.lock().unwrap().broken += 1;
            }
        });
        Self { told, _task: Task(task) }
    }

    fn told(&self, push: u64) -> BTreeMap<String, BTreeSet<Id>> {
        self.told.lock().unwrap().of(push)
    }

    fn counted(&self, push: u64) -> BTreeMap<String, u64> {
        let told = self.told.lock().unwrap();
        let of = |state: &str| told.sets.get(&(push, state.to_owned())).cloned().unwrap_or_default();
        let of_push = told.sets.keys().filter(|(of, _)| *of == push);
        let len = |state: &str| match state {
            "sent" => (of("sent") - of("delivered")).len(),
            state => of(state).len(),
        };
        of_push.map(|(_, state)| (state.clone(), len(state))).filter(|(_, len)| *len > 0).collect()
    }

    fn broken(&self) -> usize {
        self.told.lock().unwrap().broken
    }

    fn most_often(&self) -> usize {
        self.told.lock().unwrap().times.values().copied().max().unwrap_or(0)
    }
}
