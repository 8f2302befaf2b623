//! Tests of the findings: each starts from the reports of a healthy cluster and changes something.

use cluster_grpc::admin::{CertificateInUse, ClusterStatusResponse, Disk, Node, NodeStatus};

use super::*;

const DAY_S: i64 = 86_400;
const NOW_S: i64 = 20_000 * DAY_S;

/// So many voters, of which the first leads, and one more node that is only an edge.
fn healthy(voters: u64) -> Vec<ExaminedNode> {
    let view = |of| {
        let status = |id| NodeStatus {
            node: Some(Node { id, ..Default::default() }),
            member: if id <= voters { "voter" } else { "none" }.to_owned(),
            edge_linked: of == 1,
            matched: 5_000,
            applied: if id == of { 5_000 } else { 0 },
            digest: if id == of { "same" } else { "" }.to_owned(),
            ..Default::default()
        };
        ClusterStatusResponse {
            leader: Some(1),
            nodes: (1..=voters + 1).map(status).collect(),
            ..Default::default()
        }
    };
    let report = |id| NodeReport {
        id,
        release: "0.2.0".to_owned(),
        now_ms: NOW_S as u64 * 1_000,
        files_open: 100,
        files_max: 1 << 20,
        cluster: (id <= voters).then(|| view(id)),
        ..Default::default()
    };
    (1..=voters + 1).map(|id| ExaminedNode { id, report: Some(report(id)), ..Default::default() }).collect()
}

fn report(nodes: &mut [ExaminedNode], id: usize) -> &mut NodeReport {
    nodes[id - 1].report.as_mut().expect("a report")
}

fn view(nodes: &mut [ExaminedNode], id: usize) -> &mut ClusterStatusResponse {
    report(nodes, id).cluster.as_mut().expect("a control node")
}

/// What is found of three voters and an edge after a change.
fn after(change: impl FnOnce(&mut [ExaminedNode])) -> Vec<String> {
    let mut nodes = healthy(3);
    change(&mut nodes);
    told(&nodes)
}

fn told(nodes: &[ExaminedNode]) -> Vec<String> {
    let tell = |found: Finding| {
        assert!(!found.what.is_empty() && !found.advice.is_empty(), "{found:?}");
        format!("{} {} {:?}", found.severity, found.code, found.nodes)
    };
    findings(nodes).into_iter().map(tell).collect()
}

fn lose_leader(nodes: &mut [ExaminedNode]) {
    for id in 1..=3 {
        view(nodes, id).leader = None;
        report(nodes, id).not_ready = vec!["leader: no leader is known: no majority is reached".to_owned()];
    }
    report(nodes, 4).not_ready = vec!["link: no link to the leader".to_owned()];
}

#[test]
fn nothing_is_found_of_a_healthy_cluster_or_of_none() {
    assert_eq!((told(&healthy(3)), told(&healthy(5)), told(&[])), (vec![], vec![], vec![]));
}

#[test]
fn wake_services_are_warned_of_if_no_inbox_has_another_certificate_than_the_clusters() {
    let with = |apps: &[&str], certificates: [&str; 2]| {
        after(|nodes| {
            report(nodes, 2).apps_with_wakes = apps.iter().map(ToString::to_string).collect();
            for (id, certificate) in [3, 4].into_iter().zip(certificates) {
                let edge = report(nodes, id);
                (edge.edge, edge.inbox_certificate) = (true, certificate.to_owned());
            }
        })
    };
    assert_eq!(with(&["shop"], ["none", "cluster"]), ["warning inbox-certificate [4]"]);
    assert_eq!(with(&[], ["cluster", "cluster"]), [""; 0]);
    for other in ["other", "proxy", ""] {
        assert_eq!(with(&["shop"], [other, "cluster"]), [""; 0], "{other}");
    }
}

