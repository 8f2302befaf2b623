//! Tests the registration of terminals, and their credentials.

use super::*;
use crate::tests::THOUSANDS;

#[tokio::test]
async fn credentials_register_whom_they_are_for_and_verify() {
    let _turn = THOUSANDS.lock().await;
    let node = Node::leading(Member::founded().await);
    register(&node, &["tv-1"]).await;
    Edge::link(&node.member).await;
    let ids: Vec<_> = (0..2_500).map(|n| format!("tv-{n}")).collect();
    let request = admin::IssueCredentialsRequest {
        app: String::new(),
        ids: ids.clone(),
        ttl_s: 60,
        publish: None,
        subscribe: None,
    };
    let mut client = TerminalsClient::new(node.channel().await);
    let mut stream =
        client.issue_credentials(admin(&node.member, request)).await.expect("issue").into_inner();
    let mut issued = Vec::new();
    while let Some(page) = stream.message().await.expect("page") {
        issued.extend(page.credentials);
    }
    assert_eq!(issued.iter().map(|c| c.terminal.clone()).collect::<Vec<_>>(), ids);
    let ring = Keyring::new(vec![public_key(&node.member.key())]);
    let last = issued.last().expect("some");
    let claims = ring.verify_terminal(&last.token, last.expires - 1).expect("valid");
    assert_eq!(
        (claims.sub.as_str(), claims.app.as_str(), last.username.as_str()),
        ("tv-2499", "default", "default")
    );
    assert_eq!(last.edges, ["mqtt-3"]);
    // The one that was registered before keeps its number.
    let first = ring.verify_terminal(&issued[1].token, issued[1].expires - 1).expect("valid");
    assert_eq!(first.no, 1);
}

/// gRPC clients take 4 MiB unless they are told otherwise; these are not.
#[tokio::test]
async fn no_message_of_a_stream_is_too_large_for_an_ordinary_client() {
    let _turn = THOUSANDS.lock().await;
    let node = Node::leading(Member::founded().await);
    let mut client = TerminalsClient::new(node.channel().await);
    let ids: Vec<_> = (0..250).map(|n| format!("tv-{n}")).collect();
    let tags = || (0..64).map(|n| (format!("{n:064}"), "v".repeat(256))).collect();
    let new =
        |id: &String| admin::NewTerminal { id: id.clone(), tags: tags(), alias: None, ..Default::default() };
    let request = admin::RegisterRequest { app: String::new(), terminals: ids.iter().map(new).collect() };
    client.register(admin(&node.member, request)).await.expect("register");
    let request = admin::ListTerminalsRequest::default();
    let mut pages = client.list(admin(&node.member, request)).await.expect("list").into_inner();
    let mut listed = BTreeSet::new();
    while let Some(page) = pages.message().await.expect("a page that is not too large") {
        listed.extend(page.terminals.into_iter().map(|terminal| terminal.id));
    }
    assert_eq!(listed, ids.iter().cloned().collect());

    // Signing takes long without optimization: as few as are too many for one message.
    let ids = &ids[..80];
    let filters = || Some(admin::Filters { filters: vec!["f".repeat(1_000); 32] });
    let (publish, subscribe) = (filters(), filters());
    let request =
        admin::IssueCredentialsRequest { ids: ids.to_vec(), publish, subscribe, ..Default::default() };
    let mut pages = client.issue_credentials(admin(&node.member, request)).await.expect("issue").into_inner();
    let mut issued = Vec::new();
    while let Some(page) = pages.message().await.expect("a page that is not too large") {
        issued.extend(page.credentials.into_iter().map(|credential| credential.terminal));
    }
    assert_eq!(issued, ids);
}

