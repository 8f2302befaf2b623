//! Divides an edge's concurrent logins among the apps, so that one app's slow steps cannot block the logins of others.

use std::collections::HashMap;

use cluster_proto::{
    AppId,
    login::{LoginApp, LoginStep},
};
use parking_lot::Mutex;

/// Logins that an edge decides at once.
pub const LOGINS_AT_ONCE_MAX: usize = 8 * 1024;

/// Whose share is used: that of an app, or that of the steps that take the app from a claim.
pub(crate) type Account = Option<AppId>;

pub(crate) fn account(step: &LoginStep) -> Account {
    match step.app {
        LoginApp::Fixed(app) => Some(app),
        LoginApp::Claim(_) => None,
    }
}

/// Counts the logins that wait for a step: for a hash, a hook or a key set.
///
/// An account may have only as many as there are places left. So one account gets half of them, two get a third each, and
/// there is room for another.
#[derive(Debug, Default)]
pub(crate) struct Waiting(Mutex<HashMap<Account, usize>>);

/// Counts as one login of its account until it is dropped.
#[derive(Debug)]
pub(crate) struct Place<'a>(&'a Waiting, Account);

impl Waiting {
    /// `None`: the account has its share.
    pub(crate) fn enter(&self, account: Account) -> Option<Place<'_>> {
        let mut counts = self.0.lock();
        let left = LOGINS_AT_ONCE_MAX - counts.values().sum::<usize>();
        (counts.get(&account).copied().unwrap_or(0) < left).then(|| {
            *counts.entry(account).or_default() += 1;
            Place(self, account)
        })
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        let mut counts = self.0.0.lock();
        if let Some(count) = counts.remove(&self.1).filter(|count| *count > 1) {
            counts.insert(self.1, count - 1);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::iter;

    use super::*;

    #[test]
    fn each_app_leaves_as_many_places_as_it_takes() {
        let waiting = Waiting::default();
        let fill = |app| iter::from_fn(|| waiting.enter(Some(AppId(app)))).collect::<Vec<_>>();
        let all = [1, 2, 3].map(fill);
        assert_eq!(all.each_ref().map(Vec::len), [4_096, 2_048, 1_024]);
        drop(all);
        assert!(waiting.0.lock().is_empty());
    }
}
