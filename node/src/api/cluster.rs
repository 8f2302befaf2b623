//! The service of the cluster: founding, membership, who is where.

use std::{collections::BTreeSet, time::Duration};

use cluster_proto::{
    Level, NodeId,
    admin::{self, cluster_server::Cluster},
    credential::{AUDIENCE_API, ApiClaims, Scope, SigningKey},
    link::NodeAddresses,
    raft_rpc::Part,
};
use net::tokens::{self, IssueError};
use raft_store::{Agreement, Applied, CommandBody, Standing, command::Quotas};
use tonic::{Request, Response, Status};

use super::{
    Control,
    backend::{Edge, Member},
    clocks,
    reason::Reason,
    server::Services,
    status,
    validate::invalid,
};

/// A new cluster takes some tenths of a second for it.
const RAISED_WITHIN: Duration = Duration::from_secs(2);
/// Of [`Level::FIRST`].
const FIRST_RELEASE: &str = "0.1.0";
/// The app that exists from the start.
const APP_DEFAULT: &str = "default";
/// How long a founder waits for the first election.
const FIRST_LEADER_WITHIN: Duration = Duration::from_secs(5);
/// How far behind a new node counts as caught up: replication of so many entries takes a moment.
const CAUGHT_UP_WITHIN_ENTRIES: u64 = 1_000;
/// How long a new node may take for a snapshot and the log behind it.
const CATCH_UP_WITHIN: Duration = Duration::from_secs(3_600);
const CATCH_UP_LOOK_EVERY: Duration = Duration::from_millis(100);
/// One missing answer is no news.
const SILENT_AFTER: Duration = Duration::from_secs(3);
/// A new node that is silent for so long is not waited for.
const GIVEN_UP_AFTER: Duration = Duration::from_secs(30);
/// The first admin token; operators make more with their certificate.
const ADMIN_TOKEN_TTL_S: u64 = 366 * 24 * 3_600;

#[tonic::async_trait]
impl<C: Control> Cluster for Services<C> {
    async fn init(
        &self,
        request: Request<admin::InitRequest>,
    ) -> Result<Response<admin::InitResponse>, Status> {
        // A cluster that is not founded has no tokens to ask for.
        if self.gate.operator(request.metadata().as_ref(), request.extensions()).is_none() {
            return Err(Reason::OperatorNeeded.status(
                "founding a cluster needs an operator certificate: `carillon certs operator` makes one",
            ));
        }
        let nodes = request.into_inner().nodes.into_iter().map(node).collect::<Result<Vec<_>, _>>()?;
        let admin_token = found(&self.control, nodes, self.gate.now_ms() / 1_000).await?;
        Ok(Response::new(admin::InitResponse { admin_token }))
    }

    async fn status(
        &self,
        request: Request<admin::ClusterStatusRequest>,
    ) -> Result<Response<admin::ClusterStatusResponse>, Status> {
        // It tells of the terminals of all apps, and where the nodes are.
        self.gate.allow(&request, Scope::Read)?.everywhere()?;
        Ok(Response::new(self.cluster_status().await))
    }

    async fn add_node(
        &self,
        request: Request<admin::AddNodeRequest>,
    ) -> Result<Response<admin::ClusterStatusResponse>, Status> {
        self.gate.allow(&request, Scope::Admin)?.everywhere()?;
        let missing = || invalid(Reason::FieldMissing, "node", "node is missing: which one is added?");
        let asked = request.into_inner().node.ok_or_else(missing)?;
        let (id, addresses) = node(asked)?;
        tracing::info!(node = %id, link = addresses.link, "add node");
        self.control.add_learner(id, addresses).await.map_err(status::membership)?;
        caught_up(&self.control, id).await?;
        Ok(Response::new(self.cluster_status().await))
    }

    async fn promote(
        &self,
        request: Request<admin::NodeRequest>,
    ) -> Result<Response<admin::ClusterStatusResponse>, Status> {
        let id = self.named(request)?;
        tracing::info!(node = %id, "promote node");
        self.control.promote(id).await.map_err(status::membership)?;
        Ok(Response::new(self.cluster_status().await))
    }

    async fn remove_node(
        &self,
        request: Request<admin::NodeRequest>,
    ) -> Result<Response<admin::ClusterStatusResponse>, Status> {
        let id = self.named(request)?;
        tracing::info!(node = %id, "remove node");
        self.control.remove(id).await.map_err(status::membership)?;
        Ok(Response::new(self.cluster_status().await))
    }

