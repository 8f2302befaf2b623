//! Reads, sets and describes the app setting `when_full`.

use cluster_grpc::admin::WhenFull;
use cluster_proto::{AppId, Feature};
use raft_store::CommandBody;
use tonic::Status;

use super::{Services, validate::invalid};
use crate::{auth::Caller, reason::Reason};

impl Services {
    /// Returns whether publishers are to wait, or `None` to keep the setting.
    pub(super) fn read_when_full(&self, number: i32) -> Result<Option<bool>, Status> {
        match WhenFull::try_from(number) {
            Ok(WhenFull::Unspecified) => Ok(None),
            Ok(setting) => self.require(Feature::WhenFull).map(|()| Some(setting == WhenFull::Wait)),
            Err(_) => {
                let why =
                    format!("when_full is {number}: it must be 1 (WHEN_FULL_DROP) or 2 (WHEN_FULL_WAIT)");
                Err(invalid(Reason::FieldInvalid, "when_full", why))
            }
        }
    }

    pub(super) async fn set_when_full(
        &self,
        caller: &Caller,
        (app, name): (AppId, &str),
        waits: Option<bool>,
    ) -> Result<(), Status> {
        let Some(waits) = waits else { return Ok(()) };
        let what = if waits { "when_full=wait" } else { "when_full=drop" };
        self.commit_as(caller.act("app.update", name, what), CommandBody::SetWhenFull { app, waits }).await
    }

    pub(super) fn when_full(&self, app: AppId) -> WhenFull {
        if self.tables.waits_when_full(app) { WhenFull::Wait } else { WhenFull::Drop }
    }
}
