//! Keeps a rehearsal from issuing certificates that production accepts.

use anyhow::ensure;
use cluster_proto::restoration::{Authority, OldCluster};
use raft_store::ControlGroup;

use crate::config::Config;

/// Fails if a node of a rehearsal, which trusts `authorities`, would sign certificates under a CA of `production`.
pub(crate) fn check_authority(
    config: &Config,
    authorities: &[Authority],
    production: &OldCluster,
) -> anyhow::Result<()> {
    ensure!(
        !(config.tls.renew && production.trusts(authorities)),
        "a rehearsal needs its own CA, but this node has that of the original cluster, which would accept the \
         rehearsal's node and operator certificates: prepare another directory or machine with `carillon setup \
         --for-restore`, without --ca-dir, and restore there; if this node was set up only for the rehearsal, \
         destroy its keys"
    );
    Ok(())
}

/// Repeats the check at every start, because the restore may have run without the node's configuration.
pub(super) fn check_start(config: &Config, group: &ControlGroup) -> anyhow::Result<()> {
    match group.tables().restoration().filter(|state| state.is_rehearsal()) {
        Some(state) => check_authority(config, &group.authorities(), &state.old),
        None => Ok(()),
    }
}
