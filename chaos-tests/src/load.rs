//! The load of a chaos run: back-ends that keep sending pushes and querying their status.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use anyhow::{Context, Result, ensure};
use cluster_grpc::admin::{
    Audience, Everyone, Online, PushRequest, Release, Stage, Stages, Subscribers, Tag, TerminalList,
    audience::Of, release::Pace,
};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tokio::{sync::watch, task::JoinSet, time::sleep};

use crate::{
    api::Api,
    evidence::{Key, Observation, Origin, Push, State, Terminal, now_ms},
    terminal::{GROUP, GROUPS, NEWS_TOPICS, group, news_topic},
    world::World,
};

const PUSHERS: u64 = 3;
const BETWEEN_PUSHES: Duration = Duration::from_millis(60);
const BETWEEN_OBSERVATIONS: Duration = Duration::from_millis(250);
/// Observations look at pushes among so many newest, where something happens.
const OBSERVED_NEWEST: usize = 60;
/// One push in so many is followed by an old one, made again.
const REPEAT_ONE_IN: u32 = 10;
/// So soon that a recall meets pushes that are unsent, in flight and acknowledged.
const RECALL_WITHIN_MS: u64 = 30;
/// Few, so that pushes replace each other.
const COLLAPSE_KEYS: u32 = 3;

/// What a back-end pushes next.
#[derive(Debug)]
struct Plan {
    push: Push,
    audience: Of,
    topic: String,
    ttl_ms: u64,
    release: Option<Release>,
}

impl Plan {
    fn next(rng: &mut StdRng, world: &World, terminals: &[Terminal]) -> Result<Self> {
        let topic = news_topic(rng.random_range(0..NEWS_TOPICS));
        let is_level_9 = world.evidence().is_level_9;
        let plan = match rng.random_range(0..30) {
            0 => Self::new(Origin::Identity, terminals.iter().copied().collect(), Of::All(Everyone {})),
            1..=8 => Self::new(Origin::Topic, world.subscribers(&topic), Of::Topic(Subscribers {})),
            // Who that is, only the cluster knows: terminals come and go.
            9 => Self::new(Origin::Online, BTreeSet::new(), Of::Online(Online {})),
            10..=11 => Self::to_group(rng.random_range(0..GROUPS), terminals),
            12..=14 => Self::to_some(rng, terminals).expiring(rng.random_range(1_000..4_000)),
            15..=17 => Self::to_some(rng, terminals).replacing(rng.random_range(0..COLLAPSE_KEYS)),
            18 => {
                let in_ms = rng.random_range(500..3_000);
                Self::to_some(rng, terminals).released(in_ms, None)?
            }
            19 => Self::to_some(rng, terminals).released(0, Some(Pace::PerSecond(4)))?,
            20 => Self::to_group(rng.random_range(0..GROUPS), terminals).released(0, Some(halves()))?,
            21..=22 if is_level_9 => Self::to_some(rng, terminals).recalled(),
            _ => Self::to_some(rng, terminals),
        };
        Ok(Self { topic, ..plan })
    }

    fn new(origin: Origin, promised: BTreeSet<Terminal>, audience: Of) -> Self {
        Self { push: Push::new(origin, promised), audience, topic: news_topic(0), ttl_ms: 0, release: None }
    }

    fn to_some(rng: &mut StdRng, terminals: &[Terminal]) -> Self {
        let count = rng.random_range(1..=8);
        Self::to((0..count).map(|_| terminals[rng.random_range(0..terminals.len())]).collect())
    }

    fn to(terminals: BTreeSet<Terminal>) -> Self {
        let audience =
            Of::Terminals(TerminalList { ids: terminals.iter().map(Terminal::to_string).collect() });
        Self::new(Origin::Identity, terminals, audience)
    }

    fn to_group(number: u32, terminals: &[Terminal]) -> Self {
        let promised = terminals.iter().copied().filter(|terminal| group(*terminal) == number).collect();
        let tag = Tag { key: GROUP.to_owned(), value: number.to_string() };
        Self::new(Origin::Identity, promised, Of::Tag(tag))
    }

    fn replacing(mut self, collapse_key: u32) -> Self {
        self.push.collapse_key = Some(collapse_key);
        self
    }

    /// Terminals may get the push before its response, which then sets the real expiry.
    fn expiring(mut self, ttl_ms: u64) -> Self {
        self.push.expires_at_ms = Some(u64::MAX);
        Self { ttl_ms, ..self }
    }

    fn recalled(mut self) -> Self {
        self.push.excused.clone_from(&self.push.promised);
        self
    }

    fn released(mut self, in_ms: u64, pace: Option<Pace>) -> Result<Self> {
        let from_ms = now_ms() + in_ms;
        let at = jiff::Timestamp::from_millisecond(from_ms.try_into()?).context("a time")?.to_string();
        self.push.released_from_ms = Some(from_ms);
        self.release = Some(Release { at, pace, ..Default::default() });
        Ok(self)
    }

    fn request(&self, key: Key) -> PushRequest {
        PushRequest {
            audience: Some(Audience { of: Some(self.audience.clone()) }),
            topic: self.topic.clone(),
            payload: key.payload(),
            qos: 1,
            ttl_ms: self.ttl_ms,
            idempotency_key: format!("key-{}", key.0),
            priority: i32::from(key.is_urgent()),
            collapse_key: self.push.collapse_key.map(|key| key.to_string()).unwrap_or_default(),
            release: self.release.clone(),
            ..PushRequest::default()
        }
    }
}

/// One half, and soon the other, whatever became of the first.
fn halves() -> Pace {
    let half = Stage { upto: 5_000, wait_ms: 300, delivered_min: 0 };
    let stages = vec![half, Stage { upto: 10_000, wait_ms: 0, delivered_min: 0 }];
    Pace::Stages(Stages { stages, ..Default::default() })
}

