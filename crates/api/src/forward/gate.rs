//! Refuses calls with `NODE_NOT_READY` while this node does not know the cluster's state.
//!
//! Such a node would judge a call by an old level or old keys, and its caller would take that refusal as final instead
//! of trying another node. For the same reason, a rehearsal refuses the nodes of production.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use http::{Extensions, HeaderMap, header::AUTHORIZATION};
use net::level::ReportedLevel;
use raft_store::{ControlGroup, Knowledge};
use tokio::time::{Instant, sleep};
use tonic::Status;

use super::{RETRY_PAUSE, ROUTE_WITHIN, grpc_timeout, hops};
use crate::{
    auth::Authorizer,
    methods::{self, Kind, Method},
    origin::Arrival,
    reason::Reason,
    status,
};

/// Decides whether this node may serve or forward a call. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) enum Gate {
    /// Lets every call pass.
    Open,
    /// A control node needs the log and the signing keys.
    Control {
        group: ControlGroup,
        /// Whether this is a rehearsal that production's nodes can call. That does not change while the node runs.
        is_exposed: Arc<OnceLock<bool>>,
    },
    /// An edge needs the level and the signing keys, which it gets over its link.
    Edge(ReportedLevel),
}

/// Why a call cannot pass.
enum Obstacle {
    /// It usually ends within seconds, so the call waits, as it does for an election.
    Brief(Status),
    /// The caller should try another node at once.
    Lasting(Status),
}

impl Gate {
    pub(crate) fn of_control(group: ControlGroup) -> Self {
        Self::Control { group, is_exposed: Arc::default() }
    }

    /// Returns once the call may proceed.
    pub(crate) async fn pass(
        &self,
        authorizer: &Authorizer,
        method: &Method,
        headers: &HeaderMap,
        extensions: &Extensions,
    ) -> Result<(), Status> {
        let mut deadline = None;
        while let Some(obstacle) = self.obstacle(authorizer) {
            // An edge tells an operator the addresses of the control nodes, whatever it knows.
            let is_redirected = matches!(self, Self::Edge(_))
                && !headers.contains_key(AUTHORIZATION)
                && authorizer.operator(headers, extensions).is_some();
            if is_redirected || !needs_state(method) {
                return Ok(());
            }
            let until = *deadline.get_or_insert_with(|| Instant::now() + patience(headers));
            match obstacle {
                Obstacle::Brief(_) if Instant::now() < until => sleep(RETRY_PAUSE).await,
                Obstacle::Brief(refused) | Obstacle::Lasting(refused) => return Err(refused),
            }
        }
        self.refuse_production(method, headers, extensions)
    }

    /// Fails unless the level in a control node's tables is the latest in its log.
    pub(crate) async fn confirm_level(&self) -> Result<(), Status> {
        match self {
            Self::Control { group, .. } if !group.has_applied_own_log().await => Err(status::catching_up()),
            _ => Ok(()),
        }
    }

    fn obstacle(&self, authorizer: &Authorizer) -> Option<Obstacle> {
        match self {
            Self::Open => None,
            Self::Edge(level) => {
                (level.get().is_none() || !authorizer.has_keys()).then(|| Obstacle::Brief(never_linked()))
            }
            Self::Control { group, .. } => match group.knowledge() {
                Knowledge::Complete if authorizer.has_keys() || group.leadership().borrow().is_leader => None,
                Knowledge::Complete | Knowledge::Unconfirmed => Some(Obstacle::Brief(status::catching_up())),
                Knowledge::Incomplete => Some(Obstacle::Lasting(status::catching_up())),
                Knowledge::Empty => Some(Obstacle::Lasting(authorizer.without_keys())),
            },
        }
    }

