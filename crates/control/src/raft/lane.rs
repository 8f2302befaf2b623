//! Multiplexes Raft calls over one long-lived QUIC stream. Many calls are in flight at once, and responses come in any
//! order.
//!
//! A call that its caller has abandoned stays in a bounded table until its response arrives, the table fills up, or the
//! connection ends.

use std::collections::HashMap;

use cluster_proto::raft_rpc::{RaftAnswer, RaftFrame, RaftRequest, RaftResult};
use net::frames::{FrameError, FrameReceiver, FrameSender};
use tokio::sync::{mpsc, oneshot};
use tracing::{debug, warn};

/// The most calls that wait to be written. Further callers wait, up to their own timeouts.
pub(super) const QUEUE_MAX: usize = 64;
/// The most calls that await a response. At this limit, further calls stay in the queue.
const WAITING_MAX: usize = 256;
/// The most encoded bytes that QUIC has not accepted yet. At this limit, calls stay queued. One call may overshoot it.
const UNFLUSHED_MAX: usize = 64 * 1024;

/// A call and the channel for its result. A dropped receiver means that the caller has abandoned the call.
#[derive(Debug)]
pub(super) struct Call {
    pub(super) frame: RaftFrame,
    pub(super) answer: oneshot::Sender<RaftResult>,
}

/// Drives a stream until all senders of `queue` are dropped or the stream fails. A failure closes the connection,
/// because a link needs both of its lanes, and fails the calls in flight.
pub(super) async fn run(
    connection: quinn::Connection,
    sender: FrameSender<RaftRequest>,
    receiver: FrameReceiver<RaftAnswer>,
    queue: mpsc::Receiver<Call>,
) {
    let lane = Lane { sender, waiting: HashMap::new(), last_id: 0 };
    if let Err(reason) = lane.serve(receiver, queue).await {
        if reason.is_unreadable() {
            warn!(remote = %connection.remote_address(), %reason, "cannot decode a Raft response; check that the versions of both nodes are compatible");
        } else {
            debug!(%reason, "Raft stream ended");
        }
        connection.close(reason.close_code(), b"a Raft stream ended");
    }
}

struct Lane {
    sender: FrameSender<RaftRequest>,
    waiting: HashMap<u64, oneshot::Sender<RaftResult>>,
    last_id: u64,
}

impl Lane {
    async fn serve(
        mut self,
        mut receiver: FrameReceiver<RaftAnswer>,
        mut queue: mpsc::Receiver<Call>,
    ) -> Result<(), FrameError> {
        loop {
            tokio::select! {
                answer = receiver.recv() => match answer? {
                    Some(answer) => self.complete(answer),
                    None => return Err(FrameError::Closed),
                },
                call = queue.recv(), if self.has_room() => match call {
                    Some(call) => {
                        self.write(call)?;
                        self.write_queued(&mut queue)?;
                    }
                    None => return Ok(()),
                },
                flushed = self.sender.flush(), if self.sender.unflushed() > 0 => flushed?,
            }
        }
    }

    fn has_room(&mut self) -> bool {
        if self.waiting.len() >= WAITING_MAX {
            self.waiting.retain(|_, answer| !answer.is_closed());
        }
        self.waiting.len() < WAITING_MAX && self.sender.unflushed() < UNFLUSHED_MAX
    }

    /// Encodes as many queued calls as there is room for, so that one write sends them all.
    fn write_queued(&mut self, queue: &mut mpsc::Receiver<Call>) -> Result<(), FrameError> {
        while self.has_room() {
            let Ok(call) = queue.try_recv() else { break };
            self.write(call)?;
        }
        Ok(())
    }

    fn write(&mut self, call: Call) -> Result<(), FrameError> {
        if call.answer.is_closed() {
            return Ok(());
        }
        self.last_id += 1;
        match self.sender.push(&RaftRequest { id: self.last_id, frame: call.frame }) {
            Ok(()) => drop(self.waiting.insert(self.last_id, call.answer)),
            // The call is too large for a frame. It fails, but the stream remains usable.
            Err(FrameError::Codec(error)) => drop(call.answer.send(RaftResult::Err(error.to_string()))),
            Err(error) => return Err(error),
        }
        Ok(())
    }

    fn complete(&mut self, answer: RaftAnswer) {
        // An unknown id belongs to an abandoned call that `has_room` has removed.
        if let Some(waiting) = self.waiting.remove(&answer.id) {
            let _ = waiting.send(answer.result);
        }
    }
}
