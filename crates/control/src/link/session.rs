//! Reads a link's session stream. Inbox requests are served by tasks of their own, and all others go to the actor.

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

/// `replies` is weak, because the actor closes a link by dropping its queues.
pub(super) async fn read(
    link: LinkId,
    mut from_edge: Source<SessionRequest>,
    replies: mpsc::WeakSender<SessionReply>,
    handle: ControlHandle,
    reads: Handle,
) -> Result<()> {
    let mut serving = JoinSet::new();
    while let Some(frame) = from_edge.recv().await? {
        let SessionRequest { request, body: SessionRequestBody::Inbox(asked) } = frame else {
            handle.actor().sessions.send(Event::Session(link, frame)).await?;
            continue;
        };
        // The edge keeps to this bound, so one of the tasks has replied already.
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
