//! Chooses the reason to give a client that is refused, for example because its credential was revoked, or its terminal
//! or app was deleted.

use cluster_proto::{AppId, TerminalId, TerminalNo, link::RefuseReason};
use tables::{Standing, Tables};

pub(super) struct ProvenCredential<'a> {
    pub(super) app: AppId,
    pub(super) terminal: &'a TerminalId,
    /// The terminal number in the credential, if this cluster issued it.
    pub(super) no: Option<TerminalNo>,
    /// The issue time, in seconds since the Unix epoch; 0 for an anonymous client or a bridge.
    pub(super) issued_at: u64,
}

/// Returns the most specific reason for a refusal that the client may learn.
pub(super) fn reason(tables: &Tables, shown: &ProvenCredential<'_>) -> RefuseReason {
    let ProvenCredential { app, terminal, no, issued_at } = *shown;
    if issued_at == 0 {
        return RefuseReason::NotAuthorized;
    }
    match tables.standing(app, terminal, issued_at) {
        Standing::Admitted => RefuseReason::NotAuthorized,
        Standing::Revoked if !tables.was_deleted(app, terminal, no) => RefuseReason::Revoked,
        Standing::Revoked | Standing::NoApp => RefuseReason::Deleted,
    }
}
