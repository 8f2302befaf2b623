//! Asks the control nodes whether a token is valid, when this node's own knowledge may be stale.
//!
//! A node that was disconnected has missed revocations and new keys. That does not matter for forwarded calls, because
//! the leader checks the token again. So a node asks only before it serves a call itself, and before it refuses a token
//! whose key it does not know. The leader's verdict counts, or else that of the node that has applied most of the log.
//! If no node responds, this node's own verdict counts, because the status of a cluster is needed most when the cluster
//! is down. The exception is an unknown key or app, which this node may have missed: the caller is asked to retry.

use std::{collections::HashMap, sync::Arc, time::Duration};

use cluster_grpc::admin::{CheckTokenRequest, CheckTokenResponse, access_client::AccessClient};
use cluster_proto::Feature;
use futures_util::{StreamExt as _, stream::FuturesUnordered};
use http::{Extensions, HeaderMap, header::AUTHORIZATION};
use parking_lot::{Mutex, MutexGuard};
use raft_store::{ControlGroup, Knowledge, LED_WITHIN};
use tokio::{
    sync::Semaphore,
    time::{Instant, timeout},
};
use tonic::{Code, Request, Status, metadata::MetadataMap};

use super::{channels::Channels, target::ControlApis};
use crate::{
    auth::{Authorizer, Caller, key_id},
    reason::{self, Reason},
};

/// Who has not answered by then is not waited for.
pub(super) const ANSWERS_WITHIN: Duration = Duration::from_secs(1);
/// A token that was found valid is not asked about again for so long.
const FRESH: Duration = Duration::from_secs(2);
/// Of those; over it, all are forgotten.
const FRESH_MAX: usize = 1_024;
/// Questions about unknown keys at a time, which anybody can cause; further callers are asked to retry.
const STRANGERS_MAX: usize = 64;

/// Whom to ask.
#[derive(Clone, Debug)]
pub(crate) enum Peers {
    /// The other members.
    Of(ControlGroup),
    /// The APIs of control nodes, `host:port`.
    Listed(ControlApis),
}

/// The result of asking the control nodes about a token.
enum Outcome {
    /// The verdict of the leader, or of the node that is ahead of all others.
    Verdict(Result<(), Status>),
    /// The verdict of a node that is ahead of this one, while another node did not respond.
    Provisional(Result<(), Status>),
    /// No node is ahead of this one.
    UpToDate,
    /// A node that may be ahead of this one did not respond.
    Inconclusive,
}

/// Checks tokens with the control nodes, and briefly caches the valid ones. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct TokenCheck(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    authorizer: Authorizer,
    channels: Channels,
    peers: Peers,
    /// By the id of the token.
    fresh: Mutex<HashMap<String, Instant>>,
    strangers: Semaphore,
}

/// Whether a majority followed this node a moment ago: then it has missed nothing.
pub(crate) fn leads(group: &ControlGroup) -> bool {
    group.leadership().borrow().is_leader && group.last_led().is_some_and(|(_, ago)| ago < LED_WITHIN)
}

/// Whether the tables have a token's signing key, which reaches the keyring a moment later.
pub(crate) fn stores_key(group: &ControlGroup, headers: &HeaderMap) -> bool {
    key_id(headers).is_some_and(|kid| group.tables().public_keys().iter().any(|key| key.kid == kid))
}

impl TokenCheck {
    pub(crate) fn new(authorizer: Authorizer, channels: Channels, peers: Peers) -> Self {
        let strangers = Semaphore::new(STRANGERS_MAX);
        Self(Arc::new(Inner { authorizer, channels, peers, fresh: Mutex::default(), strangers }))
    }

    /// Refuses an unauthenticated caller before its request is read. A node without keys leaves that to the leader.
    pub(crate) async fn know(&self, headers: &HeaderMap, extensions: &Extensions) -> Result<(), Status> {
        let Inner { authorizer, peers, strangers, .. } = &*self.0;
        if !authorizer.has_keys() {
            return Ok(());
        }
        let verify = || authorizer.caller(headers, extensions).map(drop);
        let Err(refusal) = verify() else { return Ok(()) };
        if reason::info(&refusal).reason == Reason::TokenExpired.name() {
            // The call never reaches the leader, which lists such tokens. The verdict does not matter.
            if authorizer.take_turn_to_tell_expiry(headers) {
                self.ask(headers).await;
            }
            return Err(refusal);
        }
        if authorizer.lacks_key(headers) {
            let _place = strangers.try_acquire().map_err(|_| key_unconfirmed())?;
            match self.ask(headers).await {
                Outcome::Verdict(verdict) => return verdict,
                Outcome::Provisional(Ok(())) => return Ok(()),
                Outcome::UpToDate if !matches!(peers, Peers::Of(group) if stores_key(group, headers)) => {}
                _ if authorizer.lacks_key(headers) => return Err(key_unconfirmed()),
                _ => {}
            }
        }
        // The key may have arrived since the first attempt.
        verify()
    }

