//! Makes a change on the condition that nobody else has changed the same kind of settings since a read.

use api::{
    CONDITION_HEADER, REVISION_HEADER,
    reason::{self, Reason},
};
use tonic::{
    Request, Response, Status,
    metadata::{Ascii, MetadataValue},
    transport::Channel,
};

use super::{Client, Repeat, Rpc};
use crate::cli::Failure;

/// The state of the cluster in which a read began.
pub(in crate::cli) struct Revision(MetadataValue<Ascii>);

impl Client {
    /// Calls a method that reads, and also returns the revision of the response.
    pub(in crate::cli) async fn read_with_revision<M, T, F, Fut>(
        &mut self,
        message: M,
        Rpc { repeat, send }: Rpc<F>,
    ) -> Result<(T, Revision), Failure>
    where
        M: Clone,
        F: Fn(Channel, Request<M>) -> Fut,
        Fut: Future<Output = Result<Response<T>, Status>>,
    {
        let send = |channel: Channel, request: Request<M>| {
            let sent = send(channel, request);
            async move {
                sent.await.map(|response| {
                    let revision = response.metadata().get(REVISION_HEADER).cloned();
                    response.map(|message| (message, revision))
                })
            }
        };
        match self.call(message, Rpc { repeat, send }).await? {
            (message, Some(revision)) => Ok((message, Revision(revision))),
            (_, None) => Err(Failure::Refused(format!(
                "the response has no header {REVISION_HEADER}: finish the cluster's upgrade, or let the proxy pass \
                 that header"
            ))),
        }
    }

    /// Calls a method that changes settings. Returns `false`, with nothing done, if they have changed since `revision`.
    ///
    /// The call is not retried after a lost response, because it would conflict with its own first attempt.
    pub(in crate::cli) async fn change_if_unchanged<M, T, F, Fut>(
        &mut self,
        revision: &Revision,
        message: M,
        Rpc { send, .. }: Rpc<F>,
    ) -> Result<bool, Failure>
    where
        M: Clone,
        F: Fn(Channel, Request<M>) -> Fut,
        Fut: Future<Output = Result<Response<T>, Status>>,
    {
        let send = |channel: Channel, mut request: Request<M>| {
            request.metadata_mut().insert(CONDITION_HEADER, revision.0.clone());
            let sent = send(channel, request);
            async move {
                match sent.await {
                    Err(status) if reason::info(&status).reason == Reason::SettingsChanged.name() => {
                        Ok(Response::new(false))
                    }
                    result => result.map(|response| response.map(|_| true)),
                }
            }
        };
        self.call(message, Rpc { repeat: Repeat::Never, send }).await
    }
}
