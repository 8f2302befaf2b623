//! Serves the inbox requests that edges forward.
//!
//! They only notify the leader's actor, and need none of its state: apply decides which pushes may be returned, and
//! records that in the tables for later recalls.
//!
//! - [`plan`]: authorises a request, and turns it into a reply or a command.
//! - [`page`]: reads the pushes that a terminal is owed.
//! - [`rates`]: limits requests per terminal and per app.

mod page;
pub(crate) mod plan;
mod rates;

use std::{sync::Arc, time::Duration};

use cluster_proto::{
    PushId, TerminalNo,
    link::{InboxRefusal, InboxReply, InboxRequest},
};
use raft_store::{Command, CommandBody, ControlGroup, ProposeError};
use tables::{Applied, Tables};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, mpsc},
    task::spawn_blocking,
    time::{sleep, timeout},
};

use self::plan::{InboxPlan, delivered_waves, plan_with_notices};
pub use self::rates::InboxRates;
use crate::leader::{Now, Question};

/// The threads that may read the tables at once. Apply waits for each read.
const READERS_MAX: usize = 2;
/// The longest time for one request, including its commit.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The reports of deliveries that may wait for their outcome. Further ones are refused.
const REPORTS_MAX: usize = 4_096;
const RETRY_AFTER: Duration = Duration::from_millis(200);

#[derive(Clone, Debug)]
pub(crate) struct Inboxes {
    group: ControlGroup,
    actor: mpsc::Sender<Question>,
    rates: Arc<InboxRates>,
    readers: Arc<Semaphore>,
    reports: Arc<Semaphore>,
}

impl Inboxes {
    pub(crate) fn new(group: ControlGroup, actor: mpsc::Sender<Question>) -> Self {
        Self {
            group,
            actor,
            rates: Arc::default(),
            readers: Arc::new(Semaphore::new(READERS_MAX)),
            reports: Arc::new(Semaphore::new(REPORTS_MAX)),
        }
    }

    pub(crate) async fn serve(&self, request: InboxRequest) -> InboxReply {
        let reply = timeout(TIMEOUT, self.try_serve(request)).await.ok().flatten();
        reply.unwrap_or(InboxReply::Refused(InboxRefusal::Unavailable))
    }

    async fn try_serve(&self, request: InboxRequest) -> Option<InboxReply> {
        // A deposed leader would refuse a new secret, or tell a woken terminal that it is owed nothing.
        self.group.linearize().await.ok()?;
        let now = Now { mono_ms: self.group.boot_ms(), log_ms: self.group.now_ms() };
        let rates = Arc::clone(&self.rates);
        let (plan, notices) =
            self.read(move |tables| plan_with_notices(tables, &rates, now, request)).await?;
        for notice in notices {
            self.actor.send(notice).await.ok()?;
        }
        let (change, pending) = match plan {
            InboxPlan::Reply(reply) => return Some(reply),
            InboxPlan::Commit(change, pending) => (change, pending),
        };
        let command = Command::own(CommandBody::Wake(change));
        let applied = match pending.delivered() {
            None => self.group.propose(command).await.ok()?,
            Some(delivered) => {
                let permit = Arc::clone(&self.reports).try_acquire_owned().ok()?;
                // Its own task, so that neither the timeout nor a lost link separates the commit from the withdrawal.
                // Health: the caller gets the outcome.
                tokio::spawn(self.clone().report(command, delivered, permit)).await.ok()??
            }
        };
        Some(pending.reply(applied))
    }

    /// Commits a report, and then withdraws its delivered pushes from the terminal's MQTT queue.
    async fn report(
        self,
        command: Command,
        (no, pushes): (TerminalNo, Vec<PushId>),
        _permit: OwnedSemaphorePermit,
    ) -> Option<Applied> {
        let applied = until_known(|| self.group.propose(command.clone())).await.ok()?;
        let waves = self.read(move |tables| delivered_waves(tables, no, &pushes)).await?;
        self.actor.send(Question::DeliveredByInbox(no, waves)).await.ok()?;
        Some(applied)
    }

    /// Keeps disk reads off the threads that carry heartbeats. Failed tables return defaults, which are no result.
    async fn read<T: Send + 'static>(&self, read: impl FnOnce(&Tables) -> T + Send + 'static) -> Option<T> {
        let permit = Arc::clone(&self.readers).acquire_owned().await.ok()?;
        let tables = self.group.tables();
        let task = spawn_blocking(move || {
            let _permit = permit;
            let result = read(&tables);
            tables.failure().is_none().then_some(result)
        });
        task.await.ok()?
    }
}

/// Repeats a proposal whose outcome is unknown, until it is applied or this node no longer leads. The next leader finds
/// the delivered pushes when their edge resumes.
async fn until_known<F: Future<Output = Result<Applied, ProposeError>>>(
    mut propose: impl FnMut() -> F,
) -> Result<Applied, ProposeError> {
    let mut result = propose().await;
    if matches!(result, Err(ProposeError::Unknown(_))) {
        while matches!(result, Err(ProposeError::Unknown(_) | ProposeError::Full)) {
            sleep(RETRY_AFTER).await;
            result = propose().await;
        }
    }
    result
}

#[cfg(test)]
mod tests {
    use ProposeError::{Full, NotLeader, Unknown};
    use raft_store::NoResult;

    use super::*;

    #[tokio::test]
    async fn only_an_unknown_outcome_is_repeated_and_only_while_this_node_leads() {
        for script in [
            vec![Err(Full)],
            vec![Err(Unknown(NoResult::Slow)), Err(Full), Ok(Applied::Done)],
            vec![Err(Unknown(NoResult::LeaderLost)), Err(NotLeader { leader: None })],
        ] {
            let mut results = script.iter().cloned();
            let result = until_known(|| std::future::ready(results.next().unwrap())).await;
            assert_eq!(Some(&result), script.last());
        }
    }
}
