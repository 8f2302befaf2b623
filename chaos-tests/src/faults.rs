//! The faults, and their schedule, which is a pure function of the seed.
//!
//! Every fault occurs once before any repeats. Some terminals are offline during each fault, and some disconnect instead
//! of acknowledging.
//!
//! - `processes`: `KillLeader`, `KillFollower`, `KillEdge`, `KillAll` (SIGKILL); `PauseLeader`, `PauseFollower`,
//!   `PauseEdge` (SIGSTOP); `StopLeader` (SIGTERM).
//! - `networks`: `CutLeader`, `Split` (into halves), `Bridge` (the leader is cut from one follower), `OneWayLoss`,
//!   `Lose5Percent`, `Lose20Percent`, `Delay` (with reordering), `Flap`, `SmallPackets` (MTU 1,280); `CutNewcomer` and
//!   `CutSnapshot` (a joining node is cut off repeatedly; once per run).
//! - `power`: `LoseAllPower`, `LosePowerOfLeader`.
//! - `disks`: `FullDisk`, `FailingReads` (at start), `FailingWrites`, `FailingSyncs`, `SlowDisk`.
//! - `clocks`: `JumpClock` (the leader's, by up to 300 days), `DifferentClocks` (by up to 10 minutes), `Sleep` (the
//!   leader's monotonic clock stops).
//! - `operations`: listed in the module `operations`.
//!
//! `CutSnapshot` comes in the second half of a run and takes minutes, because it pads the log with up to a GiB.
//!
//! A fault must have a visible effect within 30 extra seconds, or 20 attempts for a power loss. It is then healed: all
//! nodes must become ready, terminals must reconnect, and a probe push must reach them. A node that exits because of a
//! failing disk is restarted once.

use std::{fmt, str::FromStr, time::Duration};

use rand::{RngExt, SeedableRng, rngs::StdRng, seq::SliceRandom};

/// Something that goes wrong, or that an operator does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// SIGKILL of the leader.
    KillLeader,
    /// SIGKILL of a control node that does not lead.
    KillFollower,
    /// SIGKILL of a node that is an edge only.
    KillEdge,
    /// SIGSTOP of the leader, for longer than an election takes.
    PauseLeader,
    /// SIGSTOP of a control node that does not lead.
    PauseFollower,
    /// SIGSTOP of a node that is an edge only.
    PauseEdge,
    /// SIGTERM of the leader, which hands over first.
    StopLeader,
    /// SIGKILL of all nodes at once.
    KillAll,

    /// No packet passes between the leader and the other nodes.
    CutLeader,
    /// None passes between some nodes and the others.
    Split,
    /// None passes from a control node to the others; what they send arrives.
    OneWayLoss,
    /// The leader and a follower do not reach each other, and each reaches the others.
    Bridge,
    /// One packet in 20 is lost, between any nodes.
    Lose5Percent,
    /// One in 5.
    Lose20Percent,
    /// Packets between nodes come late, and in another order.
    Delay,
    /// A control node is cut off again and again, for moments.
    Flap,
    /// Nodes send no packet over 1,280 bytes.
    SmallPackets,
    /// A new control node is cut off again and again while it is added. It stays.
    CutNewcomer,
    /// The same, and it gets a snapshot: the others' logs are made so long that they are cut.
    CutSnapshot,

    /// All nodes die at once, and what they had not synced is gone.
    LoseAllPower,
    /// The same of the leader alone.
    LosePowerOfLeader,

    /// Nothing can be added to the disk of a control node.
    FullDisk,
    /// Each call to the disk of the leader takes longer.
    SlowDisk,
    /// Reads fail now and then, on a control node.
    FailingReads,
    /// Writes fail there.
    FailingWrites,
    /// Syncs fail there, and what they were for is never written.
    FailingSyncs,

    /// The leader's wall clock jumps, and jumps back.
    JumpClock,
    /// Every node has another time.
    DifferentClocks,
    /// The leader's machine sleeps: one of its clocks stands still.
    Sleep,

    /// A spare machine is added as a learner.
    AddNode,
    /// A learner becomes a voter.
    PromoteNode,
    /// A control node is drained or lost, and removed.
    RemoveNode,
    /// The node that bootstrapped the cluster starts with an empty data directory.
    EmptyFounder,
    /// Any control node does.
    EmptyDisk,
    /// The free space on the leader's disk falls below its reserve.
    FillDisk,
    /// All control nodes are lost, and a backup is restored.
    Restore,
    /// All but one are lost, and the cluster is recovered from it.
    Recover,
    /// A backup is restored beside the cluster.
    Rehearse,
    /// A backup is restored by mistake on one node of a healthy cluster.
    RestoreOneDisk,
    /// A node is drained, restarted and filled again.
    Drain,
    /// All nodes are restarted in turn; the cluster may have begun with a released program.
    Upgrade,
    /// The signing key is rotated, and the old one retired.
    RotateKey,
    /// All nodes get new certificates.
    RenewCertificates,
    /// All nodes and callers change to another certificate authority.
    ReplaceAuthority,
}