#[tokio::test]
async fn a_credential_issued_right_after_a_revocation_is_valid() {
    let node = Node::leading(Member::founded().await);
    let mut client = TerminalsClient::new(node.channel().await);
    register(&node, &["tv-1"]).await;
    let id = || admin::GetTerminalRequest { id: "tv-1".to_owned(), ..Default::default() };
    let until = client.revoke(admin(&node.member, id())).await.expect("revoke").into_inner().issued_until;
    let request = admin::IssueCredentialsRequest { ids: vec!["tv-1".to_owned()], ..Default::default() };
    let mut stream =
        client.issue_credentials(admin(&node.member, request)).await.expect("issue").into_inner();
    let page = stream.message().await.expect("page").expect("one");
    let ring = Keyring::new(vec![public_key(&node.member.key())]);
    let claims = ring.verify_terminal(&page.credentials[0].token, until).expect("valid");
    assert!(claims.iat > until);
}

#[tokio::test]
async fn a_terminal_s_alias_and_tags_are_replaced_only_where_they_are_given() {
    let node = Node::leading(Member::founded().await);
    let mut client = TerminalsClient::new(node.channel().await);
    let get = || admin::GetTerminalRequest { id: "tv-1".to_owned(), ..Default::default() };
    for (tags, alias, expected) in [
        (&[("os", "tv"), ("vip", "yes")][..], Some("user-7"), (2, "user-7")),
        (&[], None, (2, "user-7")),
        (&[("os", "phone")], None, (1, "user-7")),
        (&[], Some(""), (1, "")),
    ] {
        let tags = tags.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        let new = admin::NewTerminal {
            id: "tv-1".to_owned(),
            tags,
            alias: alias.map(str::to_owned),
            ..Default::default()
        };
        let request = admin::RegisterRequest { app: String::new(), terminals: vec![new] };
        client.register(admin(&node.member, request)).await.expect("register");
        let known = client.get(admin(&node.member, get())).await.expect("get").into_inner();
        assert_eq!((known.tags.len(), known.alias.as_str()), expected);
    }
}

#[tokio::test]
async fn terminals_are_changed_listed_and_deleted_by_expression() {
    let node = Node::leading(Member::founded().await);
    register(&node, &["tv-1", "online", "tv-2"]).await;
    Edge::link(&node.member).await.connect(AppId::DEFAULT, "online").await;
    let mut client = TerminalsClient::new(node.channel().await);
    let update = |expression: &str, tags: &[(&str, &str)]| admin::UpdateTerminalsRequest {
        audience: written(expression),
        set_tags: tags.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect(),
        ..Default::default()
    };
    let keys: Vec<_> = (0..TAGS_MAX).map(|n| n.to_string()).collect();
    let most: Vec<_> = keys.iter().map(|key| (key.as_str(), "")).collect();
    client.update(admin(&node.member, update("terminal:tv-1", &most))).await.expect("update");
    let answer = client
        .update(admin(&node.member, update("online or terminal:tv-1", &[("a", "b")])))
        .await
        .expect("update");
    assert_eq!((answer.get_ref().changed, answer.get_ref().left), (1, 1));
    assert_eq!(code(client.update(admin(&node.member, update("all", &[]))).await), Code::InvalidArgument);
    assert_eq!(
        code(client.update(admin(&node.member, update("topic", &[("a", "b")]))).await),
        Code::InvalidArgument
    );

    let list = |expression: &str, after: &str| admin::ListTerminalsRequest {
        audience: written(expression),
        after: after.to_owned(),
        ..Default::default()
    };
    let mut listed = async |expression: &str, after: &str| {
        let pages = client.list(admin(&node.member, list(expression, after))).await;
        let mut found = Vec::new();
        let mut pages = pages.expect("list").into_inner();
        while let Some(page) = pages.message().await.expect("page") {
            found.extend(page.terminals.into_iter().map(|terminal| (terminal.id, terminal.last_seen_ms > 0)));
        }
        found
    };
    // In the order of registration.
    let all = ["tv-1", "online", "tv-2"].map(|id| (id.to_owned(), true));
    assert_eq!(listed("all", "").await, all);
    assert_eq!(listed("all", "online").await, all[2..]);

    delete_by_id_and_by_expression(&node).await;
}