    async fn transfer_leader(
        &self,
        request: Request<admin::NodeRequest>,
    ) -> Result<Response<admin::ClusterStatusResponse>, Status> {
        self.gate.allow(&request, Scope::Admin)?.everywhere()?;
        let to = Some(request.into_inner().id).filter(|id| *id != 0).map(NodeId);
        tracing::info!(?to, "transfer leadership");
        self.control.transfer_leader(to).await.map_err(status::membership)?;
        Ok(Response::new(self.cluster_status().await))
    }

    async fn accept_loss(
        &self,
        request: Request<admin::AcceptLossRequest>,
    ) -> Result<Response<admin::AcceptLossResponse>, Status> {
        // Without a leader there may be no tokens to ask for.
        if self.gate.operator(request.metadata().as_ref(), request.extensions()).is_none() {
            return Err(Reason::OperatorNeeded.status("this needs an operator certificate"));
        }
        tracing::warn!("this node is to vote although it lost its log");
        self.control.accept_loss().await.map_err(status::membership)?;
        Ok(Response::new(admin::AcceptLossResponse {}))
    }

    async fn get_settings(
        &self,
        request: Request<admin::GetSettingsRequest>,
    ) -> Result<Response<admin::ClusterSettings>, Status> {
        self.gate.allow(&request, Scope::Read)?.everywhere()?;
        self.cluster_settings().await.map(Response::new)
    }

    async fn update_settings(
        &self,
        request: Request<admin::ClusterSettings>,
    ) -> Result<Response<admin::ClusterSettings>, Status> {
        self.gate.allow(&request, Scope::Admin)?.everywhere()?;
        self.change_settings(request.into_inner()).await.map(Response::new)
    }
}

impl<C: Control> Services<C> {
    fn named(&self, request: Request<admin::NodeRequest>) -> Result<NodeId, Status> {
        self.gate.allow(&request, Scope::Admin)?.everywhere()?;
        match request.into_inner().id {
            0 => Err(invalid(Reason::FieldMissing, "id", "id is missing: which node?")),
            id => Ok(NodeId(id)),
        }
    }

    async fn cluster_status(&self) -> admin::ClusterStatusResponse {
        let leadership = *self.control.leadership().borrow();
        let (members, edges) = (self.control.ask_members().await, self.control.edges().await);
        let own = self.control.own();
        let mut ids: BTreeSet<_> = members.iter().map(|member| member.id).collect();
        ids.extend(edges.iter().map(|edge| edge.node));
        ids.insert(own.0);
        let describe = |id: NodeId| {
            let member = members.iter().find(|member| member.id == id);
            self.node_status(id, member, edges.iter().find(|edge| edge.node == id), &own)
        };
        admin::ClusterStatusResponse {
            leader: leadership.leader.map(|leader| leader.0),
            term: leadership.term,
            nodes: ids.into_iter().map(describe).collect(),
            level: self.control.level().number(),
            upgrade: unfinished(self.control.level(), &members),
            tables: different(&members),
            members: match leadership.leader {
                Some(_) => wanting(&members, self.control.position().index),
                None => self.control.obstacles(),
            },
            clocks: clocks::wrong(&self.control.clocks()),
        }
    }

    fn node_status(
        &self,
        id: NodeId,
        member: Option<&Member>,
        edge: Option<&Edge>,
        own: &(NodeId, NodeAddresses),
    ) -> admin::NodeStatus {
        let here = own.0 == id;
        let addresses = member.map(|member| &member.addresses).or(edge.map(|edge| &edge.addresses));
        let addresses = addresses.cloned().unwrap_or_else(|| own.1.clone());
        let position = self.control.position();
        admin::NodeStatus {
            member: match member {
                Some(member) if member.voter => "voter",
                Some(_) => "learner",
                None => "none",
            }
            .to_owned(),
            node: Some(admin::Node {
                id: id.0,
                link: addresses.link,
                api: addresses.api,
                mqtt: addresses.mqtt,
            }),
            edge_linked: edge.is_some(),
            terminals: edge.map_or(0, |edge| edge.terminals),
            matched: member.and_then(|member| member.matched).unwrap_or(0),
            applied: if here { position.index } else { 0 },
            digest: if here { format!("{:032x}", position.digest) } else { String::new() },
            release: release(member, edge),
            tables: tables(member).to_owned(),
            silent_ms: member.map_or(0, |member| member.silent.as_millis() as u64),
            log: log(member).to_owned(),
            clock_ahead_ms: clocks::ahead_ms(&self.control.clocks(), id),
            level: member
                .and_then(|member| member.level)
                .or(edge.map(|edge| edge.level))
                .map_or(0, Level::number),
        }
    }
}

