//! `Terminals/SetOwner`: sets who may log in as a terminal. Also records owners for imports and issued credentials.

use cluster_grpc::admin;
use cluster_proto::{
    AppId, Feature, TerminalId,
    link::UnbindReason,
    login::{LoginChange, USER_NAME_LEN_MAX},
    owner::{OWNERS_PER_CHANGE_MAX, Owner, PASSWD_REALM},
};
use raft_store::CommandBody;
use tables::Tables;
use tonic::Status;

use crate::{
    auth::Caller,
    reason::Reason,
    services::{Services, validate},
    status,
};

impl Services {
    pub(super) async fn replace_owner(
        &self,
        caller: &Caller,
        asked: admin::SetOwnerRequest,
    ) -> Result<(), Status> {
        let (app, name) = self.app_for(caller, &asked.app).await?;
        let id = validate::id("id", asked.id)?;
        self.linearize().await?;
        let owner = match (asked.user.is_empty(), asked.shared, asked.release) {
            (false, false, false) => Some(user(&self.tables, app, "user", asked.user)?),
            (true, true, false) => Some(Owner::Shared),
            (true, false, true) => None,
            _ => {
                return Err(validate::invalid(
                    Reason::FieldsConflict,
                    "user",
                    "give one of user, shared and release",
                ));
            }
        };
        self.require(Feature::Owners)?;
        self.refuse_bridges(app, [&id].into_iter())?;
        // The row of an id that is not registered would never be removed.
        let is_registered = self.tables.terminal_no(app, &id).is_some_and(|no| no.is_registered());
        if !is_registered && (owner.is_some() || self.tables.owner(app, &id).is_none()) {
            return Err(status::no_terminal(&id));
        }
        let what =
            format!("{id}: {}", owner.as_ref().map_or_else(|| "released".to_owned(), Owner::to_string));
        let act = caller.routine("terminal.owner", name, what);
        self.commit_as(act, CommandBody::Login(LoginChange::SetOwner(app, id.clone(), owner))).await?;
        let disconnected = self.control.disconnect(app, &id, UnbindReason::Kicked).await;
        disconnected.map(drop).ok_or_else(|| status::after("the owner is set", &status::presence_unknown()))
    }

    /// Gives owners to those of these terminals that have none.
    pub(in crate::services) async fn add_owners(
        &self,
        app: AppId,
        mut owners: Vec<(TerminalId, Owner)>,
    ) -> Result<(), Status> {
        if !self.tables.has(Feature::Owners) {
            return Ok(());
        }
        owners.retain(|(id, _)| self.tables.owner(app, id).is_none());
        for owners in owners.chunks(OWNERS_PER_CHANGE_MAX) {
            self.commit(CommandBody::Login(LoginChange::AddOwners(app, owners.to_vec()))).await?;
        }
        Ok(())
    }
}

/// The app's password user of this name. If there is none, the first user of any step who logs in with this name.
pub(in crate::services) fn user(
    tables: &Tables,
    app: AppId,
    field: &str,
    name: String,
) -> Result<Owner, Status> {
    if name.len() > USER_NAME_LEN_MAX {
        return Err(validate::too_much(field, name.len(), USER_NAME_LEN_MAX, "bytes"));
    }
    Ok(Owner::User { realm: tables.user(app, &name).map(|_| PASSWD_REALM.to_owned()), name })
}