#[test]
fn a_held_level_is_a_warning_and_a_hold_without_effect_is_explained() {
    let held = |id: usize, level: u32| {
        after(|nodes| {
            report(nodes, id).changed_settings.insert("cluster.hold_level".to_owned(), "true".to_owned());
            view(nodes, 2).level = level;
            view(nodes, 2).nodes[1].level = 9;
        })
    };
    assert_eq!(held(2, 8), ["warning level-held [2]"]);
    assert_eq!(held(2, 9), ["note level-held [2]"]);
    assert_eq!(held(4, 8), ["note level-held [4]"]);
}

#[test]
fn too_few_voters_and_an_even_number_are_warned_of() {
    for voters in [1, 2, 4] {
        assert_eq!(told(&healthy(voters)), ["warning voters []"]);
    }
}

#[test]
fn a_silent_node_is_a_problem_and_an_older_one_a_warning() {
    let found = after(|nodes| {
        (nodes[1].report, nodes[1].is_older, nodes[3].report) = (None, true, None);
    });
    assert_eq!(found, ["problem unreachable [4]", "warning release [2]"]);
}

#[test]
fn a_lost_majority_is_told_first_and_not_again_by_each_node() {
    let found = after(|nodes| {
        lose_leader(nodes);
        (nodes[0].report, nodes[1].report) = (None, None);
    });
    assert_eq!(found, ["problem no-majority []", "problem unreachable [1, 2]"]);
    assert_eq!(after(lose_leader), ["problem no-leader []"]);
}

#[test]
fn nodes_without_members_are_not_founded() {
    let found = after(|nodes| {
        lose_leader(nodes);
        (1..=3).for_each(|id| view(nodes, id).nodes.clear());
    });
    assert_eq!(found, ["problem not-founded []"]);
}

#[test]
fn a_joined_node_that_waits_is_reported_once_and_never_told_to_bootstrap() {
    let mut nodes = healthy(3);
    *view(&mut nodes, 3) = ClusterStatusResponse::default();
    report(&mut nodes, 3).changed_settings.insert("tls.renew".to_owned(), "true".to_owned());
    report(&mut nodes, 3).not_ready =
        vec!["leader: any wording".to_owned(), "link: no link to the leader".to_owned()];
    for examined in [&nodes[..], &nodes[2..3]] {
        assert_eq!(told(examined), ["problem not-ready [3]"]);
        assert!(!findings(examined)[0].advice.contains("cluster init"));
    }
}

#[test]
fn a_cluster_from_setup_gets_manual_advice_only_for_a_listeners_own_certificate() {
    let mut nodes = healthy(1);
    let expired = |file: &str| CertificateInUse { file: file.to_owned(), ..Default::default() };
    report(&mut nodes, 1).certificates = vec![expired("/tls/node.pem"), expired("/tls/public.pem")];
    report(&mut nodes, 1).changed_settings.insert("tls.renew".to_owned(), "true".to_owned());
    let found = findings(&nodes);
    assert_eq!(found.len(), 3);
    for (finding, words) in found.iter().zip(["`renewal`", "SIGHUP", "join-token"]) {
        assert!(finding.advice.contains(words), "{finding:?}");
    }
}

#[test]
fn a_running_node_that_has_no_link_or_is_far_behind_is_named() {
    let found = after(|nodes| {
        view(nodes, 1).nodes[1].silent_ms = 9_000;
        view(nodes, 1).nodes[2].matched = 10;
        report(nodes, 4).not_ready = vec!["link: no link to the leader".to_owned()];
    });
    assert_eq!(found, ["problem link [2]", "problem link [4]", "warning behind [3]"]);
    let found = after(|nodes| view(nodes, 1).nodes.iter_mut().for_each(|node| node.edge_linked = false));
    assert_eq!(found, ["problem no-edge []"]);
}

#[test]
fn a_drained_node_is_a_warning_and_one_that_is_unready_otherwise_a_problem() {
    let found = after(|nodes| {
        report(nodes, 2).not_ready = vec!["drain: drained".to_owned()];
        report(nodes, 3).not_ready = vec!["serving: stopping".to_owned()];
    });
    assert_eq!(found, ["problem not-ready [3]", "warning drained [2]"]);
}

