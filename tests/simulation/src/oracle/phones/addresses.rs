//! Follows the app's services, and each terminal's wake address and inbox secret, through the log.

use std::collections::{BTreeMap, BTreeSet};

use cluster_proto::{
    command::TerminalChange,
    wake::{AttemptResult, Device, Service, Target, Unwakeable, WakeChange},
};
use raft_store::CommandBody;
use tables::Applied;

use crate::{
    coverage::{Branch, Coverage},
    message,
    oracle::clients::Clients,
};

#[derive(Debug, Default)]
pub(super) struct Addresses {
    services: BTreeSet<Service>,
    by_terminal: BTreeMap<usize, Registration>,
    /// The address of each terminal's last import.
    imported: BTreeMap<usize, Target>,
    /// The imported terminals that have had an address of their own.
    updated: BTreeSet<usize>,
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
    pub(super) fn follow(
        &mut self,
        clients: &Clients,
        coverage: &mut Coverage,
        body: &CommandBody,
        result: &Applied,
    ) {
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
                let Some(terminal) = clients.terminal_of(*no) else { return };
                if self.is_native(terminal) {
                    coverage.reach(Branch::AppUpdated);
                }
                self.updated.extend(self.imported.contains_key(&terminal).then_some(terminal));
                self.by_terminal.insert(terminal, new);
            }
            CommandBody::ImportDevices(import) => {
                import.devices.iter().for_each(|device| self.import(device))
            }
            CommandBody::Wake(WakeChange::Record(_, results)) => {
                results.iter().for_each(|result| self.record(result))
            }
            CommandBody::Terminal(TerminalChange::ClearAlias { no, .. }) => {
                self.forget(clients.terminal_of(*no).filter(|terminal| !self.is_native(*terminal)))
            }
            CommandBody::Revoke { terminal: Some(id), .. } => self.forget(message::index_of(id)),
            _ => {}
        }
    }

    /// An import changes nothing if it is repeated, or if the terminal has a library.
    fn import(&mut self, device: &Device) {
        let (Some(terminal), Some(address)) = (message::index_of(&device.terminal.id), &device.address)
        else {
            return;
        };
        let is_repeated =
            self.imported.insert(terminal, address.target.clone()).as_ref() == Some(&address.target);
        if self.by_terminal.get(&terminal).is_some_and(|it| it.secret_hash.is_some()) {
            self.updated.insert(terminal);
        }
        if !is_repeated && !self.updated.contains(&terminal) {
            let target = Some(address.target.clone());
            self.by_terminal.insert(
                terminal,
                Registration { target, version: None, was_rejected: false, secret_hash: None },
            );
        }
    }

    pub(super) fn is_native(&self, terminal: usize) -> bool {
        self.by_terminal.get(&terminal).and_then(|it| it.target.as_ref()?.native()).is_some()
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
