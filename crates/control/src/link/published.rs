//! Reads the messages that terminals publish. An edge sends them on two streams, and this module merges the streams so
//! that the leader gets each publisher's messages in order.

use anyhow::{Context as _, Result, bail};
use cluster_proto::{
    Level,
    link::{Order, Publish, PublishBody, Transient},
};
use net::link::Source;
use tokio::sync::{mpsc, watch};

use crate::leader::{Event, LinkId};

/// Returns when either stream ends.
pub(super) async fn read(
    (link, level): (LinkId, Level),
    mut publishes: Source<Publish>,
    mut transients: Source<Transient>,
    work: mpsc::Sender<Event>,
) -> Result<()> {
    let (count, mut counted) = watch::channel(0_u64);
    let read_transients = async {
        while let Some(mut transient) = transients.recv().await? {
            let order = match level >= Level::V0_3 {
                true => transient
                    .take_order()
                    .context("the edge sent a QoS 0 message without its position among the pushes")?,
                false => Order::default(),
            };
            work.send(Event::Transient(link, transient, order)).await?;
            count.send_modify(|count| *count += 1);
        }
        bail!("the edge closed the link")
    };
    let read_publishes = async {
        while let Some(publish) = publishes.recv().await? {
            match publish.body {
                PublishBody::Fence(sent) => drop(counted.wait_for(|count| *count >= sent).await?),
                _ => work.send(Event::Publish(link, publish)).await?,
            }
        }
        bail!("the edge closed the link")
    };
    tokio::try_join!(read_transients, read_publishes).map(|((), ())| ())
}
