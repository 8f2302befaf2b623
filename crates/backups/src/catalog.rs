//! Derives from a list of file names which backups exist, which is the newest, and which may be deleted.
//!
//! ```text
//! NAME              the backup
//! NAME.sha256       its checksum, as `sha256sum` prints it; written once the backup is verified
//! NAME.unfinished   the id of its upload; written first, and deleted last
//! ```

use std::collections::BTreeMap;

use crate::name::Name;

pub(crate) const CHECKSUM: &str = ".sha256";
pub(crate) const UNFINISHED: &str = ".unfinished";

/// What a location holds under one name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The name.
    pub name: Name,
    /// The size of the backup in bytes, if its file exists.
    pub len: Option<u64>,
    pub(crate) has_checksum: bool,
    pub(crate) is_unfinished: bool,
}

impl Entry {
    /// Returns whether the backup exists, and the cluster has read it back.
    pub fn is_verified(&self) -> bool {
        self.len.is_some() && self.has_checksum
    }
}

/// The entries of one location, in the order of their names.
#[derive(Debug)]
pub struct Catalog(Vec<Entry>);

impl Catalog {
    /// `files` has the name and size of each file. Files that no cluster has written are ignored.
    pub fn new(files: Vec<(String, u64)>) -> Self {
        let mut entries = BTreeMap::new();
        for (file, len) in files {
            let suffix = [CHECKSUM, UNFINISHED].into_iter().find(|suffix| file.ends_with(suffix));
            let Some(name) = Name::parse(&file[..file.len() - suffix.map_or(0, str::len)]) else { continue };
            let empty = Entry { name, len: None, has_checksum: false, is_unfinished: false };
            let entry = entries.entry(name).or_insert(empty);
            match suffix {
                None => entry.len = Some(len),
                // A crash can leave an empty file in a directory.
                Some(CHECKSUM) => entry.has_checksum = len > 0,
                Some(_) => entry.is_unfinished = true,
            }
        }
        Self(entries.into_values().collect())
    }

    /// Returns the entries that have a backup file, oldest first within each cluster.
    pub fn backups(&self) -> impl Iterator<Item = &Entry> {
        self.0.iter().filter(|entry| entry.len.is_some())
    }

    /// Returns the newest backup, only of the cluster `origin` if that is given. The error follows the location's URL.
    ///
    /// A backup that was copied here without its checksum counts. One whose verification did not finish does not.
    pub fn newest(&self, origin: Option<u64>) -> Result<Name, String> {
        let usable = self.backups().filter(|entry| entry.has_checksum || !entry.is_unfinished);
        let names: Vec<_> =
            usable.map(|entry| entry.name).filter(|name| origin.is_none_or(|it| it == name.origin)).collect();
        let Some(newest) = names.last() else {
            let of = origin.map(|origin| format!(" of cluster {origin}")).unwrap_or_default();
            return Err(format!("holds no scheduled backup{of}: check the URL, or name a file"));
        };
        if let Some(other) = names.iter().find(|name| name.origin != newest.origin) {
            return Err(format!(
                "holds backups of several clusters, such as {} and {}: choose one with --cluster",
                other.origin, newest.origin
            ));
        }
        let later = names.iter().filter(|it| it.has_cluster_of(newest) && it.taken_s > newest.taken_s);
        if let Some(later) = later.max_by_key(|it| it.taken_s) {
            return Err(format!(
                "holds backups whose times and log positions disagree: append the name of the right one, either {later} \
                 if the cluster's data was rolled back, or {newest} if its clock was set back"
            ));
        }
        let overlaps = |name: &&Name| {
            name.cluster != newest.cluster && name.taken_s.saturating_mul(1_000) > newest.cluster
        };
        match names.iter().rfind(overlaps) {
            None => Ok(*newest),
            Some(other) => Err(format!(
                "holds backups of a cluster and of a restored copy that ran beside it: append the name of the right one, \
                 either {other} or the copy's {newest}"
            )),
        }
    }

    /// Returns what earlier attempts of the cluster that takes `current` have left.
    pub(crate) fn unfinished(&self, current: Name) -> impl Iterator<Item = &Entry> {
        self.own_up_to(current).filter(|entry| entry.is_unfinished)
    }

    /// Returns the backups to delete after `current` was verified, so that `keep` remain. With 0, all remain.
    pub(crate) fn expired(&self, current: Name, keep: usize) -> Vec<Name> {
        let is_listed = self.0.iter().any(|entry| entry.name == current && entry.is_verified());
        if keep == 0 || !is_listed {
            return Vec::new();
        }
        let (verified, only_checksums): (Vec<&Entry>, Vec<&Entry>) =
            self.own_up_to(current).filter(|entry| entry.has_checksum).partition(|entry| entry.is_verified());
        let surplus = verified.len().saturating_sub(keep);
        // After a rollback of the log, the latest backups may have the lowest indexes.
        let mut by_time: Vec<_> =
            verified.iter().map(|it| it.name).filter(|it| it.taken_s <= current.taken_s).collect();
        by_time.sort_by_key(|name| name.taken_s);
        let latest = &by_time[by_time.len().saturating_sub(keep)..];
        let expired = verified[..surplus].iter().filter(|entry| !latest.contains(&entry.name));
        expired.chain(&only_checksums).map(|entry| entry.name).collect()
    }

