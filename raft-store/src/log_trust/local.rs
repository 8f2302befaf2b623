//! The log trust of this member, and the rules for changing it.
//!
//! Changes are made one at a time, and are fsynced before they take effect.

use std::{
    hash::{BuildHasher as _, RandomState},
    sync::Arc,
};

use bytes::Bytes;
use cluster_proto::raft_rpc::{LogTrust, LogTrustRequest};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::TrustError;
use crate::{
    catch_up::CatchUp,
    log::store::LogStore,
    peers,
    type_config::{LogId, Vote},
};

/// This member's log trust and catch-up state. Clones share the state.
#[derive(Clone)]
pub(crate) struct LocalLogTrust {
    log: LogStore,
    process: u64,
    now: Arc<watch::Sender<LogTrust>>,
    verification: Arc<Mutex<Verification>>,
    /// Serialises changes.
    change_lock: Arc<tokio::sync::Mutex<()>>,
}

/// What this process has learned about its log. It is kept in memory only, where a disk rollback cannot affect it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verification {
    /// Nothing is known beyond what is stored on disk.
    Unchecked,
    /// The log is suspect, and this is its floor: a log that is at least this up to date contains every committed entry
    /// that this member acknowledged.
    Within(Option<LogId>),
    /// The log became trusted while this process ran, so it may rightly be shorter than an earlier high-water mark.
    Vouched,
}

/// The response to [`RaftCall::Probe`], whose request is the caller's high-water mark for this log.
///
/// [`RaftCall::Probe`]: cluster_proto::raft_rpc::RaftCall::Probe
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(rename = "Looked")]
pub(crate) struct ProbeResponse {
    /// A random number chosen at start. It distinguishes two processes that use the same node id.
    pub(crate) process: u64,
    #[serde(rename = "part")]
    pub(crate) trust: LogTrust,
    /// The member's votes already account for any entries that its log lacks.
    pub(crate) is_checked: bool,
    pub(crate) vote: Option<Vote>,
    pub(crate) last: Option<LogId>,
}

impl LocalLogTrust {
    pub(crate) fn new(log: LogStore) -> Self {
        let now = log.trust();
        if !now.counts() {
            log_change(now);
        }
        Self {
            log,
            process: RandomState::new().hash_one(()),
            now: Arc::new(watch::Sender::new(now)),
            verification: Arc::new(Mutex::new(Verification::Unchecked)),
            change_lock: Arc::default(),
        }
    }

    pub(crate) fn now(&self) -> LogTrust {
        *self.now.borrow()
    }

    pub(crate) fn watch(&self) -> watch::Receiver<LogTrust> {
        self.now.subscribe()
    }

    pub(crate) fn catch_up(&self) -> CatchUp {
        self.log.catch_up()
    }

    /// Whether the log is complete enough for this member to campaign and lead.
    pub(crate) fn is_complete(&self) -> bool {
        self.now().counts() && !self.catch_up().is_behind()
    }

    /// Updates the catch-up state. The change is durable when this returns.
    pub(crate) async fn advance(&self, next: impl FnOnce(CatchUp) -> CatchUp) -> Result<(), TrustError> {
        self.change(|trust, catch_up| Ok((trust, next(catch_up)))).await
    }

    /// Checks that this member may handle a Raft RPC.
    ///
    /// `is_old_leader` means that the caller leads or bootstraps the group with a version that never admits members.
    /// This member then becomes trusted at once, as it did in that version.
    pub(crate) async fn check_participation(&self, is_old_leader: bool) -> Result<(), TrustError> {
        match self.now() {
            LogTrust::CatchingUp | LogTrust::Trusted => Ok(()),
            LogTrust::Suspect if self.floor().is_some() => Ok(()),
            LogTrust::Empty | LogTrust::Removed | LogTrust::Suspect if is_old_leader => {
                self.change(|_, _| Ok((LogTrust::Trusted, CatchUp::VoteNeeded))).await
            }
            LogTrust::Empty => Err(TrustError::NotAdmitted),
            LogTrust::Lost => Err(TrustError::LogLost),
            LogTrust::Suspect => Err(TrustError::LogSuspect),
            LogTrust::Removed => Err(TrustError::Removed),
        }
    }

