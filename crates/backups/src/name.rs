//! The file name of a stored backup: `carillon-TIME-ORIGIN-CLUSTER-INDEX.backup`.

use std::fmt;

use jiff::{Timestamp, civil::DateTime, tz::TimeZone};

/// Begins the name of every file that the cluster writes.
pub(crate) const PREFIX: &str = "carillon-";
pub(crate) const EXTENSION: &str = ".backup";
const TIME_FORMAT: &str = "%Y%m%dT%H%M%SZ";

/// Identifies a backup. Within an origin, a later backup has a greater name, unless the log was rolled back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Name {
    /// The id that the cluster keeps through restores.
    pub origin: u64,
    /// The id of the cluster that took the backup, which is the time of its creation or restore in milliseconds.
    pub cluster: u64,
    /// The log index at which the backup began.
    pub index: u64,
    /// When the backup began, in seconds since the Unix epoch.
    pub taken_s: u64,
}

impl Name {
    /// Accepts only the exact spelling that the cluster writes, so that no other file is taken for its own.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let parts: Vec<_> = text.strip_prefix(PREFIX)?.strip_suffix(EXTENSION)?.split('-').collect();
        let [time, origin, cluster, index] = parts[..] else { return None };
        let time = TimeZone::UTC.to_timestamp(DateTime::strptime(TIME_FORMAT, time).ok()?).ok()?;
        let name = Self {
            origin: origin.parse().ok()?,
            cluster: cluster.parse().ok()?,
            index: index.parse().ok()?,
            taken_s: time.as_second().try_into().ok()?,
        };
        (name.to_string() == text).then_some(name)
    }

    /// Returns whether one cluster took both backups, without a restore in between.
    pub(crate) fn has_cluster_of(&self, other: &Self) -> bool {
        (self.origin, self.cluster) == (other.origin, other.cluster)
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { origin, cluster, index, taken_s } = self;
        let time = i64::try_from(*taken_s).ok().and_then(|seconds| Timestamp::from_second(seconds).ok());
        let time = time.unwrap_or(Timestamp::MAX).strftime(TIME_FORMAT);
        write!(f, "{PREFIX}{time}-{origin}-{cluster}-{index}{EXTENSION}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_exact_spelling_is_a_name() {
        let text = "carillon-20261123T140509Z-5-6-70.backup";
        assert_eq!(
            Name::parse(text),
            Some(Name { origin: 5, cluster: 6, index: 70, taken_s: 1_795_442_709 })
        );
        for (from, to) in
            [("-70", "-070"), ("-70", "-+70"), ("-70", "-7-0"), ("1123", "1323"), ("backup", "backup.1")]
        {
            assert_eq!(Name::parse(&text.replace(from, to)), None, "{to}");
        }
    }
}
