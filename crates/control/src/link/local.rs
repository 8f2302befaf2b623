//! The link between an edge and a leader in the same process. It carries the same frames as a QUIC link, but through
//! channels, which saves encoding, encryption and system calls
//! (`docs/internals/decisions/0010-link-within-a-process.md`).
//!
//! Through this link, the edge's threads hold references to the control role's tables. So the edge must stop
//! before the control role does.

use std::future::ready;

use anyhow::{Result, bail};
use cluster_proto::Level;
use net::{
    Identity,
    link::{self, Duties, FromLeader, LinkStreams},
};
use tokio::{runtime::Handle, sync::mpsc, time::timeout};

use super::{FAREWELL, Link};
use crate::{
    ControlHandle,
    leader::{Caller, Event},
};

/// Returns a function that opens a link and spawns its tasks on the current runtime. Payloads are read from disk on the
/// runtime on which `local_links` itself was called.
pub fn local_links(handle: ControlHandle, edge: Identity) -> impl Fn() -> LinkStreams {
    let reads = Handle::current();
    move || {
        let (streams, duties, hub) = link::local();
        let caller = Caller { level: Level::NEWEST, address: None };
        // Health: reported as `Kind::Link`.
        tokio::spawn(Local { link: Link::new(handle.clone(), edge, caller, reads.clone()), hub }.run(duties));
        streams
    }
}

struct Local {
    link: Link,
    hub: mpsc::Sender<FromLeader>,
}

impl Local {
    async fn run(self, duties: Duties) {
        let reason = match self.serve(duties).await {
            Ok(()) => "the edge closed the link".to_owned(),
            Err(error) => format!("{error:#}"),
        };
        tracing::debug!(edge = %self.link.peer.node, "local link ended: {reason}");
        // Fails only if the edge has already closed the link.
        let _ = self.hub.send(FromLeader::Closed(reason)).await;
    }

    async fn serve(&self, mut duties: Duties) -> Result<()> {
        let Some(hello) = self.link.greet(&mut duties.control).await? else {
            let _ = timeout(FAREWELL, self.hub.closed()).await;
            bail!("this node redirected or refused the edge")
        };
        // A closed channel still delivers its queued frames, so there is no need to wait for the edge.
        self.link.serve(hello, duties, ready(())).await
    }
}

/// Notifies the leader that the link has ended, even if the link's tasks are dropped with the edge's threads.
impl Drop for Local {
    fn drop(&mut self) {
        // If the queue is full, the leader detects the loss by the missing heartbeats.
        let _ = self.link.handle.actor().links.try_send(Event::LinkClosed(self.link.id));
    }
}
