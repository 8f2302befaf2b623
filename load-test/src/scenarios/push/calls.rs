//! The API calls that send pushes, and those that wait until the status or the receipts report delivery.

use std::{cell::RefCell, collections::HashMap, pin::pin, rc::Rc, time::Duration};

use anyhow::{Context as _, Result, bail, ensure};
use cluster_grpc::admin::PushResult;
use tokio::{
    sync::{Semaphore, mpsc},
    task::JoinSet,
    time::{Instant, sleep, timeout},
};

use super::{
    receipts::Receipts,
    source::{Content, Due, Source, Turns, wait},
};
use crate::{clock::now_ns, latency::Latencies, push_api::Api};

/// The interval at which a push's status is polled.
const LOOK: Duration = Duration::from_millis(5);
/// The run fails if it waits this long for a delivery or a receipt.
const DELIVERED_WITHIN: Duration = Duration::from_secs(60);

pub(crate) type Shared<C = Content> = Rc<RefCell<Source<C>>>;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Calls {
    /// One call per push, with `in_flight` concurrent calls.
    Unary { in_flight: u32 },
    /// One call per `len` pushes, with `in_flight` concurrent calls.
    Batch { in_flight: u32, len: u32 },
    /// One call for all pushes, of which at most `in_flight` await a response.
    Stream { in_flight: u32 },
}

/// Pushes until the source has no more. Concurrent calls never address the same terminal, because they could be
/// accepted in either order, which would reorder its messages.
pub(crate) async fn push(source: &Shared, api: &Api, calls: Calls) -> Result<()> {
    let callers = match calls {
        Calls::Unary { in_flight } | Calls::Batch { in_flight, .. } => {
            in_flight.min(source.borrow().streams())
        }
        Calls::Stream { .. } => 1,
    };
    let mut calling = JoinSet::new();
    for caller in 0..callers {
        let source = source.clone();
        let api = api.clone();
        let turns = Turns::of(caller, callers);
        match calls {
            Calls::Unary { .. } => calling.spawn_local(unary(source, api, turns)),
            Calls::Batch { len, .. } => calling.spawn_local(batch(source, api, turns, len)),
            Calls::Stream { in_flight } => calling.spawn_local(stream(source, api, turns, in_flight)),
        };
    }
    while let Some(done) = calling.join_next().await {
        done.context("a task that calls the API failed")??;
    }
    Ok(())
}

async fn unary(source: Shared, api: Api, mut turns: Turns) -> Result<()> {
    while let Some(due) = next(&source, &mut turns).await {
        one(&source, &api, &due).await?;
    }
    Ok(())
}

async fn one(source: &Shared, api: &Api, due: &Due) -> Result<u64> {
    let request = source.borrow().request(due);
    let push = api.push(request).await?.push;
    source.borrow_mut().accepted(due, push);
    Ok(push)
}

async fn batch(source: Shared, api: Api, mut turns: Turns, len: u32) -> Result<()> {
    loop {
        let mut all = Vec::with_capacity(len as usize);
        while all.len() < len as usize {
            let Some(due) = next(&source, &mut turns).await else { break };
            all.push(due);
        }
        if all.is_empty() {
            return Ok(());
        }
        let requests = all.iter().map(|due| source.borrow().request(due)).collect();
        let results = api.push_batch(requests).await?;
        ensure!(
            results.len() == all.len(),
            "the API returned {} responses for {} pushes",
            results.len(),
            all.len()
        );
        for (due, result) in all.iter().zip(results) {
            answered(&source, &api, due, result).await?;
        }
    }
}

