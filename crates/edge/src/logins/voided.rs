//! Closes the connections of users that were changed or removed. It also catches up on changes that this edge missed
//! when they happened.

use std::{
    collections::HashSet,
    iter,
    sync::{Arc, Weak},
};

use cluster_proto::login::{LoginAnswer, LoginAsk};
use tokio::{
    sync::{mpsc, watch},
    task::JoinSet,
};

use super::{Logins, leader::Leader};
use crate::messages::ToShard;

/// The maximum number of changes in one message to the shards.
const TOGETHER_MAX: u64 = 64;

pub(super) async fn follow(
    logins: Weak<Logins>,
    mut told: watch::Receiver<Option<u64>>,
    leader: Leader,
    shards: Arc<[mpsc::Sender<Vec<ToShard>>]>,
) {
    // No client is admitted before the first count arrives, so earlier changes affect no connection.
    let Ok(Some(mut done)) = told.wait_for(Option::is_some).await.map(|count| *count) else { return };
    while let Ok(Some(count)) = told.wait_for(|count| *count != Some(done)).await.map(|count| *count) {
        let upto = count.min(done + TOGETHER_MAX);
        let serials = serials(&leader, done, upto).await.map(Arc::new);
        done = if serials.is_some() { upto } else { count };
        let Some(logins) = logins.upgrade() else { return };
        logins.generation.raise(serials.clone());
        for shard in shards.iter() {
            // An error means that the shard has stopped, and so has no connections.
            let _ = shard.send(vec![ToShard::UsersVoided(serials.clone())]).await;
        }
    }
}

/// Returns the serials of the users that the changes in `done + 1..=upto` voided. Returns `None` if the leader no
/// longer remembers them, or if its cluster has a different history.
async fn serials(leader: &Leader, done: u64, upto: u64) -> Option<HashSet<u64>> {
    let mut serials = (done < upto).then(HashSet::new)?;
    // Concurrently, because sequential round trips would fall behind an app that changes many users.
    let mut answers = JoinSet::new();
    for (ordinal, leader) in (done + 1..=upto).zip(iter::repeat(leader.clone())) {
        // Health: the caller gets the outcome.
        answers.spawn(async move { leader.ask(LoginAsk::Voided(ordinal)).await });
    }
    while let Some(answer) = answers.join_next().await {
        let Ok(Ok(LoginAnswer::Voided(Some(some)))) = answer else { return None };
        serials.extend(some.0);
    }
    Some(serials)
}
