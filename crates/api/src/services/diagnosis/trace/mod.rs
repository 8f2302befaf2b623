//! `Diagnosis/Trace`: follows one terminal or push across all nodes.
//!
//! One task per node reads that node's live trace, and another task reads the settled states from this node's tables.
//! All write into one bounded queue. A caller that reads slowly blocks the tasks, and the nodes then count the events
//! that they discard. The tasks end with the caller's stream.

mod merge;
mod settled;

use std::{collections::BTreeMap, time::Duration};

use cluster_grpc::admin;
use cluster_proto::{AppId, PushId};
use futures_util::{StreamExt as _, stream::unfold};
use net::live_trace::{Target, WAVES_MAX};
use tokio::{
    sync::mpsc,
    task::{AbortHandle, JoinSet},
    time::{Instant, sleep, timeout},
};
use tonic::{Code, Status};

use self::merge::Merge;
use super::{
    Diagnosis, audit,
    nodes::Known,
    this_node::{EVENTS_PER_MESSAGE, Events, remark, target},
};
use crate::{auth::StreamCaller, services::validate, status};

/// New nodes are looked for this often, and those that were lost.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// So often at least the caller gets a message: proxies cut what is silent.
const SILENT_MAX: Duration = Duration::from_secs(20);
/// Longer than an election takes. After it a token may be revoked without this node's knowing.
const LEADERLESS_MAX: Duration = Duration::from_secs(5);

type Sink = mpsc::Sender<admin::TraceEvent>;

impl Diagnosis {
    pub(super) async fn begin_trace(
        &self,
        caller: StreamCaller,
        mut request: admin::TraceRequest,
    ) -> Result<Events, Status> {
        request.app = validate::app_name(&request.app).to_owned();
        caller.known().in_app(&request.app)?;
        let target = target(&request)?;
        let (app, target) = self.find(&request.app, target).await?;
        let what = match &target {
            Target::Terminal(terminal) => format!("terminal {terminal}"),
            Target::Push(push) => {
                request.push = push.0;
                format!("push {push}")
            }
        };
        let act = caller.known().routine("trace.start", &request.app, what);
        let own = self.nodes.here.machine.id().0;
        let follow =
            admin::FollowRequest { node: own, trace: Some(request), app_id: app.0, waves: Vec::new() };
        let here = self.nodes.here.own_events(self.with_waves(follow.clone()))?;
        let (sink, events) = mpsc::channel(EVENTS_PER_MESSAGE);
        let mut tasks = JoinSet::new();
        // Health (3 tasks): the caller gets the outcome.
        tasks.spawn(settled::follow(self.services.clone(), app, target, sink.clone()));
        tasks.spawn(self.clone().follow_others(follow, sink.clone()));
        tasks.spawn(async move { pass_on(own, here, &sink).await });
        audit::record(&self.nodes, act).await?;
        let merge = Merge::default();
        let led_at = Instant::now();
        let trace = Trace { diagnosis: self.clone(), caller, led_at, events, merge, _tasks: tasks };
        Ok(unfold(Some(trace), Trace::next).boxed())
    }

    /// In the tables of this node, which may learn a moment after the leader what its caller was told.
    async fn find(&self, app: &str, target: Target) -> Result<(AppId, Target), Status> {
        let tables = &self.services.tables;
        let look = || {
            let app = tables.app_by_name(app).ok_or_else(|| status::no_app(app))?;
            let Target::Push(push) = target else { return Ok((app, target.clone())) };
            let whole = tables.app_and_own_id(push).filter(|(of, _)| *of == app);
            whole.map(|(_, whole)| (app, Target::Push(whole))).ok_or_else(|| status::no_push(push))
        };
        let mut positions = self.services.group().positions();
        let found = async { while look().is_err() && positions.changed().await.is_ok() {} };
        // Found or not, it is looked at once more.
        let _ = timeout(2 * LOOK_EVERY, found).await;
        look()
    }

    fn with_waves(&self, request: admin::FollowRequest) -> admin::FollowRequest {
        let push = request.trace.as_ref().map(|trace| PushId(trace.push)).filter(|push| push.0 != 0);
        let waves = push.map(|push| self.services.tables.dispatched_as(push)).unwrap_or_default();
        admin::FollowRequest {
            waves: waves.iter().rev().take(WAVES_MAX).map(|wave| wave.0).collect(),
            ..request
        }
    }

