//! `Pushes/Watch`: streams the status of a push whenever it changes.

use std::time::Duration;

use cluster_grpc::admin;
use cluster_proto::{AppId, PushId};
use tokio::time::{Instant, Interval, MissedTickBehavior};
use tonic::Status;

use super::super::log_stream::SILENT_MAX;
use crate::{auth::StreamCaller, services::Services, status};

/// A watcher is told at most this often.
const WATCH_EVERY: Duration = Duration::from_millis(100);

/// One watcher: the counts when they change, until nothing is pending.
pub(super) struct Watch {
    services: Services,
    caller: StreamCaller,
    app: AppId,
    push: PushId,
    tick: Interval,
    next: Next,
    last: admin::StatusResponse,
}

enum Next {
    First,
    Changes,
    End,
}

/// Nobody is pending for a push whose audience is still to be made.
fn is_to_come(status: &admin::StatusResponse) -> bool {
    use admin::ReleasePhase::{Held, WaitingForTime};
    status.waits_for_device
        || status.release.is_some_and(|release| matches!(release.phase(), WaitingForTime | Held))
}

impl Watch {
    pub(super) fn new(
        services: Services,
        caller: StreamCaller,
        app: AppId,
        push: PushId,
        first: admin::StatusResponse,
    ) -> Self {
        let mut tick = tokio::time::interval(WATCH_EVERY);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Self { services, caller, app, push, tick, next: Next::First, last: first }
    }

    pub(super) async fn next(mut self) -> Option<(Result<admin::StatusResponse, Status>, Self)> {
        let answer = match self.next {
            Next::First => Ok(self.last.clone()),
            Next::Changes => self.change().await,
            Next::End => return None,
        };
        let more = matches!(&answer, Ok(status) if status.pending > 0 || is_to_come(status));
        self.next = if more { Next::Changes } else { Next::End };
        Some((answer, self))
    }

    /// The position moves with every entry of anybody; only then is it worth to ask again.
    async fn change(&mut self) -> Result<admin::StatusResponse, Status> {
        let began = Instant::now();
        loop {
            self.tick.tick().await;
            if !self.services.control.leadership().borrow().is_leader {
                return Err(status::leader_changed("call Watch again"));
            }
            self.caller.now()?;
            if began.elapsed() >= SILENT_MAX {
                return Ok(self.last.clone());
            }
            if self.services.tables.applied().index == self.last.log_index {
                continue;
            }
            let now = self.services.status_of(self.app, self.push).await?;
            let changed =
                admin::StatusResponse { log_index: self.last.log_index, ..now.clone() } != self.last;
            self.last = now;
            if changed {
                return Ok(self.last.clone());
            }
        }
    }
}