    /// Leaves out later entries, which belong to a leader that has replaced this one.
    fn own_up_to(&self, current: Name) -> impl Iterator<Item = &Entry> {
        self.0.iter().filter(move |entry| entry.name.has_cluster_of(&current) && entry.name <= current)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VERIFIED: &[&str] = &["", CHECKSUM];
    /// A cluster that was restored at second 100.
    const RESTORED: u64 = 100_000;

    fn name(cluster: u64, index: u64, taken_s: u64) -> Name {
        Name { origin: 1, cluster, index, taken_s }
    }

    fn catalog(entries: &[(Name, &[&str])]) -> Catalog {
        let files = entries
            .iter()
            .flat_map(|(name, suffixes)| suffixes.iter().map(move |suffix| (format!("{name}{suffix}"), 9)));
        Catalog::new(files.chain([("carillon-notes.txt".to_owned(), 9)]).collect())
    }

    #[test]
    fn only_the_clusters_own_earlier_verified_backups_expire() {
        let own = |index| name(RESTORED, index, 200);
        let catalog = catalog(&[
            (name(1, 5, 50), VERIFIED),
            (Name { origin: 2, ..own(1) }, VERIFIED),
            (own(1), &[""]),
            (own(2), VERIFIED),
            (own(3), VERIFIED),
            (own(4), &[CHECKSUM]),
            (own(5), VERIFIED),
            (own(6), VERIFIED),
        ]);
        assert_eq!(catalog.expired(own(5), 1), [own(2), own(3), own(4)]);
        assert_eq!(catalog.expired(own(5), 2), [own(2), own(4)]);
        assert!(catalog.expired(own(5), 0).is_empty());
        assert!(catalog.expired(own(7), 1).is_empty(), "the new backup is not listed");
    }

    #[test]
    fn the_operator_must_choose_if_the_clock_or_the_log_has_gone_back() {
        let (early, late) = (name(1, 1, 900), name(1, 2, 300));
        let catalog = catalog(&[(early, VERIFIED), (late, VERIFIED)]);
        let why = catalog.newest(None).unwrap_err();
        assert!(why.contains(&early.to_string()) && why.contains(&late.to_string()), "{why}");
        assert_eq!(catalog.expired(late, 1), [early]);
    }

    #[test]
    fn the_latest_backups_are_named_and_kept_after_rollbacks() {
        let [abandoned, second, third, current] =
            [(43, 10), (31, 20), (18, 30), (61, 40)].map(|(index, s)| name(1, index, s));
        let all = [abandoned, second, third, current].map(|name| (name, VERIFIED));
        assert!(catalog(&all[..3]).newest(None).unwrap_err().contains(&third.to_string()));
        assert_eq!(catalog(&all).expired(current, 2), [second]);
    }

    #[test]
    fn the_newest_backup_is_the_successors_and_is_finished() {
        let copied = name(RESTORED, 8, 110);
        let entries = [
            (name(1, 5, 50), VERIFIED),
            (copied, &[""][..]),
            (name(RESTORED, 9, 120), &["", UNFINISHED][..]),
        ];
        assert_eq!(catalog(&entries).newest(None), Ok(copied));
        assert!(catalog(&[]).newest(None).unwrap_err().contains("no scheduled backup"));
    }

    #[test]
    fn the_operator_must_choose_between_two_clusters() {
        let (own, foreign) = (name(1, 5, 150), Name { origin: 2, ..name(2, 9, 160) });
        let shared = catalog(&[(own, VERIFIED), (foreign, VERIFIED)]);
        assert!(shared.newest(None).unwrap_err().contains("--cluster"));
        assert_eq!(shared.newest(Some(1)), Ok(own));

        let copy = name(RESTORED, 9, 120);
        let why = catalog(&[(own, VERIFIED), (copy, VERIFIED)]).newest(Some(1)).unwrap_err();
        assert!(why.contains(&own.to_string()) && why.contains(&copy.to_string()), "{why}");
    }

    #[test]
    fn the_upload_of_a_later_leader_is_not_a_leftover() {
        let begun: &[&str] = &[UNFINISHED];
        let catalog =
            catalog(&[(name(1, 1, 1), begun), (name(1, 3, 3), begun), (name(RESTORED, 1, 1), begun)]);
        let left: Vec<_> = catalog.unfinished(name(1, 2, 2)).map(|entry| entry.name).collect();
        assert_eq!(left, [name(1, 1, 1)]);
    }
}