fn release(member: Option<&Member>, edge: Option<&Edge>) -> String {
    let told =
        member.and_then(|member| member.release.clone()).or(edge.and_then(|edge| edge.release.clone()));
    let level = member.and_then(|member| member.level).or(edge.map(|edge| edge.level));
    // It did not tell its release, and was the only one of its level.
    told.or_else(|| (level == Some(Level::FIRST)).then(|| FIRST_RELEASE.to_owned())).unwrap_or_default()
}

fn tables(member: Option<&Member>) -> &'static str {
    match member.map(|member| member.tables) {
        None | Some(Standing::Unknown) => "",
        Some(Standing::Agrees) => "agree",
        Some(Standing::Differs) => "differ",
        Some(Standing::Undecided) => "undecided",
    }
}

fn log(member: Option<&Member>) -> &'static str {
    match member.and_then(|member| member.part) {
        None => "",
        Some(Part::Full) => "full",
        Some(Part::Empty) => "empty",
        Some(Part::Lost) => "lost",
        Some(Part::Returning) => "returning",
        Some(Part::Removed) => "removed",
        Some(Part::Doubted) => "doubted",
    }
}

/// Which control nodes are of no help now, and why; empty: none is known to.
fn wanting(members: &[Member], last: u64) -> String {
    let why = |member: &Member| {
        let id = member.id;
        let behind = member.matched.map_or(0, |matched| last.saturating_sub(matched));
        if member.silent >= SILENT_AFTER {
            return Some(format!(
                "node {id} has not answered for {} s ({})",
                member.silent.as_secs(),
                member.why_silent
            ));
        }
        match member.part {
            Some(Part::Empty | Part::Lost | Part::Returning) if member.voter || behind > 0 => {
                Some(format!("node {id} lost its log and is being brought back"))
            }
            Some(Part::Doubted) => {
                Some(format!("node {id} runs on a copy of its data, and catches up before it counts"))
            }
            _ if behind > CAUGHT_UP_WITHIN_ENTRIES => Some(format!("node {id} is {behind} entries behind")),
            _ => None,
        }
    };
    members.iter().filter_map(why).collect::<Vec<_>>().join("; ")
}

/// Which control nodes have other tables than they should, and what becomes of it; empty: none is known to.
fn different(members: &[Member]) -> String {
    let who =
        |standing| members.iter().filter(move |member| member.tables == standing).map(|member| member.id);
    let differing =
        who(Standing::Differs).map(|id| format!("node {id} differs from a majority and is being mended"));
    let undecided: Vec<_> = who(Standing::Undecided).collect();
    let undecided = (undecided.len() > 1).then(|| Agreement::Undecided { members: undecided }.to_string());
    differing.chain(undecided).collect::<Vec<_>>().join("; ")
}

/// What keeps the cluster from the highest level that any control node knows; empty: nothing does.
pub(super) fn unfinished(reached: Level, members: &[Member]) -> String {
    let too_old = |member: &&Member| member.level.is_some_and(|level| level < reached);
    if let Some(member) = members.iter().find(too_old) {
        return format!(
            "node {} is of an older release, and cannot apply what the cluster does: install the release of the others on it",
            member.id
        );
    }
    let newest = members.iter().filter_map(|member| member.level).max().unwrap_or(reached);
    if newest <= reached {
        return String::new();
    }
    let waits_for = |member: &Member| match member.level {
        Some(level) if level >= newest => None,
        Some(level) => {
            let release = release(Some(member), None);
            let release = if release.is_empty() { String::new() } else { format!("release {release}, ") };
            Some(format!("node {} to be upgraded ({release}level {level})", member.id))
        }
        None => Some(format!(
            "node {id} to answer (start it; if it is gone for good: carillon cluster remove {id})",
            id = member.id
        )),
    };
    let waits_for: Vec<_> = members.iter().filter_map(waits_for).collect();
    match waits_for.is_empty() {
        true => format!("level {newest} follows in a few seconds: every control node knows it"),
        false => format!("level {newest} waits for {}", waits_for.join(", ")),
    }
}

