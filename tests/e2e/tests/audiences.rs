//! Tests audiences: random expressions select the same terminals as plain set operations, a push reaches exactly its
//! audience, and an audience of any size is fixed when the push is accepted.
//!
//! `TERMINALS=1000000` enlarges the bulk registration.

use std::{
    collections::{BTreeMap, BTreeSet},
    env,
};

use cluster_grpc::admin::{
    AliasList, And, Audience, CreateAppRequest, DeliveredOf, DryRunRequest, DryRunResponse, Everyone,
    GetTerminalRequest, ListTargetsRequest, NewTerminal, Offline, Online, Or, PendingOf, PushRequest,
    RegisterRequest, RegisterStreamResponse, Sample, SeenWithin, Subscribers, Tag, TargetState, TerminalList,
    UpdateTerminalsRequest, apps_client::AppsClient, audience::Of, pushes_client::PushesClient,
    terminals_client::TerminalsClient,
};
use harness::{
    back_end::{BackEnd, Device, expression, pages, push_to, until},
    cluster::Cluster,
    site::Site,
};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng, seq::IndexedRandom as _};
use tonic::codegen::tokio_stream;

type Ids = BTreeSet<String>;

const REGISTERED: usize = 300;
const ONLINE: usize = 10;
/// Of all pushes; half of those online subscribe to it, and some who are not registered, or away.
const TOPIC: &str = "news";
const SYSTEMS: [&str; 3] = ["tv", "phone", "set top \"box\" (old)"];
const USERS: [&str; 3] = ["user-1", "user 2", "user,3"];
/// Slices that the model knows, each of as many hundredths of a percent.
const SLICE: u32 = 500;
const EXPRESSIONS: usize = 60;
/// Sets that one expression may look up; a day counts four.
const LOOKUPS_MAX: usize = 16;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_push_is_for_exactly_those_its_expression_means_when_it_is_accepted() {
    let seed = harness::seed();
    println!("SEED={seed} cargo test --workspace --test e2e audiences::");
    let site = Site::with(3, 0).anonymous().start();
    let mut world = World::new(&site.cluster, StdRng::seed_from_u64(seed)).await;
    for leaf in world.leaves() {
        world.check(&leaf).await;
        world.check(&of(Of::Not(Box::new(leaf)))).await;
    }
    for _ in 0..EXPRESSIONS {
        let mut expression = world.expression(2);
        while lookups(&expression) > LOOKUPS_MAX {
            expression = world.expression(2);
        }
        world.check(&expression).await;
    }
    world.operators_bind_as_documented().await;
    world.check_that_only_the_audiences_receive().await;
    world.an_audience_is_frozen().await;
    terminals_by_the_hundred_thousand_come_in_one_call_and_are_one_audience(&world.back_end).await;
    drop(world);
    site.finish();
}

/// What is known of terminals and pushes, as sets.
struct World {
    back_end: BackEnd,
    ports: Vec<u16>,
    rng: StdRng,
    labels: BTreeMap<String, Labels>,
    subscribers: Ids,
    online: BTreeMap<String, Device>,
    slices: Vec<Ids>,
    /// Whom each push was for, in their order: its payload is its place.
    pushes: Vec<(u64, Ids)>,
}

struct Labels {
    system: &'static str,
    user: Option<&'static str>,
}

fn of(of: Of) -> Audience {
    Audience { of: Some(of) }
}

fn id(n: usize) -> String {
    format!("tv-{n}")
}

impl World {
    async fn new(cluster: &Cluster, mut rng: StdRng) -> Self {
        let mut labelled = |n| {
            let user = rng.random_bool(0.5).then(|| *USERS.choose(&mut rng).unwrap());
            let system = *SYSTEMS.choose(&mut rng).unwrap();
            (id(n), Labels { system, user })
        };
        let labels = (0..REGISTERED).map(&mut labelled).collect();
        let mut world = Self {
            back_end: BackEnd::new(cluster).unwrap(),
            ports: cluster.nodes.iter().map(|node| node.ports.mqtt).collect(),
            rng,
            labels,
            subscribers: Ids::new(),
            online: BTreeMap::new(),
            slices: Vec::new(),
            pushes: Vec::new(),
        };
        world.register().await;
        world.connect().await;
        world.learn_slices().await;
        for first in ["all", "tag:os=tv", "topic"] {
            world.push_before(first).await;
        }
        world
    }

