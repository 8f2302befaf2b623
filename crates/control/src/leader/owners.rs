//! Records and checks the owners of terminals that connect without a login step: with a credential of this cluster, or
//! anonymously.

use std::collections::BTreeMap;

use cluster_proto::{
    AppId, Level, TerminalId,
    link::Bind,
    login::LoginChange,
    owner::{OWNERS_PER_CHANGE_MAX, Owner},
};
use raft_store::{Command, CommandBody};
use tables::{Standing, Tables};

use super::{context::Context, output::Waiting};

/// Terminals that have shown a credential, and are not yet recorded as having proven their ids.
#[derive(Debug, Default)]
pub(super) struct Proven(BTreeMap<AppId, Vec<TerminalId>>);

impl Proven {
    /// Issuing a credential records the owner already, unless that was before the upgrade or a user had the terminal.
    pub(super) fn note(&mut self, cx: &mut Context, bind: &Bind) {
        if bind.no.is_none() || cx.tables.level() < Level::V0_3 {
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

    /// If a proposal is lost, the terminal's next CONNECT repeats it.
    pub(super) fn record(&mut self, cx: &mut Context) {
        for (app, ids) in std::mem::take(&mut self.0) {
            cx.out
                .propose(Command::own(CommandBody::Login(LoginChange::ProveIds(app, ids))), Waiting::Nothing);
        }
    }
}

/// Whether an anonymous client names a terminal that has an owner. A cluster without login steps trusts every client id.
pub(super) fn refuses_anonymous(tables: &Tables, bind: &Bind) -> bool {
    bind.credential_issued_at == 0 && has_owner(tables, bind.app, &bind.terminal)
}

/// Returns whether anonymous clients must not use this id.
pub(super) fn has_owner(tables: &Tables, app: AppId, terminal: &TerminalId) -> bool {
    tables.login_counts().changes > 0
        && tables.owner(app, terminal).is_some_and(|row| row.owner != Owner::Shared)
        && !tables.logins().steps.is_empty()
}
