//! Records and checks the owners of terminals that connect without a login step: with a credential of this cluster, or
//! anonymously.

use std::collections::BTreeMap;

use cluster_proto::{
    AppId, Feature, TerminalId,
    link::Bind,
    login::LoginChange,
    owner::{OWNERS_PER_CHANGE_MAX, Owner},
};
use raft_store::{Command, CommandBody};
use tables::{Standing, Tables};

use super::{context::Context, output::Waiting};

/// The terminals that have connected with a credential, and wait to be recorded as owning their ids.
#[derive(Debug, Default)]
pub(super) struct UnrecordedOwners(BTreeMap<AppId, Vec<TerminalId>>);

impl UnrecordedOwners {
    /// Queues a connecting terminal to be recorded as owning its id, if needed. Issuing the credential normally records
    /// that, unless it was issued before level 8 or a user owned the terminal.
    pub(super) fn note(&mut self, cx: &mut Context, bind: &Bind) {
        if bind.no.is_none() || !cx.tables.has(Feature::Owners) {
            return;
        }
        if cx.tables.owner(bind.app, &bind.terminal).is_none_or(|row| matches!(row.owner, Owner::User { .. }))
            && cx.tables.standing(bind.app, &bind.terminal, bind.credential_issued_at) == Standing::Admitted
        {
            let ids = self.0.entry(bind.app).or_default();
            ids.push(bind.terminal.clone());
            if ids.len() >= OWNERS_PER_CHANGE_MAX {
                self.record(cx);
            }
        }
    }

    /// Proposes the queued terminals as owning their ids. If a proposal is lost, a terminal's next CONNECT queues it
    /// again.
    pub(super) fn record(&mut self, cx: &mut Context) {
        for (app, ids) in std::mem::take(&mut self.0) {
            cx.out
                .propose(Command::own(CommandBody::Login(LoginChange::ProveIds(app, ids))), Waiting::Nothing);
        }
    }
}

/// Returns whether a Bind must be refused because its client is anonymous and its id has an owner other than
/// `Owner::Shared`. A cluster without login steps trusts every client id.
pub(super) fn refuses_anonymous(tables: &Tables, bind: &Bind) -> bool {
    bind.credential_issued_at == 0 && has_owner(tables, bind.app, &bind.terminal)
}

/// Returns whether anonymous clients must not use this id.
pub(super) fn has_owner(tables: &Tables, app: AppId, terminal: &TerminalId) -> bool {
    tables.login_counts().changes > 0
        && tables.owner(app, terminal).is_some_and(|row| row.owner != Owner::Shared)
        && !tables.logins().steps.is_empty()
}
