//! Reads, sets and describes the app setting `default_wake`.

use cluster_grpc::admin::DefaultWake;
use cluster_proto::{AppId, Feature, wake::WakeChange};
use raft_store::CommandBody;
use tonic::Status;

use super::{Services, validate::wrong};
use crate::{auth::Caller, reason::Reason};

impl Services {
    /// Returns whether notifications are to wake by default, or `None` to keep the setting.
    pub(super) fn read_default_wake(&self, number: i32) -> Result<Option<bool>, Status> {
        match DefaultWake::try_from(number) {
            Ok(DefaultWake::Unspecified) => Ok(None),
            Ok(setting) => self.require(Feature::WakeOptions).map(|()| Some(setting == DefaultWake::On)),
            Err(_) => Err(wrong(
                Reason::FieldInvalid,
                "default_wake",
                "must be DEFAULT_WAKE_OFF or DEFAULT_WAKE_ON",
            )),
        }
    }

    pub(super) async fn set_default_wake(
        &self,
        caller: &Caller,
        (app, name): (AppId, &str),
        wakes: Option<bool>,
    ) -> Result<(), Status> {
        let Some(wakes) = wakes else { return Ok(()) };
        let act = caller.act("app.update", name, if wakes { "default_wake=on" } else { "default_wake=off" });
        self.commit_as(act, CommandBody::Wake(WakeChange::SetDefault(app, wakes))).await
    }

    pub(super) fn default_wake(&self, app: AppId) -> DefaultWake {
        if self.tables.wakes_by_default(app) { DefaultWake::On } else { DefaultWake::Off }
    }
}
