//! Reports whether this node could forward a call, so that a blocked port is found before a back-end finds it.

use std::time::Duration;

use health::{Check, Kind};
use tokio::{sync::watch, time::sleep};

use super::{
    answering::first_to_answer,
    channels::Channels,
    target::{Remote, Target},
};

const EVERY: Duration = Duration::from_secs(5);

/// Sends health checks to the current target until the future is dropped.
pub(crate) async fn run(target: watch::Receiver<Target>, channels: Channels) {
    let check = Check::new(Kind::Forwarding, "");
    loop {
        sleep(EVERY).await;
        let remotes = match &*target.borrow() {
            Target::Here | Target::Nowhere => Vec::new(),
            Target::Leader(remote) => vec![remote.clone()],
            Target::Any(remotes) => remotes.to_vec(),
        };
        check.record(&probe(&remotes, &channels).await);
    }
}

async fn probe(remotes: &[Remote], channels: &Channels) -> Result<(), String> {
    let open = remotes.iter().filter_map(|remote| Some(((), channels.to(&remote.api).ok()?))).collect();
    if remotes.is_empty() || first_to_answer(open).await.is_some() {
        return Ok(());
    }
    let addresses: Vec<_> = remotes.iter().map(|remote| remote.api.as_str()).collect();
    addresses.iter().for_each(|address| channels.forget(address));
    Err(format!("no response from {}", addresses.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_silent_target_is_named_and_having_none_is_no_failure() {
        let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let api = silent.local_addr().unwrap().to_string();
        let channels = Channels::new(None);
        assert_eq!(probe(&[], &channels).await, Ok(()));
        assert_eq!(
            probe(&[Remote { api: api.clone() }], &channels).await,
            Err(format!("no response from {api}"))
        );
    }
}