    async fn register(&self) {
        let new = |(id, labels): (&String, &Labels)| NewTerminal {
            id: id.clone(),
            tags: [("os".to_owned(), labels.system.to_owned())].into(),
            alias: labels.user.map(str::to_owned),
            ..Default::default()
        };
        let terminals = self.labels.iter().map(new).collect();
        let answer = register(&self.back_end, vec![RegisterRequest { app: String::new(), terminals }]).await;
        assert_eq!(answer.registered + answer.updated, REGISTERED as u64);
    }

    /// Some stay, on all nodes; the sessions of the others wait for them.
    async fn connect(&mut self) {
        let mut away = Vec::new();
        for (n, id) in (0..ONLINE + 4).map(id).chain(["guest-0".to_owned(), "guest-1".to_owned()]).enumerate()
        {
            let is_guest = id.starts_with("guest");
            let subscribes = n % 2 == 0 || is_guest;
            let mut ports = self.ports.clone();
            ports.rotate_left(n % self.ports.len());
            let device = Device::start(id.clone(), ports, subscribes.then_some(TOPIC));
            if subscribes {
                self.subscribers.insert(id.clone());
            }
            if n < ONLINE || id == "guest-0" {
                self.online.insert(id, device);
            } else {
                away.push(device);
            }
        }
        until("all have subscribed", async || self.dry_run("topic").await == self.subscribers).await;
        drop(away);
        until("it is known who is online", async || {
            self.dry_run("online").await == &self.online() & &self.registered()
                && self.dry_run("topic and online").await == &self.online() & &self.subscribers
        })
        .await;
    }

    /// Slices that do not overlap share nobody, and all of them are everyone.
    async fn learn_slices(&mut self) {
        let mut everyone = Vec::new();
        for from in (0..100).step_by(SLICE as usize / 100) {
            let slice = format!("sample:{from}-{}%", from + SLICE as usize / 100);
            let registered = self.dry_run(&slice).await;
            let subscribers = self.dry_run(&format!("topic and {slice}")).await;
            self.slices.push(&registered | &subscribers);
            everyone.extend(self.slices.last().cloned().unwrap());
        }
        let expected = &self.registered() | &self.subscribers;
        assert_eq!(everyone.len(), expected.len(), "somebody is in two slices, or in none");
        assert_eq!(everyone.into_iter().collect::<Ids>(), expected);
    }

    /// A push that others refer to: it must stand still.
    async fn push_before(&mut self, audience: &str) {
        let meant = self.dry_run(audience).await;
        let push = self.push(expression(audience), meant.clone()).await;
        let delivered = &meant & &self.online();
        until(&format!("{audience} is delivered to whoever is online"), async || {
            self.back_end.targets(push, TargetState::Delivered).await.unwrap() == delivered
        })
        .await;
    }

    fn registered(&self) -> Ids {
        self.labels.keys().cloned().collect()
    }

    fn online(&self) -> Ids {
        self.online.keys().cloned().collect()
    }

    /// Everyone a dry run names: there are fewer than it can.
    async fn dry_run(&self, audience: &str) -> Ids {
        let answer = self.trial(expression(audience), 1_000).await;
        assert_eq!(answer.audience, answer.sample.len() as u64);
        answer.sample.into_iter().collect()
    }

    async fn trial(&self, audience: Audience, sample: u32) -> DryRunResponse {
        let request =
            DryRunRequest { audience: Some(audience), topic: TOPIC.to_owned(), sample, ..Default::default() };
        let answer = self.back_end.call(request, |channel, request| async move {
            PushesClient::new(channel).dry_run(request).await
        });
        answer.await.unwrap()
    }

    async fn push(&mut self, audience: Audience, meant: Ids) -> u64 {
        let payload = self.pushes.len().to_string();
        let request = PushRequest { audience: Some(audience), ..push_to("", &payload) };
        let answer = self.back_end.push(request).await.unwrap();
        assert_eq!(answer.audience, meant.len() as u64);
        self.pushes.push((answer.push, meant));
        answer.push
    }

    /// Whom a push is for: in whichever state they are.
    async fn audience(&self, push: u64) -> Ids {
        // In this order, since who is pending may be delivered meanwhile.
        let pending = self.back_end.targets(push, TargetState::Pending).await.unwrap();
        &pending | &self.back_end.targets(push, TargetState::Delivered).await.unwrap()
    }

