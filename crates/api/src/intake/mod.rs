//! Bounds the memory of all requests together.
//!
//! A request first reserves memory for its bytes as they arrive (`receive`, `stream`). It never waits for that memory,
//! because unread bytes would block the other calls of its HTTP/2 connection. Then its items are counted (`tally`,
//! `wire`), up to the first excess, and it waits for the memory that decoding and `expansion` need. Apps share both kinds as
//! `pool` describes, and small requests have pools of their own. A service that keeps a message for longer, or decodes
//! it in parts, uses the `handover`: a push of a stream keeps its memory until its response.
//!
//! Whether a token may act in the request's app is checked only after decoding.

mod expansion;
mod handover;
mod pool;
mod receive;
mod schema;
mod stream;
pub(crate) mod tally;
pub(crate) mod wire;

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::FutureExt as _;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::timeout,
};
use tonic::Status;

use self::pool::{Pool, Share};
pub(crate) use self::{
    expansion::EXPANDED_PART_LEN,
    handover::{Handed, Handover},
    receive::{Incomplete, discard},
};
use crate::{account::Account, reason::Reason, status};

const MIB: usize = 1024 * 1024;
/// Largest request: 100,000 terminal ids of the longest kind, or a push with the largest payload.
pub(crate) const REQUEST_LEN_MAX: usize = 32 * MIB;
/// Less than an open call costs anyway. Not counted, so that health checks always pass.
const UNCOUNTED_MAX: usize = 2 * 1024;
/// Amounts up to this come from the pools of small requests.
const SMALL_MAX: usize = 128 * 1024;
/// The size of each of the two pools for small requests.
const SMALL_POOL: usize = 64 * MIB;
/// Bounds the received bytes of larger requests.
const RECEIVED_POOL: usize = 192 * MIB;
/// Bounds larger decoded requests, whose memory is estimated from their size, their items and the names in their
/// expressions.
const DECODED_POOL: usize = 384 * MIB;
/// A request that needs more is charged this much, and only one such call runs at a time. The largest request is
/// estimated at 350 MiB, and the requests of one app at 610 MiB together.
const CHARGE_MAX: usize = DECODED_POOL / 4;
/// Threads that parse large requests: two for one app, four in all.
const THREADS_POOL: usize = 5;
/// Fewer bytes are parsed on the runtime's own thread.
const INLINE_LEN_MAX: usize = 32 * 1024;
/// How long a request waits for memory or a thread before it is refused.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// The memory for the requests of a node. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Memory(Arc<Pools>);

#[derive(Debug)]
struct Pools {
    /// Of small amounts, and of large ones.
    received: [Pool; 2],
    decoded: [Pool; 2],
    oversized: Arc<Semaphore>,
    threads: Pool,
}

/// That memory, for one caller.
#[derive(Clone, Debug)]
pub(crate) struct Intake {
    pools: Arc<Pools>,
    account: Account,
}

/// Memory that is reserved until this is dropped.
#[derive(Debug, Default)]
pub(crate) struct Reserved {
    _share: Option<Share>,
    _oversized: Option<OwnedSemaphorePermit>,
}

struct Charged {
    bytes: Vec<u8>,
    _reserved: Reserved,
}

impl AsRef<[u8]> for Charged {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Reserved {
    /// Lets the next oversized request run. For a call that has done its work, and lasts as long as its caller likes.
    pub(crate) fn without_turn(self) -> Self {
        Self { _oversized: None, ..self }
    }

    /// Keeps the reservation as long as any part of `bytes` is in use.
    pub(crate) fn attach(self, bytes: Vec<u8>) -> Bytes {
        Bytes::from_owner(Charged { bytes, _reserved: self })
    }
}

impl Memory {
    pub(crate) fn new() -> Self {
        Self(Arc::new(Pools {
            received: [SMALL_POOL, RECEIVED_POOL].map(Pool::new),
            decoded: [SMALL_POOL, DECODED_POOL].map(Pool::new),
            oversized: Arc::new(Semaphore::new(1)),
            threads: Pool::new(THREADS_POOL),
        }))
    }

    pub(crate) fn intake(&self, account: Account) -> Intake {
        Intake { pools: Arc::clone(&self.0), account }
    }
}

impl Intake {
    /// Reserves memory for what has been received already, without waiting.
    pub(crate) fn reserve_received(&self, len: usize) -> Result<Reserved, Status> {
        if len <= UNCOUNTED_MAX {
            return Ok(Reserved::default());
        }
        let share = self.pools.received[usize::from(len > SMALL_MAX)].try_take(&self.account, len);
        Ok(Reserved { _share: Some(share.ok_or_else(busy)?), _oversized: None })
    }

    /// Waits for memory to decode a request. To avoid deadlock, the caller holds no other such reservation.
    pub(crate) async fn reserve(&self, cost: usize) -> Result<Reserved, Status> {
        let wait = async {
            let share = self.share(cost).await;
            let oversized = match cost > CHARGE_MAX {
                true => Arc::clone(&self.pools.oversized).acquire_owned().await.ok(),
                false => None,
            };
            Reserved { _share: share, _oversized: oversized }
        };
        timeout(WAIT_MAX, wait).await.map_err(|_| busy())
    }

    /// The same for a message of a stream. The wait is a task of its own: a service may stop polling its stream, which
    /// must not block the app's queue.
    async fn reserve_streamed(&self, cost: usize) -> Result<Reserved, Status> {
        let share = match self.share(cost).now_or_never() {
            Some(share) => share,
            None => {
                let intake = self.clone();
                // Health: the caller gets the outcome.
                let wait = tokio::spawn(async move { timeout(WAIT_MAX, intake.share(cost)).await });
                wait.await.map_err(|_| status::going_down())?.map_err(|_| busy())?
            }
        };
        Ok(Reserved { _share: share, _oversized: None })
    }

    async fn share(&self, cost: usize) -> Option<Share> {
        if cost <= UNCOUNTED_MAX {
            return None;
        }
        Some(
            self.pools.decoded[usize::from(cost > SMALL_MAX)].take(&self.account, cost.min(CHARGE_MAX)).await,
        )
    }

    /// Runs `work`, which reads `len` bytes, without blocking other calls.
    pub(crate) async fn parse<T: Send + 'static>(
        &self,
        len: usize,
        work: impl FnOnce() -> Result<T, Status> + Send + 'static,
    ) -> Result<T, Status> {
        if len <= INLINE_LEN_MAX {
            return work();
        }
        let thread =
            timeout(WAIT_MAX, self.pools.threads.take(&self.account, 1)).await.map_err(|_| busy())?;
        let done = tokio::task::spawn_blocking(move || {
            let _thread = thread;
            work()
        });
        done.await.map_err(|_| status::going_down())?
    }
}

fn busy() -> Status {
    Reason::TooManyCalls.status(
        "this node has no memory left for requests of this app, and did not process this request: try again, \
         with fewer large \
         requests at a time",
    )
}
