//! Describes the problems of control nodes for the cluster status: nodes that do not respond or lag behind, diverged
//! replicas, and the nodes that an upgrade waits for.

use std::time::Duration;

use cluster_proto::{
    Level, NodeId,
    raft_rpc::{LogTrust, Report},
};
use raft_store::{Agreement, Member, Replica, Silent, Standing};

/// Of [`Level::V0_1`].
const FIRST_VERSION: &str = "0.1.0";
/// One missing answer is no news.
const SILENT_AFTER: Duration = Duration::from_secs(3);
/// How far behind a new node counts as caught up: replication of so many entries takes a moment.
pub(super) const CAUGHT_UP_WITHIN_ENTRIES: u64 = 1_000;

pub(super) fn replica_of(replicas: &[Replica], node: NodeId) -> Option<&Replica> {
    replicas.iter().find(|replica| replica.node == node)
}

/// What it last told the leader.
pub(super) fn report(replica: Option<&Replica>) -> Option<&Report> {
    replica?.report.as_ref()
}

/// For how long it has not answered the leader.
pub(super) fn silence(replica: Option<&Replica>) -> Duration {
    replica
        .and_then(|replica| replica.silent.as_ref())
        .map_or(Duration::ZERO, |silent| silent.since.elapsed())
}

/// Of a node; empty: not known. The first version does not tell, and was the only one of its level.
pub(super) fn version(told: Option<&String>, level: Option<Level>) -> &str {
    told.map_or(if level == Some(Level::V0_1) { FIRST_VERSION } else { "" }, String::as_str)
}

/// Which control nodes are of no help now, and why; empty: none is known to.
pub(super) fn wanting(members: &[Member], replicas: &[Replica], last: u64) -> String {
    let why = |member: &Member| {
        let id = member.id;
        let replica = replica_of(replicas, member.id);
        let behind = member.matched.map_or(0, |matched| last.saturating_sub(matched));
        if let Some(Silent { since, why }) = replica.and_then(|replica| replica.silent.as_ref())
            && since.elapsed() >= SILENT_AFTER
        {
            return Some(format!("node {id} has not responded for {} s ({why})", since.elapsed().as_secs()));
        }
        match report(replica).map(|report| report.trust) {
            Some(LogTrust::Empty | LogTrust::Lost | LogTrust::CatchingUp) if member.voter || behind > 0 => {
                Some(format!("node {id} lost its log and is rejoining"))
            }
            Some(LogTrust::Suspect) => Some(format!(
                "node {id} runs on a copy of its data, and must catch up before it counts towards a quorum"
            )),
            _ if behind > CAUGHT_UP_WITHIN_ENTRIES => Some(format!("node {id} is {behind} entries behind")),
            _ => None,
        }
    };
    members.iter().filter_map(why).collect::<Vec<_>>().join("; ")
}

/// Which control nodes have other tables than they should, and what becomes of it; empty: none is known to.
pub(super) fn different(members: &[Member], replicas: &[Replica]) -> String {
    let of_members = || members.iter().filter_map(|member| replica_of(replicas, member.id));
    let who = |standing| {
        of_members().filter(move |replica| replica.standing == standing).map(|replica| replica.node)
    };
    let differing = who(Standing::Differs)
        .map(|id| format!("node {id} has diverged from the majority and is being repaired"));
    let undecided: Vec<_> = who(Standing::Undecided).collect();
    let undecided = (undecided.len() > 1).then(|| Agreement::Undecided { members: undecided }.to_string());
    differing.chain(undecided).collect::<Vec<_>>().join("; ")
}

