//! Converts a terminal's last connection and last refusal to protobuf, and derives from them why the terminal is not
//! connected.

use cluster_grpc::admin;
use cluster_proto::{
    AppId,
    event::End,
    last_connection::{Connection, LastConnection, Refusal},
};
use tables::{Tables, TerminalRecord};

/// Records of different edges may be this far out of order.
const SKEW_MS: u64 = 1_000;

/// What keeps a terminal from connecting.
#[derive(Debug, Default)]
pub(in crate::services) struct Obstacles {
    pub(in crate::services) is_revoked: bool,
    /// Only a sign-in or sign-out has ended its last login, which a device's password outlasts.
    has_changed_user: bool,
    pub(in crate::services) refusal: Option<admin::LastRefusal>,
}

impl Obstacles {
    /// Of a terminal that is not connected.
    pub(in crate::services) fn of(tables: &Tables, app: AppId, terminal: &TerminalRecord) -> Self {
        let LastConnection { connection, refusal } = tables.last_connection(terminal.no);
        let until = tables.revoked_until(app, &terminal.id);
        let issued_at = match &connection {
            Some(connection) => connection.credential_issued_at,
            None => (tables.true_ms(terminal.registered_at_ms) / 1_000).max(1),
        };
        let used_void_credential = (1..=until).contains(&issued_at);
        let has_changed_user =
            used_void_credential && tables.is_only_signed_out(app, &terminal.id, issued_at);
        let is_readmitted = || tables.admitted_since(app, &terminal.id, None).is_some();
        let connected_until_ms = connection.map_or(0, |it| {
            it.began_at_ms.unwrap_or(0).max(it.end.map_or(0, |(at_ms, _)| at_ms.saturating_sub(SKEW_MS)))
        });
        Self {
            is_revoked: used_void_credential && !has_changed_user && !is_readmitted(),
            has_changed_user,
            refusal: refusal.filter(|refusal| refusal.at_ms >= connected_until_ms).map(show_refusal),
        }
    }

    /// To be appended to an explanation; empty if there are none.
    pub(in crate::services) fn words(&self, now_ms: u64) -> String {
        let mut words = String::new();
        if self.is_revoked {
            words += "; the terminal is revoked, and needs a new credential or `carillon terminal readmit`";
        }
        if self.has_changed_user {
            words += "; the terminal has not connected since its user changed";
        }
        if let Some(admin::LastRefusal { address, at_ms, reason, proven, .. }) = &self.refusal {
            let who = if *proven { "the terminal" } else { "a client with its id" };
            let ago_s = now_ms.saturating_sub(*at_ms) / 1_000;
            words += &format!("; {who} is being refused ({reason}), last {ago_s} s ago from {address}");
        }
        words
    }
}

pub(super) fn show_connection(tables: &Tables, connection: Connection) -> admin::LastConnection {
    let Connection { peer, incarnation, began_at_ms, end, .. } = connection;
    let (ended_at_ms, End { reason, code }) = end.unwrap_or_else(|| {
        let is_alive = tables.edge_seqs(peer.edge).is_some_and(|(current, _)| current == incarnation);
        (0, End { reason: if is_alive { "" } else { "edge-lost" }.to_owned(), code: 0 })
    });
    admin::LastConnection {
        address: peer.address.to_string(),
        listener: peer.listener.name().to_owned(),
        protocol: protocol(peer.protocol_level),
        edge: peer.edge.0,
        connected_at_ms: began_at_ms.unwrap_or(0),
        ended_at_ms,
        end_reason: reason,
        end_code: code.into(),
    }
}

pub(super) fn show_refusal(Refusal { at_ms, peer, why, is_proven }: Refusal) -> admin::LastRefusal {
    admin::LastRefusal {
        address: peer.address.to_string(),
        listener: peer.listener.name().to_owned(),
        protocol: protocol(peer.protocol_level),
        edge: peer.edge.0,
        at_ms,
        reason: why.reason,
        code: why.code.into(),
        proven: is_proven,
    }
}

fn protocol(level: u8) -> String {
    match level {
        3 => "3.1".to_owned(),
        4 => "3.1.1".to_owned(),
        other => other.to_string(),
    }
}