    /// Pushes to an expression, as messages or as text, and compares.
    async fn check(&mut self, meaning: &Audience) {
        let text = text(meaning);
        let said = if self.rng.random_bool(0.5) { expression(&text) } else { meaning.clone() };
        self.check_said(meaning, said, &text).await;
    }

    async fn check_said(&mut self, meaning: &Audience, said: Audience, text: &str) {
        let meant = self.meant(meaning);
        println!("{text}: {}", meant.len());
        let tried = self.trial(said.clone(), 3).await;
        assert_eq!(tried.audience, meant.len() as u64, "a dry run of {text}");
        assert!(
            tried.sample.iter().all(|id| meant.contains(id)),
            "a dry run of {text} names {:?}",
            tried.sample
        );
        let push = self.push(said, meant.clone()).await;
        assert_eq!(self.audience(push).await, meant, "{text}");
    }

    fn leaves(&mut self) -> Vec<Audience> {
        (0..LEAVES).map(|kind| self.leaf(kind)).collect()
    }

    fn leaf(&mut self, kind: usize) -> Audience {
        let rng = &mut self.rng;
        let push = self.pushes[rng.random_range(0..3)].0;
        let some = |all: &[&str], rng: &mut StdRng| {
            let count = rng.random_range(1..=all.len());
            all.sample(rng, count).map(|one| (*one).to_owned()).collect()
        };
        of(match kind {
            0 => {
                let ids = (0..rng.random_range(1..80)).map(|_| id(rng.random_range(0..REGISTERED)));
                Of::Terminals(TerminalList { ids: ids.collect() })
            }
            1 => Of::Aliases(AliasList { names: some(&USERS, rng) }),
            2 => Of::Tag(Tag { key: "os".to_owned(), value: (*SYSTEMS.choose(rng).unwrap()).to_owned() }),
            3 => Of::Topic(Subscribers {}),
            4 => Of::All(Everyone {}),
            5 => Of::Online(Online {}),
            6 => Of::Offline(Offline {}),
            7 => Of::Delivered(DeliveredOf { push }),
            8 => Of::Pending(PendingOf { push }),
            9 => {
                let from = rng.random_range(0..10_000 / SLICE);
                let to = rng.random_range(from..10_000 / SLICE) + 1;
                Of::Sample(Sample { from: from * SLICE, to: to * SLICE })
            }
            _ => Of::Seen(SeenWithin { days: rng.random_range(1..=90) }),
        })
    }

    fn expression(&mut self, depth: usize) -> Audience {
        let kind = if depth == 0 { 3 } else { self.rng.random_range(0..4) };
        match kind {
            0 => of(Of::And(And { members: self.members(depth) })),
            1 => of(Of::Or(Or { members: self.members(depth) })),
            2 => of(Of::Not(Box::new(self.expression(depth - 1)))),
            _ => {
                let kind = self.rng.random_range(0..LEAVES);
                self.leaf(kind)
            }
        }
    }

    fn members(&mut self, depth: usize) -> Vec<Audience> {
        (0..self.rng.random_range(2..4)).map(|_| self.expression(depth - 1)).collect()
    }

    /// What an expression means to somebody who knows only sets.
    fn meant(&self, audience: &Audience) -> Ids {
        let universe =
            if is_for_subscribers(audience) { self.subscribers.clone() } else { self.registered() };
        &self.set(audience, &universe) & &universe
    }

    fn set(&self, audience: &Audience, universe: &Ids) -> Ids {
        let labelled = |has: &dyn Fn(&Labels) -> bool| {
            self.labels.iter().filter(|(_, labels)| has(labels)).map(|(id, _)| id.clone()).collect()
        };
        let pushed = |id: u64| &self.pushes.iter().find(|(push, _)| *push == id).unwrap().1;
        let sets =
            |members: &[Audience]| members.iter().map(|one| self.set(one, universe)).collect::<Vec<_>>();
        match audience.of.as_ref().unwrap() {
            Of::Terminals(list) => list.ids.iter().cloned().collect(),
            Of::Aliases(list) => {
                labelled(&|labels| labels.user.is_some_and(|user| list.names.iter().any(|name| name == user)))
            }
            Of::Tag(tag) => labelled(&|labels| labels.system == tag.value),
            Of::Topic(_) => self.subscribers.clone(),
            // Everybody was registered today.
            Of::All(_) | Of::Seen(_) => self.registered(),
            Of::Online(_) => self.online(),
            Of::Offline(_) => universe - &self.online(),
            Of::Delivered(of) => pushed(of.push) & &self.online(),
            Of::Pending(of) => pushed(of.push) - &self.online(),
            Of::Sample(sample) => {
                let (from, to) = (sample.from / SLICE, sample.to / SLICE);
                self.slices[from as usize..to as usize].iter().flatten().cloned().collect()
            }
            Of::And(and) => sets(&and.members).into_iter().reduce(|all, one| &all & &one).unwrap(),
            Of::Or(or) => sets(&or.members).into_iter().flatten().collect(),
            Of::Not(one) => universe - &self.set(one, universe),
            other => panic!("the model does not know {other:?}"),
        }
    }