/// Sends pushes and reads responses concurrently. Each response makes room for another push.
async fn stream(source: Shared, api: Api, mut turns: Turns, in_flight: u32) -> Result<()> {
    let (requests, receiver) = mpsc::channel(1);
    let mut answers = api.push_stream(receiver).await?;
    let room = Semaphore::new(in_flight as usize);
    let waiting = RefCell::new(HashMap::<u64, Due>::new());
    let sending = async {
        for index in 0.. {
            room.acquire().await?.forget();
            let Some(due) = next(&source, &mut turns).await else { break };
            waiting.borrow_mut().insert(index, due);
            let request = source.borrow().request(&due);
            requests.send(request).await.context("the stream of pushes ended early")?;
        }
        // Closing the requests makes the server end the responses.
        drop(requests);
        Ok::<_, anyhow::Error>(())
    };
    let receiving = async {
        while let Some(answer) =
            answers.message().await.context("read the responses of a stream of pushes")?
        {
            let due = waiting
                .borrow_mut()
                .remove(&answer.index)
                .context("the stream of pushes returned more responses than pushes were sent")?;
            answered(&source, &api, &due, answer).await?;
            room.add_permits(1);
        }
        ensure!(waiting.borrow().is_empty(), "the stream of pushes ended before every push had a response");
        Ok::<_, anyhow::Error>(())
    };
    tokio::try_join!(sending, receiving)?;
    Ok(())
}

/// Records a result from a batch or stream. A refused push is repeated alone, which retries it or gives the reason.
async fn answered(source: &Shared, api: &Api, due: &Due, result: PushResult) -> Result<()> {
    match result.response {
        Some(response) => source.borrow_mut().accepted(due, response.push),
        None => {
            one(source, api, due).await?;
        }
    }
    Ok(())
}

pub(super) async fn next<C>(source: &Shared<C>, turns: &mut Turns) -> Option<Due> {
    let due = source.borrow_mut().take(turns, now_ns())?;
    Some(wait(due).await)
}

/// Sends one push at a time, and waits until its status counts `terminals` receivers. Returns the durations.
pub(super) async fn one_by_one(source: &Shared, api: &Api, terminals: u64) -> Result<Latencies> {
    let mut times = Latencies::default();
    let mut turns = Turns::of(0, 1);
    while let Some(due) = next(source, &mut turns).await {
        let began_ns = now_ns();
        let push = one(source, api, &due).await?;
        delivered(api, push, terminals).await?;
        times.record_ns(now_ns() - began_ns);
    }
    Ok(times)
}

async fn delivered(api: &Api, push: u64, terminals: u64) -> Result<()> {
    let began = Instant::now();
    loop {
        let status = api.status(push).await?;
        let done = status.delivered + status.sent;
        if done >= terminals {
            return Ok(());
        }
        if began.elapsed() > DELIVERED_WITHIN {
            let within = DELIVERED_WITHIN.as_secs();
            bail!("only {done} of {terminals} terminals had received push {push} after {within} s");
        }
        sleep(LOOK).await;
    }
}

/// Follows the receipts while `pushing` runs, and then until each push has reached `terminals` terminals. Returns the
/// times from when each push was due until its last receipt.
pub(super) async fn follow_receipts(
    source: &Shared,
    api: &Api,
    terminals: u64,
    pushing: impl Future<Output = Result<()>>,
) -> Result<Latencies> {
    let mut stream = api.receipts().await?;
    source.borrow_mut().receipts = Some(Receipts::new(terminals));
    let mut pushing = pin!(pushing);
    let mut is_pushing = true;
    while is_pushing || source.borrow().receipts.as_ref().is_some_and(Receipts::is_waiting) {
        tokio::select! {
            pushed = &mut pushing, if is_pushing => {
                pushed?;
                is_pushing = false;
            }
            message = timeout(DELIVERED_WITHIN, stream.message()) => {
                let Ok(message) = message else {
                    ensure!(is_pushing, "some pushes have no receipt, and no receipt arrived for {DELIVERED_WITHIN:?}");
                    continue;
                };
                let message = message.context("read receipts")?.context("the stream of receipts has ended")?;
                let now_ns = now_ns();
                if let Some(receipts) = &mut source.borrow_mut().receipts {
                    message.deltas.iter().for_each(|delta| receipts.told(delta, now_ns));
                }
            }
        }
    }
    let receipts = source.borrow_mut().receipts.take();
    Ok(receipts.map(Receipts::into_times).unwrap_or_default())
}