#[test]
fn digests_are_compared_at_one_position_only() {
    assert_eq!(
        after(|nodes| view(nodes, 2).nodes[1].digest = "other".to_owned()),
        ["problem digests [1, 2, 3]"]
    );
    let found = after(|nodes| {
        let own = &mut view(nodes, 2).nodes[1];
        (own.applied, own.digest) = (4_999, "other".to_owned());
    });
    assert_eq!(found, [""; 0]);
    let found = after(|nodes| {
        view(nodes, 1).tables = "node 3 differs".to_owned();
        view(nodes, 1).nodes[2].tables = "differ".to_owned();
    });
    assert_eq!(found, ["problem digests [3]"]);
}

#[test]
fn many_elections_count_only_while_they_are_recent() {
    assert_eq!(after(|nodes| report(nodes, 2).elections_ago_ms = vec![60_000; 6]), ["warning elections []"]);
    assert_eq!(after(|nodes| report(nodes, 2).elections_ago_ms = vec![60_000; 5]), [""; 0]);
    assert_eq!(after(|nodes| report(nodes, 2).elections_ago_ms = vec![700_000; 60]), [""; 0]);
}

#[test]
fn the_clock_that_differs_from_most_is_wrong_be_it_the_askers() {
    assert_eq!(after(|nodes| nodes[3].clock_ahead_ms = -2_500), ["problem clock [4]"]);
    assert_eq!(
        after(|nodes| nodes[1..].iter_mut().for_each(|node| node.clock_ahead_ms = 60_000)),
        ["problem clock [1]"]
    );
    let slow = after(|nodes| (nodes[3].clock_ahead_ms, nodes[3].round_trip_ms) = (2_500, 3_000));
    assert_eq!(slow, [""; 0]);
}

#[test]
fn a_certificate_is_told_of_in_time_for_its_kind_and_its_life() {
    for (is_authority, life_days, left_days, expected) in [
        (false, 730, 31, None),
        (false, 730, 29, Some("warning")),
        (false, 730, 6, Some("problem")),
        (false, 730, -1, Some("problem")),
        (false, 730, 731, Some("problem")),
        (false, 9, 3, None),
        (true, 3_650, 89, Some("warning")),
    ] {
        let until_s = NOW_S + left_days * DAY_S;
        let certificate = CertificateInUse {
            is_authority,
            from_s: until_s - life_days * DAY_S,
            until_s,
            ..Default::default()
        };
        let found = after(|nodes| {
            (1..=2).for_each(|id| report(nodes, id).certificates = vec![certificate.clone(); 2])
        });
        let expected = Vec::from_iter(expected.map(|severity| format!("{severity} certificate [1, 2]")));
        assert_eq!(found, expected, "{left_days} of {life_days} days");
    }
}

fn failing(code: &str, name: &str, severity: &str) -> cluster_grpc::admin::HealthCheck {
    let [code, name, severity, advice] = [code, name, severity, "repair"].map(str::to_owned);
    let subject = format!("{code} {name}");
    cluster_grpc::admin::HealthCheck { code, name, subject, severity, advice, ..Default::default() }
}

#[test]
fn a_subject_that_fails_on_several_nodes_is_one_finding_even_if_its_code_is_unknown() {
    let found = after(|nodes| {
        report(nodes, 1).health = vec![failing("newer", "a", WARNING), failing("newer", "b", WARNING)];
        report(nodes, 2).health = vec![failing("newer", "a", PROBLEM)];
        report(nodes, 3).health = vec![failing("newer", "a", "ok")];
    });
    assert_eq!(found, ["problem newer [1, 2]", "warning newer [1]"]);
}