impl Fault {
    /// All of them.
    pub const ALL: [Self; 44] = [
        Self::KillLeader,
        Self::KillFollower,
        Self::KillEdge,
        Self::PauseLeader,
        Self::PauseFollower,
        Self::PauseEdge,
        Self::StopLeader,
        Self::KillAll,
        Self::CutLeader,
        Self::Split,
        Self::OneWayLoss,
        Self::Bridge,
        Self::Lose5Percent,
        Self::Lose20Percent,
        Self::Delay,
        Self::Flap,
        Self::SmallPackets,
        Self::CutNewcomer,
        Self::CutSnapshot,
        Self::LoseAllPower,
        Self::LosePowerOfLeader,
        Self::FullDisk,
        Self::SlowDisk,
        Self::FailingReads,
        Self::FailingWrites,
        Self::FailingSyncs,
        Self::JumpClock,
        Self::DifferentClocks,
        Self::Sleep,
        Self::AddNode,
        Self::PromoteNode,
        Self::RemoveNode,
        Self::EmptyFounder,
        Self::EmptyDisk,
        Self::FillDisk,
        Self::Restore,
        Self::Recover,
        Self::Rehearse,
        Self::RestoreOneDisk,
        Self::Drain,
        Self::Upgrade,
        Self::RotateKey,
        Self::RenewCertificates,
        Self::ReplaceAuthority,
    ];

    /// Whoever asks for operations gets these between them: of each other kind, what a cluster feels most.
    const BETWEEN_OPERATIONS: [Self; 10] = [
        Self::KillLeader,
        Self::KillEdge,
        Self::PauseLeader,
        Self::KillAll,
        Self::CutLeader,
        Self::Lose20Percent,
        Self::LoseAllPower,
        Self::LosePowerOfLeader,
        Self::FailingSyncs,
        Self::JumpClock,
    ];

    /// What goes wrong.
    pub fn kind(self) -> Kind {
        match self {
            Self::KillLeader
            | Self::KillFollower
            | Self::KillEdge
            | Self::PauseLeader
            | Self::PauseFollower
            | Self::PauseEdge
            | Self::StopLeader
            | Self::KillAll => Kind::Processes,
            Self::CutLeader
            | Self::Split
            | Self::OneWayLoss
            | Self::Bridge
            | Self::Lose5Percent
            | Self::Lose20Percent
            | Self::Delay
            | Self::Flap
            | Self::SmallPackets
            | Self::CutNewcomer
            | Self::CutSnapshot => Kind::Networks,
            Self::LoseAllPower | Self::LosePowerOfLeader => Kind::Power,
            Self::FullDisk
            | Self::SlowDisk
            | Self::FailingReads
            | Self::FailingWrites
            | Self::FailingSyncs => Kind::Disks,
            Self::JumpClock | Self::DifferentClocks | Self::Sleep => Kind::Clocks,
            Self::AddNode
            | Self::PromoteNode
            | Self::RemoveNode
            | Self::EmptyFounder
            | Self::EmptyDisk
            | Self::FillDisk
            | Self::Restore
            | Self::Recover
            | Self::Rehearse
            | Self::RestoreOneDisk
            | Self::Drain
            | Self::Upgrade
            | Self::RotateKey
            | Self::RenewCertificates
            | Self::ReplaceAuthority => Kind::Operations,
        }
    }

    /// All of one kind.
    pub fn of(kind: Kind) -> Vec<Self> {
        Self::ALL.into_iter().filter(|fault| fault.kind() == kind).collect()
    }
}

/// What faults have in common.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// Killed, paused and stopped.
    Processes,
    /// Between the nodes.
    Networks,
    /// Lost.
    Power,
    /// Full, slow and failing.
    Disks,
    /// Wrong.
    Clocks,
    /// What the manual tells an operator to do.
    Operations,
}

impl Kind {
    /// All of them.
    pub const ALL: [Self; 6] =
        [Self::Processes, Self::Networks, Self::Power, Self::Disks, Self::Clocks, Self::Operations];
}

/// Faults as somebody asks for them: a kind, or a single one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Selection(pub Vec<Fault>);