/// Founds a cluster of `nodes`, once: the group, the default app, the first signing key. Answers an admin token.
///
/// May be repeated until it has answered: what an earlier try left undone is done then. The rest of the work is the
/// leader's, which need not be this node: then the answer is UNAVAILABLE, and a repeated call finds the leader.
pub async fn found<C: Control>(
    control: &C,
    nodes: Vec<(NodeId, NodeAddresses)>,
    now_s: u64,
) -> Result<String, Status> {
    if control.signing_key().is_some() {
        return Err(Reason::ClusterInitialised
            .status("the cluster is initialised already: `carillon token` issues more tokens"));
    }
    if control.members().is_empty() {
        check_founders(&nodes, control.own().0)?;
        control.initialize(nodes).await.map_err(status::membership)?;
    }
    wait_for_leader(control).await?;
    if control.app(APP_DEFAULT).is_none() {
        let body = CommandBody::CreateApp { name: APP_DEFAULT.to_owned(), quotas: Quotas::default() };
        control.propose(body).await.map_err(status::propose)?;
    }
    // Whoever is told that it is founded may use all of this release at once; unless a founder is of an older one.
    let mut positions = control.positions();
    let raised = async { while control.level() < Level::NEWEST && positions.changed().await.is_ok() {} };
    let _ = tokio::time::timeout(RAISED_WITHIN, raised).await;
    let key = tokens::generate_key(&mut rand::rng());
    match control.propose(CommandBody::InstallKey(key.clone())).await.map_err(status::propose)? {
        Applied::Done => admin_token(&key, now_s).map_err(|error| status::issue(&error)),
        other => Err(status::unexpected(&other)),
    }
}

/// A token that may do everything, for `cluster init` and for `carillon dev`.
pub fn admin_token(key: &SigningKey, now_s: u64) -> Result<String, IssueError> {
    let claims = ApiClaims {
        aud: AUDIENCE_API.to_owned(),
        sub: "admin".to_owned(),
        app: None,
        app_id: None,
        scopes: vec![Scope::Admin],
        iat: now_s,
        exp: now_s + ADMIN_TOKEN_TTL_S,
    };
    tokens::issue_api(key, &claims)
}

/// Until this node leads, or another one does.
async fn wait_for_leader<C: Control>(control: &C) -> Result<(), Status> {
    let mut leadership = control.leadership();
    let own = control.own().0;
    let settled = leadership.wait_for(|now| now.is_leader || now.leader.is_some_and(|leader| leader != own));
    match tokio::time::timeout(FIRST_LEADER_WITHIN, settled).await {
        Ok(Ok(now)) if now.is_leader => Ok(()),
        Ok(Ok(_)) => Err(status::unavailable("another node became the leader")),
        Ok(Err(_)) => Err(status::going_down()),
        Err(_) => Err(status::unavailable(
            "no leader was elected in 5 s: are all nodes running, and do their link addresses reach each other?",
        )),
    }
}

/// Waits until a new node has (nearly) all that is applied here.
async fn caught_up<C: Control>(control: &C, id: NodeId) -> Result<(), Status> {
    let deadline = tokio::time::Instant::now() + CATCH_UP_WITHIN;
    loop {
        if !control.leadership().borrow().is_leader {
            return Err(Reason::OutcomeUnknown.status(format!(
                "the leader changed while node {id} was catching up: it is added, look with `carillon cluster status`"
            )));
        }
        let Some(member) = control.members().into_iter().find(|member| member.id == id) else {
            return Err(
                Reason::MembershipRefused.status(format!("node {id} was removed before it had caught up"))
            );
        };
        if member.silent >= GIVEN_UP_AFTER {
            return Err(Reason::MembershipRefused.status(format!(
                "node {id} is added and has not answered for {} s: start it, and it catches up by itself, or take it out \
                 with `carillon cluster remove {id}`",
                member.silent.as_secs()
            )));
        }
        let (known, reached) = (member.level, control.level());
        if let Some(known) = known.filter(|known| *known < reached) {
            // It was started after it was added. What it stores it cannot apply.
            control.remove(id).await.map_err(status::membership)?;
            let too_old = raft_store::MembershipError::TooOld { node: id, known, reached };
            return Err(Reason::MembershipRefused.status(format!("{too_old}; it was not added")));
        }
        let behind = member.matched.map(|at| control.position().index.saturating_sub(at));
        let can_apply = reached == Level::FIRST || known.is_some();
        if can_apply && behind.is_some_and(|entries| entries <= CAUGHT_UP_WITHIN_ENTRIES) {
            return Ok(());
        }
        if tokio::time::Instant::now() >= deadline {
            return Err(Reason::MembershipRefused.status(format!(
                "node {id} is added and has not caught up in an hour: is it running, and is its link address right?"
            )));
        }
        tokio::time::sleep(CATCH_UP_LOOK_EVERY).await;
    }
}

