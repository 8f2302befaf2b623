//! Follows the app's services, and each terminal's wake address and inbox secret, through the log.

use std::collections::{BTreeMap, BTreeSet};

use cluster_proto::{
    command::TerminalChange,
    wake::{AttemptResult, Service, Target, Unwakeable, WakeChange},
};
use raft_store::CommandBody;
use tables::Applied;

use crate::{message, oracle::clients::Clients};

#[derive(Debug, Default)]
pub(super) struct Addresses {
    services: BTreeSet<Service>,
    by_terminal: BTreeMap<usize, Registration>,
}

#[derive(Debug)]
struct Registration {
    /// `None` once its service has called it dead.
    target: Option<Target>,
    /// Known from the first wake to it.
    version: Option<u64>,
    was_rejected: bool,
    secret_hash: Option<[u8; 32]>,
}

impl Addresses {
    pub(super) fn follow(&mut self, clients: &Clients, body: &CommandBody, result: &Applied) {
        match body {
            _ if matches!(result, Applied::Refused(_)) => {}
            CommandBody::Wake(WakeChange::SetService(_, row)) => self.services.extend([row.service]),
            CommandBody::Wake(WakeChange::RemoveService(_, service)) => {
                self.services.retain(|it| it != service)
            }
            CommandBody::Wake(WakeChange::SetAddress { no, address, secret_hash, .. }) => {
                let target = address.as_ref().map(|address| address.target.clone());
                let new =
                    Registration { target, version: None, was_rejected: false, secret_hash: *secret_hash };
                self.by_terminal.extend(clients.terminal_of(*no).map(|terminal| (terminal, new)));
            }
            CommandBody::Wake(WakeChange::Record(_, results)) => {
                results.iter().for_each(|result| self.record(result))
            }
            CommandBody::Terminal(TerminalChange::ClearAlias { no, .. }) => {
                self.forget(clients.terminal_of(*no))
            }
            CommandBody::Revoke { terminal: Some(id), .. } => self.forget(message::index_of(id)),
            _ => {}
        }
    }

    fn record(&mut self, result: &AttemptResult) {
        for it in self.by_terminal.values_mut() {
            match result {
                AttemptResult::Gone(attempt) if it.version == Some(attempt.address) => it.target = None,
                AttemptResult::Rejected(attempt) if it.version == Some(attempt.address) => {
                    it.was_rejected = true
                }
                _ => {}
            }
        }
    }

    fn forget(&mut self, terminal: Option<usize>) {
        self.by_terminal.retain(|other, _| Some(*other) != terminal);
    }

    /// Notes a wake, and returns whether it goes to the terminal's current address.
    pub(super) fn note_used(&mut self, terminal: usize, target: &Target, version: u64) -> bool {
        let current = self.by_terminal.get_mut(&terminal).filter(|it| it.target.as_ref() == Some(target));
        let Some(current) = current else { return false };
        current.version = Some(version);
        true
    }

    pub(super) fn is_valid(&self, terminal: usize, secret_hash: [u8; 32]) -> bool {
        self.by_terminal.get(&terminal).is_some_and(|it| it.secret_hash == Some(secret_hash))
    }

    /// Returns why the terminal may be unwakeable now.
    pub(super) fn obstacle(&self, terminal: usize) -> Option<Unwakeable> {
        let Some(Registration { target: Some(target), was_rejected, .. }) = self.by_terminal.get(&terminal)
        else {
            return Some(Unwakeable::NoAddress);
        };
        match self.services.contains(&target.service()) {
            true => was_rejected.then_some(Unwakeable::AddressRejected),
            false => Some(Unwakeable::NoService),
        }
    }
}
