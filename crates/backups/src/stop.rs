//! Tells blocking work that nobody waits for it any more.

use std::{future::pending, io};

use tokio::sync::watch;

/// A request to stop. The default is never requested.
#[derive(Clone, Debug, Default)]
pub struct Stop(Option<watch::Receiver<()>>);

impl Stop {
    /// Returns a stop that is requested when the sender is dropped.
    pub(crate) fn new() -> (watch::Sender<()>, Self) {
        let (sender, receiver) = watch::channel(());
        (sender, Self(Some(receiver)))
    }

    /// Fails if the stop was requested.
    pub(crate) fn check(&self) -> io::Result<()> {
        let is_requested = self.0.as_ref().is_some_and(|receiver| receiver.has_changed().is_err());
        if is_requested { Err(stopped()) } else { Ok(()) }
    }

    /// Waits until the stop is requested.
    pub(crate) async fn requested(&self) {
        let Some(mut receiver) = self.0.clone() else { return pending().await };
        while receiver.changed().await.is_ok() {}
    }
}

/// The kind is not `Interrupted`, because readers and writers retry after that.
pub(crate) fn stopped() -> io::Error {
    io::Error::other("the work was stopped")
}
