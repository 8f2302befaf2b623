//! Serves the link of one edge: turns the edge's frames into events for the actor, and sends the frames that the leader
//! queues for the edge. `quic` and `local` only open and close the link.

pub(crate) mod local;
mod published;
pub(crate) mod quic;
mod session;

use std::{
    sync::{
        Arc, Once,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use anyhow::{Result, bail};
use cluster_proto::{
    Feature, Level, NodeId,
    join::Enrolment,
    link::{EdgeControl, Fetch, ForLevel, Hello, LeaderControl, Payload, payload_len_max},
};
use net::{
    Identity,
    link::{Duties, Duty, Sink, Source, carry_some},
};
use raft_store::ControlGroup;
use serde::{Serialize, de::DeserializeOwned};
use tables::Tables;
use tokio::{
    runtime::Handle,
    sync::{mpsc, watch},
    task::JoinSet,
};

use crate::{
    ControlHandle,
    actor::Opened,
    leader::{Caller, Event, LinkId},
    queues::queues,
};

/// How long an edge has to read the last control frame, such as a refusal or redirect, before its link is closed.
const FAREWELL: Duration = Duration::from_secs(2);
const CHECK_WELCOME_EVERY: Duration = Duration::from_secs(1);

struct Link {
    /// An id that is unique within this process.
    id: LinkId,
    handle: ControlHandle,
    peer: Identity,
    caller: Caller,
    /// The runtime that reads payloads from disk and serves inbox requests.
    reads: Handle,
}

impl Link {
    fn new(handle: ControlHandle, peer: Identity, caller: Caller, reads: Handle) -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(1);
        Self { id: LinkId(NEXT.fetch_add(1, Ordering::Relaxed)), handle, peer, caller, reads }
    }

    /// Reads and returns the edge's `Hello`. Returns `None` after sending a refusal or redirect.
    async fn greet(&self, control: &mut Duty<EdgeControl, LeaderControl>) -> Result<Option<Hello>> {
        let Some(EdgeControl::Hello(hello)) = control.from_edge.recv().await? else {
            bail!("the edge's first frame must be Hello")
        };
        let Some(answer) = rejection(&self.handle, &self.peer, self.caller.level, &hello) else {
            return Ok(Some(hello));
        };
        control.to_edge.feed(answer).await?;
        control.to_edge.finish().await?;
        Ok(None)
    }

    /// Serves the link until any of its streams ends, because the link needs them all. When the leader closes the link,
    /// all streams stay open until `farewell` completes.
    async fn serve(&self, hello: Hello, duties: Duties, farewell: impl Future) -> Result<()> {
        let Duties { mut control, session, publish, receipts, mut payload, transient, deliver } = duties;
        let actor = self.handle.actor();
        let tables = self.handle.group().tables();
        let (sender, queues) = queues(self.caller);
        let _outlet = actor.relays.list(self.id, sender.outlet());
        let replies = sender.session.downgrade();
        actor.opened.send(Opened(self.id, sender, hello.clone())).await?;
        let level = self.caller.level;
        let translator = Arc::new(Translator { edge: hello.edge, level, warning: Once::new() });
        let mut tasks = JoinSet::new();
        // Health (8 tasks): serves one inbound connection.
        tasks.spawn(session::read(
            self.id,
            session.from_edge,
            replies,
            self.handle.clone(),
            self.reads.clone(),
        ));
        tasks.spawn(send(queues.session, session.to_edge, translator.for_stream()));
        tasks.spawn(self.converse(receipts, Event::Receipts, queues.committed));
        let (link, relayed) = ((hello.edge, self.id, level), watch::Sender::new(0));
        tasks.spawn(published::read(self.id, publish.from_edge, actor.work.clone(), relayed.subscribe()));
        let relay = published::relay(link, transient.from_edge, self.handle.clone(), relayed);
        tasks.spawn_on(relay, self.handle.relay_thread());
        tasks.spawn(send(queues.published, publish.to_edge, translator.for_stream()));
        tasks.spawn(send(queues.transient, transient.to_edge, translator.for_stream()));
        let translate = translator.for_stream();
        let read = move |fetch| translate(read_payload(&tables, fetch));
        tasks.spawn_on(
            async move { carry_some(payload.from_edge, &mut payload.to_edge, read).await },
            &self.reads,
        );
        let read_control = async {
            while let Some(frame) = control.from_edge.recv().await? {
                match frame {
                    EdgeControl::Settings(own) => self.handle.reported_settings().record(hello.edge, own),
                    frame => actor.control(self.id, frame).await?,
                }
            }
            bail!("the edge closed the link")
        };
        let send_control = async {
            carry_some(Source::Queue(queues.control), &mut control.to_edge, translator.for_stream()).await?;
            control.to_edge.finish().await?;
            farewell.await;
            bail!("the leader closed the link")
        };
        tokio::select! {
            biased;
            ended = send_control => ended,
            ended = until_unwelcome(self.handle.group(), &self.peer, level, &hello) => ended,
            ended = read_control => ended,
            ended = send(queues.deliver, deliver, translator.for_stream()) => ended,
            Some(ended) = tasks.join_next() => ended?,
        }
    }

    fn converse<Frame: DeserializeOwned, Answer: Serialize + DeserializeOwned>(
        &self,
        Duty { mut from_edge, to_edge }: Duty<Frame, Answer>,
        event: fn(LinkId, Frame) -> Event,
        answers: mpsc::Receiver<Answer>,
    ) -> impl Future<Output = Result<()>> + use<Frame, Answer> {
        let link = self.id;
        let work = self.handle.actor().work.clone();
        let read = async move {
            while let Some(frame) = from_edge.recv().await? {
                work.send(event(link, frame)).await?;
            }
            bail!("the edge closed the link")
        };
        async { tokio::try_join!(read, send(answers, to_edge, Some)).map(|((), ())| ()) }
    }
}

/// Translates the frames of one link for its level.
struct Translator {
    edge: NodeId,
    level: Level,
    /// The warning that a message is withheld for its size.
    warning: Once,
}

impl Translator {
    /// Returns a closure that the task of one stream can own.
    fn for_stream<T: ForLevel>(self: &Arc<Self>) -> impl Fn(T) -> Option<T> + use<T> {
        let this = Arc::clone(self);
        move |frame| {
            let (size, max) = (frame.payload_len(), payload_len_max(this.level));
            if size > max {
                this.warning.call_once(|| {
                    tracing::warn!(
                        edge = %this.edge,
                        size,
                        max,
                        "an edge of an older release cannot receive a message of this size, so its terminals do not \
                         get such messages: upgrade the edge"
                    );
                });
            }
            frame.for_level(this.level)
        }
    }
}

async fn send<T: Serialize + DeserializeOwned>(
    queue: mpsc::Receiver<T>,
    mut to_edge: Sink<T>,
    translate: impl Fn(T) -> Option<T>,
) -> Result<()> {
    carry_some(Source::Queue(queue), &mut to_edge, translate).await?;
    // The link is being closed. The edge treats the end of any stream as the end of the link, so this stream stays open
    // until the control stream has sent its last frame.
    std::future::pending().await
}

/// Returns the refusal or redirect for an edge that must not be served here: its certificate does not allow it,
/// `exclusion` gives a reason, it may belong to the cluster from which this one was restored or recovered, or this node
/// is not a leader in contact with a quorum.
fn rejection(handle: &ControlHandle, peer: &Identity, level: Level, hello: &Hello) -> Option<LeaderControl> {
    if !peer.may_be(hello.edge) || !peer.roles.edge {
        let reason = format!(
            "the certificate of {peer} does not allow edge {}: it must name that node id and have the edge role",
            hello.edge
        );
        return Some(LeaderControl::Refused { reason, incarnation_over: false });
    }
    if may_be_of_old_cluster(handle.group(), hello) {
        tracing::debug!(edge = %hello.edge, "edge redirected: it may belong to the old cluster, and is not a member of this restored or recovered one");
        // Unlike a refusal, this sends the edge on to its next seed at once.
        return Some(LeaderControl::Redirect { leader: None });
    }
    let leadership = *handle.leadership().borrow();
    // Only the leader checks this: neither a restored copy nor a lagging follower knows whether a removed node was
    // added again.
    if leadership.is_leader
        && let Some(why) = exclusion(handle.group(), peer, level)
    {
        let reason = format!("edge {} {why}", hello.edge);
        // If the tables know this incarnation, end it, so that the edge disconnects its terminals. The edge's
        // next incarnation is never recorded, and so gets a plain refusal, after which the edge pauses before
        // it retries.
        let incarnation_over =
            handle.group().tables().last_incarnation(hello.edge) == Some(hello.incarnation);
        return Some(LeaderControl::Refused { reason, incarnation_over });
    }
    if leadership.is_leader {
        return None;
    }
    let members = handle.group().members();
    let leader = members.iter().find(|member| Some(member.id) == leadership.leader);
    Some(LeaderControl::Redirect { leader: leader.map(|member| member.addresses.link.clone()) })
}

/// Waits until the edge must no longer be served, and returns the reason as an error. Either [`exclusion`]
/// gives a reason, or the edge may belong to a cluster that is still running, and from which this one was
/// restored or recovered.
async fn until_unwelcome(group: &ControlGroup, peer: &Identity, level: Level, hello: &Hello) -> Result<()> {
    while !(group.displaces_old_voter() && may_be_of_old_cluster(group, hello)) {
        if let Some(why) = exclusion(group, peer, level) {
            bail!("the edge {why}");
        }
        tokio::time::sleep(CHECK_WELCOME_EVERY).await;
    }
    bail!("the old cluster is still running, and this edge may belong to it")
}

/// Returns why an edge with a link of this level must not serve terminals, as the end of a sentence about the edge.
fn exclusion(group: &ControlGroup, peer: &Identity, level: Level) -> Option<&'static str> {
    if is_removed(group, peer) {
        return Some("was removed from the cluster: stop the edge, or let its machine join as a new node");
    }
    if !level.has(Feature::Templates) && group.tables().has_templates() {
        return Some("would deliver the cluster's templates unfilled: upgrade it to 0.4.0");
    }
    // An older edge is not sent the cluster's settings, and does not report whether its own configuration
    // requires certificates.
    (!level.has(Feature::SharedSettings) && group.tables().shared_settings().enforces_certificates()).then_some(
        "is too old to require client certificates as `carillon cluster settings` has ordered: upgrade it to 0.4.0",
    )
}

