//! Authenticates connections and sets their permissions. The shard does that itself if it need not wait for
//! anything, and otherwise asks the [login worker](crate::logins). Existing connections are checked again
//! when the login policy changes.

use std::collections::{BTreeSet, HashSet};

use bytes::Bytes;
use cluster_proto::{AppId, TerminalNo, link::UnbindReason, rows::Attributes};
use fabric_core::mqtt::{AuthRefusal, CloseCause, Credentials, Denial, Grant};
use login::Attempt;
use net::tls::ClientCertificate;

use super::{Shard, Transport};
use crate::{
    clock::Now,
    messages::{Decided, Job, Purpose, ToHub},
};

/// The limit on a shard's concurrent login jobs that recompute a connection's permissions.
const ACL_LOOKUPS_MAX: usize = 128;

/// The connections whose permissions must be recomputed, because their ACL rules or attributes may have changed.
#[derive(Debug, Default)]
pub(super) struct PendingAclUpdates {
    slots: BTreeSet<u32>,
    under_way: usize,
}

impl<T: Transport> Shard<T> {
    pub(super) fn authenticate(&mut self, slot: u32, credentials: Credentials) {
        if self.shared.is_draining() {
            return self.send_away(slot);
        }
        self.follow_limits();
        let conn = self.conn_id(slot);
        if let Some(at) = self.bridges.iter().position(|(bridge, _)| Some(*bridge) == conn) {
            let (_, grant) = self.bridges.swap_remove(at);
            return self.conclude(slot, Purpose::Connect, Ok(grant));
        }
        let shown =
            self.connections.get(slot as usize).and_then(|connection| connection.socket.certificate());
        let certified = shown.filter(|_| self.limits.certificates_authenticate);
        let now_ms = self.now_ms;
        let wall_s = self.wall_s;
        let own = self.authenticator.authenticate(&self.shared, &credentials, certified, now_ms, wall_s);
        self.record_claim(slot, &credentials, &own);
        let Credentials { client_id, assigned_id, user_name, password } = credentials;
        let id = client_id.as_ref().unwrap_or(&assigned_id).as_str();
        let attempt = self.attempt(slot, &own, id, user_name, password);
        let attempt = attempt.map(|attempt| Attempt { is_id_assigned: client_id.is_none(), ..attempt });
        self.decide(slot, Purpose::Connect, attempt, own);
    }

    /// Adds a bridge's connection. If the edge has no room, the bridge sees its connection close.
    pub(super) fn seat_bridge(&mut self, now: Now, socket: T, grant: Grant) {
        let slot = self.insert(now, socket, now.ms);
        self.bridges.retain(|(_, other)| other.terminal != grant.terminal);
        self.bridges.extend(slot.and_then(|slot| self.conn_id(slot)).map(|conn| (conn, grant)));
    }

    pub(super) fn reauthenticate(&mut self, slot: u32, token: Bytes) {
        let own = self.authenticator.reauthenticate(&self.shared, &token, self.now_ms, self.wall_s);
        let Some(grant) = self.grant_of(slot) else { return };
        let (client_id, user) = match grant.login.as_ref().map(|login| &login.connect_identity) {
            Some((client_id, user)) => (&**client_id, user.as_deref().map(str::to_owned)),
            None => (grant.terminal.as_str(), None),
        };
        let attempt = self.attempt(slot, &own, client_id, user, Some(token));
        self.decide(slot, Purpose::Renew, attempt, own);
    }

    /// Returns the input for the login steps, or `None` if no step applies. `own` is the result of checking the
    /// password as a credential of this cluster. A password goes to the steps only if that result is `BadCredential`.
    fn attempt(
        &self,
        slot: u32,
        own: &Result<Grant, AuthRefusal>,
        client_id: &str,
        user: Option<String>,
        password: Option<Bytes>,
    ) -> Option<Attempt> {
        let socket = &self.connections.get(slot as usize)?.socket;
        let is_open = password.is_none() || *own == Err(AuthRefusal::BadCredential);
        let logins = &self.shared.logins;
        (is_open && (!logins.has_policy() || logins.policy().chain.asks(socket.kind(), client_id))).then(
            || {
                Attempt {
                    is_id_assigned: false,
                    listener: socket.kind(),
                    peer: socket.peer(),
                    client_id: client_id.to_owned(),
                    user,
                    // Copied, so that the attempt does not keep the shard's read buffer alive.
                    password: password.map(|password| Bytes::copy_from_slice(&password)),
                    certificates: socket.certificates().to_vec(),
                }
            },
        )
    }

