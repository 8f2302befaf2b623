//! Tests requests that stay within the limit on items, but that their handlers expand to many times their size.

use std::{collections::HashMap, thread};

use cluster_grpc::admin::{self, audience::Of};
use prost_reflect::prost::Message as _;

use super::{FULL, MIB, delimited, is_full, measured, method, node::Node};

const TERMINALS: usize = 100_000;

/// 64 texts of one byte.
fn letters() -> impl Iterator<Item = String> {
    ('>'..='}').map(String::from)
}

fn expression(text: String) -> admin::Audience {
    admin::Audience { of: Some(Of::Expression(text)) }
}

fn push(audience: admin::Audience) -> admin::PushRequest {
    admin::PushRequest { audience: Some(audience), topic: "news".into(), qos: 1, ..Default::default() }
}

/// The most terminals, each with these labels.
fn registration(labels: &admin::NewTerminal) -> Vec<u8> {
    let labels = labels.encode_to_vec();
    let terminal = |n: usize| delimited(2, &[&delimited(1, n.to_string().as_bytes())[..], &labels].concat());
    let request = (0..TERMINALS).map(terminal).collect::<Vec<_>>().concat();
    assert!(request.len() <= FULL);
    request
}

fn with_most_tags() -> Vec<u8> {
    // An empty value is not encoded.
    registration(&admin::NewTerminal {
        tags: letters().map(|key| (key, String::new())).collect(),
        ..Default::default()
    })
}