    /// Before this node answers a call by itself. A token that this node refuses anyway is left to the handler.
    pub(crate) async fn confirm(&self, headers: &HeaderMap, extensions: &Extensions) -> Result<(), Status> {
        let authorizer = &self.0.authorizer;
        // Read first, because keys can arrive at any moment, and the handler would then judge an unconfirmed token.
        let (had_keys, lacked_key) = (authorizer.has_keys(), authorizer.lacks_key(headers));
        let id = match authorizer.caller(headers, extensions) {
            Ok(caller) if self.lacks_app(&caller) => return self.confirm_unknown_app(headers).await,
            Ok(caller) => caller.token_id,
            Err(_) if lacked_key && had_keys => {
                self.know(headers, extensions).await?;
                return Err(catching_up("signing key"));
            }
            Err(_) if lacked_key && self.group().is_some_and(|group| group.members().len() > 1) => {
                return Err(catching_up("signing key"));
            }
            Err(_) if lacked_key && !authorizer.is_control_node(extensions) => {
                return Err(authorizer.without_keys());
            }
            Err(_) => None,
        };
        let is_fresh = |id: &String| self.fresh().get(id).is_some_and(|at| at.elapsed() < FRESH);
        let Some(id) = id.filter(|id| !is_fresh(id)) else { return Ok(()) };
        if let Outcome::Verdict(verdict) | Outcome::Provisional(verdict) = self.ask(headers).await {
            verdict?;
        }
        let mut fresh = self.fresh();
        if fresh.len() >= FRESH_MAX {
            fresh.clear();
        }
        fresh.insert(id, Instant::now());
        Ok(())
    }

    fn group(&self) -> Option<&ControlGroup> {
        match &self.0.peers {
            Peers::Of(group) => Some(group),
            Peers::Listed(_) => None,
        }
    }

    fn lacks_app(&self, caller: &Caller) -> bool {
        self.group().is_some_and(|group| caller.missing_app(&group.tables()).is_some())
    }

    /// The app is either deleted or not replayed yet. Only a node that is up to date may call it deleted.
    async fn confirm_unknown_app(&self, headers: &HeaderMap) -> Result<(), Status> {
        // A member of 0.1.0 cannot say whether it is ahead.
        let can_tell =
            self.group().is_some_and(|group| leads(group) || group.tables().has(Feature::LogTrust));
        match self.ask(headers).await {
            Outcome::UpToDate if can_tell => Ok(()),
            Outcome::Verdict(Err(refused)) => Err(refused),
            _ => Err(catching_up("app")),
        }
    }

    async fn ask(&self, headers: &HeaderMap) -> Outcome {
        let (others, mut furthest) = match &self.0.peers {
            Peers::Of(group) if leads(group) => return Outcome::UpToDate,
            Peers::Of(group) => {
                let others = group.members().into_iter().filter(|member| member.id != group.own().0);
                (others.map(|member| member.addresses.api).collect(), group.tables().applied().index)
            }
            Peers::Listed(apis) => (apis.get(), 0),
        };
        let mut answers: FuturesUnordered<_> = others.iter().map(|api| self.ask_one(api, headers)).collect();
        let (mut best, mut responded) = (None, 0);
        let gather = async {
            while let Some(answer) = answers.next().await {
                responded += usize::from(answer.is_some());
                let Some(answer) = answer.filter(|answer| answer.leads || answer.applied > furthest) else {
                    continue;
                };
                furthest = answer.applied;
                if best.insert(answer).leads {
                    break;
                }
            }
        };
        // What has come by then is all there is.
        let _ = timeout(ANSWERS_WITHIN, gather).await;
        // A follower that knows no other member has not replayed the current membership yet.
        let have_all_responded =
            responded == others.len() && (responded > 0 || matches!(self.0.peers, Peers::Listed(_)));
        let is_complete = self.group().is_none_or(|group| group.knowledge() == Knowledge::Complete);
        match best {
            Some(answer) if answer.leads || have_all_responded => Outcome::Verdict(verdict(answer)),
            Some(answer) => Outcome::Provisional(verdict(answer)),
            None if have_all_responded && is_complete => Outcome::UpToDate,
            None => Outcome::Inconclusive,
        }
    }

    async fn ask_one(&self, api: &str, headers: &HeaderMap) -> Option<CheckTokenResponse> {
        let token = HeaderMap::from_iter([(AUTHORIZATION, headers.get(AUTHORIZATION)?.clone())]);
        let request =
            Request::from_parts(MetadataMap::from_headers(token), Extensions::new(), CheckTokenRequest {});
        let answer = AccessClient::new(self.0.channels.to(api).ok()?).check_token(request).await;
        match answer {
            Ok(response) => Some(response.into_inner()),
            // While a node of 0.1.0 is a member, keys and revocations cannot change, so that node is never ahead.
            // With index 0, the response is counted, but is never taken as a verdict.
            Err(status) if status.code() == Code::Unimplemented => Some(CheckTokenResponse::default()),
            Err(_) => None,
        }
    }

    fn fresh(&self) -> MutexGuard<'_, HashMap<String, Instant>> {
        self.0.fresh.lock()
    }
}

pub(crate) fn key_unconfirmed() -> Status {
    Reason::NodeNotReady.status(
        "this node does not have the token's signing key, and cannot check the token with the other nodes now; \
         nothing was done: try again, and check that the token is for this cluster",
    )
}

fn catching_up(missing: &str) -> Status {
    Reason::NodeNotReady.status(format!(
        "this node may be catching up, and does not have the token's {missing}; nothing was done, try again"
    ))
}

fn verdict(answer: CheckTokenResponse) -> Result<(), Status> {
    if answer.reason.is_empty() {
        return Ok(());
    }
    let reason = Reason::ALL.iter().find(|reason| reason.name() == answer.reason);
    Err(reason.unwrap_or(&Reason::TokenInvalid).status(answer.message))
}

#[cfg(test)]
#[path = "token_check_tests.rs"]
mod tests;