impl FromStr for Selection {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        let is = |named: &dyn fmt::Debug| format!("{named:?}").eq_ignore_ascii_case(name);
        let of_kind = Kind::ALL.into_iter().find(|kind| is(kind)).map(|kind| match kind {
            Kind::Operations => [Fault::of(kind), Fault::BETWEEN_OPERATIONS.to_vec()].concat(),
            _ => Fault::of(kind),
        });
        let found = of_kind.or_else(|| Some(vec![Fault::ALL.into_iter().find(|fault| is(fault))?]));
        found.map(Self).ok_or_else(|| {
            format!(
                "unknown fault; expected a kind out of {:?}, or a fault out of {:?}",
                Kind::ALL,
                Fault::ALL
            )
        })
    }
}

/// A fault and how long it lasts before it is healed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Step {
    /// What happens.
    pub fault: Fault,
    /// For how long.
    pub lasts: Duration,
    /// How long the load ran undisturbed before.
    pub calm: Duration,
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} for {} ms", self.fault, self.lasts.as_millis())
    }
}

/// Endless steps: each of some faults once in a random order, and again in another order.
#[derive(Debug)]
pub struct Schedule {
    rng: StdRng,
    faults: Vec<Fault>,
    round: Vec<Fault>,
    first: Option<Fault>,
}

impl Schedule {
    /// The schedule of this seed.
    pub fn new(seed: u64, faults: &[Fault]) -> Self {
        Self { rng: StdRng::seed_from_u64(seed), faults: faults.to_vec(), round: Vec::new(), first: None }
    }

    /// Moves this fault, if it is among them, to the beginning of the first round.
    pub fn beginning_with(self, first: Option<Fault>) -> Self {
        Self { first, ..self }
    }
}

impl Iterator for Schedule {
    type Item = Step;

    fn next(&mut self) -> Option<Step> {
        if self.round.is_empty() {
            self.round.clone_from(&self.faults);
            self.round.shuffle(&mut self.rng);
            // The round is taken from its end.
            let first = self.first.take();
            self.round.sort_by_key(|fault| Some(*fault) == first);
            // Each adds a node to the cluster, for good.
            self.faults.retain(|fault| !matches!(fault, Fault::CutNewcomer | Fault::CutSnapshot));
        }
        let fault = self.round.pop()?;
        let lasts = Duration::from_millis(self.rng.random_range(300..4_000));
        let calm = Duration::from_millis(self.rng.random_range(500..2_000));
        Some(Step { fault, lasts, calm })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_always_gives_the_same_schedule() {
        let steps = |seed| Schedule::new(seed, &Fault::ALL).take(20).collect::<Vec<_>>();
        assert_eq!(steps(7), steps(7));
        assert_ne!(steps(7), steps(8));
    }

    #[test]
    fn every_fault_comes_before_any_comes_again() {
        let steps = Schedule::new(3, &Fault::ALL).take(Fault::ALL.len());
        let mut first: Vec<Fault> = steps.map(|step| step.fault).collect();
        first.sort_unstable();
        assert_eq!(first, Fault::ALL);
    }

    #[test]
    fn a_fault_that_is_moved_to_the_beginning_leaves_the_others_in_order() {
        let round = |first| -> Vec<_> {
            let schedule = Schedule::new(3, &Fault::ALL).beginning_with(first);
            schedule.take(Fault::ALL.len()).map(|step| step.fault).collect()
        };
        let (mut others, moved) = (round(None), round(Some(Fault::EmptyFounder)));
        others.retain(|fault| *fault != Fault::EmptyFounder);
        assert_eq!(moved, [vec![Fault::EmptyFounder], others].concat());
    }

    #[test]
    fn faults_are_asked_for_by_kind_or_by_name() {
        assert_eq!("power".parse(), Ok(Selection(vec![Fault::LoseAllPower, Fault::LosePowerOfLeader])));
        assert_eq!("Split".parse(), Ok(Selection(vec![Fault::Split])));
        assert!("splat".parse::<Selection>().unwrap_err().contains("Split"));
        let of_kinds: usize = Kind::ALL.into_iter().map(|kind| Fault::of(kind).len()).sum();
        assert_eq!(of_kinds, Fault::ALL.len());
    }

    #[test]
    fn operations_are_mixed_with_faults_of_every_other_kind() {
        let Selection(faults) = "operations".parse().unwrap();
        assert!(Fault::of(Kind::Operations).iter().all(|operation| faults.contains(operation)));
        assert!(Kind::ALL.iter().all(|kind| faults.iter().any(|fault| fault.kind() == *kind)));
    }
}