/// The tasks that push and observe. Dropping it ends them at once; [`Load::finish`] lets what was begun end.
#[derive(Debug)]
pub struct Load {
    stop: watch::Sender<bool>,
    tasks: JoinSet<Result<()>>,
}

impl Load {
    /// Starts pushing and observing.
    pub fn start(api: &Arc<Api>, world: &Arc<World>, terminals: &[Terminal], seed: u64) -> Self {
        let (stop, stopped) = watch::channel(false);
        let mut tasks = JoinSet::new();
        for n in 0..PUSHERS {
            let rng = StdRng::seed_from_u64(seed.wrapping_add(1 + n));
            tasks.spawn(keep_pushing(api.clone(), world.clone(), terminals.to_vec(), rng, stopped.clone()));
        }
        tasks.spawn(keep_observing(api.clone(), world.clone(), StdRng::seed_from_u64(seed), stopped));
        Self { stop, tasks }
    }

    /// Fails if one of the tasks did.
    pub(crate) fn check(&mut self) -> Result<()> {
        self.tasks.try_join_next().map_or(Ok(()), |ended| ended?)
    }

    /// No new pushes; waits until the outcome of every one that was begun is known.
    pub async fn finish(mut self) -> Result<()> {
        self.stop.send_replace(true);
        while let Some(ended) = self.tasks.join_next().await {
            ended??;
        }
        Ok(())
    }
}

async fn keep_pushing(
    api: Arc<Api>,
    world: Arc<World>,
    terminals: Vec<Terminal>,
    mut rng: StdRng,
    stopped: watch::Receiver<bool>,
) -> Result<()> {
    let mut made = Vec::new();
    while !*stopped.borrow() {
        let plan = Plan::next(&mut rng, &world, &terminals)?;
        let is_recalled = !plan.push.excused.is_empty();
        let (key, request) = push(&api, &world, plan).await?;
        made.push((key, request));
        if is_recalled {
            let id = world.evidence().pushes[&key].ids.first().copied().context("a push without an id")?;
            sleep(Duration::from_millis(rng.random_range(0..RECALL_WITHIN_MS))).await;
            api.recall(id).await?;
        }
        if rng.random_ratio(1, REPEAT_ONE_IN) {
            let (key, request) = &made[rng.random_range(0..made.len())];
            let id = api.push(request.clone()).await?.push;
            world.answered_again(*key, id, expiry(request));
        }
        sleep(BETWEEN_PUSHES).await;
    }
    Ok(())
}

async fn push(api: &Api, world: &World, plan: Plan) -> Result<(Key, PushRequest)> {
    let key = world.propose(plan.push.clone());
    let mut request = plan.request(key);
    // A batch puts a push into a bundle if it names one terminal and has no label.
    if matches!(&plan.audience, Of::Terminals(list) if list.ids.len() == 1) {
        let ids: Vec<_> = api.push_in_batch(request.clone()).await?.iter().map(|it| it.push).collect();
        ensure!(ids.len() == 2 && ids[0] == ids[1], "a batch with {key:?} twice returned the pushes {ids:?}");
        world.accepted(key, Some(ids[0]), expiry(&request));
        return Ok((key, request));
    }
    if let Some((name, value)) = world.label(key).as_ref().and_then(|label| label.split_once('=')) {
        request.labels.insert(name.to_owned(), value.to_owned());
    }
    let answer = api.push(request.clone()).await?;
    world.accepted(key, Some(answer.push), expiry(&request));
    Ok((key, request))
}

/// The push was accepted before now, so it expires before this.
fn expiry(request: &PushRequest) -> Option<u64> {
    (request.ttl_ms > 0).then(|| now_ms() + request.ttl_ms)
}

/// One push to exactly these terminals, which are connected.
pub async fn push_to(api: &Api, world: &World, terminals: BTreeSet<Terminal>) -> Result<Key> {
    Ok(push(api, world, Plan::to(terminals)).await?.0)
}

/// One push to whoever is online: these at least.
pub async fn push_to_online(api: &Api, world: &World, terminals: BTreeSet<Terminal>) -> Result<Key> {
    Ok(push(api, world, Plan::new(Origin::Online, terminals, Of::Online(Online {}))).await?.0)
}

async fn keep_observing(
    api: Arc<Api>,
    world: Arc<World>,
    mut rng: StdRng,
    stopped: watch::Receiver<bool>,
) -> Result<()> {
    while !*stopped.borrow() {
        if let Some((key, id)) = pick(&world, &mut rng) {
            match observe(&api, &world, key, id).await? {
                Some(observation) => world.evidence().observations.push(observation),
                None => drop(world.evidence().not_found.insert(id)),
            }
        }
        sleep(BETWEEN_OBSERVATIONS).await;
    }
    Ok(())
}

/// None if the push is not found.
async fn observe(api: &Api, world: &World, key: Key, id: u64) -> Result<Option<Observation>> {
    let asked_at_ms = now_ms();
    let Some(delivered) = api.targets(id, State::Delivered).await? else { return Ok(None) };
    // Taken after the answer: whatever it lists had been written down by then.
    let receptions = world.evidence().receptions.len();
    let counts = api.find(id).await?;
    let answered_at_ms = now_ms();
    Ok(counts.map(|counts| Observation { key, counts, delivered, receptions, asked_at_ms, answered_at_ms }))
}

fn pick(world: &World, rng: &mut StdRng) -> Option<(Key, u64)> {
    let newest: Vec<_> = world.evidence().kept_ids().rev().take(OBSERVED_NEWEST).collect();
    (!newest.is_empty()).then(|| newest[rng.random_range(0..newest.len())])
}
