//! Operator procedures. They follow the manual and use the command line, while back-ends push to every machine.
//!
//! Each operation can follow any other: it establishes its own preconditions, and leaves at least three voters.
//! `ONLY=operations` adds ten faults of the other kinds, and `make ci-full` has a short run.
//!
//! The seed decides whether the cluster is bootstrapped with one control node or three, and with this program or a
//! released one. The cluster first grows to three voters and is upgraded; a cluster of 0.1.0 gets the features after
//! that. A single voter writes 30 MB of log before others join, so that a node which replays the log stays in that
//! membership for a while.
//!
//! Half of the runs, and the short one, create the cluster with `carillon setup` and `carillon join` instead. The CA's key
//! is then offline, and certificates last a minute, so renewals coincide with every fault.
//!
//! - `AddNode`, `PromoteNode`: a spare machine joins. It stays a learner through the faults in between.
//! - `RemoveNode`: any control node is drained or lost, and removed.
//! - `EmptyFounder`, `EmptyDisk`: the bootstrap node, or any control node, starts empty, and may be killed while it
//!   catches up. A cluster that began with one node starts with `EmptyFounder`, while its log is complete.
//! - `FillDisk`: a file takes the leader's free space below its reserve. The leader must hand over, and become ready when
//!   the file is deleted.
//! - `Restore`: after a backup and more pushes, all control nodes are lost. Any machine is restored, and the others join
//!   it.
//! - `Recover`: all control nodes but one are lost. The survivor may have stopped earlier.
//! - `RestoreOneDisk`: a backup is restored by mistake on one node of a healthy cluster. That node must exit.
//! - `Rehearse`: a copy runs beside the cluster, under another CA.
//! - `Drain`: drain, restart, undrain and rebalance.
//! - `Upgrade`: a rolling restart with this program. Without released programs, the run says so and skips it.
//! - `RotateKey`: the key is rotated, the token and all credentials are replaced, and the old key is retired.
//! - `RenewCertificates`, `ReplaceAuthority`: with SIGHUP; the CA is replaced in three rounds.
//!
//! Half of the restores and recoveries use `--hold`, and must deliver nothing until `cluster resume`. After half of them
//! an old member returns with its data, and must be fenced. Held releases are resumed.
//!
//! The checks allow a restore or recovery these losses, and no other:
//!
//! - **Pushes after the last one that the command reports.** They must be gone, and must be delivered anew if they are
//!   retried. None of them may have been acknowledged before the backup began, or before the survivor was seen to be up
//!   to date.
//! - **Messages without an id**, such as wills, that were confirmed between that moment and the end of the old cluster.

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