/// What keeps the cluster from the highest level that any control node knows; empty: nothing does.
pub(super) fn unfinished(reached: Level, members: &[Member], replicas: &[Replica]) -> String {
    let too_old = |member: &&Member| member.level.is_some_and(|level| level < reached);
    if let Some(member) = members.iter().find(too_old) {
        return format!(
            "node {} runs an older release, and cannot apply the cluster's log: install the same release as on \
             the other nodes",
            member.id
        );
    }
    let newest = members.iter().filter_map(|member| member.level).max().unwrap_or(reached);
    if newest <= reached {
        return String::new();
    }
    let waits_for = |member: &Member| match member.level {
        Some(level) if level >= newest => {
            let holds = report(replica_of(replicas, member.id)).is_some_and(|it| it.level < newest.number());
            holds.then(|| format!("node {} to stop holding the level (CARILLON_HOLD_LEVEL)", member.id))
        }
        Some(level) => {
            let told = report(replica_of(replicas, member.id)).map(|report| &report.version);
            let version = version(told, member.level);
            let version = if version.is_empty() { String::new() } else { format!("release {version}, ") };
            Some(format!("node {} to be upgraded ({version}level {level})", member.id))
        }
        None => Some(format!(
            "node {id} to respond (start it; if it is gone for good: carillon cluster remove {id})",
            id = member.id
        )),
    };
    let waits_for: Vec<_> = members.iter().filter_map(waits_for).collect();
    match waits_for.is_empty() {
        true => format!("level {newest} follows in a few seconds: every control node supports it"),
        false => format!("level {newest} waits for {}", waits_for.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use cluster_proto::link::NodeAddresses;
    use tokio::time::Instant;

    use super::*;

    fn member(id: u64, level: Option<Level>) -> Member {
        Member {
            id: NodeId(id),
            addresses: NodeAddresses::default(),
            voter: true,
            matched: Some(5_000),
            level,
        }
    }

    fn replica(id: u64, trust: LogTrust, standing: Standing) -> Replica {
        let (version, time) = Default::default();
        let report = Report { applied: 0, digest: None, differs: false, version, level: 0, trust, time };
        Replica { node: NodeId(id), report: Some(report), standing, silent: None }
    }

    #[test]
    fn a_member_that_is_silent_has_lost_its_log_or_is_far_behind_is_named() {
        let mut members = [1, 2, 3].map(|id| member(id, None));
        let mut replicas = [1, 2, 3].map(|id| replica(id, LogTrust::Trusted, Standing::Agrees));
        assert_eq!(wanting(&members, &replicas, 5_001), "");
        let since = Instant::now() - Duration::from_secs(75);
        replicas[0].silent = Some(Silent { since, why: "no connection".to_owned() });
        members[1].matched = Some(2_000);
        replicas[2] = replica(3, LogTrust::Lost, Standing::Unknown);
        assert_eq!(
            wanting(&members, &replicas, 5_001),
            "node 1 has not responded for 75 s (no connection); node 2 is 3001 entries behind; node 3 lost its \
             log and is rejoining"
        );
    }

    #[test]
    fn control_nodes_whose_tables_differ_are_named_with_what_to_do() {
        let told = |standings: [Standing; 3]| {
            let replicas: Vec<_> =
                (1..).zip(standings).map(|(id, standing)| replica(id, LogTrust::Trusted, standing)).collect();
            different(&[1, 2, 3].map(|id| member(id, None)), &replicas)
        };
        let (agrees, undecided) = (Standing::Agrees, Standing::Undecided);
        assert_eq!(told([agrees, Standing::Unknown, agrees]), "");
        assert_eq!(
            told([agrees, Standing::Differs, agrees]),
            "node 2 has diverged from the majority and is being repaired"
        );
        let told = told([undecided, Standing::Unknown, undecided]);
        assert!(
            told.starts_with("control nodes 1 and 3 do not") && told.contains("docs/operate/failures.md"),
            "{told}"
        );
    }

    #[test]
    fn a_node_that_holds_the_level_is_named() {
        let members = [1, 2].map(|id| member(id, Some(Level::NEWEST)));
        let mut replicas = [1, 2].map(|id| replica(id, LogTrust::Trusted, Standing::Agrees));
        for (replica, level) in replicas.iter_mut().zip([Level::NEWEST, Level::V0_3]) {
            replica.report.as_mut().expect("a report").level = level.number();
        }
        assert_eq!(
            unfinished(Level::V0_3, &members, &replicas),
            "level 9 waits for node 2 to stop holding the level (CARILLON_HOLD_LEVEL)"
        );
    }

    #[test]
    fn an_unfinished_upgrade_names_the_nodes_it_waits_for() {
        let newest = Some(Level::NEWEST);
        let waits = |members: &[Member]| unfinished(Level::V0_1, members, &[]);
        assert_eq!(
            waits(&[member(1, newest), member(2, Some(Level::V0_1)), member(3, None)]),
            "level 9 waits for node 2 to be upgraded (release 0.1.0, level 6), node 3 to respond (start it; \
             if it is gone for good: carillon cluster remove 3)"
        );
        assert!(waits(&[member(1, newest), member(2, newest)]).contains("in a few seconds"));
        assert_eq!(waits(&[member(1, Some(Level::V0_1)), member(2, Some(Level::V0_1))]), "");
        assert_eq!(unfinished(Level::NEWEST, &[member(1, newest), member(2, None)], &[]), "");
        let old = unfinished(Level::NEWEST, &[member(1, newest), member(2, Some(Level::V0_1))], &[]);
        assert!(old.starts_with("node 2 runs an older release"), "{old}");
    }
}