    /// While the log is suspect: the log id that a candidate must have reached to get this member's vote. The outer
    /// `None` means that no floor is set.
    pub(crate) fn floor(&self) -> Option<Option<LogId>> {
        match *self.verification.lock() {
            Verification::Within(floor) => Some(floor),
            Verification::Unchecked | Verification::Vouched => None,
        }
    }

    /// Sets the floor of a suspect log. `floor` must be the end of the most up-to-date log among all voters.
    pub(crate) fn set_floor(&self, floor: Option<LogId>) {
        if self.now() == LogTrust::Suspect {
            *self.verification.lock() = Verification::Within(floor);
        }
    }

    /// Makes a suspect log trusted if it has reached its floor.
    pub(crate) async fn settle(&self) -> Result<(), TrustError> {
        let has_all = || self.floor().is_some_and(|floor| self.log.last() >= floor);
        self.change_trust(|now| if now == LogTrust::Suspect && has_all() { LogTrust::Trusted } else { now })
            .await
    }

    /// Marks a trusted log as suspect if it ends before `index`, which another member knows it to have reached, and
    /// neither an admission nor a catch-up explains that.
    pub(crate) async fn check_high_water_mark(&self, index: Option<u64>) -> Result<(), TrustError> {
        let is_short = || {
            *self.verification.lock() == Verification::Unchecked
                && self.log.last().map(|last| last.index) < index
                && !self.catch_up().explains_missing(index)
        };
        self.change_trust(|now| if now == LogTrust::Trusted && is_short() { LogTrust::Suspect } else { now })
            .await
    }

    /// Stops trusting the log, because another process responds under this member's id.
    pub(crate) async fn mark_suspect(&self) -> Result<(), TrustError> {
        self.change_trust(after_rollback).await
    }

    pub(crate) fn probe_response(&self) -> ProbeResponse {
        let was_admitted = self.now().counts() && self.catch_up() != CatchUp::Done;
        let is_checked = was_admitted || *self.verification.lock() != Verification::Unchecked;
        ProbeResponse {
            process: self.process,
            trust: self.now(),
            is_checked,
            vote: self.log.vote(),
            last: self.log.last(),
        }
    }

    /// Handles [`RaftCall::LogTrust`]. `term` is this member's current term.
    ///
    /// [`RaftCall::LogTrust`]: cluster_proto::raft_rpc::RaftCall::LogTrust
    pub(crate) async fn handle_request(&self, request: &Bytes, term: u64) -> Result<Bytes, String> {
        self.apply_request(peers::request(request)?, term).await?;
        peers::answer(&self.now())
    }

    async fn apply_request(&self, request: LogTrustRequest, term: u64) -> Result<(), TrustError> {
        self.change(|now, catch_up| match request {
            LogTrustRequest::MayBootstrap if self.log.is_blank() => Ok((now, catch_up)),
            LogTrustRequest::Bootstrap if self.log.is_blank() => Ok((LogTrust::Trusted, CatchUp::Done)),
            LogTrustRequest::MayBootstrap | LogTrustRequest::Bootstrap => Err(TrustError::AlreadyMember),
            LogTrustRequest::Admit if now.counts() => Ok((now, catch_up)),
            LogTrustRequest::Admit => Ok((LogTrust::Trusted, CatchUp::VoteNeeded)),
            LogTrustRequest::Asks { .. } => Err(TrustError::NotAChange),
            LogTrustRequest::Leads { term: asked, .. } if asked < term => {
                Err(TrustError::StaleTerm { current: term, requested: asked })
            }
            LogTrustRequest::Leads { trust, .. } if !may_change(now, trust) => {
                Err(TrustError::InvalidChange { from: now, to: trust })
            }
            LogTrustRequest::Leads { trust, term } if trust.counts() && !now.counts() => {
                Ok((trust, CatchUp::Admitted { term }))
            }
            LogTrustRequest::Leads { trust, .. } => Ok((trust, catch_up)),
        })
        .await
    }

    /// Applies `MayBootstrap` or `Bootstrap` to this member, which is the one that bootstraps the group.
    pub(crate) async fn bootstrap(&self, request: LogTrustRequest) -> Result<(), TrustError> {
        self.apply_request(request, 0).await
    }