    fn decide(
        &mut self,
        slot: u32,
        purpose: Purpose,
        attempt: Option<Attempt>,
        mut own: Result<Grant, AuthRefusal>,
    ) {
        let has_policy = self.shared.logins.has_policy();
        // A terminal whose TLS handshake used outdated rules is refused, and reconnects under the current ones.
        // The TLS rules take effect before the login policy, so this check sees them if `has_policy` above is true.
        if purpose == Purpose::Connect && self.has_outdated_handshake(slot) {
            return self.conclude(slot, purpose, Err(AuthRefusal::Unavailable));
        }
        let policy = self.shared.logins.policy();
        // No terminal may connect with the id of a bridge. For terminals that a login step admits, the leader
        // checks that.
        let is_bridge = |grant: &Grant| {
            self.shared.bridge_ids.load().iter().any(|(app, id)| *app == grant.app && *id == grant.terminal)
        };
        if policy.is_revoked(self.certificate_of(slot)) {
            return self.conclude(slot, purpose, Err(AuthRefusal::Denied(Denial::Revoked)));
        }
        if purpose == Purpose::Connect && own.as_ref().is_ok_and(is_bridge) {
            return self.conclude(slot, purpose, Err(AuthRefusal::NotAuthorized));
        }
        if own == Err(AuthRefusal::Unavailable) && !has_policy {
            return self.conclude(slot, purpose, own);
        }
        let attempt =
            attempt.filter(|attempt| !has_policy || policy.chain.asks(attempt.listener, &attempt.client_id));
        let needs_leader = |grant: &Grant| {
            policy.needs_attributes(grant)
                || (purpose == Purpose::Connect && self.shared.logins.needs_admission(grant))
        };
        if has_policy && attempt.is_none() && !own.as_ref().is_ok_and(needs_leader) {
            own.iter_mut().for_each(|grant| policy.apply_rules(grant, &Attributes::default()));
            return self.conclude(slot, purpose, own);
        }
        let Some(conn) = self.conn_id(slot) else { return };
        match self.shared.logins.begin(Job { conn, purpose, attempt, otherwise: own }) {
            Ok(()) => self.pending_acl.under_way += usize::from(purpose == Purpose::Rules),
            Err(_) => self.conclude(slot, purpose, Err(AuthRefusal::Busy)),
        }
    }

    pub(super) fn decided(&mut self, Decided { job, generation, result, attribution }: Decided) {
        let Job { conn, purpose, attempt, otherwise } = job;
        self.pending_acl.under_way -= usize::from(purpose == Purpose::Rules);
        if self.connection(conn.slot, conn.serial).is_some_and(|connection| !connection.session.is_closed()) {
            let serial = result.as_ref().ok().and_then(|grant| grant.login.as_ref()?.serial);
            let is_current = self.shared.logins.generation.holds(generation, serial);
            match purpose {
                Purpose::Rules if !is_current || otherwise.as_ref().ok() != self.grant_of(conn.slot) => {
                    self.pending_acl.slots.insert(conn.slot);
                }
                _ if !is_current => self.decide(conn.slot, purpose, attempt, otherwise),
                _ => {
                    let result =
                        result.and_then(|grant| self.authenticator.recheck_grant(&self.shared, grant));
                    if purpose == Purpose::Connect {
                        self.record_attribution(conn.slot, &attribution, attempt.as_ref(), &result);
                    }
                    if self.is_traced && purpose == Purpose::Connect {
                        self.trace_decided(conn.slot, attribution, result.as_ref().err().copied());
                    }
                    self.conclude(conn.slot, purpose, result);
                }
            }
        }
        self.apply_pending_acls();
    }

    fn conclude(&mut self, slot: u32, purpose: Purpose, result: Result<Grant, AuthRefusal>) {
        if self.is_traced
            && let (Purpose::Connect, Ok(grant)) = (purpose, &result)
        {
            self.trace_granted(slot, grant);
        }
        match (purpose, result.map(|grant| self.within_certificate(slot, grant))) {
            // Redirect only after authentication, because a redirect reveals another edge's address.
            // Only an edge that is shutting down redirects before authentication: see `authenticate`.
            (Purpose::Connect, Ok(_)) if self.shared.is_refusing() => self.send_away(slot),
            (Purpose::Connect, mut result) => {
                self.follow_limits();
                if result.as_ref().is_ok_and(|grant| self.has_lost_identity(slot, grant)) {
                    result = Err(AuthRefusal::Unavailable);
                }
                if let Some(connection) = self.connections.get_mut(slot as usize) {
                    connection.session.reconfigure(&self.session_config);
                }
                let drops = result.as_ref().is_ok_and(|grant| self.linked.shared.drops_denied(grant.app));
                self.with_session(slot, |session, at, out| {
                    session.drop_denied_publishes(drops);
                    session.handle_authenticated(at, result, out);
                });
            }
            (Purpose::Renew, result) => self.renewed(slot, result),
            (Purpose::Rules, Ok(grant)) => {
                self.with_session(slot, |session, at, out| {
                    session.set_permissions(at, grant.permissions, out)
                });
            }
            (Purpose::Rules, Err(AuthRefusal::NotAuthorized | AuthRefusal::Denied(_))) => {
                self.close_revoked(slot)
            }
            (Purpose::Rules, Err(_)) => drop(self.pending_acl.slots.insert(slot)),
        }
    }

