//! The step that checks a password against the users of its app.

use std::{num::NonZero, sync::Arc, thread};

use bytes::Bytes;
use cluster_proto::{
    AppId,
    login::{Secret, USER_NAME_LEN_MAX, UserRow},
};
use tokio::{sync::Semaphore, task::spawn_blocking};

use crate::{
    Attempt, Verdict,
    claims::Proof,
    hash::Hash,
    recent::{Digest, Recent},
};

/// Slow hashes that wait for a thread or have one.
const WAITING_MAX: usize = 4_096;
/// What came of slow hashes, some 40 bytes each. Wrong passwords are kept apart, so that they displace no right one.
const RIGHT_MAX: usize = 2 * 1024 * 1024;
const WRONG_MAX: usize = 64 * 1024;

/// Where users are kept.
pub trait Users: Sync {
    /// The one of this name, if there is one; or why that is not known.
    fn user(&self, app: AppId, name: &str) -> impl Future<Output = Result<Option<UserRow>, String>> + Send;
}

/// Checks hashes on at most half of the processors.
#[derive(Debug)]
pub(crate) struct Hasher {
    waiting: Semaphore,
    threads: Arc<Semaphore>,
    right: Recent<()>,
    wrong: Recent<()>,
}

impl Default for Hasher {
    fn default() -> Self {
        let threads = thread::available_parallelism().map_or(1, NonZero::get).div_ceil(2);
        Self {
            waiting: Semaphore::new(WAITING_MAX),
            threads: Arc::new(Semaphore::new(threads)),
            right: Recent::new(RIGHT_MAX),
            wrong: Recent::new(WRONG_MAX),
        }
    }
}

pub(crate) async fn check(
    hasher: &Arc<Hasher>,
    users: &impl Users,
    (app, by_client_id): (AppId, bool),
    attempt: &Attempt,
) -> Verdict<Proof> {
    let name = if by_client_id { Some(&attempt.client_id) } else { attempt.user.as_ref() };
    let (Some(name), Some(password)) = (name, &attempt.password) else {
        return Verdict::Pass("it has no user name or no password".to_owned());
    };
    let row = if name.len() > USER_NAME_LEN_MAX { Ok(None) } else { users.user(app, name).await };
    let UserRow { serial, user } = match row {
        Ok(Some(row)) => row,
        Ok(None) => return Verdict::Pass("there is no such user".to_owned()),
        Err(why) => return Verdict::Failed(why),
    };
    let (is_superuser, rules) = (user.is_superuser, user.rules);
    let proof =
        Proof { has_user: !by_client_id, serial: Some(serial), is_superuser, rules, ..Proof::default() };
    hasher.is_of(&user.hash, password.clone()).await.and_then(|is_right| match is_right {
        true => Verdict::Allow(proof),
        false => Verdict::Wrong("the password is wrong".to_owned()),
    })
}

impl Hasher {
    async fn is_of(self: &Arc<Self>, text: &Secret, password: Bytes) -> Verdict<bool> {
        let key = Digest::of(&[&text.0, &password]);
        if let Some(is_right) = self.known(key) {
            return Verdict::Allow(is_right);
        }
        let hash: Hash = match String::from_utf8_lossy(&text.0).parse() {
            Ok(hash) => hash,
            Err(why) => return Verdict::Failed(format!("the user's hash cannot be used: {why}")),
        };
        if !hash.is_slow() {
            return Verdict::Allow(hash.is_of(&password));
        }
        let busy = || Verdict::Busy("too many passwords wait to be checked".to_owned());
        let Ok(_place) = self.waiting.try_acquire() else { return busy() };
        let Ok(thread) = Arc::clone(&self.threads).acquire_owned().await else { return busy() };
        // A fleet may share one password.
        if let Some(is_right) = self.known(key) {
            return Verdict::Allow(is_right);
        }
        let this = Arc::clone(self);
        // Remembered there, for the next try of a terminal that cannot wait.
        let check = move || {
            let is_right = hash.is_of(&password);
            (if is_right { &this.right } else { &this.wrong }).put(key, ());
            drop(thread);
            is_right
        };
        spawn_blocking(check).await.map_or_else(|_| busy(), Verdict::Allow)
    }

    fn known(&self, key: Digest) -> Option<bool> {
        self.right.get(key).map(|()| true).or_else(|| self.wrong.get(key).map(|()| false))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hash::of_password;

    #[tokio::test]
    async fn with_no_room_to_wait_only_what_is_remembered_is_answered() {
        let (hasher, hash) = (Arc::new(Hasher::default()), Secret(of_password(b"right").into()));
        let ask = async |password: &'static str| hasher.is_of(&hash, password.into()).await;
        assert_eq!((ask("right").await, ask("stale").await), (Verdict::Allow(true), Verdict::Allow(false)));
        let _all = hasher.waiting.acquire_many(WAITING_MAX as u32).await.unwrap();
        assert_eq!((ask("right").await, ask("stale").await), (Verdict::Allow(true), Verdict::Allow(false)));
        assert_eq!(ask("new").await.name(), "busy");
    }
}
