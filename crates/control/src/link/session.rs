//! Reads a link's session stream. Inbox requests are served by tasks of their own, and all others go to the actor.
//!
//! Requests that write to the log wait in a queue while too many proposals are pending. Read requests may
//! overtake them, as they already may at the edge, but a write never overtakes a read.

use anyhow::{Result, bail};
use cluster_proto::link::{
    INBOX_REQUESTS_MAX, SessionReply, SessionReplyBody, SessionRequest, SessionRequestBody,
};
use net::link::Source;
use tokio::{runtime::Handle, sync::mpsc, task::JoinSet};

use crate::{
    ControlHandle,
    leader::{Event, LinkId},
};

/// The most write requests of one link that may wait for the actor. At this limit, the stream is not read.
const WRITES_MAX: usize = 8 * 1024;

/// Reads the session stream until it ends, and passes each request to the actor or to an inbox task. `replies` is weak,
/// because the actor closes a link by dropping its queues.
pub(super) async fn read(
    link: LinkId,
    from_edge: Source<SessionRequest>,
    replies: mpsc::WeakSender<SessionReply>,
    handle: ControlHandle,
    reads: Handle,
) -> Result<()> {
    let (writes, mut waiting) = mpsc::channel(WRITES_MAX);
    let sessions = handle.actor().sessions.clone();
    let forward = async move {
        while let Some(frame) = waiting.recv().await {
            sessions.send((link, frame)).await?;
        }
        Ok(())
    };
    // The writes that were read before the stream ended are still forwarded.
    let (sorted, forwarded) = tokio::join!(sort(link, from_edge, writes, replies, &handle, reads), forward);
    sorted.and(forwarded)
}

fn is_write(body: &SessionRequestBody) -> bool {
    match body {
        SessionRequestBody::Bind(_)
        | SessionRequestBody::BindWithRules(..)
        | SessionRequestBody::Unbind(_)
        | SessionRequestBody::Subscribe(_)
        | SessionRequestBody::Unsubscribe(_)
        | SessionRequestBody::Login(_) => true,
        SessionRequestBody::Pull { .. }
        | SessionRequestBody::Pulls(_)
        | SessionRequestBody::Retained(_)
        | SessionRequestBody::Filters(_)
        | SessionRequestBody::ConfirmFilters
        | SessionRequestBody::Lookup(_)
        | SessionRequestBody::Inbox(_) => false,
    }
}

async fn sort(
    link: LinkId,
    mut from_edge: Source<SessionRequest>,
    writes: mpsc::Sender<SessionRequest>,
    replies: mpsc::WeakSender<SessionReply>,
    handle: &ControlHandle,
    reads: Handle,
) -> Result<()> {
    let mut serving = JoinSet::new();
    while let Some(frame) = from_edge.recv().await? {
        let SessionRequest { request, body: SessionRequestBody::Inbox(asked) } = frame else {
            match is_write(&frame.body) {
                true => writes.send(frame).await?,
                false => handle.actor().reads.send(Event::Session(link, frame)).await?,
            }
            continue;
        };
        // This wait is short. An edge has at most `INBOX_REQUESTS_MAX` requests outstanding, so one of the
        // tasks must already have replied.
        if serving.len() >= INBOX_REQUESTS_MAX {
            serving.join_next().await.transpose()?;
        }
        let (inboxes, replies) = (handle.inboxes().clone(), replies.clone());
        let serve = async move {
            let body = SessionReplyBody::Inbox(Box::new(inboxes.serve(*asked).await));
            if let Some(replies) = replies.upgrade() {
                // Fails only if the link has ended.
                let _ = replies.send(SessionReply { request, body }).await;
            }
        };
        // Health: serves one inbound connection.
        serving.spawn_on(serve, &reads);
    }
    bail!("the edge closed the link")
}
