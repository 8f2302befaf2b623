//! The status of the cluster: its nodes, and in words what an operator should look at.

use std::{collections::BTreeSet, time::Duration};

use cluster_proto::{Level, NodeId, admin, link::NodeAddresses, raft_rpc::Part};
use raft_store::{Agreement, Standing};

use super::{clocks, newcomers::CAUGHT_UP_WITHIN_ENTRIES};
use crate::{
    backend::{Control, Edge, Member},
    services::Services,
};

/// Of [`Level::FIRST`].
const FIRST_RELEASE: &str = "0.1.0";
/// One missing answer is no news.
const SILENT_AFTER: Duration = Duration::from_secs(3);

impl<C: Control> Services<C> {
    pub(super) async fn cluster_status(&self) -> admin::ClusterStatusResponse {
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
