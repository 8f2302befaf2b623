//! Bootstraps the cluster of a run with operations: with one control node or three, with this program or a released
//! one, and manually or with `carillon setup` and `carillon join`.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};

use super::{maintenance, members};
use crate::{
    faults::{Fault, Kind},
    run::Run,
};
use harness::{cluster::Cluster, released};

/// The first state of a cluster, and the way from there to three voters that run this program.
#[derive(Debug)]
pub(crate) struct Opening {
    /// The program that bootstraps the cluster.
    pub(crate) binary: PathBuf,
    /// Whether node 1 bootstraps it alone.
    alone: bool,
    /// Whether `carillon setup` and `carillon join` create it.
    pub(crate) joins: bool,
    has_operations: bool,
    /// Whether `binary` is a released program.
    pub(crate) is_released: bool,
    /// Whether a released program was wanted, and there is none.
    pub(crate) lacks_releases: bool,
}

impl Opening {
    /// Without operations among the faults: three voters that run `binary`.
    pub(crate) fn choose(seed: u64, faults: &[Fault], binary: &Path) -> Result<Self> {
        let mut rng = StdRng::seed_from_u64(seed);
        let has_operations = faults.iter().any(|fault| fault.kind() == Kind::Operations);
        // Only a node that was the only voter passes through such a membership when it catches up.
        let needs_founder = faults.contains(&Fault::EmptyFounder) && !faults.contains(&Fault::Restore);
        // A restore passes through the manual procedure anyway, so a run that needs that for nothing else always joins.
        let needs_manual = faults.contains(&Fault::Upgrade) || faults.contains(&Fault::ReplaceAuthority);
        let joins = faults.contains(&Fault::Restore) && (!needs_manual || rng.random());
        let alone = has_operations && !joins && (rng.random() || needs_founder);
        let upgrades = faults.contains(&Fault::Upgrade) && !joins;
        let mut programs = if upgrades { released::all()? } else { Vec::new() };
        let lacks_releases = upgrades && programs.is_empty();
        programs.push(binary.to_owned());
        let first = programs.choose(&mut rng).context("no program")?.clone();
        Ok(Self { is_released: first != binary, binary: first, alone, joins, has_operations, lacks_releases })
    }

    /// The membership of one voter can be replayed only until the log is purged or the cluster is restored.
    pub(crate) fn first_fault(&self) -> Option<Fault> {
        (self.alone || self.joins).then_some(Fault::EmptyFounder)
    }

    /// Sets aside the machines that operations add later, and bootstraps the cluster.
    pub(crate) async fn begin(&self, cluster: &mut Cluster) -> Result<()> {
        let setup = crate::run::setup(&self.binary);
        if self.has_operations {
            cluster.prepare_spare(&setup).await?;
        }
        if self.alone {
            cluster.set_aside(2).await?;
            cluster.set_aside(3).await?;
        }
        if self.joins {
            Box::pin(cluster.begin_with_joins(&setup)).await
        } else {
            cluster.begin(&self.binary).await
        }
    }

    /// Grows and upgrades the cluster under load, in either order. No fault comes before that: released programs have
    /// known bugs.
    pub(crate) async fn perform(&self, run: &mut Run, mut tell: impl FnMut(String)) -> Result<()> {
        let upgrades_first = run.rng.random::<bool>();
        for upgrades in [upgrades_first, !upgrades_first] {
            let done = if upgrades && self.is_released {
                run.set_restless();
                maintenance::upgrade(run).await.context("the first upgrade")?
            } else if !upgrades && self.alone {
                run.set_restless();
                members::grow(run).await.context("grow the cluster")?
            } else {
                continue;
            };
            tell(format!("{done}; {}", run.recover().await?));
        }
        Ok(())
    }
}
