//! The task that drives the [`Hub`]: it waits for events, reads the clocks, and carries out the hub's actions.

use std::{future::pending, time::Duration};

use cluster_proto::link::Deliver;
use net::link::{Dialler, FromLeader, LinkStreams};
use tokio::{
    sync::{
        mpsc::{self, error::TrySendError},
        oneshot, watch,
    },
    task::JoinHandle,
    time::sleep,
};

use super::{
    Hub,
    event::{Action, Event, Queues, ToLeader},
};
use crate::{
    Readiness,
    bridges::Bridges,
    clock,
    inbox::Forward,
    logins::Question,
    messages::{ToHub, ToShard},
};

/// The longest time between two turns.
const WAIT_MAX_MS: u64 = 60_000;

/// A command for the hub from another task.
#[derive(Debug)]
pub(crate) enum Order {
    /// See [`Event::Leave`].
    Leave(u64, oneshot::Sender<()>),
    /// See [`Event::Drain`].
    Drain(oneshot::Sender<()>),
    Seeds(Vec<String>),
    PublicTls(cluster_proto::acme::PublicTlsReport),
    Stop,
}

pub(crate) struct HubIo {
    pub(crate) dialler: Dialler,
    pub(crate) bridges: Bridges,
    pub(crate) inboxes: Vec<mpsc::Sender<Vec<ToShard>>>,
    pub(crate) questions: mpsc::Receiver<Question>,
    pub(crate) forwards: mpsc::Receiver<Forward>,
    pub(crate) orders: mpsc::Receiver<Order>,
    pub(crate) ready: watch::Sender<Readiness>,
    pub(crate) drained: watch::Sender<bool>,
}

struct Driver {
    hub: Hub,
    io: HubIo,
    inputs: Inputs,
    dialling: Option<JoinHandle<anyhow::Result<LinkStreams>>>,
    /// The caller that waits for [`Action::Left`].
    on_left: Option<oneshot::Sender<()>>,
    /// The caller that waits for [`Action::Exit`].
    on_exit: Option<oneshot::Sender<()>>,
    /// The hub's actions, in a vector that is reused.
    actions: Vec<Action>,
}

struct Inputs {
    shards: mpsc::Receiver<Vec<ToHub>>,
    streams: Option<LinkStreams>,
}

/// Runs the hub until [`Order::Stop`] or [`Action::Exit`], and then stops the shards.
pub(crate) async fn run(hub: Hub, shards: mpsc::Receiver<Vec<ToHub>>, io: HubIo) {
    let inputs = Inputs { shards, streams: None };
    let mut driver =
        Driver { hub, io, inputs, dialling: None, on_left: None, on_exit: None, actions: Vec::new() };
    while let Some(event) = driver.next_event().await {
        driver.hub.turn(clock::now(), event, &mut driver.inputs);
        let goes_on = driver.carry_out();
        driver.flush();
        if !goes_on {
            break;
        }
    }
    driver.hub.stop_shards();
    driver.flush();
    while let Some(shard) = driver.hub.blocked_shard() {
        room(driver.io.inboxes.get(shard)).await;
        driver.flush();
    }
}

impl Driver {
    /// Returns `None` if the hub is to stop.
    async fn next_event(&mut self) -> Option<Event> {
        let now_ms = clock::now_ms();
        let may_deliver = self.hub.may_deliver(now_ms);
        let wait = Duration::from_millis(self.hub.deadline_ms().ms_since(now_ms).min(WAIT_MAX_MS));
        let blocked = self.hub.blocked_shard().and_then(|shard| self.io.inboxes.get(shard));
        let (control, frames, delivers) = match &mut self.inputs.streams {
            Some(LinkStreams { heard, frames, delivers, .. }) => (Some(heard), Some(frames), Some(delivers)),
            None => (None, None, None),
        };
        tokio::select! {
            frame = recv(control) => Some(Event::Control(frame)),
            Some(batch) = self.inputs.shards.recv() => Some(Event::Shards(batch)),
            Some(question) = self.io.questions.recv() => Some(Event::Login(question)),
            Some(forward) = self.io.forwards.recv() => Some(Event::Inbox(forward)),
            frame = recv(frames) => Some(Event::Frame(frame)),
            frame = recv(delivers), if may_deliver => Some(Event::Deliver(frame)),
            streams = dialled(&mut self.dialling) => {
                self.inputs.streams = streams;
                Some(Event::Dialled(self.inputs.streams.as_ref().map(|streams| streams.level)))
            }
            order = self.io.orders.recv() => self.order(order?),
            () = room(blocked) => Some(Event::Wake),
            () = sleep(wait) => Some(Event::Wake),
        }
    }

    fn order(&mut self, order: Order) -> Option<Event> {
        match order {
            Order::Leave(within_ms, done) => {
                self.on_left = Some(done);
                Some(Event::Leave(within_ms))
            }
            Order::Drain(done) => {
                self.on_exit = Some(done);
                self.hub.report_bridges(self.io.bridges.reports(), Vec::new());
                Some(Event::Drain)
            }
            Order::Seeds(seeds) => Some(Event::Seeds(seeds)),
            Order::PublicTls(report) => Some(Event::PublicTls(report)),
            Order::Stop => None,
        }
    }

