//! Serves the link of an edge in another process, over QUIC.

use anyhow::Result;
use net::{
    Connection, FrameError,
    link::{Duties, cluster_id},
    quic::close,
};
use tokio::{runtime::Handle, time::timeout};

use super::{FAREWELL, Link};
use crate::{
    ControlHandle,
    leader::{Caller, Event},
};

/// Serves the QUIC connection of an edge until either side closes it.
pub async fn serve_link(handle: ControlHandle, Connection { peer, quic, level, .. }: Connection) {
    let caller = Caller { level, address: Some(quic.remote_address()) };
    let link = Link::new(handle, peer, caller, Handle::current());
    let (code, why): (_, &[u8]) = match serve(&link, &quic).await {
        Err(error) if error.downcast_ref().is_some_and(FrameError::is_unreadable) => {
            tracing::warn!(edge = %peer.node, "cannot decode a frame from the edge; check that the versions of both nodes are compatible: {error:#}");
            (close::PROTOCOL, b"unreadable frame")
        }
        Err(error) => {
            tracing::debug!(edge = %peer.node, "link ended: {error:#}");
            (close::BUSY, b"resume")
        }
        Ok(()) => (close::BUSY, b"resume"),
    };
    quic.close(code, why);
    // Waits for room in the bounded queue, so that the event is not lost. An error means that the node is stopping.
    let _ = link.handle.actor().links.send(Event::LinkClosed(link.id)).await;
}

async fn serve(link: &Link, quic: &quinn::Connection) -> Result<()> {
    // Closing at once would discard the last frames. The edge closes the connection when it has read them.
    let farewell = async { drop(timeout(FAREWELL, quic.closed()).await) };
    let own_cluster = || link.handle.group().tables().cluster_id();
    let mut duties = tokio::select! {
        duties = Duties::accept(quic) => duties?,
        served = cluster_id::serve(quic, own_cluster) => {
            farewell.await;
            return served;
        }
    };
    match link.greet(&mut duties.control).await? {
        Some(hello) => link.serve(hello, duties, farewell).await?,
        None => farewell.await,
    }
    Ok(())
}