fn check_founders(nodes: &[(NodeId, NodeAddresses)], own: NodeId) -> Result<(), Status> {
    let ids: BTreeSet<_> = nodes.iter().map(|(id, _)| *id).collect();
    if ids.len() != nodes.len() {
        let why = "two nodes have the same id: each needs one of its own";
        return Err(invalid(Reason::FieldInvalid, "nodes", why));
    }
    if !ids.contains(&own) {
        let why = format!("nodes does not contain the node that is asked, {own}: name it, too");
        return Err(invalid(Reason::FieldInvalid, "nodes", why));
    }
    Ok(())
}

fn node(asked: admin::Node) -> Result<(NodeId, NodeAddresses), Status> {
    if asked.id == 0 {
        return Err(invalid(Reason::FieldMissing, "id", "node id is missing: it is node.id of its config"));
    }
    for (name, address, needed) in
        [("link", &asked.link, true), ("api", &asked.api, true), ("mqtt", &asked.mqtt, false)]
    {
        if !is_host_port(address) && (needed || !address.is_empty()) {
            let why = format!("node {}: {name} must be host:port, not {address:?}", asked.id);
            return Err(invalid(Reason::FieldInvalid, name, why));
        }
    }
    Ok((NodeId(asked.id), NodeAddresses { link: asked.link, api: asked.api, mqtt: asked.mqtt }))
}

fn is_host_port(address: &str) -> bool {
    address
        .rsplit_once(':')
        .is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok_and(|p| p > 0))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(id: u64, level: Option<Level>) -> Member {
        let addresses = NodeAddresses::default();
        Member {
            id: NodeId(id),
            addresses,
            voter: true,
            matched: None,
            level,
            release: None,
            tables: Standing::Unknown,
            silent: Duration::ZERO,
            why_silent: String::new(),
            part: None,
        }
    }

    #[test]
    fn who_does_not_answer_or_lost_its_log_or_is_far_behind_is_named() {
        let caught_up = |id| Member { matched: Some(5_000), part: Some(Part::Full), ..member(id, None) };
        let silent = Member {
            silent: Duration::from_secs(75),
            why_silent: "no connection".to_owned(),
            ..caught_up(1)
        };
        let behind = Member { matched: Some(2_000), ..caught_up(2) };
        let emptied = Member { part: Some(Part::Lost), ..caught_up(3) };
        assert_eq!(wanting(&[caught_up(1), caught_up(2), caught_up(3)], 5_001), "");
        assert_eq!(
            wanting(&[silent, behind, emptied], 5_001),
            "node 1 has not answered for 75 s (no connection); node 2 is 3001 entries behind; node 3 lost its log and is being brought back"
        );
    }

    #[test]
    fn control_nodes_whose_tables_differ_are_named_with_what_to_do() {
        let members = |standings: [Standing; 3]| {
            (1..).zip(standings).map(|(id, tables)| Member { tables, ..member(id, None) }).collect::<Vec<_>>()
        };
        let (agrees, undecided) = (Standing::Agrees, Standing::Undecided);
        assert_eq!(different(&members([agrees, Standing::Unknown, agrees])), "");
        assert_eq!(
            different(&members([agrees, Standing::Differs, agrees])),
            "node 2 differs from a majority and is being mended"
        );
        let told = different(&members([undecided, Standing::Unknown, undecided]));
        assert!(
            told.starts_with("control nodes 1 and 3 do not") && told.contains("docs/operations.md"),
            "{told}"
        );
    }

    #[test]
    fn an_unfinished_upgrade_names_the_nodes_it_waits_for() {
        let newest = Some(Level::NEWEST);
        let waits = |members: &[Member]| unfinished(Level::FIRST, members);
        assert_eq!(
            waits(&[member(1, newest), member(2, Some(Level::FIRST)), member(3, None)]),
            "level 7 waits for node 2 to be upgraded (release 0.1.0, level 6), node 3 to answer (start it; \
             if it is gone for good: carillon cluster remove 3)"
        );
        assert!(waits(&[member(1, newest), member(2, newest)]).contains("in a few seconds"));
        assert_eq!(waits(&[member(1, Some(Level::FIRST)), member(2, Some(Level::FIRST))]), "");
        assert_eq!(unfinished(Level::NEWEST, &[member(1, newest), member(2, None)]), "");
        let old = unfinished(Level::NEWEST, &[member(1, newest), member(2, Some(Level::FIRST))]);
        assert!(old.starts_with("node 2 is of an older release"), "{old}");
    }
}