async fn delete_by_id_and_by_expression(node: &Node) {
    let mut client = TerminalsClient::new(node.channel().await);
    let ids = |ids: &[&str]| admin::DeleteTerminalsRequest {
        ids: ids.iter().map(|id| (*id).to_owned()).collect(),
        ..Default::default()
    };
    let unknown = client.delete(admin(&node.member, ids(&["tv-1", "nobody"]))).await.expect_err("refused");
    assert_eq!((unknown.code(), unknown.message().contains("nobody")), (Code::NotFound, true));
    assert_eq!(
        client.delete(admin(&node.member, ids(&["tv-1"]))).await.expect("delete").get_ref().deleted,
        1
    );
    assert_eq!(code(client.delete(admin(&node.member, ids(&["tv-1"]))).await), Code::NotFound);
    let both = admin::DeleteTerminalsRequest { audience: written("all"), ..ids(&["tv-2"]) };
    assert_eq!(code(client.delete(admin(&node.member, both)).await), Code::InvalidArgument);
    assert_eq!(code(client.delete(admin(&node.member, ids(&[]))).await), Code::InvalidArgument);
    let meant = |expression: &str| admin::DeleteTerminalsRequest {
        audience: written(expression),
        ..Default::default()
    };
    let delete = client.delete(admin(&node.member, meant("online"))).await.expect("delete");
    assert_eq!(delete.get_ref().deleted, 1);
    let delete = client.delete(admin(&node.member, meant("online"))).await.expect("nobody is no error");
    assert_eq!(delete.get_ref().deleted, 0);
}

#[tokio::test]
async fn terminals_that_one_command_has_no_room_for_are_deleted_by_the_next() {
    let _turn = THOUSANDS.lock().await;
    let node = Node::leading(Member::founded().await);
    let ids: Vec<_> = (0..250).map(|n| format!("tv-{n}")).collect();
    register(&node, &ids.iter().map(String::as_str).collect::<Vec<_>>()).await;
    // The first are owed so much that a command stops among them.
    let owed =
        admin::PushRequest { audience: written(&format!("terminal:{}", ids[..16].join(","))), ..to_all("") };
    let batch = admin(&node.member, admin::PushBatchRequest { requests: vec![owed; 700] });
    PushesClient::new(node.channel().await).push_batch(batch).await.expect("pushed");
    let mut client = TerminalsClient::new(node.channel().await);
    let all = || admin::DeleteTerminalsRequest { audience: written("all"), ..Default::default() };
    for deleted in [250, 0] {
        let answer = client.delete(admin(&node.member, all())).await.expect("delete");
        assert_eq!(answer.get_ref().deleted, deleted);
    }
}

/// Messages of 700 terminals each.
fn stream(count: u32) -> Vec<admin::RegisterRequest> {
    let ids: Vec<_> = (0..count).map(|n| format!("t-{n:06}")).collect();
    let new = |id: &String| admin::NewTerminal { id: id.clone(), ..Default::default() };
    let message = |ids: &[String]| admin::RegisterRequest {
        app: String::new(),
        terminals: ids.iter().map(new).collect(),
    };
    ids.chunks(700).map(message).collect()
}

fn streamed(
    node: &Node,
    messages: Vec<admin::RegisterRequest>,
) -> Request<impl futures_util::Stream<Item = admin::RegisterRequest> + use<>> {
    admin(&node.member, ()).map(|()| futures_util::stream::iter(messages))
}

#[tokio::test]
async fn a_stream_of_terminals_is_registered_whole_and_a_repeated_one_updates() {
    let _turn = THOUSANDS.lock().await;
    let node = Node::leading(Member::founded().await);
    let mut client = TerminalsClient::new(node.channel().await);
    for expected in [(5_678, 0), (0, 5_678)] {
        let answer = client.register_stream(streamed(&node, stream(5_678))).await.expect("register");
        let admin::RegisterStreamResponse { registered, updated, stopped, .. } = answer.into_inner();
        assert_eq!(((registered, updated), stopped), (expected, None));
    }
    assert_eq!(code(client.register_stream(streamed(&node, Vec::new())).await), Code::InvalidArgument);
    let read = with(&node.member, &[Scope::Read], None, ()).map(|()| futures_util::stream::iter(stream(1)));
    assert_eq!(code(client.register_stream(read).await), Code::PermissionDenied);
}

