//! Applies the commands for wakes and inboxes.

mod confirmed;
mod inbox;
pub(super) mod jobs;
mod marks;
pub(super) mod settings;

use cluster_proto::wake::WakeChange;

use super::storage::{error::StoreError, txn::Txn};
use crate::Applied;

pub(super) fn change(txn: &mut Txn<'_>, change: WakeChange) -> Result<Applied, StoreError> {
    match change {
        WakeChange::SetService(app, account) => {
            settings::set_service(txn, app, account.service, Some(account))
        }
        WakeChange::RemoveService(app, service) => settings::set_service(txn, app, service, None),
        WakeChange::SetOrigins(app, origins) => settings::update(txn, app, |row| row.origins = origins),
        WakeChange::SetPauses(app, pauses) => settings::update(txn, app, |row| row.pauses = pauses),
        WakeChange::SetDefault(app, wakes) => settings::set_default(txn, app, wakes),
        WakeChange::SetAddress { app, no, by, signed_by, address, secret_hash } => {
            settings::set_address(txn, app, no, by, signed_by, address.map(|address| *address), secret_hash)
        }
        WakeChange::Claim { job, with_message, with_signal } => {
            jobs::claim(txn, job, &with_message.bitmap(), &with_signal.bitmap())
        }
        WakeChange::Record(job, results) => marks::record(txn, job, results),
        WakeChange::Finish(app, ids) => jobs::finish(txn, app, &ids),
        WakeChange::Fetch(access, pushes) => inbox::fetch(txn, &access, pushes),
        WakeChange::Report(access, report) => inbox::report(txn, &access, report, Vec::new()),
        WakeChange::ReportClicks(access, report, clicks) => inbox::report(txn, &access, report, clicks),
        WakeChange::Confirm(app, wakes) => confirmed::record(txn, app, wakes),
        WakeChange::SetProfile(access, change) => inbox::set_profile(txn, &access, &change),
    }
}