    /// A node that the cluster no longer names is followed for as long as it answers: a new leader names no edge at first.
    async fn follow_others(self, request: admin::FollowRequest, sink: Sink) {
        let mut tasks = JoinSet::new();
        let mut running: BTreeMap<u64, AbortHandle> = BTreeMap::new();
        let mut missed = BTreeMap::new();
        loop {
            for node in self.nodes.known().await.into_iter().filter(|node| !self.nodes.is_here(node)) {
                if running.get(&node.id).is_none_or(AbortHandle::is_finished) {
                    missed.extend(std::iter::from_fn(|| tasks.try_join_next()).flatten());
                    let id = node.id;
                    let told = missed.get(&node.id).copied();
                    running.insert(
                        id,
                        // Health: the caller gets the outcome.
                        tasks.spawn(self.clone().follow_one(node, request.clone(), told, sink.clone())),
                    );
                }
            }
            sleep(LOOK_EVERY).await;
        }
    }

    /// Answers the node, and why it is not followed any more; that is no news where it was `told` before. The words name no
    /// address: the caller may be of one app only.
    async fn follow_one(
        self,
        node: Known,
        request: admin::FollowRequest,
        told: Option<&'static str>,
        sink: Sink,
    ) -> (u64, &'static str) {
        let (why, is_news) = match self.nodes.follow(&node, self.with_waves(request)).await {
            Ok(events) => {
                pass_on(node.id, events, &sink).await;
                (why_not(Code::Unavailable), true)
            }
            Err(status) => (why_not(status.code()), told != Some(why_not(status.code()))),
        };
        if is_news {
            // The caller has left.
            let _ = sink.send(remark(node.id, "not-following", why.to_owned())).await;
        }
        (node.id, why)
    }
}

fn why_not(code: Code) -> &'static str {
    match code {
        Code::Unimplemented => "the node's release does not support traces",
        Code::ResourceExhausted => "the node already serves its maximum number of traces",
        _ => "the node does not respond",
    }
}

/// Until the node or the caller is gone.
async fn pass_on(node: u64, mut events: Events, sink: &Sink) {
    let mut next = vec![remark(node, "following", String::new())];
    loop {
        for event in next {
            if sink.send(event).await.is_err() {
                return;
            }
        }
        let Some(Ok(message)) = events.next().await else { return };
        next = message.events;
    }
}

/// The caller's stream.
struct Trace {
    diagnosis: Diagnosis,
    caller: StreamCaller,
    /// When this node last had a leader.
    led_at: Instant,
    events: mpsc::Receiver<admin::TraceEvent>,
    merge: Merge,
    /// Aborted with it.
    _tasks: JoinSet<()>,
}

impl Trace {
    async fn next(trace: Option<Self>) -> Option<(Result<admin::TraceResponse, Status>, Option<Self>)> {
        let mut trace = trace?;
        let message = trace.message().await;
        let goes_on = message.is_ok();
        Some((message, goes_on.then_some(trace)))
    }

    async fn message(&mut self) -> Result<admin::TraceResponse, Status> {
        let began = Instant::now();
        loop {
            self.check_caller()?;
            let mut events = self.merge.take(Instant::now());
            if !events.is_empty() || began.elapsed() >= SILENT_MAX {
                self.name_whole_pushes(&mut events);
                return Ok(admin::TraceResponse { events });
            }
            let mut came = Vec::new();
            match timeout(merge::HOLD / 4, self.events.recv_many(&mut came, EVENTS_PER_MESSAGE)).await {
                Ok(0) => return Err(status::going_down()),
                _ => self.merge.add(Instant::now(), came),
            }
        }
    }

    fn check_caller(&mut self) -> Result<(), Status> {
        let is_operator = self.caller.now()?.token_id.is_none();
        if is_operator || self.diagnosis.services.control.leadership().borrow().leader.is_some() {
            self.led_at = Instant::now();
        }
        if self.led_at.elapsed() < LEADERLESS_MAX { Ok(()) } else { Err(audit::token_in_doubt()) }
    }

    /// Edges know a push that is released in waves by the ids of those, which callers never see.
    fn name_whole_pushes(&self, events: &mut [admin::TraceEvent]) {
        let tables = &self.diagnosis.services.tables;
        let mut known = BTreeMap::new();
        for event in events.iter_mut().filter(|event| event.push != 0) {
            let whole = |id: &u64| tables.app_and_own_id(PushId(*id)).map_or(*id, |(_, whole)| whole.0);
            event.push = *known.entry(event.push).or_insert_with_key(whole);
        }
    }
}
