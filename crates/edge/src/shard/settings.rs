//! Follows changes of the limits, and closes the connections that new rules for client certificates do not admit.
//!
//! Such a connection is closed as if the server were unavailable, not as unauthorised, so that the terminal
//! reconnects. The terminal may have a valid certificate that the handshake under the old rules did not ask for.

use std::{mem, sync::Arc};

use fabric_core::mqtt::{CloseCause, Grant};

use super::{Shard, Transport, meter::Rates};
use crate::{logins::is_by_certificate, shared::EdgeShared};

/// The maximum number of certificate chains that are verified between two batches of other work.
const VERIFIED_TOGETHER_MAX: usize = 16;

#[derive(Debug)]
pub(super) struct Recheck {
    /// The version of the client certificate rules at the last check; `None` if TLS is not served.
    rules_no: Option<u32>,
    /// The connections whose certificate chains have yet to be verified.
    slots: Vec<u32>,
    /// The number of closed connections that have not been logged yet.
    closed: usize,
}

impl Recheck {
    pub(super) fn new(shared: &EdgeShared) -> Self {
        Self { rules_no: shared.terminal_tls().map(|tls| tls.rules_no()), slots: Vec::new(), closed: 0 }
    }

    #[inline]
    pub(super) fn has_work(&self) -> bool {
        !self.slots.is_empty()
    }
}

impl<T: Transport> Shard<T> {
    /// Adopts the current limits. Also called for each CONNECT: a shard can see a new leader's keys and login
    /// policy before `SettingsChanged` arrives, and must not admit a terminal under the old limits meanwhile.
    pub(super) fn follow_limits(&mut self) {
        let limits = self.shared.limits();
        if !Arc::ptr_eq(&limits, &self.limits) {
            self.limits = Arc::clone(&limits);
            self.session_config = Arc::new(limits.session_config());
            self.rates = Rates::new(&limits);
        }
    }

    pub(super) fn has_outdated_handshake(&self, slot: u32) -> bool {
        let rules_no = self.connections.get(slot as usize).and_then(|it| it.socket.tls_rules_no());
        self.shared.is_handshake_outdated(rules_no)
    }

    /// Returns whether the grant is based only on a certificate, and certificates no longer authenticate terminals.
    pub(super) fn has_lost_identity(&self, slot: u32, grant: &Grant) -> bool {
        !self.limits.certificates_authenticate
            && is_by_certificate(grant)
            && self.certificate_of(slot).is_some()
    }

    pub(super) fn settings_changed(&mut self) {
        self.follow_limits();
        let tls = self.shared.terminal_tls();
        let rules_no = tls.as_ref().map(|tls| tls.rules_no());
        let are_rules_new = mem::replace(&mut self.recheck.rules_no, rules_no) != rules_no;
        if are_rules_new {
            self.recheck.slots.clear();
        }
        let admits_uncertified = tls.as_ref().is_some_and(|tls| tls.check(&[]).is_ok());
        for slot in self.slots() {
            let Some(connection) = self.connections.get(slot as usize) else { continue };
            let (socket, session) = (&connection.socket, &connection.session);
            // A connection that has not sent CONNECT yet is checked when it does.
            if socket.tls_rules_no().is_none() || session.decode_version().is_none() || session.is_closed() {
                continue;
            }
            let stays = if session.grant().is_some_and(|grant| self.has_lost_identity(slot, grant)) {
                false
            } else if !are_rules_new || socket.tls_rules_no() == rules_no {
                true
            } else if !session.is_live() || tls.is_none() {
                false
            } else if socket.certificates().is_empty() {
                admits_uncertified
            } else {
                self.recheck.slots.push(slot);
                true
            };
            if !stays {
                self.close_unadmitted(slot);
            }
        }
        self.verify_some();
    }

    /// Verifies some of the waiting certificate chains. Verifying all at once could stall the shard for many seconds.
    pub(super) fn verify_some(&mut self) {
        let tls = self.shared.terminal_tls();
        let rest = self.recheck.slots.len().saturating_sub(VERIFIED_TOGETHER_MAX);
        for slot in self.recheck.slots.split_off(rest) {
            // A later connection in this slot may lack TLS.
            let socket = self.connections.get(slot as usize).map(|connection| &connection.socket);
            let Some(socket) = socket.filter(|socket| socket.tls_rules_no().is_some()) else { continue };
            if tls.as_ref().is_none_or(|tls| tls.check(socket.certificates()).is_err()) {
                self.close_unadmitted(slot);
            }
        }
        if rest == 0 && self.recheck.closed > 0 {
            let closed = mem::take(&mut self.recheck.closed);
            tracing::info!(
                shard = self.index,
                closed,
                "closed connections after a change of mqtt.tls_client_*"
            );
        }
    }

    fn close_unadmitted(&mut self, slot: u32) {
        self.recheck.closed += 1;
        self.with_session(slot, |session, _, out| session.close(CloseCause::ServerUnavailable, out));
    }
}
