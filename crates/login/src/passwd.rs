//! The login step that checks a password against the users of its app.
//!
//! Slow hashes run on at most half of the cores. Apps take turns at those cores, but a hash that has begun is not
//! interrupted.

use std::{
    collections::HashMap,
    num::NonZero,
    sync::{Arc, Weak},
    thread,
};

use bytes::Bytes;
use cluster_proto::{
    AppId,
    login::{Secret, USER_NAME_LEN_MAX, UserRow},
};
use parking_lot::Mutex;
use tokio::{sync::Semaphore, task::spawn_blocking};

use crate::{
    Attempt, Verdict,
    claims::Proof,
    digest_cache::{Digest, DigestCache},
    hash::Hash,
};

/// Slow hashes of one app that wait for a thread or have one.
const WAITING_MAX: usize = 4_096;
/// What came of slow hashes, some 40 bytes each. Wrong passwords are kept apart, so that they displace no right one.
const RIGHT_MAX: usize = 2 * 1024 * 1024;
const WRONG_MAX: usize = 64 * 1024;

/// Where users are kept.
pub trait Users: Sync {
    /// The one of this name, if there is one; or why that is not known.
    fn user(&self, app: AppId, name: &str) -> impl Future<Output = Result<Option<UserRow>, String>> + Send;
}

/// Checks hashes on at most half of the processors, for which the apps take turns.
#[derive(Debug)]
pub(crate) struct Hasher {
    queues: Mutex<HashMap<AppId, Weak<Queue>>>,
    threads: Arc<Semaphore>,
    right: DigestCache<()>,
    wrong: DigestCache<()>,
}

/// The slow hashes of one app.
#[derive(Debug)]
struct Queue {
    places: Semaphore,
    /// Only the first in the queue waits for a thread.
    head: Semaphore,
}

impl Default for Hasher {
    fn default() -> Self {
        let threads = thread::available_parallelism().map_or(1, NonZero::get).div_ceil(2);
        Self {
            queues: Mutex::default(),
            threads: Arc::new(Semaphore::new(threads)),
            right: DigestCache::new(RIGHT_MAX),
            wrong: DigestCache::new(WRONG_MAX),
        }
    }
}

pub(crate) async fn check(
    hasher: &Arc<Hasher>,
    users: &impl Users,
    (app, by_client_id): (AppId, bool),
    attempt: &Attempt,
) -> Verdict<Proof> {
    let (Some(name), Some(password)) = (name(attempt, by_client_id), &attempt.password) else {
        return Verdict::Pass("the client sent no user name or no password".to_owned());
    };
    let row = if name.len() > USER_NAME_LEN_MAX { Ok(None) } else { users.user(app, name).await };
    let UserRow { serial, user } = match row {
        Ok(Some(row)) => row,
        Ok(None) => return Verdict::Pass("there is no such user".to_owned()),
        Err(why) => return Verdict::Failed(why),
    };
    let is_superuser = user.is_superuser;
    let rules = user.rules;
    let proof =
        Proof { has_user: !by_client_id, serial: Some(serial), is_superuser, rules, ..Proof::default() };
    hasher.is_of((app, name), &user.hash, password.clone()).await.and_then(|is_right| match is_right {
        true => Verdict::Allow(proof),
        false => Verdict::Wrong("the password is wrong".to_owned()),
    })
}

fn name(attempt: &Attempt, by_client_id: bool) -> Option<&str> {
    if by_client_id { Some(&attempt.client_id) } else { attempt.user.as_deref() }
}

impl Hasher {
    /// Whether a slow hash was spent on a wrong password for the attempt's user. Devices of another app may have that name.
    pub(crate) fn is_contested(&self, (app, by_client_id): (AppId, bool), attempt: &Attempt) -> bool {
        name(attempt, by_client_id)
            .is_some_and(|name| self.wrong.get(Some(app), Digest::of(&[name.as_bytes()])).is_some())
    }

