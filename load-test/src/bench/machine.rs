//! Times an fsync, and restricts a run to some of the cores.

use std::{
    fs::{self, File},
    io::Write as _,
    path::Path,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result};
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};

use crate::report::Spread;

/// The smallest write of a log.
const FSYNC_LEN: usize = 4096;
const FSYNC_TRIES: usize = 200;

/// Restricts this thread and the processes that it starts to some of the cores, until the value is dropped.
#[derive(Debug)]
pub(super) struct Confined(CpuSet);

impl Confined {
    pub(super) fn to(cores: usize) -> Result<Self> {
        let all = sched_getaffinity(None).context("read the CPU affinity")?;
        let mut some = CpuSet::new();
        (0..CpuSet::MAX_CPU).filter(|core| all.is_set(*core)).take(cores).for_each(|core| some.set(core));
        sched_setaffinity(None, &some)
            .with_context(|| format!("restrict the CPU affinity to {cores} cores"))?;
        Ok(Self(all))
    }
}

impl Drop for Confined {
    fn drop(&mut self) {
        // The thread had this affinity before, so setting it cannot be refused.
        let _ = sched_setaffinity(None, &self.0);
    }
}

/// Returns the median time of an fsync in the directory of the servers' logs.
pub(super) fn fsync_time(dir: &Path) -> Result<Duration> {
    let path = dir.join("fsync");
    let mut file = File::create(&path).with_context(|| format!("write {}", path.display()))?;
    let mut seconds = Vec::with_capacity(FSYNC_TRIES);
    for _ in 0..FSYNC_TRIES {
        let begin = Instant::now();
        file.write_all(&[0; FSYNC_LEN])?;
        file.sync_data()?;
        seconds.push(begin.elapsed().as_secs_f64());
    }
    fs::remove_file(path)?;
    Ok(Duration::from_secs_f64(Spread::of(seconds).map_or(0.0, |spread| spread.median)))
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn what_is_started_while_confined_has_fewer_cores_and_later_all_again() {
        let count = || {
            let mut nproc = Command::new("nproc");
            nproc.env_remove("OMP_NUM_THREADS").output().expect("nproc runs").stdout
        };
        let all = count();
        let confined = Confined::to(1).expect("there is a core");
        assert_eq!(count(), b"1\n");
        drop(confined);
        assert_eq!(count(), all);
    }
}
