//! What the log of this member counts for, and who may change that.

use std::{
    hash::{BuildHasher as _, RandomState},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use bytes::Bytes;
use cluster_proto::raft_rpc::{Part, PartRequest};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use crate::{
    catch_up::CatchUp,
    log::store::LogStore,
    peers,
    type_config::{LogId, Vote},
};

/// Clones share it.
#[derive(Clone)]
pub(crate) struct OwnPart {
    log: LogStore,
    process: u64,
    now: Arc<watch::Sender<Part>>,
    trust: Arc<Mutex<Trust>>,
    /// One change at a time.
    turning: Arc<tokio::sync::Mutex<()>>,
}

/// What this process knows of its log, which cannot be set back while it runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Trust {
    /// No more than the disk says.
    Unchecked,
    /// It is in doubt, and whatever it promised is in every log that goes this far.
    Within(Option<LogId>),
    /// It was let in, and may lack what an earlier one had.
    Vouched,
}

/// The answer to [`RaftCall::Look`]. The question is how far the caller knows this log to have gone.
///
/// [`RaftCall::Look`]: cluster_proto::raft_rpc::RaftCall::Look
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Looked {
    /// Drawn at its start: two that answer for one node id differ in it.
    pub(crate) process: u64,
    pub(crate) part: Part,
    /// Its votes allow for what it lacks.
    pub(crate) is_checked: bool,
    pub(crate) vote: Option<Vote>,
    pub(crate) last: Option<LogId>,
}

impl OwnPart {
    pub(crate) fn new(log: LogStore) -> Self {
        let now = log.part();
        if !now.counts() {
            say(now);
        }
        Self {
            log,
            process: RandomState::new().hash_one(()),
            now: Arc::new(watch::Sender::new(now)),
            trust: Arc::new(Mutex::new(Trust::Unchecked)),
            turning: Arc::default(),
        }
    }

    pub(crate) fn now(&self) -> Part {
        *self.now.borrow()
    }

    pub(crate) fn watch(&self) -> watch::Receiver<Part> {
        self.now.subscribe()
    }

    pub(crate) fn catch_up(&self) -> CatchUp {
        self.log.catch_up()
    }

    /// Whether the log is fit for this member to campaign and lead.
    pub(crate) fn is_complete(&self) -> bool {
        self.now().counts() && !self.catch_up().is_behind()
    }

    /// Advances the catch-up; durable when it returns.
    pub(crate) async fn advance(&self, next: impl FnOnce(CatchUp) -> CatchUp) -> Result<(), String> {
        self.change(|part, catch_up| Ok((part, next(catch_up)))).await
    }

    /// Whether a call of Raft may be answered. `is_old_leader`: of one that leads or founds the group, and whose version lets
    /// nobody in; then this member takes part at once, as it did in that version.
    pub(crate) async fn admits(&self, is_old_leader: bool) -> Result<(), String> {
        match self.now() {
            Part::Returning | Part::Full => Ok(()),
            Part::Doubted if self.floor().is_some() => Ok(()),
            Part::Empty | Part::Removed | Part::Doubted if is_old_leader => {
                self.change(|_, _| Ok((Part::Full, CatchUp::VoteNeeded))).await
            }
            Part::Empty => Err("its data directory is empty, and it was not let in yet".to_owned()),
            Part::Lost => Err("it lost its log, and is being brought back".to_owned()),
            Part::Doubted => Err("its data directory may be an older copy".to_owned()),
            Part::Removed => Err("it was removed, and not added again".to_owned()),
        }
    }

    /// While in doubt: how far the log of whom it votes for must go, once that is known.
    pub(crate) fn floor(&self) -> Option<Option<LogId>> {
        match *self.trust() {
            Trust::Within(floor) => Some(floor),
            Trust::Unchecked | Trust::Vouched => None,
        }
    }

    /// No voter has more than this.
    pub(crate) fn set_floor(&self, floor: Option<LogId>) {
        if self.now() == Part::Doubted {
            *self.trust() = Trust::Within(floor);
        }
    }

    /// The doubt ends when the log has reached its floor.
    pub(crate) async fn settle(&self) -> Result<(), String> {
        let has_all = || self.floor().is_some_and(|floor| self.log.last() >= floor);
        self.turn_by(|now| Ok(if now == Part::Doubted && has_all() { Part::Full } else { now })).await
    }

    /// Another member knows that this log went so far.
    pub(crate) async fn had(&self, index: Option<u64>) -> Result<(), String> {
        let is_short = || {
            *self.trust() == Trust::Unchecked
                && self.log.last().map(|last| last.index) < index
                && !self.catch_up().explains_missing(index)
        };
        self.turn_by(|now| Ok(if now == Part::Full && is_short() { Part::Doubted } else { now })).await
    }

    /// Another process speaks for this member.
    pub(crate) async fn doubt(&self) -> Result<(), String> {
        self.turn_by(|now| Ok(doubted(now))).await
    }

    pub(crate) fn looked(&self) -> Looked {
        let was_admitted = self.now().counts() && self.catch_up() != CatchUp::Done;
        let is_checked = was_admitted || *self.trust() != Trust::Unchecked;
        Looked {
            process: self.process,
            part: self.now(),
            is_checked,
            vote: self.log.vote(),
            last: self.log.last(),
        }
    }

