//! Checks whether a terminal's credential is revoked.
//!
//! A revocation is a time, stored per terminal id or per app. Credentials that were issued up to that time are invalid.

use cluster_proto::{AppId, TerminalId, TerminalNo, sign_in::SignInRow};

use crate::{
    Tables, app,
    storage::{
        db::{Read as _, read},
        error::StoreError,
        keys,
        txn::Txn,
        view::View,
    },
};

/// Whether a terminal may be connected.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Standing {
    Admitted,
    Revoked,
    /// The app does not exist or is deleted. This is also the result if the tables cannot be read, so that nobody is
    /// admitted then.
    #[default]
    NoApp,
}

impl Tables {
    /// Returns a time in seconds since the epoch. The terminal's credentials that were issued up to then are revoked.
    pub fn revoked_until(&self, app: AppId, id: &TerminalId) -> u64 {
        self.query(|view| revoked_until(view, app, id))
    }

    /// Returns whether a sign-in or sign-out has ever revoked credentials in this app.
    pub fn has_sign_outs(&self, app: AppId) -> bool {
        self.query(|view| Ok(view.get(&keys::has_sign_outs(app))?.is_some()))
    }

    /// Returns whether a revoked credential that was issued at `issued_at` is revoked only by sign-ins or sign-outs,
    /// and not by a revocation of the terminal or its app.
    pub fn is_only_signed_out(&self, app: AppId, id: &TerminalId, issued_at: u64) -> bool {
        let Some(no) = self.terminal_no(app, id) else { return false };
        self.query(|view| {
            let until = read::<SignInRow>(view, &keys::sign_in(no))?.and_then(|row| row.device_revoked_until);
            Ok(until.zip(view.app(app)).is_some_and(|(until, app)| issued_at > until.max(app.revoked_until)))
        })
    }

    /// Returns whether a revoked credential belongs to a deleted terminal. `no` is the credential's number, if any.
    pub fn was_deleted(&self, app: AppId, id: &TerminalId, no: Option<TerminalNo>) -> bool {
        let registered = self.terminal_no(app, id).filter(|no| no.is_registered());
        match no.filter(|no| no.is_registered()) {
            Some(no) => registered != Some(no),
            None => registered.is_none() && self.former_no(app, id).is_some(),
        }
    }

    /// Returns whether a terminal may be connected. `credential_issued_at` is in seconds since the epoch, or 0 without
    /// a credential.
    pub fn standing(&self, app: AppId, id: &TerminalId, credential_issued_at: u64) -> Standing {
        self.query(|view| {
            let Some(row) = view.app(app) else { return Ok(Standing::NoApp) };
            let is_void = credential_issued_at != 0
                && (credential_issued_at <= row.revoked_until
                    || credential_issued_at <= read::<u64>(view, &keys::revoked(app, id))?.unwrap_or(0));
            Ok(if is_void { Standing::Revoked } else { Standing::Admitted })
        })
    }
}

fn revoked_until(view: &View, app: AppId, id: &TerminalId) -> Result<u64, StoreError> {
    let of_app = view.apps.get(&app).map_or(0, |row| row.revoked_until);
    Ok(read::<u64>(view, &keys::revoked(app, id))?.unwrap_or(0).max(of_app))
}

/// Returns the issue time for a new credential, in seconds since the epoch. It is later than every revocation of the
/// terminal or its app, even one in this second, and not earlier than `row.issued_at`.
pub(crate) fn credential_date(
    txn: &Txn<'_>,
    app: AppId,
    id: &TerminalId,
    row: &SignInRow,
) -> Result<u64, StoreError> {
    let of_app = app::find(txn, app)?.map_or(0, |app| app.revoked_until);
    let revoked_until = txn.read::<u64>(&keys::revoked(app, id))?.unwrap_or(0).max(of_app);
    Ok((txn.true_ms() / 1_000).max(revoked_until.saturating_add(1)).max(row.issued_at.unwrap_or(0)))
}