    /// Trusts the log whatever it lacks, on an operator's order.
    pub(crate) async fn accept_loss(&self) -> Result<(), TrustError> {
        self.change(|now, _| match now {
            LogTrust::Removed => Err(TrustError::Removed),
            _ if self.is_complete() => Err(TrustError::NothingLost),
            _ => Ok((LogTrust::Trusted, CatchUp::LossAccepted)),
        })
        .await
    }

    /// Records that another voter reported this member as removed.
    pub(crate) async fn mark_removed(&self) -> Result<(), TrustError> {
        self.change_trust(|_| LogTrust::Removed).await
    }

    async fn change_trust(&self, next: impl FnOnce(LogTrust) -> LogTrust) -> Result<(), TrustError> {
        self.change(|trust, catch_up| Ok((next(trust), catch_up))).await
    }

    async fn change(
        &self,
        next: impl FnOnce(LogTrust, CatchUp) -> Result<(LogTrust, CatchUp), TrustError>,
    ) -> Result<(), TrustError> {
        let _one = self.change_lock.lock().await;
        let before = (self.now(), self.catch_up());
        let (trust, catch_up) = next(before.0, before.1)?;
        if (trust, catch_up) != before {
            self.log.set_trust(trust, catch_up).await.map_err(TrustError::Storage)?;
        }
        if trust != before.0 {
            log_change(trust);
            *self.verification.lock() =
                if trust.counts() { Verification::Vouched } else { Verification::Unchecked };
            self.now.send_replace(trust);
        }
        Ok(())
    }
}

/// The log trust of a log that may have been replaced by an older copy.
pub(crate) fn after_rollback(now: LogTrust) -> LogTrust {
    match now {
        LogTrust::Trusted => LogTrust::Suspect,
        LogTrust::CatchingUp => LogTrust::Lost,
        LogTrust::Empty | LogTrust::Lost | LogTrust::Removed | LogTrust::Suspect => now,
    }
}

fn log_change(trust: LogTrust) {
    match trust {
        LogTrust::Empty => tracing::info!(
            "the data directory is empty: this node waits until a cluster is bootstrapped with it or a \
             leader admits it"
        ),
        LogTrust::Suspect => tracing::warn!(
            "the data directory of this node is a copy or was rolled back, and may lack acknowledged \
             entries and votes: the node checks with the other voters before it votes"
        ),
        LogTrust::Lost => tracing::error!(
            "the data directory of this node was emptied or rolled back to an older copy, so acknowledged \
             entries and votes are lost: the node does not vote until the leader has repaired it"
        ),
        LogTrust::CatchingUp => {
            tracing::info!(
                "this node is receiving the log from the leader, and votes again when it has caught up"
            )
        }
        LogTrust::Trusted => {
            tracing::info!("this node's log is trusted: the node participates in the control group")
        }
        LogTrust::Removed => tracing::error!(
            "this node was removed from the control group: stop it, or add it again with `carillon cluster add`"
        ),
    }
}

/// Whether a leader may make this change. A member that lost its log must pass through `CatchingUp`, as a learner;
/// otherwise it could vote twice in a term whose vote it has forgotten.
fn may_change(now: LogTrust, to: LogTrust) -> bool {
    let allowed: &[LogTrust] = match now {
        LogTrust::Empty | LogTrust::CatchingUp | LogTrust::Removed | LogTrust::Suspect => {
            &[LogTrust::Lost, LogTrust::Trusted]
        }
        LogTrust::Lost => &[LogTrust::CatchingUp],
        LogTrust::Trusted => &[LogTrust::Lost],
    };
    now == to || allowed.contains(&to)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lost_log_is_trusted_again_only_after_catching_up() {
        assert!(!may_change(LogTrust::Lost, LogTrust::Trusted));
        assert!(
            may_change(LogTrust::Lost, LogTrust::CatchingUp)
                && may_change(LogTrust::CatchingUp, LogTrust::Trusted)
        );
        for now in [LogTrust::Empty, LogTrust::CatchingUp, LogTrust::Trusted] {
            assert!(may_change(now, LogTrust::Lost), "{now:?}");
        }
    }
}