    async fn is_of(
        self: &Arc<Self>,
        (app, name): (AppId, &str),
        text: &Secret,
        password: Bytes,
    ) -> Verdict<bool> {
        let key = Digest::of(&[&text.0, &password]);
        if let Some(is_right) = self.known(app, key) {
            return Verdict::Allow(is_right);
        }
        let hash: Hash = match String::from_utf8_lossy(&text.0).parse() {
            Ok(hash) => hash,
            Err(why) => return Verdict::Failed(format!("the user's hash cannot be used: {why}")),
        };
        if !hash.is_slow() {
            return Verdict::Allow(hash.is_of(&password));
        }
        let busy = || Verdict::Busy("too many passwords are waiting to be checked".to_owned());
        let queue = self.queue(app);
        let Ok(_place) = queue.places.try_acquire() else { return busy() };
        let head = queue.head.acquire().await;
        let Ok(thread) = Arc::clone(&self.threads).acquire_owned().await else { return busy() };
        drop(head);
        // A fleet may share one password.
        if let Some(is_right) = self.known(app, key) {
            return Verdict::Allow(is_right);
        }
        let this = Arc::clone(self);
        let name = Digest::of(&[name.as_bytes()]);
        // Remembered there, for the next try of a terminal that cannot wait.
        let check = move || {
            let is_right = hash.is_of(&password);
            match is_right {
                true => this.right.put(Some(app), key, ()),
                false => [key, name].into_iter().for_each(|key| this.wrong.put(Some(app), key, ())),
            }
            drop(thread);
            is_right
        };
        spawn_blocking(check).await.map_or_else(|_| busy(), Verdict::Allow)
    }

    fn known(&self, app: AppId, key: Digest) -> Option<bool> {
        let is_in = |table: &DigestCache<()>| table.get(Some(app), key);
        is_in(&self.right).map(|()| true).or_else(|| is_in(&self.wrong).map(|()| false))
    }

    fn queue(&self, app: AppId) -> Arc<Queue> {
        let mut queues = self.queues.lock();
        queues.get(&app).and_then(Weak::upgrade).unwrap_or_else(|| {
            let queue = Arc::new(Queue { places: Semaphore::new(WAITING_MAX), head: Semaphore::new(1) });
            queues.retain(|_, queue| queue.strong_count() > 0);
            queues.insert(app, Arc::downgrade(&queue));
            queue
        })
    }
}

#[cfg(test)]
mod tests {
    use tokio::task::{JoinSet, yield_now};

    use super::*;
    use crate::hash::of_password;

    const A: AppId = AppId(1);
    const B: AppId = AppId(2);

    #[tokio::test]
    async fn an_app_with_no_room_to_wait_gets_only_what_is_remembered_and_keeps_out_no_other() {
        let (hasher, hash) = (Arc::new(Hasher::default()), Secret(of_password(b"right").into()));
        let ask =
            async |app, password: &'static str| hasher.is_of((app, "ada"), &hash, password.into()).await;
        let remembered = (Verdict::Allow(true), Verdict::Allow(false));
        assert_eq!((ask(A, "right").await, ask(A, "stale").await), remembered);
        let queue = hasher.queue(A);
        let _all = queue.places.acquire_many(WAITING_MAX as u32).await.unwrap();
        assert_eq!((ask(A, "right").await, ask(A, "stale").await), remembered);
        assert_eq!((ask(A, "new").await.name(), ask(B, "new").await), ("busy", Verdict::Allow(false)));
    }

    #[tokio::test]
    async fn a_hash_does_not_wait_behind_the_queue_of_another_app() {
        let hasher = Arc::new(Hasher { threads: Arc::new(Semaphore::new(0)), ..Hasher::default() });
        let (hash, mut checks) = (Secret(of_password(b"right").into()), JoinSet::new());
        for (n, app) in [A; 8].into_iter().chain([B]).enumerate() {
            let (hasher, hash) = (Arc::clone(&hasher), hash.clone());
            checks.spawn(async move { (app, hasher.is_of((app, "ada"), &hash, n.to_string().into()).await) });
            yield_now().await;
        }
        hasher.threads.add_permits(1);
        let place = checks.join_all().await.iter().position(|(app, _)| *app == B);
        assert!(place.unwrap() < 4, "{place:?}");
    }
}
