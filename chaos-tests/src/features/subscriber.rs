//! A client with a persistent session that records and acknowledges everything it receives.

use std::{collections::BTreeSet, net::SocketAddrV4, sync::Arc, time::Duration};

use anyhow::{Context, Result};
use tokio::{
    sync::watch,
    task::JoinSet,
    time::{sleep, timeout},
};

use crate::{
    cluster::READY_LIMIT,
    evidence::{Key, Record},
    terminal::connection::{Connection, Incoming, Login},
    world::World,
};

const BETWEEN_CONNECTIONS: Duration = Duration::from_millis(100);

pub(super) struct Subscriber {
    pub(super) id: &'static str,
    pub(super) password: Option<&'static str>,
    /// Tried in turn.
    pub(super) addresses: Vec<SocketAddrV4>,
    pub(super) filter: String,
    /// Where it records.
    pub(super) received: fn(&mut Record) -> &mut BTreeSet<Key>,
}

impl Subscriber {
    /// Returns when it has subscribed. It never subscribes again, so a lost subscription shows as lost messages.
    pub(super) async fn start(self, world: &Arc<World>, tasks: &mut JoinSet<()>) -> Result<()> {
        let (id, world, (subscribed, mut is_subscribed)) = (self.id, world.clone(), watch::channel(false));
        tasks.spawn(async move {
            for address in self.addresses.iter().cycle() {
                // Faults end connections; the checks look only at what arrived.
                drop(self.receive(*address, &world, &subscribed).await);
                sleep(BETWEEN_CONNECTIONS).await;
            }
        });
        let waited = timeout(READY_LIMIT, is_subscribed.wait_for(|subscribed| *subscribed)).await;
        waited.with_context(|| format!("{id} could not subscribe"))??;
        Ok(())
    }

    async fn receive(
        &self,
        address: SocketAddrV4,
        world: &World,
        subscribed: &watch::Sender<bool>,
    ) -> Result<()> {
        let token = self.password.map(str::to_owned);
        let login = Login { id: self.id.to_owned(), token, address, persistent: true, will: None };
        let mut connection = Connection::v5(&login);
        if !*subscribed.borrow() {
            connection.subscribe(std::slice::from_ref(&self.filter))?;
        }
        loop {
            match connection.next().await? {
                Incoming::Subscribed => drop(subscribed.send_replace(true)),
                Incoming::Message { payload, receipt } => {
                    (self.received)(&mut world.evidence().features).extend(Key::from_payload(&payload));
                    connection.acknowledge(&receipt)?;
                }
                _ => {}
            }
        }
    }
}
