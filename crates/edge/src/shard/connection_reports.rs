//! Reports connects, disconnects and refusals to the hub, for the record of each terminal's
//! [last connection](cluster_proto::last_connection).

use cluster_proto::{AppId, TerminalId, last_connection::Peer};
use fabric_core::mqtt::{AuthRefusal, CloseCause, Credentials, Grant};
use login::Attempt;

use super::{GATHERED_TRANSIENT_MAX, Shard, Transport};
use crate::{
    messages::{Attribution, ConnectionUpdate, ToHub},
    metrics::{self, AppEvent},
};

/// The terminal that a client claims to be, until its CONNECT is accepted or refused.
#[derive(Debug)]
pub(super) struct Claim {
    serial: u64,
    app: AppId,
    terminal: TerminalId,
    is_proven: bool,
}

impl<T: Transport> Shard<T> {
    /// Records which terminal a CONNECT claims to be. `own` is the shard's result, before any login step.
    pub(super) fn record_claim(
        &mut self,
        slot: u32,
        credentials: &Credentials,
        own: &Result<Grant, AuthRefusal>,
    ) {
        let proven = match (own, &credentials.password) {
            (Ok(grant), _) => {
                let whose = Some((grant.app, grant.terminal.clone()));
                return self.set_claim(slot, whose, grant.credential_issued_at != 0);
            }
            (Err(AuthRefusal::Denied(_) | AuthRefusal::NotAuthorized), Some(token)) => {
                self.authenticator.signed_terminal(&self.shared, token)
            }
            (Err(AuthRefusal::Denied(_)), None) => {
                let name = self.certificate_of(slot).and_then(|shown| shown.common_name.as_deref());
                name.and_then(|name| TerminalId::new(name).ok()).map(|id| (AppId::DEFAULT, id))
            }
            (Err(_), _) => None,
        };
        let is_proven = proven.is_some();
        let whose = proven.or_else(|| self.named_app(credentials).zip(credentials.client_id.clone()));
        self.set_claim(slot, whose, is_proven);
    }

    /// Returns the app that the user name of a CONNECT selects. A client without a user name belongs to the default
    /// app, unless there are login steps: its app is then unknown.
    fn named_app(&self, credentials: &Credentials) -> Option<AppId> {
        match credentials.user_name.as_deref() {
            Some("default") => Some(AppId::DEFAULT),
            None | Some("") => {
                self.shared.logins.policy().chain.ids().next().is_none().then_some(AppId::DEFAULT)
            }
            Some(name) => self.shared.app(name),
        }
    }

    /// Updates the claim with the result of the login steps. If steps of several apps have refused the
    /// client, the claim is removed, so that no app learns the address of another app's device.
    pub(super) fn record_attribution(
        &mut self,
        slot: u32,
        attribution: &Attribution,
        attempt: Option<&Attempt>,
        result: &Result<Grant, AuthRefusal>,
    ) {
        let whose = match attribution {
            Attribution::Unknown => return,
            Attribution::Identified(app, terminal) => Some((*app, terminal.clone())),
            Attribution::Refused(refusals) => {
                let of_one_app = refusals.windows(2).all(|pair| pair[0].app == pair[1].app);
                refusals.first().filter(|_| of_one_app).and_then(|first| {
                    let named = || TerminalId::new(&attempt?.client_id).ok();
                    first.app.zip(first.terminal.clone().or_else(named))
                })
            }
        };
        self.set_claim(slot, whose, matches!(result, Ok(_) | Err(AuthRefusal::Denied(_))));
    }

    fn set_claim(&mut self, slot: u32, whose: Option<(AppId, TerminalId)>, is_proven: bool) {
        match whose.zip(self.conn_id(slot)) {
            Some(((app, terminal), conn)) => {
                self.claims.insert(slot, Claim { serial: conn.serial, app, terminal, is_proven })
            }
            None => self.claims.remove(&slot),
        };
    }

    pub(super) fn report_accepted(&mut self, slot: u32) {
        self.claims.remove(&slot);
        self.count_for_app(slot, AppEvent::Connect, 1);
        self.queue_update(self.accepted(slot, None));
    }

    pub(super) fn count_for_app(&mut self, slot: u32, event: AppEvent, count: u64) {
        if let Some(grant) =
            self.connections.get(slot as usize).and_then(|connection| connection.session.grant())
        {
            self.counters.count_for(grant.app, event, count);
        }
    }

    /// Reports the end of an accepted connection, or the refusal of a CONNECT.
    pub(super) fn report_closed(&mut self, slot: u32, cause: CloseCause) {
        let claim = self.claims.remove(&slot);
        let Some(connection) = self.connections.get(slot as usize) else { return };
        if connection.counted {
            return self.queue_update(self.accepted(slot, Some(cause)));
        }
        let claim =
            claim.filter(|claim| claim.serial == connection.serial && cause.connack_reason().is_some());
        if let (Some(claim), CloseCause::Refused(_) | CloseCause::Denied(_)) = (&claim, cause) {
            self.counters.count_for(claim.app, AppEvent::Refusal, 1);
        }
        let refused = |(Claim { app, terminal, is_proven, .. }, peer)| ConnectionUpdate::Refused {
            app,
            terminal,
            peer,
            cause,
            is_proven,
        };
        self.queue_update(claim.zip(self.peer_of(slot)).map(refused));
    }

    /// Returns the record of an accepted connection, or `None` if its client is not registered.
    fn accepted(&self, slot: u32, end: Option<CloseCause>) -> Option<ConnectionUpdate> {
        let connection = self.connections.get(slot as usize)?;
        let no = connection.no.filter(|no| no.is_registered())?;
        let grant = connection.session.grant()?;
        let epoch = connection.epoch?;
        let peer = self.peer_of(slot)?;
        Some(ConnectionUpdate::Accepted {
            app: grant.app,
            no,
            epoch,
            peer,
            issued_at: grant.credential_issued_at,
            end,
        })
    }

    fn peer_of(&self, slot: u32) -> Option<Peer> {
        let connection = self.connections.get(slot as usize)?;
        Some(Peer {
            address: connection.socket.peer(),
            listener: connection.socket.kind(),
            protocol_level: connection.session.version().level(),
            edge: self.shared.node,
        })
    }

    /// Queues an update for the hub. Refusals are dropped if the hub is behind. The other updates need no
    /// limit, because each accepted connection causes only two.
    fn queue_update(&mut self, update: Option<ConnectionUpdate>) {
        match update {
            Some(ConnectionUpdate::Refused { .. }) if self.to_hub.len() >= GATHERED_TRANSIENT_MAX / 2 => {
                metrics::record_dropped("refusal");
            }
            Some(update) => self.tell_hub(ToHub::ConnectionUpdate(Box::new(update))),
            None => {}
        }
    }
}