    /// Carries out the hub's actions, and returns whether the hub keeps running.
    fn carry_out(&mut self) -> bool {
        let mut actions = std::mem::take(&mut self.actions);
        let mut goes_on = true;
        loop {
            actions.extend(self.hub.actions());
            if actions.is_empty() {
                self.actions = actions;
                return goes_on;
            }
            for action in actions.drain(..) {
                goes_on &= !matches!(action, Action::Exit);
                self.perform(action);
            }
        }
    }

    fn perform(&mut self, action: Action) {
        let HubIo { dialler, bridges, ready, drained, .. } = &mut self.io;
        match action {
            Action::Send(frame) => self.inputs.send(frame),
            Action::Dial(address) => {
                let dialler = dialler.clone();
                // Health: reported as `Kind::Link`.
                self.dialling = Some(tokio::spawn(async move { dialler.open(&address).await }));
            }
            Action::Hangup => {
                self.inputs.streams = None;
                self.dialling.take().inspect(JoinHandle::abort);
            }
            Action::Ready(now) => {
                ready.send_if_modified(|ready| std::mem::replace(ready, now.clone()) != now);
            }
            Action::Drained(is_drained) => drop(drained.send_replace(is_drained)),
            Action::RunBridges(all) => {
                // Report the final counters of any bridges that are about to leave this edge.
                self.hub.report_bridges(bridges.reports(), Vec::new());
                bridges.follow(all);
            }
            Action::StopBridges => bridges.stop(),
            Action::ReportBridges => {
                // Read the states first, so that the counters of a bridge that is reported as connected include all
                // messages that it lost before it connected.
                let states = bridges.states();
                self.hub.report_bridges(bridges.reports(), states);
            }
            // The caller may have stopped waiting.
            Action::Left => drop(self.on_left.take().map(|done| done.send(()))),
            Action::Exit => drop(self.on_exit.take().map(|done| done.send(()))),
        }
    }

    fn flush(&mut self) {
        self.hub.flush(|shard, batch| match self.io.inboxes[usize::from(shard)].try_reserve() {
            Ok(permit) => permit.send(std::mem::take(batch)),
            Err(TrySendError::Full(())) => {}
            // The shard has ended, because the edge is shutting down.
            Err(TrySendError::Closed(())) => batch.clear(),
        });
    }
}

impl Inputs {
    /// Sends a frame. An error is ignored: the stream has ended, and [`FromLeader::Closed`] will follow.
    fn send(&self, frame: ToLeader) {
        let Some(streams) = &self.streams else { return };
        match frame {
            ToLeader::Control(frame) => drop(streams.control.send(frame)),
            ToLeader::Session(frame) => drop(streams.session.send(frame)),
            ToLeader::Publish(frame) => drop(streams.publish.send(frame)),
            ToLeader::Receipts(frame) => drop(streams.receipts.send(frame)),
            ToLeader::Fetch(frame) => drop(streams.fetch.send(frame)),
            // The queue cannot be full, because the hub sends at most `transient_room` frames per turn.
            ToLeader::Transient(frame) => drop(streams.transient.try_send(frame)),
        }
    }
}

impl Queues for Inputs {
    fn shards(&mut self) -> Option<Vec<ToHub>> {
        self.shards.try_recv().ok()
    }

    fn control(&mut self) -> Option<FromLeader> {
        self.streams.as_mut()?.heard.try_recv().ok()
    }

    fn frame(&mut self) -> Option<FromLeader> {
        self.streams.as_mut()?.frames.try_recv().ok()
    }

    fn delivery(&mut self) -> Option<Deliver> {
        self.streams.as_mut()?.delivers.try_recv().ok()
    }

    fn transient_room(&self) -> usize {
        self.streams.as_ref().map_or(0, |streams| streams.transient.capacity())
    }
}

async fn recv<T>(receiver: Option<&mut mpsc::Receiver<T>>) -> T {
    if let Some(receiver) = receiver
        && let Some(frame) = receiver.recv().await
    {
        return frame;
    }
    pending().await
}

/// Waits until the inbox has room or its shard has ended; forever if there is no inbox to wait for.
async fn room(inbox: Option<&mpsc::Sender<Vec<ToShard>>>) {
    match inbox {
        Some(inbox) => drop(inbox.reserve().await),
        None => pending().await,
    }
}

/// Waits for the attempt to open a link; forever if there is none.
async fn dialled(dialling: &mut Option<JoinHandle<anyhow::Result<LinkStreams>>>) -> Option<LinkStreams> {
    let Some(task) = dialling else { return pending().await };
    let result = task.await.map_err(anyhow::Error::new).flatten();
    *dialling = None;
    result.inspect_err(|error| tracing::debug!("cannot open a link to a control node: {error:#}")).ok()
}
