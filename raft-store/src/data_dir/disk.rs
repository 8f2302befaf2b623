//! The free space on the data directory's file system.

use std::{io, path::Path, sync::atomic::AtomicBool};

use cluster_proto::raft_rpc::DiskSpace;
use tokio::sync::watch;

/// The most bytes that a flush of all memtables can write.
const FLUSH_LEN_MAX: u64 = 256 * 1024 * 1024;

/// The disk space of this member and, while it leads, of the quorum.
#[derive(Debug, Default)]
pub(crate) struct Disks {
    pub(crate) own: watch::Sender<DiskSpace>,
    /// Whether so many voters are [`DiskSpace::Exhausted`] that the rest do not form a quorum.
    pub(crate) lacks_majority: AtomicBool,
}

impl Disks {
    pub(crate) fn own(&self) -> DiskSpace {
        *self.own.borrow()
    }
}

pub(crate) fn space(free_bytes: u64, reserve_bytes: u64) -> DiskSpace {
    if free_bytes >= reserve_bytes {
        DiskSpace::Enough
    } else if free_bytes >= (reserve_bytes / 2).min(FLUSH_LEN_MAX) {
        DiskSpace::BelowReserve
    } else {
        DiskSpace::Exhausted
    }
}

/// The free bytes available to this process on the file system of `dir`.
pub(crate) fn free_bytes(dir: &Path) -> io::Result<u64> {
    let stat = rustix::fs::statvfs(dir)?;
    Ok(stat.f_bavail.saturating_mul(stat.f_frsize))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_is_exhausted_below_half_its_reserve_unless_that_still_holds_a_flush() {
        use DiskSpace::{BelowReserve, Enough, Exhausted};
        assert_eq!(
            [100, 99, 50, 49].map(|free| space(free, 100)),
            [Enough, BelowReserve, BelowReserve, Exhausted]
        );
        assert_eq!(space(FLUSH_LEN_MAX, u64::MAX), BelowReserve);
    }
}