    /// Production's nodes may know the address of a rehearsal as that of a former member. They must not forward pushes
    /// to it, ask it about tokens, or take its members for theirs.
    fn refuse_production(
        &self,
        method: &Method,
        headers: &HeaderMap,
        extensions: &Extensions,
    ) -> Result<(), Status> {
        let Self::Control { group, is_exposed } = self else { return Ok(()) };
        let may_share_ca = || {
            let state = group.tables().restoration();
            state.is_some_and(|state| state.is_rehearsal() && !state.old.distrusts(&group.authorities()))
        };
        // The report lets production's `doctor` name the mistake.
        if !*is_exposed.get_or_init(may_share_ca) || method.path == methods::REPORT {
            return Ok(());
        }
        match Arrival::of(headers, extensions).origin().via {
            Some(node) if group.members().iter().all(|member| member.id != node) => {
                Err(Reason::NodeNotReady.status(format!(
                    "this node is part of a rehearsal, of which node {node} is no member: nothing was done, call \
                     another node"
                )))
            }
            _ => Ok(()),
        }
    }
}

/// Bootstrapping and diagnosis must work on a node that knows nothing.
fn needs_state(method: &Method) -> bool {
    let path = method.path.as_str();
    match method.kind {
        Kind::Local => [methods::CHECK_TOKEN, methods::JOIN].contains(&path),
        Kind::LeaderPreferred => false,
        Kind::AnyControlNode => path == methods::CALLER,
        _ => path != methods::INIT,
    }
}

/// A node that forwards a call has other nodes to try, and a caller must still be there to get the refusal.
fn patience(headers: &HeaderMap) -> Duration {
    match hops(headers) {
        0 => grpc_timeout(headers).map_or(ROUTE_WITHIN, |given| ROUTE_WITHIN.min(given / 2)),
        _ => Duration::ZERO,
    }
}

fn never_linked() -> Status {
    Reason::NodeNotReady.status(
        "this edge has had no link to the leader yet, and does not know the cluster's state: nothing was done, call \
         another node or try again",
    )
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use cluster_proto::Level;
    use futures_util::FutureExt as _;
    use http::HeaderValue;
    use net::tokens::{Keyring, generate_key, public_key};
    use raft_store::SystemClock;
    use tonic::Code;

    use super::*;

    #[test]
    fn only_bootstrapping_and_diagnosis_work_without_the_state() {
        let open = methods::all().filter(|method| !needs_state(method));
        let names = open.map(|method| method.path.trim_start_matches("/carillon.v1."));
        let mut names: Vec<_> =
            names.filter(|name| !name.starts_with("Diagnosis/") && !name.starts_with("ThisNode/")).collect();
        names.sort_unstable();
        // The last two refuse by themselves on such a node.
        let expected = [
            "Cluster/AcceptLoss",
            "Cluster/Init",
            "Cluster/Status",
            "Joins/GetAuthority",
            "Joins/RecordJoin",
            "Joins/RenewCertificate",
        ];
        assert_eq!(names, expected);
    }

    #[tokio::test]
    async fn an_edge_lets_a_call_wait_until_it_has_both_the_level_and_the_keys() {
        let (level, keyring) = (ReportedLevel::default(), Keyring::default());
        let (gate, authorizer) =
            (Gate::Edge(level.clone()), Authorizer::new(keyring.clone(), Arc::new(SystemClock)));
        let (push, none) = (methods::find("/carillon.v1.Pushes/Push").unwrap(), Extensions::new());
        let (patient, mut hurried) = (HeaderMap::new(), HeaderMap::new());
        hurried.insert("grpc-timeout", HeaderValue::from_static("0m"));
        let mut waiting = pin!(gate.pass(&authorizer, push, &patient, &none));
        assert!(waiting.as_mut().now_or_never().is_none());

        level.set(Level::NEWEST);
        let refused = gate.pass(&authorizer, push, &hurried, &none).await.unwrap_err();
        assert_eq!(refused.code(), Code::Unavailable);
        keyring.replace(vec![public_key(&generate_key(&mut rand::rng()))]);
        waiting.await.unwrap();
    }
}