    async fn operators_bind_as_documented(&mut self) {
        let tag = |value: &str| of(Of::Tag(Tag { key: "os".to_owned(), value: value.to_owned() }));
        let not_online = of(Of::Not(Box::new(of(Of::Online(Online {})))));
        let phones = of(Of::And(And { members: vec![tag("phone"), not_online.clone()] }));
        let meant = of(Of::Or(Or { members: vec![tag("tv"), phones] }));
        let text = "tag:os=tv or tag:os=phone and not online";
        self.check_said(&meant, expression(text), text).await;
        let either = of(Of::Or(Or { members: vec![tag("tv"), tag("phone")] }));
        let meant = of(Of::And(And { members: vec![either, not_online] }));
        let text = "(tag:os=tv or tag:os=phone) and not online";
        self.check_said(&meant, expression(text), text).await;
    }

    /// Also: dry runs pushed nothing.
    async fn check_that_only_the_audiences_receive(&self) {
        let for_whom = |id: &str| {
            let of_id = self.pushes.iter().enumerate().filter(|(_, (_, meant))| meant.contains(id));
            of_id.map(|(place, _)| place.to_string()).collect::<Ids>()
        };
        for (id, device) in &self.online {
            let expected = for_whom(id);
            until(&format!("{id} has all that is for it"), async || device.received().is_superset(&expected))
                .await;
            assert_eq!(device.received(), expected, "{id}");
        }
        for n in [ONLINE, ONLINE + 1, REGISTERED - 1] {
            let request = GetTerminalRequest { id: id(n), ..Default::default() };
            let terminal = self.back_end.call(request, |channel, request| async move {
                TerminalsClient::new(channel).get(request).await
            });
            let owed = terminal.await.unwrap().owed;
            assert_eq!(owed, for_whom(&id(n)).len() as u64, "{} is away, and owed", id(n));
        }
    }

    async fn an_audience_is_frozen(&mut self) {
        let tagged = self.dry_run("tag:os=tv").await;
        let push = self.push(expression("tag:os=tv"), tagged.clone()).await;
        let change = UpdateTerminalsRequest {
            audience: Some(expression("tag:os=tv")),
            set_tags: [("os".to_owned(), "radio".to_owned())].into(),
            ..Default::default()
        };
        let changed = self.back_end.call(change, |channel, request| async move {
            TerminalsClient::new(channel).update(request).await
        });
        changed.await.unwrap();
        let new = NewTerminal {
            id: "new".to_owned(),
            tags: [("os".to_owned(), "tv".to_owned())].into(),
            ..Default::default()
        };
        register(&self.back_end, vec![RegisterRequest { app: String::new(), terminals: vec![new] }]).await;
        assert_eq!(self.dry_run("tag:os=tv").await, Ids::from(["new".to_owned()]));
        assert_eq!(self.audience(push).await, tagged);
        // Nor does it get what was pushed before it was there.
        let device = Device::start("new".to_owned(), self.ports.clone(), None);
        let place = self.pushes.len().to_string();
        self.push(expression("terminal:new"), Ids::from(["new".to_owned()])).await;
        until("it is reached", async || !device.received().is_empty()).await;
        assert_eq!(device.received(), Ids::from([place]));
    }
}

/// How many kinds of leaves there are.
const LEAVES: usize = 11;

/// Whether nobody can be in it without subscribing to the topic.
fn is_for_subscribers(audience: &Audience) -> bool {
    match audience.of.as_ref().unwrap() {
        Of::Topic(_) => true,
        Of::And(and) => and.members.iter().any(is_for_subscribers),
        Of::Or(or) => or.members.iter().all(is_for_subscribers),
        _ => false,
    }
}

