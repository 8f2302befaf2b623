//! `Cluster/StoreBackup` and `Cluster/ListBackups`, which call the task that takes the scheduled backups.

use backups::{Backups, Catalog, Entry, Error, Location};
use cluster_grpc::admin::{ListBackupsResponse, StoredBackup};
use cluster_proto::Feature;
use tonic::Status;

use crate::{auth::Caller, reason::Reason, services::Services, status};

impl Services {
    pub(crate) fn with_scheduled_backups(self, scheduled_backups: Option<Backups>) -> Self {
        Self { scheduled_backups, ..self }
    }

    pub(super) async fn store_backup_now(&self, caller: &Caller) -> Result<StoredBackup, Status> {
        let work = async { self.scheduled()?.store_now().await.map_err(refusal) };
        let (location, entry) = self.recorded(caller.act("backup.store", "", ""), work).await?;
        Ok(to_proto(&location, &entry))
    }

    pub(super) async fn stored_backups(&self) -> Result<ListBackupsResponse, Status> {
        self.linearize().await?;
        let (location, catalog) = self.scheduled()?.list().await.map_err(refusal)?;
        Ok(listed_backups(&location, &catalog))
    }

    fn scheduled(&self) -> Result<&Backups, Status> {
        self.scheduled_backups.as_ref().ok_or_else(|| refusal(Error::NotSet))
    }
}

/// Converts a catalog to the response of `Cluster/ListBackups`.
pub fn listed_backups(location: &Location, catalog: &Catalog) -> ListBackupsResponse {
    ListBackupsResponse { backups: catalog.backups().map(|entry| to_proto(location, entry)).collect() }
}

fn to_proto(location: &Location, entry: &Entry) -> StoredBackup {
    StoredBackup {
        url: location.url_of(entry.name),
        cluster: entry.name.origin,
        taken_at_ms: entry.name.taken_s.saturating_mul(1_000),
        size: entry.len.unwrap_or(0),
        verified: entry.is_verified(),
    }
}

fn refusal(error: Error) -> Status {
    match error {
        Error::NotSet => Reason::BackupUrlMissing.status(
            "the cluster has no location for backups: run `carillon cluster settings --backup-url URL \
             --backup-recipients KEY`",
        ),
        Error::Rehearsal => Reason::Rehearsal.status(
            "this cluster is a rehearsal, which never uses backup.url: back it up with `carillon backup --out FILE`",
        ),
        Error::Paused => Reason::OutboundPaused
            .status("backup.url is not used while a restore or recovery pauses the cluster: see `carillon cluster resume`"),
        Error::UpgradeUnfinished => status::upgrade_unfinished(Feature::StoredBackups.level(), ""),
        Error::Interrupted => status::unavailable("the leader or the settings changed during the backup"),
        Error::Busy => Reason::TooManyCalls.status("too many calls are waiting for backup.url: try again later"),
        Error::Failed(why) => Reason::BackupStoreFailed.status(format!("the leader cannot use backup.url: {why}")),
    }
}
