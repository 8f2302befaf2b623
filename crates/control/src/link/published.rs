//! Reads the messages that terminals publish, which an edge sends on two streams. Messages on the transient stream are
//! relayed here. At a `PublishBody::Fence`, reading of the publish stream pauses until the transient messages sent
//! before it are relayed, which keeps each publisher's messages in order.

use anyhow::{Context as _, Result, bail};
use cluster_proto::{
    Feature, Level, NodeId,
    link::{Order, Publish, PublishBody, Transient},
};
use net::link::Source;
use tokio::{
    sync::{mpsc, watch},
    task::yield_now,
};

use crate::{
    ControlHandle,
    leader::{Event, LinkId, LinkRelay},
};

/// The most messages that one link relays before its task yields to other links.
const RELAYED_PER_TURN: usize = 128;

/// Relays the messages of an edge's transient stream until the link ends. `relayed` counts the messages that have been
/// queued for their destination edges or for the leader.
pub(super) async fn relay(
    (edge, link, level): (NodeId, LinkId, Level),
    mut transients: Source<Transient>,
    handle: ControlHandle,
    relayed: watch::Sender<u64>,
) -> Result<()> {
    let actor = handle.actor();
    let mut relay = None;
    let mut batch = Vec::new();
    while let Some(first) = transients.recv().await? {
        batch.push(with_order(first, level)?);
        while batch.len() < RELAYED_PER_TURN
            && let Some(next) = transients.try_recv()?
        {
            batch.push(with_order(next, level)?);
        }
        // The routes can be read only now: the leader sets them before it sends `Welcome`, and an edge
        // forwards no message before that.
        let relay = relay.get_or_insert_with(|| {
            LinkRelay::new(actor.relays.routes(), handle.group().tables(), edge, link)
        });
        let count = batch.len();
        for event in
            relay.relay(batch.drain(..), |to, transient, order| actor.relays.send(to, transient, order))
        {
            actor.work.send(event).await?;
        }
        relayed.send_modify(|relayed| *relayed += count as u64);
        if count == RELAYED_PER_TURN {
            yield_now().await;
        }
    }
    bail!("the edge closed the link")
}

fn with_order(mut transient: Transient, level: Level) -> Result<(Transient, Order)> {
    let order =
        if level.has(Feature::MessageOrder) { transient.take_order() } else { Some(Order::default()) };
    Ok((transient, order.context("the edge sent a QoS 0 message without its position among the pushes")?))
}

pub(super) async fn read(
    link: LinkId,
    mut publishes: Source<Publish>,
    work: mpsc::Sender<Event>,
    mut relayed: watch::Receiver<u64>,
) -> Result<()> {
    while let Some(publish) = publishes.recv().await? {
        match publish.body {
            PublishBody::Fence(sent) => drop(relayed.wait_for(|count| *count >= sent).await?),
            _ => work.send(Event::Publish(link, publish)).await?,
        }
    }
    bail!("the edge closed the link")
}
