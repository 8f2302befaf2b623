//! The part that the streams of receipts and events share: waits for new log entries, and ends a stream when this node
//! loses leadership or the caller loses its rights.

use std::time::{Duration, Instant};

use cluster_proto::AppId;
use raft_store::{Leadership, Positions};
use tokio::sync::watch;
use tonic::{Request, Status};

use super::{Services, validate};
use crate::{auth::CALLER_EVERY, reason::Reason, status};

/// Once something happened, what follows is gathered for so long: a busy log wakes every stream only so often.
const GATHER: Duration = Duration::from_millis(20);

/// A stream says something at least so often: proxies cut what is silent, some after 30 s.
pub(super) const SILENT_MAX: Duration = Duration::from_secs(20);

pub(super) struct LogStream {
    pub(super) app: AppId,
    leadership: watch::Receiver<Leadership>,
    positions: watch::Receiver<Positions>,
    /// Whether the caller may still read what it reads.
    still: Box<dyn Fn() -> Result<(), Status> + Send + Sync>,
    looked_at: Instant,
}

impl Services {
    /// For a caller that may read in the app that its request names.
    pub(super) async fn log_stream<T>(
        &self,
        request: Request<T>,
        app_of: impl FnOnce(&T) -> &str,
    ) -> Result<(LogStream, T), Status> {
        let caller = self.authorizer.allow(&request)?;
        let (metadata, extensions, request) = request.into_parts();
        let name = validate::app_name(app_of(&request)).to_owned();
        let (app, _) = self.app_for(&caller, &name).await?;
        self.linearize().await?;
        let authorizer = self.authorizer.clone();
        let tables = self.tables.clone();
        let still = Box::new(move || {
            authorizer.allow_parts(metadata.as_ref(), &extensions)?;
            if tables.app_by_name(&name) == Some(app) { Ok(()) } else { Err(status::no_app(&name)) }
        });
        let leadership = self.control.leadership();
        let positions = self.group().positions();
        Ok((LogStream { app, leadership, positions, still, looked_at: Instant::now() }, request))
    }
}

impl LogStream {
    /// Before the tables are read: what is applied from now on ends [`Self::wait`].
    pub(super) fn begin_look(&mut self) -> Result<(), Status> {
        if !self.leadership.borrow().is_leader {
            return Err(status::leader_changed("call again with the last cursor"));
        }
        if self.looked_at.elapsed() >= CALLER_EVERY {
            (self.still)()?;
            self.looked_at = Instant::now();
        }
        self.positions.borrow_and_update();
        Ok(())
    }

    pub(super) async fn wait(&mut self) -> Result<(), Status> {
        tokio::select! {
            moved = self.positions.changed() => {
                moved.map_err(|_| status::going_down())?;
                tokio::time::sleep(GATHER).await;
            }
            changed = self.leadership.changed() => changed.map_err(|_| status::going_down())?,
            () = tokio::time::sleep(CALLER_EVERY) => {}
        }
        Ok(())
    }
}

pub(super) fn two_beginnings() -> Status {
    validate::invalid(Reason::FieldsConflict, "from_now", "cursor and from_now are both given: leave one out")
}
