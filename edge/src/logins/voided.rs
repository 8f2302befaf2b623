//! Ends the connections of users that were changed or removed, also of those that this edge heard nothing of at the time.

use std::{
    collections::HashSet,
    sync::{Arc, Weak, atomic::Ordering},
};

use cluster_proto::login::{LoginAnswer, LoginAsk};
use tokio::sync::{mpsc, watch};

use super::{Logins, leader::Leader};
use crate::messages::ToShard;

/// Changes that shards are told of together.
const TOGETHER_MAX: u64 = 64;

pub(super) async fn follow(
    logins: Weak<Logins>,
    mut told: watch::Receiver<Option<u64>>,
    leader: Leader,
    shards: Arc<[mpsc::Sender<Vec<ToShard>>]>,
) {
    // Nobody was let in before the first leader told.
    let Ok(Some(mut done)) = told.wait_for(Option::is_some).await.map(|count| *count) else { return };
    while let Ok(Some(count)) = told.wait_for(|count| *count != Some(done)).await.map(|count| *count) {
        let upto = count.min(done + TOGETHER_MAX);
        let serials = serials(&leader, done, upto).await.map(Arc::new);
        done = if serials.is_some() { upto } else { count };
        let Some(logins) = logins.upgrade() else { return };
        logins.generation.fetch_add(1, Ordering::SeqCst);
        for shard in shards.iter() {
            // One that has ended has no connections.
            let _ = shard.send(vec![ToShard::UsersVoided(serials.clone())]).await;
        }
    }
}

/// `None`: the leader does not know any more, or is of a cluster with another past.
async fn serials(leader: &Leader, done: u64, upto: u64) -> Option<HashSet<u64>> {
    let mut serials = (done < upto).then(HashSet::new)?;
    for ordinal in done + 1..=upto {
        let Ok(LoginAnswer::Voided(Some(some))) = leader.ask(LoginAsk::Voided(ordinal)).await else {
            return None;
        };
        serials.extend(some.0);
    }
    Some(serials)
}
