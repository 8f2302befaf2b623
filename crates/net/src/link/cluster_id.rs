//! Asks a control node for the id of its cluster, without opening a link.

use anyhow::{Result, ensure};
use cluster_proto::{Feature, link::StreamHeader, raft_rpc::ClusterId};

use crate::{
    Connection,
    frames::{accept_uni, open_uni},
};

/// Requests the cluster id. Returns `None` if the node has no cluster or is too old. The caller bounds the time.
pub async fn ask(connection: &Connection) -> Result<Option<ClusterId>> {
    if !connection.level.has(Feature::Restoration) {
        return Ok(None);
    }
    let mut question = open_uni::<_, ()>(&connection.quic, &StreamHeader::Cluster).await?;
    // The node may have read the header and stopped the stream already.
    let _ = question.finish().await;
    let mut response = accept_uni::<StreamHeader>(&connection.quic).await?.into_uni::<Option<ClusterId>>();
    Ok(response.recv().await?.flatten())
}

/// Waits for a request for the cluster id, and responds. An edge that opens a link never sends this request.
pub async fn serve(quic: &quinn::Connection, id: impl FnOnce() -> Option<ClusterId>) -> Result<()> {
    let header = accept_uni::<StreamHeader>(quic).await?.header;
    ensure!(
        header == StreamHeader::Cluster,
        "the edge opened the {header:?} stream; expected the Cluster stream"
    );
    let mut response = open_uni::<_, Option<ClusterId>>(quic, &header).await?;
    response.push(&id())?;
    Ok(response.finish().await?)
}
