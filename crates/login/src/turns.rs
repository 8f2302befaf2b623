//! Decides the order in which one login runs the steps.
//!
//! An app's administrator chooses the password hashes of its users, and so how long its `passwd` step takes. Such a
//! step must not use up the time in which another app would have admitted the device, so a slow step is postponed. It
//! runs again after the steps of other apps, but before the next step with `--app-claim`.
//!
//! A step is postponed only for a user name that has had a wrong password in that app. Otherwise a long queue of hashes
//! would be enough to move a device that two apps admit to the second app.

use std::{collections::VecDeque, time::Duration};

use cluster_proto::{AppId, login::LoginStep};

use crate::account::{Account, account};

/// Far above what a hash takes, and below half of the time that an edge gives a login.
pub(crate) const PATIENCE: Duration = Duration::from_secs(2);

/// The steps that are still to be asked.
#[derive(Debug)]
pub(crate) struct Turns<'a, T> {
    left: VecDeque<&'a T>,
    put_off: Vec<Account>,
}

impl<'a, T: AsRef<LoginStep>> Turns<'a, T> {
    pub(crate) fn new(steps: impl IntoIterator<Item = &'a T>) -> Self {
        Self { left: steps.into_iter().collect(), put_off: Vec::new() }
    }

    pub(crate) fn take(&mut self) -> Option<&'a T> {
        self.left.pop_front()
    }

    /// Whether a step that was just taken can be put off, and one of another app waits for it.
    pub(crate) fn may_put_off(&self, step: &LoginStep) -> bool {
        let own = account(step);
        own.is_some()
            && !self.put_off.contains(&own)
            && self.left.range(..self.movable()).any(|other| account(other.as_ref()) != own)
    }

    /// Puts a step that was just taken, and the later ones of its app, behind those of other apps.
    pub(crate) fn put_off(&mut self, slow: &'a T) {
        let own = account(slow.as_ref());
        self.put_off.push(own);
        self.left.push_front(slow);
        let movable = self.movable();
        self.left.make_contiguous()[..movable].sort_by_key(|step| account(step.as_ref()) == own);
    }

    /// The apps that were put off and still have steps to be asked.
    pub(crate) fn overtaken(&self) -> impl Iterator<Item = AppId> {
        let is_left = |own: &&Account| self.left.iter().any(|step| account(step.as_ref()) == **own);
        self.put_off.iter().filter(is_left).flatten().copied()
    }

    /// A step that takes the app from a claim can deny for every app, so none overtakes it, and it overtakes none.
    fn movable(&self) -> usize {
        self.left.iter().take_while(|step| account(step.as_ref()).is_some()).count()
    }
}