    /// The receiving side of [`RaftCall::Part`]. `term` is the last one known here.
    ///
    /// [`RaftCall::Part`]: cluster_proto::raft_rpc::RaftCall::Part
    pub(crate) async fn answer(&self, request: &Bytes, term: u64) -> Result<Bytes, String> {
        self.told(peers::request(request)?, term).await?;
        peers::answer(&self.now())
    }

    async fn told(&self, request: PartRequest, term: u64) -> Result<(), String> {
        self.change(|now, catch_up| match request {
            PartRequest::MayFound if self.log.is_blank() => Ok((now, catch_up)),
            PartRequest::Founds if self.log.is_blank() => Ok((Part::Full, CatchUp::Done)),
            PartRequest::MayFound | PartRequest::Founds => {
                Err("it belongs to a control group already".to_owned())
            }
            PartRequest::LetsIn if now.counts() => Ok((now, catch_up)),
            PartRequest::LetsIn => Ok((Part::Full, CatchUp::VoteNeeded)),
            PartRequest::Asks { .. } => Err("this is for others to answer".to_owned()),
            PartRequest::Leads { term: asked, .. } if asked < term => {
                Err(format!("it knows term {term}, which is later than {asked}"))
            }
            PartRequest::Leads { part, .. } if !may_turn(now, part) => {
                Err(format!("its log is {now:?}, and cannot become {part:?}"))
            }
            PartRequest::Leads { part, term } if part.counts() && !now.counts() => {
                Ok((part, CatchUp::Admitted { term }))
            }
            PartRequest::Leads { part, .. } => Ok((part, catch_up)),
        })
        .await
    }

    /// Founds a group, or asks whether it may.
    pub(crate) async fn founds(&self, request: PartRequest) -> Result<(), String> {
        self.told(request, 0).await
    }

    /// An operator says that it counts, whatever it lacks.
    pub(crate) async fn accept_loss(&self) -> Result<(), String> {
        self.change(|now, _| match now {
            Part::Removed => Err(REMOVED.to_owned()),
            _ if self.is_complete() => Err("it has lost nothing that anybody knows of".to_owned()),
            _ => Ok((Part::Full, CatchUp::LossAccepted)),
        })
        .await
    }

    /// The others say so.
    pub(crate) async fn removed(&self) -> Result<(), String> {
        self.turn_by(|_| Ok(Part::Removed)).await
    }

    async fn turn_by(&self, next: impl FnOnce(Part) -> Result<Part, String>) -> Result<(), String> {
        self.change(|part, catch_up| Ok((next(part)?, catch_up))).await
    }

    async fn change(
        &self,
        next: impl FnOnce(Part, CatchUp) -> Result<(Part, CatchUp), String>,
    ) -> Result<(), String> {
        let _one = self.turning.lock().await;
        let before = (self.now(), self.catch_up());
        let (part, catch_up) = next(before.0, before.1)?;
        if (part, catch_up) != before {
            let written = self.log.set_part(part, catch_up).await;
            written.map_err(|e| format!("write down what the log counts for: {e}"))?;
        }
        if part != before.0 {
            say(part);
            *self.trust() = if part.counts() { Trust::Vouched } else { Trust::Unchecked };
            self.now.send_replace(part);
        }
        Ok(())
    }

    fn trust(&self) -> MutexGuard<'_, Trust> {
        self.trust.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// What a log counts for that may be older than it was.
pub(crate) fn doubted(now: Part) -> Part {
    match now {
        Part::Full => Part::Doubted,
        Part::Returning => Part::Lost,
        Part::Empty | Part::Lost | Part::Removed | Part::Doubted => now,
    }
}

fn say(part: Part) {
    match part {
        Part::Empty => tracing::info!(
            "the data directory is empty: this node takes part when a cluster is founded with it, or lets it in"
        ),
        Part::Doubted => tracing::warn!(
            "the data directory of this node is a copy, and may lack what the node has promised: it asks the others before it \
             votes"
        ),
        Part::Lost => tracing::error!(
            "the data directory of this node was emptied or set back to an older copy: what it had promised is gone, so it \
             does not vote until the others have brought it back"
        ),
        Part::Returning => tracing::info!("this node is sent what it lost, and votes again when it has all"),
        Part::Full => tracing::info!("this node takes part in the control group"),
        Part::Removed => tracing::error!("{REMOVED}"),
    }
}

const REMOVED: &str =
    "this node was removed from the control group: stop it, or add it again with `carillon cluster add`";

/// Who lost what it had counts again only once it is no voter, or a vote it has forgotten would count twice.
fn may_turn(now: Part, to: Part) -> bool {
    let allowed: &[Part] = match now {
        Part::Empty | Part::Returning | Part::Removed | Part::Doubted => &[Part::Lost, Part::Full],
        Part::Lost => &[Part::Returning],
        Part::Full => &[Part::Lost],
    };
    now == to || allowed.contains(&to)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_lost_its_log_counts_again_only_by_way_of_a_learner() {
        assert!(!may_turn(Part::Lost, Part::Full));
        assert!(may_turn(Part::Lost, Part::Returning) && may_turn(Part::Returning, Part::Full));
        for now in [Part::Empty, Part::Returning, Part::Full] {
            assert!(may_turn(now, Part::Lost), "{now:?}");
        }
    }
}
