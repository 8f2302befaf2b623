//! Password files, and users as CSV or JSON: every user that is read has a unique name and a valid hash.

use std::collections::HashSet;

use carillon::cli::fuzzing::read_users;
use login::hash::Hash;

pub(crate) fn check(data: &[u8]) -> bool {
    let Some(users) = read_users(data) else { return false };
    let mut names = HashSet::new();
    for (name, hash) in &users {
        assert!(!name.is_empty() && names.insert(name), "{name:?}");
        assert!(hash.parse::<Hash>().is_ok(), "{hash:?}");
    }
    true
}