#[test]
fn a_health_check_replaces_the_same_reason_for_not_being_ready() {
    for (reason, code) in [("link: none", "link"), ("tables: differ", "digests")] {
        let mut nodes = healthy(3);
        report(&mut nodes, 2).not_ready = vec![reason.to_owned()];
        assert_eq!(told(&nodes), [format!("problem {code} [2]")], "a node of 0.2.0");
        report(&mut nodes, 2).health = vec![failing(code, "", PROBLEM)];
        assert_eq!(told(&nodes), [format!("problem {code} [2]")]);
        assert_eq!(findings(&nodes)[0].advice, "repair");
    }
}

#[test]
fn a_failing_link_is_no_finding_without_a_leader() {
    let found = after(|nodes| {
        lose_leader(nodes);
        report(nodes, 4).health = vec![failing("link", "", PROBLEM)];
    });
    assert_eq!(found, ["problem no-leader []"]);
}

#[test]
fn a_raft_connection_is_a_finding_only_if_its_node_responds_otherwise() {
    let mut nodes = healthy(3);
    report(&mut nodes, 1).health = vec![failing("peer", "2", WARNING)];
    assert_eq!(told(&nodes), ["warning peer [1]"]);
    nodes[1].report = None;
    assert_eq!(told(&nodes), ["problem unreachable [2]"]);
}

#[test]
fn a_disk_is_warned_of_before_pushes_are_refused() {
    let with = |free_bytes| {
        let disk = Disk { free_bytes, total_bytes: 1_000, reserve_bytes: 10, ..Default::default() };
        after(|nodes| report(nodes, 2).disk = Some(disk)).join("")
    };
    assert_eq!([100, 99, 9].map(with), ["", "warning disk [2]", "problem disk [2]"]);
}

#[test]
fn files_and_places_that_run_out_are_found() {
    let found = after(|nodes| {
        report(nodes, 1).files_open = 1 << 20;
        report(nodes, 2).files_max = 1_024;
        (report(nodes, 3).connections_max, report(nodes, 3).connections_wanted) = (10, 20);
        (report(nodes, 4).connections, report(nodes, 4).connections_max) = (80, 100);
    });
    assert_eq!(
        found,
        ["problem files [1]", "warning files [2]", "warning files [3]", "warning connections [4]"]
    );
}

#[test]
fn what_differs_is_told_with_who_has_which() {
    let mut nodes = healthy(3);
    for (id, value) in [(1, "1s"), (2, "2s"), (3, "1s")] {
        report(&mut nodes, id).settings.insert("raft.heartbeat".to_owned(), value.to_owned());
    }
    report(&mut nodes, 4).release = "0.3.0".to_owned();
    let what: Vec<_> = findings(&nodes).into_iter().map(|finding| finding.what).collect();
    let expected = [
        "the nodes run different versions: 0.2.0 on nodes 1, 2, 3; 0.3.0 on node 4",
        "raft.heartbeat differs between nodes: 1s on nodes 1, 3; 2s on node 2",
    ];
    assert_eq!(what, expected);
}

#[test]
fn a_node_of_another_cluster_is_one_finding_and_its_own_report_is_ignored() {
    let found = after(|nodes| {
        report(nodes, 1).health = vec![failing("two-clusters", "3", PROBLEM)];
        view(nodes, 1).nodes[2].silent_ms = 60_000;
        view(nodes, 3).leader = Some(3);
        view(nodes, 3).nodes.drain(..2);
        report(nodes, 3).health = vec![failing("backup-age", "", WARNING)];
    });
    assert_eq!(found, ["problem two-clusters []"]);
}

#[test]
fn a_member_keeps_its_findings_although_a_foreign_node_has_its_id() {
    let with_cluster = |cluster_id| {
        after(|nodes| {
            report(nodes, 1).cluster_id = 7;
            report(nodes, 1).health = vec![failing("two-clusters", "3", PROBLEM)];
            report(nodes, 3).cluster_id = cluster_id;
            report(nodes, 3).health = vec![failing("task", "a", WARNING)];
        })
    };
    assert_eq!(with_cluster(7), ["problem two-clusters []", "warning task [3]"]);
    assert_eq!(with_cluster(8), ["problem two-clusters []"]);
}
