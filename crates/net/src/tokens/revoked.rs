//! The set of revoked API tokens, in which the token of every API call is looked up.

use std::collections::{HashMap, HashSet};

use cluster_proto::access::Revocation;

/// The revoked API tokens: single ones by id, and all of a name that were issued up to a time.
#[derive(Debug, Default)]
pub struct Revoked {
    ids: HashSet<String>,
    /// For each token name, its revocations: the app (`None` for all apps) and the latest revoked issue time.
    names: HashMap<String, Vec<(Option<String>, u64)>>,
}

impl Revoked {
    /// Builds the set from all current revocations.
    pub fn new(revocations: Vec<Revocation>) -> Self {
        let mut revoked = Self::default();
        for revocation in revocations {
            match revocation {
                Revocation::Id(id) => drop(revoked.ids.insert(id)),
                Revocation::Name { name, app, issued_until } => {
                    revoked.names.entry(name).or_default().push((app, issued_until));
                }
            }
        }
        revoked
    }

    /// Returns whether a token is revoked.
    pub fn has(&self, id: &str, name: &str, app: Option<&str>, issued_s: u64) -> bool {
        self.ids.contains(id) || self.until(name, app).is_some_and(|until| issued_s <= until)
    }

    /// Returns the latest issue time, in seconds since the epoch, at which tokens of this name and app are revoked.
    pub fn until(&self, name: &str, app: Option<&str>) -> Option<u64> {
        let marks = self.names.get(name)?.iter();
        marks.filter(|(only, _)| only.is_none() || only.as_deref() == app).map(|(_, until)| *until).max()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_void_up_to_its_time_and_only_in_its_app() {
        let named = |name: &str, app: Option<&str>| Revocation::Name {
            name: name.to_owned(),
            app: app.map(str::to_owned),
            issued_until: 100,
        };
        let revoked =
            Revoked::new(vec![named("crm", Some("shop")), named("ci", None), Revocation::Id("a".to_owned())]);
        assert!(revoked.has("b", "crm", Some("shop"), 100) && !revoked.has("b", "crm", Some("shop"), 101));
        assert!(!revoked.has("b", "crm", Some("tv"), 100) && !revoked.has("b", "crm", None, 100));
        assert!(revoked.has("b", "ci", Some("tv"), 100) && revoked.has("b", "ci", None, 100));
        assert!(revoked.has("a", "other", None, 999));
    }
}