/// Its first command is refused, so a registration ends when it is decoded and checked.
fn node_without_room_for_terminals() -> Node {
    let node = Node::start();
    let response = node.json(&node.admin, "PATCH /v1/apps/default", br#"{"quotas": {"terminals": 1}}"#);
    assert!(response.starts_with("200 "), "{response}");
    node
}

/// Sends a request `count` times at once. At least one gets the wanted response; the others may find no room.
fn assert_answered(node: &Node, name: &str, request: &[u8], count: usize, wanted: &str) {
    let method = method(name);
    measured(node, name, || {
        let responses = thread::scope(|threads| {
            let call = || node.grpc(&node.admin, &method, request.to_vec());
            let calls: Vec<_> = (0..count).map(|_| threads.spawn(call)).collect();
            calls.into_iter().map(|call| call.join().expect("a response")).collect::<Vec<_>>()
        });
        for response in &responses {
            assert!(
                response.contains(wanted) || response.contains("TOO_MANY_CALLS"),
                "{name}: {response:.500}"
            );
        }
        responses.into_iter().find(|response| response.contains(wanted)).expect(name)
    });
    node.assert_alive();
}

#[test]
fn the_most_terminals_with_the_most_tags_are_read_within_the_cap() {
    let (node, request) = (node_without_room_for_terminals(), with_most_tags());
    assert_answered(&node, "Terminals.RegisterStream", &request, 4, "QUOTA_EXCEEDED");
    assert_answered(&node, "Terminals.Register", &request, 1, "QUOTA_EXCEEDED");
    if is_full() {
        assert_answered(&Node::start(), "Terminals.Register", &request, 1, "OK ");
    }
}

#[test]
fn lists_of_values_whose_long_key_is_copied_for_each_are_read_within_the_cap() {
    let node = node_without_room_for_terminals();
    let lists = |len| HashMap::from([("k".repeat(len), admin::TagValues { values: letters().collect() })]);
    let update = admin::UpdateTerminalsRequest { add_values: lists(4 * MIB), ..Default::default() };
    assert_answered(&node, "Terminals.Update", &update.encode_to_vec(), 8, "LABEL_INVALID");
    let request = registration(&admin::NewTerminal { tag_lists: lists(64), ..Default::default() });
    assert_answered(&node, "Terminals.Register", &request, 1, "QUOTA_EXCEEDED");
}

#[test]
fn the_largest_registration_with_a_fault_in_its_last_byte_is_refused_within_the_cap() {
    let mut request = with_most_tags();
    *request.last_mut().unwrap() = b'\n';
    assert_answered(&Node::start(), "Terminals.Register", &request, 1, "LABEL_INVALID");
}

#[test]
fn a_fault_in_the_last_terminal_registers_none_and_without_it_all_are_registered() {
    let node = Node::start();
    let terminals: String = (0..5_001).map(|n| format!(r#"{{"id": "t{n}"}},"#)).collect();
    let register = |last| {
        node.json(&node.admin, "POST /v1/terminals", format!(r#"[{terminals}{{"id": "{last}"}}]"#).as_bytes())
    };
    assert!(register("").contains("terminals[5001].id"));
    assert!(register("last").contains(r#""registered":"5002","updated":"0""#));
}

#[test]
fn the_largest_tags_are_set_on_ten_thousand_terminals_within_the_cap() {
    let node = Node::start();
    let terminal = |n: u32| admin::NewTerminal { id: n.to_string(), ..Default::default() };
    let register =
        admin::RegisterRequest { terminals: (0..10_000).map(terminal).collect(), ..Default::default() };
    assert_answered(&node, "Terminals.Register", &register.encode_to_vec(), 1, "OK ");
    let update = admin::UpdateTerminalsRequest {
        audience: Some(expression("all".into())),
        set_tags: letters().map(|key| (key.repeat(64), "v".repeat(256))).collect(),
        ..Default::default()
    };
    assert_answered(&node, "Terminals.Update", &update.encode_to_vec(), 1, "OK ");
}

fn short_names(count: usize) -> admin::Audience {
    expression(format!("alias:{}", vec!["a"; count].join(",")))
}

#[test]
fn expressions_are_not_parsed_beyond_the_most_names() {
    let members = vec![short_names(TERMINALS); FULL / (2 * TERMINALS + 20)];
    let request = push(admin::Audience { of: Some(Of::Or(admin::Or { members })) });
    assert_answered(&Node::start(), "Pushes.Push", &request.encode_to_vec(), 2, "AUDIENCE_INVALID");
}

#[test]
fn many_batches_of_expressions_with_the_most_names_are_handled_within_the_cap() {
    let batch = admin::PushBatchRequest { requests: vec![push(short_names(TERMINALS)); 20] };
    assert_answered(&Node::start(), "Pushes.PushBatch", &batch.encode_to_vec(), 16, "OK ");
}

#[test]
fn saved_audiences_are_not_expanded_beyond_the_most_names() {
    let node = Node::start();
    let save = admin::SaveAudienceRequest {
        name: "a".into(),
        audience: Some(short_names(32_000)),
        ..Default::default()
    };
    assert_answered(&node, "Audiences.Save", &save.encode_to_vec(), 1, "OK ");
    let audience = Some(expression(vec!["saved:a"; 255].join(" or ")));
    let trial = admin::DryRunRequest { audience, ..Default::default() };
    assert_answered(&node, "Pushes.DryRun", &trial.encode_to_vec(), 8, "AUDIENCE_INVALID");
}

#[test]
fn the_most_ids_of_the_greatest_length_are_handled_within_the_cap() {
    let node = node_without_room_for_terminals();
    let ids: Vec<_> = (0..TERMINALS).map(|n| format!("{n:0256}")).collect();
    // A list of unknown ids alone is refused for that, before its size matters.
    let response = node.json(&node.admin, "POST /v1/terminals", br#"{"terminals": [{"id": "known"}]}"#);
    assert!(response.starts_with("200 "), "{response}");
    let listed = ids[1..].iter().cloned().chain(["known".to_owned()]).collect();
    let audience = admin::Audience { of: Some(Of::Terminals(admin::TerminalList { ids: listed })) };
    let push = admin::PushRequest { skip_unknown: true, idempotency_key: "k".into(), ..push(audience) };
    assert_answered(&node, "Pushes.Push", &push.encode_to_vec(), 2, "REQUEST_TOO_LARGE");
    let delete = admin::DeleteTerminalsRequest { ids: ids.clone(), ..Default::default() };
    assert_answered(&node, "Terminals.Delete", &delete.encode_to_vec(), 2, "TERMINAL_NOT_FOUND");
    let credentials = admin::IssueCredentialsRequest { ids, ..Default::default() };
    assert_answered(&node, "Terminals.IssueCredentials", &credentials.encode_to_vec(), 2, "QUOTA_EXCEEDED");
}

#[test]
fn a_stream_whose_pushes_need_more_than_its_share_of_memory_is_answered_whole() {
    let (node, count) = (Node::start(), 16);
    let request = admin::PushRequest { topic: String::new(), ..push(short_names(TERMINALS)) }.encode_to_vec();
    let valid = push(short_names(TERMINALS)).encode_to_vec();
    let messages = [vec![valid; count], vec![request]].concat();
    let response = node.stream(&node.admin, &method("Pushes.PushStream"), messages);
    assert!(response.starts_with("OK ") && response.contains("TOPIC_INVALID"), "{response:.500}");
    node.assert_alive();
}

#[test]
fn the_most_subscriptions_and_rules_are_stored_within_the_cap() {
    let node = Node::start();
    let filters = || letters().flat_map(|first| letters().map(move |second| format!("{first}{second}")));
    let subscription = |filter| admin::ImportedSubscription { filter, ..Default::default() };
    let terminal = |n: u32| admin::ImportedTerminal {
        id: n.to_string(),
        session_expiry_s: 60,
        subscriptions: filters().take(345).map(subscription).collect(),
        ..Default::default()
    };
    let import = admin::ImportRequest { terminals: (0..1_000).map(terminal).collect(), ..Default::default() };
    assert_answered(&node, "Apps.Import", &import.encode_to_vec(), 1, "OK ");
    let user = |n: u32| admin::User {
        name: n.to_string(),
        hash: format!("$2b$04${}", ".".repeat(53)),
        rules: vec!["deny all a".to_owned(); 165],
        ..Default::default()
    };
    let users = admin::SetUsersRequest { users: (0..1_000).map(user).collect(), ..Default::default() };
    assert_answered(&node, "Logins.SetUsers", &users.encode_to_vec(), 2, "OK ");
}
