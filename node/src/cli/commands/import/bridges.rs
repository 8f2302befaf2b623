//! Makes an import of sessions wait for the app's bridges.
//!
//! A message published here before a session was imported is not in that session. It reaches the device only if it is
//! in the other broker's next file, so the bridge must have forwarded it before that file is written.

use std::time::Duration;

use cluster_grpc::admin;
use cluster_proto::bridge::Loss;
use fabric_core::subscriptions::filter::covers;
use tokio::time::{Instant, sleep};
use tonic::{Code, Response};

use crate::cli::{
    Failure,
    client::{self, Client, Repeat, rpc},
    commands::bridges::loss_sentence,
};

const ASK_EVERY: Duration = Duration::from_millis(100);
/// Losses of messages that a healthy bridge would have passed on.
const OUTAGES: [Loss; 3] = [Loss::Session, Loss::OverQuota, Loss::Expired];

/// The app's bridges before the import, or `None` if there is nothing to wait for.
#[derive(Debug)]
pub(super) struct Wait(Option<admin::BridgesResponse>);

impl Wait {
    /// Fails before anything is imported if the bridges cannot be seen.
    pub(super) async fn prepare(
        is_wanted: bool,
        terminals: &[admin::ImportedTerminal],
        client: &mut Client,
    ) -> Result<Self, Failure> {
        if terminals.iter().all(|terminal| terminal.session_expiry_s == 0) {
            return Ok(Self(None));
        }
        if !is_wanted {
            // Only for the report: the import has said so if this token cannot list bridges.
            return Ok(Self(list(client).await.ok()));
        }
        // The administrator of one app cannot list bridges, but may ask this.
        let request = admin::ImportRequest { app: client.app.clone(), dry_run: true, ..Default::default() };
        match client.call(request, rpc!(apps.import).with_repeat(Repeat::Read)).await?.has_bridges {
            Some(false) => Ok(Self(None)),
            _ => Ok(Self(Some(list(client).await?))),
        }
    }

    /// A sentence about the subscriptions that would miss messages published at the other broker.
    pub(super) fn unbridged(&self, terminals: &[admin::ImportedTerminal]) -> Option<String> {
        let bridges = self.0.as_ref().filter(|listed| !listed.bridges.is_empty())?.bridges.iter();
        let inward: Vec<_> =
            bridges.flat_map(|status| &status.bridge).flat_map(|bridge| &bridge.inward).collect();
        let is_bridged = |filter: &str| {
            let topics = filter
                .strip_prefix("$share/")
                .and_then(|rest| rest.split_once('/'))
                .map_or(filter, |(_, topics)| topics);
            inward.iter().any(|outer| covers(outer, topics))
        };
        let mut all = terminals
            .iter()
            .flat_map(|terminal| &terminal.subscriptions)
            .filter(|it| !is_bridged(&it.filter));
        let first = &all.next()?.filter;
        Some(format!(
            "Subscriptions that no inward filter of a bridge covers miss what is published at the other broker: {}, such as \
             {first:?}. Add a bridge for their topics before you move these devices.",
            1 + all.count()
        ))
    }

    /// Waits for the bridges; call it once the sessions exist. Returns a sentence for each earlier loss.
    pub(super) async fn finish(self, client: &mut Client) -> Result<Vec<String>, Failure> {
        let Some(before) = self.0 else { return Ok(Vec::new()) };
        let deadline = Instant::now() + client.within();
        let mut now = list(client).await.map_err(unfinished)?;
        let last_push = now.last_push;
        while let Some(why) = now.bridges.iter().find_map(|status| delay(status, last_push)) {
            if Instant::now() >= deadline {
                return Err(unfinished(why));
            }
            sleep(ASK_EVERY).await;
            now = list(client).await.map_err(unfinished)?;
        }
        if let Some(gone) =
            before.bridges.iter().map(name).find(|it| now.bridges.iter().all(|other| name(other) != *it))
        {
            return Err(unfinished(format!("the bridge {gone:?} was removed during the import")));
        }
        let is_new = |loss: &&admin::BridgeLoss| {
            OUTAGES.iter().any(|kind| kind.name() == loss.kind)
                && !losses(&before)
                    .any(|it| (&it.bridge, &it.kind, it.count) == (&loss.bridge, &loss.kind, loss.count))
        };
        if let Some(admin::BridgeLoss { bridge, what, count, advice, .. }) = losses(&now).find(is_new) {
            return Err(unfinished(format!(
                "the bridge {bridge:?} had a loss during the import ({what}: {count}): {advice}"
            )));
        }
        Ok(losses(&now).map(loss_sentence).collect())
    }
}

/// Why a bridge cannot be said to have passed on all pushes up to `last_push`.
fn delay(status: &admin::BridgeStatus, last_push: u64) -> Option<String> {
    let admin::BridgeStatus { connected, trouble, waiting, oldest_waiting, .. } = status;
    let name = name(status);
    if !connected {
        return Some(format!(
            "the bridge {name:?} is not connected ({trouble}), and {waiting} messages wait for it"
        ));
    }
    // A node of 0.2.0 reports neither push id, so with it this check passes only when no message waits.
    (*waiting > 0 && *oldest_waiting <= last_push).then(|| {
        format!("the bridge {name:?} has not forwarded all earlier messages ({waiting} are waiting, including scheduled \
             ones)")
    })
}

fn name(status: &admin::BridgeStatus) -> &str {
    status.bridge.as_ref().map_or("", |bridge| &bridge.name)
}

fn losses(listed: &admin::BridgesResponse) -> impl Iterator<Item = &admin::BridgeLoss> {
    listed.bridges.iter().flat_map(|status| &status.losses)
}

fn unfinished(why: impl std::fmt::Display) -> Failure {
    Failure::Refused(format!(
        "the sessions are imported, but do not move their devices yet: {why}. Repeat the import until it succeeds, and then \
         once more from a new file; --timeout waits longer, and --no-bridge-wait does not wait"
    ))
}

/// The bridges of the client's app.
async fn list(client: &mut Client) -> Result<admin::BridgesResponse, Failure> {
    let list = |channel, request| async move {
        match client::bridges(channel).list(request).await {
            Err(status) if status.code() == Code::PermissionDenied => Ok(Response::new(None)),
            listed => listed.map(|listed| listed.map(Some)),
        }
    };
    let mut listed = client.call(admin::ListBridgesRequest {}, rpc!(bridges.list, list)).await?.ok_or_else(|| {
        Failure::Refused(
            "an import of sessions waits for the app's bridges, and this token may not list them: use a token with the scope \
             admin in all apps, or --no-bridge-wait to import without these checks"
                .to_owned(),
        )
    })?;
    let app = if client.app.is_empty() { "default" } else { &client.app };
    listed.bridges.retain(|status| status.bridge.as_ref().is_none_or(|bridge| bridge.app == app));
    Ok(listed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subscriptions_that_no_bridge_brings_in_are_reported() {
        let bridge = Some(admin::Bridge { inward: vec!["#".to_owned()], ..Default::default() });
        let bridges = vec![admin::BridgeStatus { bridge, ..Default::default() }];
        let wait = Wait(Some(admin::BridgesResponse { bridges, ..Default::default() }));
        let subscriptions = ["a/+", "$share/g/jobs", "$aws/x"]
            .map(|filter| admin::ImportedSubscription { filter: filter.to_owned(), ..Default::default() });
        let terminal = admin::ImportedTerminal { subscriptions: subscriptions.into(), ..Default::default() };
        assert!(wait.unbridged(&[terminal]).unwrap().contains(": 1, such as \"$aws/x\""));
    }
}
