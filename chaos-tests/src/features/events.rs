//! A back-end that reads the event stream with a cursor, through all faults.

use std::{sync::Arc, time::Duration};

use anyhow::Result;
use cluster_grpc::admin::{EventsRequest, events_client::EventsClient};
use harness::cluster::Cluster;
use tokio::{sync::watch, task::JoinSet, time::sleep};

use crate::{api::Api, evidence::Key, terminal::CHAT, world::World};

const BETWEEN_PAGES: Duration = Duration::from_millis(250);

#[derive(Debug)]
pub(super) struct Reader {
    stop: watch::Sender<bool>,
    task: JoinSet<Result<()>>,
}

impl Reader {
    pub(super) async fn start(cluster: &Cluster, api: &Arc<Api>, world: &Arc<World>) -> Result<Self> {
        cluster.command(&["events", "choose", "--connections", "--topic", CHAT]).await?;
        let ((stop, stopped), mut task) = (watch::channel(false), JoinSet::new());
        task.spawn(keep_reading(api.clone(), world.clone(), stopped));
        Ok(Self { stop, task })
    }

    /// Reads to the present end of the stream.
    pub(super) async fn finish(self) -> Result<()> {
        self.stop.send_replace(true);
        self.task.join_all().await.into_iter().collect()
    }
}

async fn keep_reading(api: Arc<Api>, world: Arc<World>, stopped: watch::Receiver<bool>) -> Result<()> {
    let mut request = EventsRequest::default();
    loop {
        let is_last = *stopped.borrow();
        let page = api.repeat("read events", |channel| {
            let request = api.request(request.clone());
            async move { Ok(EventsClient::new(channel).follow_page(request).await?.into_inner()) }
        });
        let page = page.await?;
        let events = page.events.iter().map(|event| (event.id, Key::from_payload(&event.payload)));
        world.evidence().features.streamed.extend(events);
        request.cursor = page.cursor;
        match (page.more, is_last) {
            (true, _) => {}
            (false, true) => return Ok(()),
            (false, false) => sleep(BETWEEN_PAGES).await,
        }
    }
}
