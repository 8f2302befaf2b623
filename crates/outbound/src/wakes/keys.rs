//! Counts the stored keys of push services that this node cannot decrypt, so that the control group prefers other leaders.

use std::{sync::Arc, time::Duration};

use raft_store::{ControlGroup, TablesPoll};
use tables::Tables;
use tokio::{
    task::spawn_blocking,
    time::{Instant, sleep},
};
use wake::Client;

use super::Wakes;

const COUNT_EVERY: Duration = Duration::from_secs(1);
/// With many apps, counting rests this many times as long as it took, so that it uses about 2 % of a core.
const REST_FACTOR: u32 = 49;
const REST_MAX: Duration = Duration::from_secs(30);

impl Wakes {
    /// Keeps the group's count of unreadable keys up to date. Ends when the node stops.
    pub async fn count_unreadable_keys(self: Arc<Self>, group: ControlGroup) {
        let mut poll = TablesPoll::new(group.positions());
        let mut counted_at = None;
        loop {
            let tables = group.tables();
            let applied = tables.applied();
            if counted_at.replace(applied) != Some(applied) {
                let (client, began) = (self.client(), Instant::now());
                let Ok(count) = spawn_blocking(move || unreadable(&client, &tables)).await else { return };
                group.set_unreadable_keys(count);
                sleep((began.elapsed() * REST_FACTOR).min(REST_MAX)).await;
            }
            poll.due(COUNT_EVERY).await;
        }
    }
}

fn unreadable(client: &Client, tables: &Tables) -> u32 {
    let of_app = |app| {
        tables.wake_settings(app).services.iter().filter(|(row, _)| !client.can_decrypt(app, row)).count()
    };
    tables.waking_apps().into_iter().map(of_app).sum::<usize>() as u32
}