/// Returns whether the certificate belongs to a removed node that no operator has added again. This is always
/// `false` for a certificate that several nodes share, and in a cluster that never had a join token, which
/// records no removals.
fn is_removed(group: &ControlGroup, peer: &Identity) -> bool {
    group.tables().enrolment(peer.node) == Some(Enrolment::Removed)
        && !group.members().iter().any(|member| member.id == peer.node)
}

/// Returns whether the edge may belong to the cluster from which this one was restored or recovered. That is assumed
/// only if this cluster is a rehearsal (a trial restore), or this node has the address of a voter of the old cluster
/// while that cluster is still running.
fn may_be_of_old_cluster(group: &ControlGroup, hello: &Hello) -> bool {
    let state = group.tables().restoration();
    let Some(state) = state.filter(|state| state.is_rehearsal() || group.displaces_old_voter()) else {
        return false;
    };
    let own = group.own();
    // Use this node's own address, because the membership may still have that of the old cluster's voter.
    let others = group.members().into_iter().filter(|member| member.id != own.0);
    let mut members = others.map(|member| (member.id, member.addresses)).chain([own.clone()]);
    !state.old.distrusts(&group.authorities())
        && !members.any(|(id, addresses)| id == hello.edge && addresses.link == hello.addresses.link)
}

/// Returns the payload that an edge has requested. This reads from disk if the caches do not have it.
pub fn read_payload(tables: &Tables, Fetch { push }: Fetch) -> Payload {
    let message = if push.is_retained() {
        tables.retained_by_id(push).map(|kept| kept.message)
    } else {
        tables.message(push)
    };
    Payload { push, message }
}