    fn renewed(&mut self, slot: u32, result: Result<Grant, AuthRefusal>) {
        self.with_session(slot, |session, at, out| session.handle_reauthenticated(at, result, out));
        // The session may have closed, for example because the credential belongs to another terminal.
        let live = self.connections.get(slot as usize).filter(|connection| connection.session.is_live());
        let Some(issued_at) = live.and_then(|c| c.session.grant()).map(|grant| grant.credential_issued_at)
        else {
            return;
        };
        self.ask(slot, |conn, app, terminal| ToHub::Reauthenticated { conn, app, terminal, issued_at });
        self.recheck_attributes(slot);
    }

    /// Makes the grant expire no later than the connection's client certificate.
    fn within_certificate(&self, slot: u32, grant: Grant) -> Grant {
        let left_s = self.certificate_of(slot).map(|shown| (shown.until_s + 1).saturating_sub(self.wall_s));
        let ends_ms = left_s.map(|left_s| self.now_ms.saturating_add(left_s.saturating_mul(1_000)));
        Grant { expires_at_ms: grant.expires_at_ms.into_iter().chain(ends_ms).min(), ..grant }
    }

    pub(super) fn certificate_of(&self, slot: u32) -> Option<&ClientCertificate> {
        self.connections.get(slot as usize)?.socket.certificate()
    }

    pub(super) fn logins_changed(&mut self, apps_with_new_rules: &HashSet<AppId>) {
        let policy = self.shared.logins.policy();
        for slot in self.slots() {
            let Some(grant) = self.grant_of(slot) else { continue };
            let has_lost_step =
                grant.login.as_ref().is_some_and(|login| policy.chain.ids().all(|id| id != login.step));
            if has_lost_step || policy.is_revoked(self.certificate_of(slot)) {
                self.close_revoked(slot);
            } else if apps_with_new_rules.contains(&grant.app) && grant.permissions.follows_rules() {
                self.with_session(slot, |session, _, _| session.await_permissions());
                self.pending_acl.slots.insert(slot);
            }
        }
        self.apply_pending_acls();
    }

    pub(super) fn attributes_changed(&mut self, no: TerminalNo, attributes: &Attributes) {
        let policy = self.shared.logins.policy();
        let Some(slot) = self.linked.slot_of(no) else { return };
        let Some(mut grant) = self.grant_of(slot).filter(|grant| policy.needs_attributes(grant)).cloned()
        else {
            return;
        };
        policy.apply_rules(&mut grant, attributes);
        self.conclude(slot, Purpose::Rules, Ok(grant));
    }

    /// Schedules a reload of the terminal's tags and alias, if its ACL rules depend on them. Called whenever
    /// the connection may have missed a change of them.
    pub(super) fn recheck_attributes(&mut self, slot: u32) {
        if self.grant_of(slot).is_some_and(|grant| self.shared.logins.policy().needs_attributes(grant)) {
            self.pending_acl.slots.insert(slot);
        }
    }

    /// Closes the connections that logged in as one of the stored users in `serials`, or as any stored user
    /// if it is `None`.
    pub(super) fn users_voided(&mut self, serials: Option<&HashSet<u64>>) {
        for slot in self.slots() {
            let serial = self.grant_of(slot).and_then(|grant| grant.login.as_ref()?.serial);
            if serial.is_some_and(|serial| serials.is_none_or(|serials| serials.contains(&serial))) {
                self.close_revoked(slot);
            }
        }
    }

    /// Recomputes permissions for `pending_acl`, until `ACL_LOOKUPS_MAX` jobs run or the login worker is busy.
    pub(super) fn apply_pending_acls(&mut self) {
        while self.pending_acl.under_way < ACL_LOOKUPS_MAX
            && let Some(slot) = self.pending_acl.slots.pop_first()
        {
            let Some(grant) = self.grant_of(slot).cloned() else { continue };
            self.decide(slot, Purpose::Rules, None, Ok(grant));
            if self.pending_acl.slots.contains(&slot) {
                return;
            }
        }
    }

    pub(super) fn close_revoked(&mut self, slot: u32) {
        let cause = CloseCause::Unbound(UnbindReason::Revoked);
        self.with_session(slot, |session, _, out| session.close(cause, out));
    }
}