fn lookups(audience: &Audience) -> usize {
    match audience.of.as_ref().unwrap() {
        Of::And(And { members }) | Of::Or(Or { members }) => members.iter().map(lookups).sum(),
        Of::Not(of) => lookups(of),
        Of::Seen(_) => 4,
        Of::Sample(_) | Of::Delivered(_) | Of::Pending(_) => 1,
        _ => 0,
    }
}

/// As somebody types it who does not trust precedence.
fn text(audience: &Audience) -> String {
    let quoted = |value: &String| format!("\"{}\"", value.replace('\\', "\\\\").replace('"', "\\\""));
    let list = |values: &[String]| values.iter().map(quoted).collect::<Vec<_>>().join(",");
    let joined = |members: &[Audience], by: &str| {
        members.iter().map(|one| format!("({})", text(one))).collect::<Vec<_>>().join(by)
    };
    match audience.of.as_ref().unwrap() {
        Of::Terminals(terminals) => format!("terminal:{}", list(&terminals.ids)),
        Of::Aliases(aliases) => format!("alias:{}", list(&aliases.names)),
        Of::Tag(tag) => format!("tag:{}={}", tag.key, quoted(&tag.value)),
        Of::Topic(_) => "topic".to_owned(),
        Of::All(_) => "all".to_owned(),
        Of::Online(_) => "online".to_owned(),
        Of::Offline(_) => "offline".to_owned(),
        Of::Delivered(of) => format!("delivered:{}", of.push),
        Of::Pending(of) => format!("pending:{}", of.push),
        Of::Sample(sample) => format!("sample:{}-{}%", sample.from / 100, sample.to / 100),
        Of::Seen(seen) => format!("seen:{}d", seen.days),
        Of::And(and) => joined(&and.members, " and "),
        Of::Or(or) => joined(&or.members, " or "),
        Of::Not(one) => format!("not ({})", text(one)),
        Of::Expression(text) => text.clone(),
        other => panic!("the model does not know {other:?}"),
    }
}

/// Registers as many as there are, in one call.
async fn register(back_end: &BackEnd, messages: Vec<RegisterRequest>) -> RegisterStreamResponse {
    let mut attempts_left = 3;
    loop {
        let answer = back_end.call(messages.clone(), |channel, request| async move {
            let request = request.map(tokio_stream::iter);
            TerminalsClient::new(channel).register_stream(request).await
        });
        let answer = answer.await.unwrap();
        let Some(stop) = &answer.stopped else { return answer };
        attempts_left -= 1;
        // Only a change of leader may stop the call.
        assert!(attempts_left > 0 && ["UNAVAILABLE", "UNKNOWN"].contains(&&*stop.code), "{stop:?}");
    }
}

/// As many as `TERMINALS` says.
async fn terminals_by_the_hundred_thousand_come_in_one_call_and_are_one_audience(back_end: &BackEnd) {
    const IN_A_MESSAGE: usize = 10_000;
    let all: usize = env::var("TERMINALS").map_or(100_000, |count| count.parse().unwrap());
    let app = "bulk".to_owned();
    let create = CreateAppRequest { name: app.clone(), ..Default::default() };
    let created = back_end
        .call(create, |channel, request| async move { AppsClient::new(channel).create(request).await });
    created.await.unwrap();
    let new = |n: usize| NewTerminal { id: format!("meter-{n}"), ..Default::default() };
    let message = |from: usize| RegisterRequest {
        app: app.clone(),
        terminals: (from..all.min(from + IN_A_MESSAGE)).map(new).collect(),
    };
    let answer = register(back_end, (0..all).step_by(IN_A_MESSAGE).map(message).collect()).await;
    assert_eq!(answer.registered + answer.updated, all as u64);
    let request = PushRequest { app: app.clone(), ..push_to("all", "bulk") };
    let pushed = back_end.push(request).await.unwrap();
    assert_eq!(pushed.audience, all as u64);
    let state = TargetState::Pending.into();
    let list = ListTargetsRequest { push: pushed.push, app, state, ..Default::default() };
    let listed = back_end.call(list, |channel, request| async move {
        pages(PushesClient::new(channel).list_targets(request).await?).await
    });
    let listed = listed.await.unwrap();
    assert!(listed.len() > 1, "in pages");
    assert_eq!(listed.into_iter().flat_map(|page| page.ids).collect::<Ids>().len(), all);
}
