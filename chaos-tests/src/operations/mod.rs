//! What the manual tells an operator to do, with the command line, while back-ends push to all nodes.
//!
//! Each operation can follow any other: it makes its own preconditions true, and leaves at least three voters.

mod backups;
mod disks;
mod maintenance;
mod members;
mod opening;
mod restores;
mod secrets;

use std::time::Duration;

use anyhow::{Result, bail};

pub(crate) use self::{opening::Opening, secrets::issue_send_token};
use crate::{faults::Fault, run::Run};

/// Carries out an operation, with pauses of `lasts` between its steps. Returns what was done.
pub(crate) async fn perform(run: &mut Run, operation: Fault, lasts: Duration) -> Result<String> {
    match operation {
        Fault::AddNode => members::add(run).await,
        Fault::PromoteNode => members::promote(run).await,
        Fault::RemoveNode => members::remove(run, lasts).await,
        Fault::EmptyFounder => disks::empty_founder(run, lasts).await,
        Fault::EmptyDisk => disks::empty_any(run, lasts).await,
        Fault::FillDisk => disks::fill(run, lasts).await,
        Fault::Restore => restores::restore(run, lasts).await,
        Fault::Recover => restores::recover(run, lasts).await,
        Fault::Rehearse => backups::rehearse(run, lasts).await,
        Fault::RestoreOneDisk => backups::restore_one_disk(run, lasts).await,
        Fault::Drain => maintenance::drain(run, lasts).await,
        Fault::Upgrade => maintenance::upgrade(run).await,
        Fault::RotateKey => secrets::rotate_key(run).await,
        Fault::RenewCertificates => secrets::renew_certificates(run).await,
        Fault::ReplaceAuthority => secrets::replace_authority(run).await,
        _ => bail!("{operation:?} is not an operation"),
    }
}
