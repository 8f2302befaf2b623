//! Reads, sets and describes the app setting `alias_change`.

use cluster_grpc::admin::AliasChange;
use cluster_proto::{AppId, Feature, command::TerminalChange, sign_in::SignInChange};
use raft_store::CommandBody;
use tonic::Status;

use super::{Services, validate::invalid};
use crate::{auth::Caller, reason::Reason};

impl Services {
    /// Returns whether a change of alias is to log out, or `None` to keep the setting.
    pub(super) fn read_alias_change(&self, number: i32) -> Result<Option<bool>, Status> {
        match AliasChange::try_from(number) {
            Ok(AliasChange::Unspecified) => Ok(None),
            Ok(setting) => self.require(Feature::SignIns).map(|()| Some(setting == AliasChange::Logout)),
            Err(_) => {
                let why = format!("alias_change is {number}: it must be 1 (KEEP) or 2 (LOGOUT)");
                Err(invalid(Reason::FieldInvalid, "alias_change", why))
            }
        }
    }

    pub(super) async fn set_alias_change(
        &self,
        caller: &Caller,
        (app, name): (AppId, &str),
        logs_out: Option<bool>,
    ) -> Result<(), Status> {
        let Some(logs_out) = logs_out else { return Ok(()) };
        let what = if logs_out { "alias_change=logout" } else { "alias_change=keep" };
        let change = TerminalChange::SignIn(SignInChange::SetAliasChange { app, logs_out });
        self.commit_as(caller.act("app.update", name, what), CommandBody::Terminal(change)).await
    }

    pub(super) fn alias_change(&self, app: AppId) -> AliasChange {
        if self.tables.alias_change_logs_out(app) { AliasChange::Logout } else { AliasChange::Keep }
    }
}
