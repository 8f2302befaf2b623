//! Follows the terminals that are deleted, or registered after they have connected.

use cluster_proto::AppId;
use raft_store::CommandBody;
use tables::{Applied, Tables};

use super::{NOTICED_WITHIN, Oracle, clients::Since};
use crate::{coverage::Branch, message, scheduler::Micros};

impl Oracle {
    /// Must precede [`Self::follow_command`].
    pub(super) fn follow_registry(
        &mut self,
        now: Micros,
        tables: &Tables,
        body: &CommandBody,
        result: &Applied,
    ) {
        match body {
            CommandBody::OpenSession(open) | CommandBody::OpenSessionWithRules(open, _)
                if matches!(result, Applied::Session { .. }) =>
            {
                self.wills.session_opened(open);
            }
            CommandBody::RegisterTerminals { terminals, .. } => {
                for terminal in terminals.iter().filter_map(|it| message::index_of(&it.id)) {
                    let is_open =
                        |it: &super::Connection| it.terminal == terminal && it.disconnected.is_none();
                    if self.number_of(terminal).is_some() {
                        continue;
                    }
                    self.clients.terminals[terminal].registered_at = self.ledger.messages.len();
                    if self.clients.connections.iter().any(is_open) {
                        self.coverage.reach(Branch::RegisteredWhileConnected);
                    }
                }
            }
            CommandBody::DeleteTerminals { terminals, .. } => {
                let Some(terminal) = terminals.only().and_then(|no| self.terminal_of(no)) else { return };
                // An entry whose budget is spent ends the session, and leaves the rest to the caller's next command.
                if matches!(result, Applied::Changed { next: Some(_), .. }) {
                    self.wills.session_deleted(terminal);
                    for connection in self.clients.connections.iter_mut().filter(|it| it.terminal == terminal)
                    {
                        connection.precedes_partial_deletion = true;
                    }
                }
                if tables.terminal_no(AppId::DEFAULT, &message::id(terminal)) == terminals.only() {
                    return;
                }
                self.coverage.reach(Branch::TerminalDeleted);
                self.ledger.excuse([terminal].into_iter(), |_, _| true);
                let client = &mut self.clients.terminals[terminal];
                self.ledger.deleted.extend(client.no.map(|no| (no, terminal)));
                (client.no, client.has_alias) = (None, false);
                // For connections, a deletion is a revocation.
                let id = message::id(terminal);
                let issued_until = tables.revoked_until(AppId::DEFAULT, &id);
                let revoke = CommandBody::Revoke { app: AppId::DEFAULT, terminal: Some(id), issued_until };
                let at = now + if self.are_hints_lost { NOTICED_WITHIN } else { 0 };
                self.clients.applied(Since { entry: self.entries, at }, self.level, &revoke, &Applied::Done);
            }
            _ => {}
        }
    }
}