#[tokio::test]
async fn a_stream_of_terminals_stops_when_its_token_ends() {
    let _turn = THOUSANDS.lock().await;
    let node = Node::leading(Member::founded().await);
    let mut client = TerminalsClient::new(node.channel().await);
    let (messages, taken) = tokio::sync::mpsc::channel(1);
    let request = admin(&node.member, stream_of(taken));
    let call = tokio::spawn(async move { client.register_stream(request).await });
    // They fill whole commands.
    let terminals = stream(5_000).into_iter().flat_map(|message| message.terminals).collect();
    messages.send(admin::RegisterRequest { app: String::new(), terminals }).await.expect("open");
    eventually(async || node.member.group().tables().terminal_by_no(TerminalNo(5_000)).is_some()).await;
    node.clock.pass(2 * TOKEN_TTL);
    messages.send(stream(1).remove(0)).await.expect("open");
    let answer = call.await.expect("joined").expect("some are registered").into_inner();
    let stop = answer.stopped.expect("stopped");
    assert_eq!((answer.registered, stop.item, stop.code.as_str()), (5_000, 5_000, "UNAUTHENTICATED"));
}

#[tokio::test]
async fn a_request_of_several_commands_that_exceeds_the_quota_registers_none() {
    let _turn = THOUSANDS.lock().await;
    let node = Node::leading(Member::founded().await);
    let mut client = TerminalsClient::new(node.channel().await);
    node.member.limit(QuotaChange { terminals: Some(1_100), ..Default::default() }).await;
    let request = |counts: &[u32]| {
        let terminals = counts.iter().flat_map(|count| stream(*count)).flat_map(|it| it.terminals).collect();
        admin(&node.member, admin::RegisterRequest { app: String::new(), terminals })
    };
    assert_eq!(code(client.register(request(&[1_101])).await), Code::ResourceExhausted);
    assert!(node.member.group().tables().terminal_by_no(TerminalNo(1)).is_none());
    // Repeated and registered terminals do not count.
    for registered in [1_100, 0] {
        let response = client.register(request(&[1_100, 5])).await.expect("register");
        assert_eq!(response.into_inner().registered, registered);
    }
}

#[tokio::test]
async fn a_stream_that_is_refused_in_the_middle_says_where_and_how_much_is_done() {
    let _turn = THOUSANDS.lock().await;
    let node = Node::leading(Member::founded().await);
    let mut client = TerminalsClient::new(node.channel().await);
    let mut wrong = stream(9_000);
    wrong[9].terminals[3].id = "a\nb".to_owned();
    let answer = client.register_stream(streamed(&node, wrong)).await.expect("register").into_inner();
    let stop = answer.stopped.expect("stopped");
    assert_eq!((answer.registered, stop.item, stop.code.as_str()), (6_303, 6_303, "INVALID_ARGUMENT"));
    assert!(stop.message.starts_with("terminals[6303].id"), "{}", stop.message);
    assert_eq!(stop.reason, "TERMINAL_ID_INVALID");

    node.member.limit(QuotaChange { terminals: Some(7_000), ..Default::default() }).await;
    let answer =
        client.register_stream(streamed(&node, stream(15_000))).await.expect("register").into_inner();
    let stop = answer.stopped.expect("stopped");
    assert_eq!(
        (answer.registered + answer.updated, stop.item, stop.code.as_str(), stop.reason.as_str()),
        (7_000, 7_000, "RESOURCE_EXHAUSTED", "QUOTA_EXCEEDED")
    );
    assert_eq!(stop.metadata["max"], "7000");
    assert!(stop.message.contains("raise its quota"), "{}", stop.message);

    let mut other = stream(2_000);
    other[1].app = "shop".to_owned();
    let answer = client.register_stream(streamed(&node, other)).await.expect("register").into_inner();
    assert_eq!((answer.updated, answer.stopped.map(|stop| stop.item)), (700, Some(700)));
}
