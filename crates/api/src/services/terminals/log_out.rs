//! `Terminals/LogOut`: removes a terminal's alias, and drops the pushes that were pending for its user.

use cluster_grpc::admin;
use cluster_proto::command::TerminalChange;
use raft_store::{CommandBody, ProposeError};
use tables::Applied;
use tonic::Status;

use crate::{
    auth::Caller,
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
        self.upgraded().await?;
        let record = self.tables.terminal_by_id(app, &id).filter(|record| record.no.is_registered());
        let record = record.ok_or_else(|| status::no_terminal(&id))?;
        let no = record.no;
        let act = caller.routine("terminal.logout", name, &id);
        if self.tables.alias_change_logs_out(app) {
            return Ok(self.commit_sign_out(act, app, id, asked.alias, 0).await?.taken);
        }
        let only = Some(asked.alias).filter(|alias| !alias.is_empty());
        let body = CommandBody::Terminal(TerminalChange::ClearAlias { app, no, only });
        let last = match self.propose_as(act, body).await? {
            Applied::LastPush(last) => last,
            other => return Err(status::unexpected(&other)),
        };
        let take = async {
            let mut pending = self.read_long(move |tables| tables.pending_for(no, asked.everything)).await?;
            let mut taken = Ok(0);
            pending.retain(|push| *push <= last);
            // The command also ends the QoS 2 exchanges of pushes that are not pending any more.
            let has_exchanges = pending.is_empty() && !self.tables.outbound(no).is_empty();
            for pushes in pending.chunks(TAKEN_AT_ONCE).chain(has_exchanges.then_some(&[][..])) {
                match self.control.log_out(no, pushes.to_vec()).await {
                    Ok(Applied::Changed { changed, .. }) => taken = taken.map(|taken| taken + changed),
                    Ok(other) => return Err(status::unexpected(&other)),
                    // The remaining pushes must not wait for the caller's retry.
                    Err(unknown @ ProposeError::Unknown(_)) => taken = Err(unknown),
                    Err(error) => return Err(status::propose(error)),
                }
            }
            taken.map_err(status::propose)
        };
        take.await.map_err(|failed| status::after("the terminal's alias is removed", &failed))
    }
}
