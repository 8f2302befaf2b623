//! Raises the cluster's level, on the leader, once every member supports a higher one and none holds the level.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use cluster_proto::Level;
use health::{Check, Kind};
use tables::Tables;
use tokio::{
    sync::watch,
    time::{Instant, MissedTickBehavior, interval},
};

use crate::{
    ClusterSettings, Command, CommandBody, Leadership, Member, Replica, membership, proposer::Proposer,
    state_machine::Raft, transport::Transport,
};

const POLL_EVERY: Duration = Duration::from_millis(200);

/// The task that checks the members' levels while this node leads.
pub(crate) struct LevelRaiser {
    pub(crate) raft: Raft,
    pub(crate) tables: Tables,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) proposer: Proposer,
    pub(crate) leadership: watch::Receiver<Leadership>,
    pub(crate) replicas: watch::Receiver<Vec<Replica>>,
    /// This process bootstrapped the group, so there is no older version to return to, and the level is raised without
    /// delay, even if a member holds it.
    pub(crate) founded: Arc<AtomicBool>,
    /// This node's cluster settings, which apply to all members from [`Level::V0_2`] on.
    pub(crate) settings: ClusterSettings,
    /// See [`crate::Options::level_delay`].
    pub(crate) delay: Duration,
}

impl LevelRaiser {
    /// Runs until Raft stops.
    pub(crate) async fn run(mut self) {
        let mut tick = interval(POLL_EVERY);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut common = Common::default();
        let check = Check::new(Kind::Maintenance, "raise_level");
        while self.leadership.has_changed().is_ok() {
            tick.tick().await;
            let leads = self.leadership.borrow().is_leader;
            let members = membership::members(&self.raft, &*self.transport);
            let known = known_to_all(&members).filter(|_| leads);
            if known.is_some_and(|level| level < Level::NEWEST) {
                // A member runs an older version. Its later upgrade may have to be rolled back, so the delay applies.
                self.founded.store(false, Ordering::Relaxed);
            }
            let (allowed, settled_after) = match self.founded.load(Ordering::Relaxed) {
                true => (known, Duration::ZERO),
                false => (known.min(allowed_by_all(&members, &self.replicas.borrow())), self.delay),
            };
            if let Some(level) = common.look(allowed, self.tables.level(), Instant::now(), settled_after) {
                self.raise(level, &check).await;
            } else {
                check.ok();
            }
            if self.tables.level() >= Level::NEWEST {
                // A level is never lowered.
                check.ok();
                while self.leadership.changed().await.is_ok() {}
                return;
            }
            if !leads && self.leadership.wait_for(|now| now.is_leader).await.is_err() {
                return;
            }
        }
    }

    async fn raise(&self, level: Level, check: &Check) {
        let _step = check.step();
        let raise = Command::own(CommandBody::Raise { level, settings: self.settings });
        let result = self.proposer.propose(&[raise]).await;
        check.record(&result);
        match result {
            Ok(_) => {
                // The cluster now has its id. Announce it at once, because a connection opened without the id never
                // gets one.
                self.tables.lineage().into_iter().for_each(|cluster| self.transport.set_lineage(cluster));
                tracing::info!(%level, "raised the cluster's level, which every control node supports")
            }
            // The next tick retries.
            Err(error) => tracing::debug!(%level, %error, "raising the cluster's level failed; retrying"),
        }
    }
}

/// The highest level that every member supports; `None` while any member is not connected.
fn known_to_all(members: &[Member]) -> Option<Level> {
    members.iter().map(|member| member.level).min().flatten()
}

/// The highest level that every member's last report allows; `None` while any member has not reported, because that
/// member may hold the level.
fn allowed_by_all(members: &[Member], replicas: &[Replica]) -> Option<Level> {
    let allowed = |member: &Member| {
        let report = replicas.iter().find(|replica| replica.node == member.id)?.report.as_ref()?;
        Level::known(report.level.min(Level::NEWEST.number()))
    };
    members.iter().map(allowed).min().flatten()
}

/// The level that all members support, and since when.
#[derive(Debug, Default)]
struct Common(Option<(Level, Instant)>);

impl Common {
    /// Returns the level to raise the cluster to, once all members have supported it for `settled_after`.
    fn look(
        &mut self,
        known: Option<Level>,
        reached: Level,
        now: Instant,
        settled_after: Duration,
    ) -> Option<Level> {
        let Some(level) = known.filter(|level| *level > reached) else {
            self.0 = None;
            return None;
        };
        let since = match self.0 {
            Some((before, since)) if before == level => since,
            _ => now,
        };
        self.0 = Some((level, since));
        (now - since >= settled_after).then_some(level)
    }
}

#[cfg(test)]
mod tests {
    use cluster_proto::{
        NodeId,
        raft_rpc::{LogTrust, Report},
    };

    use super::*;
    use crate::Standing;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn one_member_that_holds_the_level_or_has_not_reported_prevents_a_raise() {
        let allowed = |reported: [Option<u32>; 2]| {
            let pair = |(node, level): (NodeId, Option<u32>)| {
                let report = level.map(|level| {
                    let (version, time) = Default::default();
                    Report {
                        applied: 0,
                        digest: None,
                        differs: false,
                        version,
                        level,
                        trust: LogTrust::Trusted,
                        time,
                    }
                });
                let level = Some(Level::NEWEST);
                (
                    Member { id: node, addresses: Default::default(), voter: true, matched: None, level },
                    Replica { node, report, standing: Standing::Agrees, silent: None },
                )
            };
            let (members, replicas): (Vec<_>, Vec<_>) = (1..).map(NodeId).zip(reported).map(pair).unzip();
            allowed_by_all(&members, &replicas)
        };
        let newest = Some(Level::NEWEST.number());
        assert_eq!(allowed([newest, Some(1_000)]), Some(Level::NEWEST));
        assert_eq!(allowed([newest, Some(8)]), Some(Level::V0_3));
        assert_eq!(allowed([newest, None]), None);
    }

    #[test]
    fn a_level_is_raised_when_all_have_known_it_for_a_while() {
        let (mut common, begin) = (Common::default(), Instant::now());
        let mut look = |known, seconds| {
            common.look(known, Level::V0_1, begin + seconds * SECOND, crate::Options::LEVEL_DELAY)
        };
        assert_eq!(look(Some(Level::V0_2), 0), None);
        assert_eq!(look(Some(Level::V0_2), 9), None);
        assert_eq!(look(Some(Level::V0_2), 10), Some(Level::V0_2));
    }

    #[test]
    fn a_member_that_is_away_or_went_back_begins_the_wait_anew() {
        let (mut common, begin) = (Common::default(), Instant::now());
        let mut look = |known, seconds| {
            common.look(known, Level::V0_1, begin + seconds * SECOND, crate::Options::LEVEL_DELAY)
        };
        for away in [None, Some(Level::V0_1)] {
            assert_eq!(look(Some(Level::V0_2), 0), None);
            assert_eq!(look(away, 8), None);
            assert_eq!(look(Some(Level::V0_2), 9), None);
            assert_eq!(look(Some(Level::V0_2), 18), None);
        }
    }

    #[test]
    fn nothing_is_raised_to_what_is_reached() {
        let mut common = Common::default();
        assert_eq!(common.look(Some(Level::NEWEST), Level::NEWEST, Instant::now(), Duration::ZERO), None);
    }
}
