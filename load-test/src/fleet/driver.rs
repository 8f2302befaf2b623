//! Connects a synthetic edge to the network: dials the control nodes over QUIC, and carries the link's frames.

use std::{
    cell::RefCell,
    future::{pending, ready},
    rc::Rc,
    time::Duration,
};

use anyhow::Result;
use cluster_proto::{EdgeMs, Level, link::Transient};
use fabric_core::link::EdgeOutput;
use net::link::{Dialler, FromLeader, LinkStreams};
use tokio::{
    runtime::Handle,
    sync::mpsc,
    task::{JoinHandle, yield_now},
    time::sleep,
};

use super::{edge::Edge, terminals::Terminals};
use crate::clock::now_ns;

/// The most frames that one turn handles, apart from deliveries.
const FRAMES_PER_TURN: usize = 1_024;
const WAIT_MAX_MS: u64 = 1_000;

#[derive(Debug)]
pub(super) struct Driver {
    pub(super) edge: Rc<RefCell<Edge>>,
    pub(super) terminals: Rc<RefCell<Terminals>>,
    pub(super) dialler: Dialler,
    /// Where QUIC runs, and where frames are encoded.
    pub(super) network: Handle,
    /// Each entry causes a turn, and holds QoS 0 messages to send. Bounded by the window of the relay step.
    pub(super) orders: mpsc::UnboundedReceiver<Vec<Transient>>,
}

#[derive(Default)]
struct Connection {
    streams: Option<LinkStreams>,
    dialling: Option<JoinHandle<Result<LinkStreams>>>,
}

impl Driver {
    /// Runs until the sender of the orders is dropped.
    pub(super) async fn run(mut self) {
        let mut connection = Connection::default();
        loop {
            self.turn(&mut connection);
            yield_now().await;
            let (may_deliver, is_delivering, wait_ms) = {
                let edge = self.edge.borrow();
                let wait_ms = edge.deadline_ms().ms_since(now_ms()).min(WAIT_MAX_MS);
                (edge.link.may_act(now_ms()), edge.is_delivering(), wait_ms)
            };
            let (heard, frames, delivers) = match &mut connection.streams {
                Some(LinkStreams { heard, frames, delivers, .. }) => {
                    (Some(heard), Some(frames), Some(delivers))
                }
                None => (None, None, None),
            };
            tokio::select! {
                biased;
                order = self.orders.recv() => {
                    let Some(messages) = order else { return };
                    // A message that is not sent is never received, which fails the step.
                    for (message, streams) in messages.into_iter().zip(connection.streams.iter().cycle()) {
                        let _ = streams.transient.try_send(message);
                    }
                }
                frame = recv(heard) => self.frame(frame, &mut connection),
                frame = recv(frames) => self.frame(frame, &mut connection),
                () = ready(()), if may_deliver && is_delivering => {}
                frame = recv(delivers), if may_deliver => {
                    self.edge.borrow_mut().deliver(now_ms(), frame, &mut self.terminals.borrow_mut());
                }
                streams = dialled(&mut connection.dialling) => self.dialled(streams, &mut connection),
                () = sleep(Duration::from_millis(wait_ms)) => {}
            }
        }
    }

    fn dialled(&self, streams: Option<LinkStreams>, connection: &mut Connection) {
        let link = &mut self.edge.borrow_mut().link;
        match &streams {
            Some(streams) if streams.level < Level::V0_3 => {
                self.terminals.borrow_mut().fail("the control nodes must run 0.3.0 or later".to_owned());
            }
            Some(streams) => link.handle_connected(now_ms(), streams.level),
            None => link.handle_disconnected(now_ms()),
        }
        *connection = Connection { streams, dialling: None };
    }

    fn frame(&self, frame: FromLeader, connection: &mut Connection) {
        let link = &mut self.edge.borrow_mut().link;
        match frame {
            FromLeader::Control(frame) => link.handle_control(now_ms(), frame),
            FromLeader::Session(reply) => link.handle_session_reply(now_ms(), reply),
            FromLeader::Committed(committed) => link.handle_committed(now_ms(), committed),
            FromLeader::Closed(_) => {
                link.handle_disconnected(now_ms());
                connection.streams = None;
            }
            FromLeader::Published(_) | FromLeader::Payload(_) | FromLeader::Transient(_) => {}
        }
    }

    fn turn(&self, connection: &mut Connection) {
        for _ in 0..FRAMES_PER_TURN {
            let Some(streams) = &mut connection.streams else { break };
            let Ok(frame) = streams.heard.try_recv().or_else(|_| streams.frames.try_recv()) else { break };
            self.frame(frame, connection);
        }
        let (mut edge, mut terminals) = (self.edge.borrow_mut(), self.terminals.borrow_mut());
        let now_ms = now_ms();
        edge.link.handle_timeout(now_ms);
        // First the outputs, because a delivery must not overtake the replies that have arrived before it.
        while let Some(output) = edge.poll_output(now_ms, &mut terminals) {
            self.perform(output, connection);
        }
        if let Some(streams) = connection.streams.as_mut().filter(|_| edge.link.may_act(now_ms)) {
            let waiting = std::iter::from_fn(|| streams.delivers.try_recv().ok());
            edge.deliver_some(now_ms, waiting, &mut terminals);
        }
        while let Some(output) = edge.poll_output(now_ms, &mut terminals) {
            self.perform(output, connection);
        }
    }

    /// Ignores send errors, because they mean that the link has ended, which is about to be reported.
    fn perform(&self, output: EdgeOutput, connection: &mut Connection) {
        match (output, &connection.streams) {
            (EdgeOutput::Dial { address }, _) => {
                let dialler = self.dialler.clone();
                connection.dialling = Some(self.network.spawn(async move { dialler.open(&address).await }));
            }
            (EdgeOutput::Hangup, _) => drop(std::mem::take(connection).dialling.inspect(JoinHandle::abort)),
            (EdgeOutput::Control(frame), Some(streams)) => drop(streams.control.send(frame)),
            (EdgeOutput::Session(frame), Some(streams)) => drop(streams.session.send(frame)),
            (EdgeOutput::Receipts(frame), Some(streams)) => drop(streams.receipts.send(frame)),
            _ => {}
        }
    }
}

pub(super) fn now_ms() -> EdgeMs {
    EdgeMs(now_ns() / 1_000_000)
}

/// Waits for ever without a link. The end of a link arrives as a frame.
async fn recv<T>(queue: Option<&mut mpsc::Receiver<T>>) -> T {
    if let Some(queue) = queue
        && let Some(frame) = queue.recv().await
    {
        return frame;
    }
    pending().await
}

async fn dialled(dialling: &mut Option<JoinHandle<Result<LinkStreams>>>) -> Option<LinkStreams> {
    match dialling {
        Some(dialling) => dialling.await.ok()?.ok(),
        None => pending().await,
    }
}
