//! Linearizable reads with Raft's ReadIndex. One heartbeat round to a quorum serves all reads that were waiting when
//! the round began.
//!
//! A lease would save the round, but a process that was stopped and continued, or a machine that was suspended, would
//! rely on a lease that expired long ago. So every round asks a quorum.

use std::{future::Future, time::Duration};

use cluster_proto::NodeId;
use openraft::{
    ReadPolicy,
    errors::{LinearizableReadError, RaftError},
};
use tables::{Position, Tables};
use tokio::{
    sync::{mpsc, oneshot},
    time::timeout,
};

use crate::{state_machine::Raft, type_config::TypeConfig};

/// The maximum number of queued reads. Further reads wait for room; the number of callers is bounded elsewhere.
const QUEUE_LEN_MAX: usize = 4 * 1024;
/// The timeout of a round. It expires when no quorum is reachable, or when apply is far behind.
const ROUND_MAX: Duration = Duration::from_secs(2);

/// Why this node cannot serve a linearizable read now.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// Only the leader serves linearizable reads.
    #[error("this node is not the leader")]
    NotLeader {
        /// The current leader, if known.
        leader: Option<NodeId>,
    },
    /// No quorum responded in time.
    #[error("no quorum of the control group responded in time")]
    NoQuorum,
    /// This node is shutting down.
    #[error("this node is stopping")]
    Stopped,
}

type Reply = oneshot::Sender<Result<Position, ReadError>>;

/// A handle to the task that serves reads.
#[derive(Clone, Debug)]
pub(crate) struct Reads {
    queue: mpsc::Sender<Reply>,
}

impl Reads {
    /// Returns the handle and the task. The task ends when all handles are dropped.
    pub(crate) fn new(raft: Raft, tables: Tables) -> (Self, impl Future<Output = ()> + Send) {
        let (queue, waiting) = mpsc::channel(QUEUE_LEN_MAX);
        (Self { queue }, run(raft, tables, waiting))
    }

    pub(crate) async fn linearize(&self) -> Result<Position, ReadError> {
        let (reply, answer) = oneshot::channel();
        self.queue.send(reply).await.map_err(|_| ReadError::Stopped)?;
        answer.await.map_err(|_| ReadError::Stopped)?
    }
}

async fn run(raft: Raft, tables: Tables, mut waiting: mpsc::Receiver<Reply>) {
    let mut round = Vec::new();
    while waiting.recv_many(&mut round, QUEUE_LEN_MAX).await > 0 {
        let result = ask(&raft, &tables).await;
        for reply in round.drain(..) {
            drop(reply.send(result.clone()));
        }
    }
}

async fn ask(raft: &Raft, tables: &Tables) -> Result<Position, ReadError> {
    let asked = timeout(ROUND_MAX, raft.ensure_linearizable(ReadPolicy::ReadIndex)).await;
    match asked.map_err(|_| ReadError::NoQuorum)? {
        Ok(_) => Ok(tables.applied()),
        Err(error) => Err(read_error(error)),
    }
}

fn read_error(error: RaftError<TypeConfig, LinearizableReadError<TypeConfig>>) -> ReadError {
    match error {
        RaftError::APIError(LinearizableReadError::ForwardToLeader(forward)) => {
            ReadError::NotLeader { leader: forward.leader_id.map(NodeId) }
        }
        RaftError::APIError(LinearizableReadError::QuorumNotEnough(_)) => ReadError::NoQuorum,
        RaftError::Fatal(_) => ReadError::Stopped,
    }
}
