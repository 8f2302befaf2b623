//! `Terminals/LogOut`: the user of a shared device leaves it.

use cluster_proto::{Level, TerminalSet, admin, command::LabelChange};
use raft_store::{Applied, CommandBody};
use tonic::Status;

use crate::{
    auth::Caller,
    reason::Reason,
    services::{Services, validate},
    status,
};

/// Pushes that one command takes.
const TAKEN_AT_ONCE: usize = 256;

impl Services {
    /// The alias goes first, so that nothing is added to what is taken then.
    pub(super) async fn log_user_out(
        &self,
        caller: &Caller,
        asked: admin::LogOutRequest,
    ) -> Result<u64, Status> {
        let (app, name) = self.app_for(caller, &asked.app).await?;
        let id = validate::id("id", asked.id)?;
        self.linearize().await?;
        if self.tables.level() < Level::SETTINGS {
            return Err(status::upgrade_unfinished(Level::SETTINGS, ""));
        }
        let record = self.tables.terminal_by_id(app, &id).filter(|record| record.no.is_registered());
        let record = record.ok_or_else(|| status::no_terminal(&id))?;
        if record.alias.is_some_and(|alias| !asked.alias.is_empty() && alias != asked.alias) {
            let why = format!(
                "terminal {id} has another alias by now, and nothing was done: leave alias out to end that"
            );
            return Err(validate::invalid(Reason::AliasChanged, "alias", why));
        }
        let (no, change) = (record.no, LabelChange { alias: Some(String::new()), ..LabelChange::default() });
        let body = CommandBody::UpdateTerminals { app, terminals: TerminalSet::one(no), change };
        changed(self.propose_as(caller.routine("terminal.logout", name, &id), body).await?)?;
        let take = async {
            let mut taken = 0;
            for pushes in self
                .read_long(move |tables| tables.pending_for(no, asked.everything))
                .await?
                .chunks(TAKEN_AT_ONCE)
            {
                taken += changed(self.control.log_out(no, pushes.to_vec()).await.map_err(status::propose)?)?;
            }
            Ok(taken)
        };
        take.await.map_err(|failed| status::after("the terminal has no alias any more", &failed))
    }
}

fn changed(applied: Applied) -> Result<u64, Status> {
    match applied {
        Applied::Changed { changed, .. } => Ok(changed),
        other => Err(status::unexpected(&other)),
    }
}
