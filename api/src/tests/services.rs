//! The services, as a caller sees them.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use cluster_proto::{
    AppId, NodeId, TerminalNo,
    admin::{
        self, Explanation, TargetState, apps_client::AppsClient, cluster_client::ClusterClient,
        pushes_client::PushesClient, terminals_client::TerminalsClient,
    },
    credential::Scope,
    limits::TAGS_MAX,
};
use net::tokens::{Keyring, public_key};
use raft_store::{CommandBody, command::QuotaChange};
use tonic::{Code, Request, Status};

use super::{
    Member, Node, TOKEN_TTL, admin,
    edge::Edge,
    eventually, in_time,
    member::{LateClock, addresses},
    now_s, stream_of, with,
};
use crate::{reason, services::cluster::founding::found};

fn to_all(key: &str) -> admin::PushRequest {
    admin::PushRequest {
        audience: Some(admin::Audience { of: Some(admin::audience::Of::All(admin::Everyone {})) }),
        topic: "news".to_owned(),
        payload: b"hello".to_vec(),
        qos: 1,
        idempotency_key: key.to_owned(),
        ..Default::default()
    }
}

async fn register(node: &Node, ids: &[&str]) {
    let new = |id: &&str| admin::NewTerminal { id: (*id).to_owned(), tags: Default::default(), alias: None };
    let request = admin::RegisterRequest { app: String::new(), terminals: ids.iter().map(new).collect() };
    let mut client = TerminalsClient::new(node.channel().await);
    client.register(admin(&node.member, request)).await.expect("register");
}

fn written(expression: &str) -> Option<admin::Audience> {
    Some(admin::Audience { of: Some(admin::audience::Of::Expression(expression.to_owned())) })
}

fn trial(expression: &str, sample: u32) -> admin::DryRunRequest {
    admin::DryRunRequest { audience: written(expression), sample, ..Default::default() }
}

fn code<T>(result: Result<T, Status>) -> Code {
    result.err().map_or(Code::Ok, |status| status.code())
}

#[tokio::test]
async fn a_terminal_is_told_apart_by_where_it_stands() {
    let node = Node::leading(Member::founded().await);
    register(&node, &["tv-1", "online"]).await;
    let mut edge = Edge::link(&node.member).await;
    edge.connect(AppId::DEFAULT, "online").await;
    let mut client = PushesClient::new(node.channel().await);
    for _ in 0..5 {
        client.push(admin(&node.member, to_all(""))).await.expect("push");
    }
    register(&node, &["late"]).await;
    let came_s = now_s();
    edge.visit("late").await;
    node.member.deliver(5, 1).await;
    let mut explain = async |terminal: &str| {
        let request = admin::ExplainRequest { push: 5, app: String::new(), terminal: terminal.to_owned() };
        client.explain(admin(&node.member, request)).await.map(tonic::Response::into_inner)
    };
    let found = explain("tv-1").await.expect("explain");
    assert_eq!((found.state(), found.explanation()), (TargetState::Delivered, Explanation::Acknowledged));
    let found = explain("online").await.expect("explain");
    assert_eq!((found.state(), found.explanation()), (TargetState::Pending, Explanation::Waiting));
    assert_eq!((found.edge, found.owed_before, found.offline_since_ms), (3, 4, 0));
    let found = explain("late").await.expect("explain");
    assert_eq!((found.state(), found.explanation()), (TargetState::Unspecified, Explanation::NotInAudience));
    assert!((came_s - 1..=now_s() + 1).contains(&(found.offline_since_ms / 1_000)), "{found:?}");
    assert_eq!(code(explain("nobody").await), Code::NotFound);
    assert_eq!(code(explain("").await), Code::InvalidArgument);
}

#[tokio::test]
async fn a_push_is_accepted_once_and_its_status_adds_up() {
    let node = Node::leading(Member::founded().await);
    register(&node, &["tv-1", "tv-2"]).await;
    let mut client = PushesClient::new(node.channel().await);
    let first = client.push(admin(&node.member, to_all("k"))).await.expect("push").into_inner();
    assert_eq!((first.push, first.audience, first.repeated), (1, 2, false));
    let again = client.push(admin(&node.member, to_all("k"))).await.expect("push").into_inner();
    assert_eq!((again.push, again.repeated), (1, true));
    let other = admin::PushRequest { topic: "other".to_owned(), ..to_all("k") };
    assert_eq!(code(client.push(admin(&node.member, other)).await), Code::AlreadyExists);

    node.member.deliver(1, 2).await;
    let status = admin::StatusRequest { push: 1, app: String::new() };
    let status = client.status(admin(&node.member, status)).await.expect("status").into_inner();
    assert_eq!((status.audience, status.pending, status.delivered), (2, 1, 1));
    let state = TargetState::Pending as i32;
    let pending = admin::ListTargetsRequest { push: 1, state, ..Default::default() };
    let mut pages = client.list_targets(admin(&node.member, pending)).await.expect("list").into_inner();
    assert_eq!(pages.message().await.expect("page").expect("one").ids, ["tv-1"]);
    assert_eq!(pages.message().await.expect("end"), None);
}

#[tokio::test]
async fn a_list_of_targets_goes_on_where_it_was_cut_off() {
    let node = Node::leading(Member::founded().await);
    register(&node, &["tv-2", "tv-1", "tv-3"]).await;
    let mut client = PushesClient::new(node.channel().await);
    client.push(admin(&node.member, to_all(""))).await.expect("push");
    let mut listed = async |state: TargetState, after: &str, limit: u32| {
        let (state, after) = (state as i32, after.to_owned());
        let request = admin::ListTargetsRequest { push: 1, state, after, limit, ..Default::default() };
        let mut pages = client.list_targets(admin(&node.member, request)).await?.into_inner();
        let mut ids = Vec::new();
        while let Some(page) = pages.message().await? {
            ids.extend(page.ids);
        }
        Ok::<_, Status>(ids)
    };
    let (pending, dropped) = (TargetState::Pending, TargetState::Dropped);
    assert_eq!(
        listed(pending, "", 2).await.expect("listed"),
        ["tv-2", "tv-1"],
        "in the order of registration"
    );
    assert_eq!(listed(pending, "tv-1", 2).await.expect("listed"), ["tv-3"]);
    assert!(listed(pending, "tv-3", 0).await.expect("listed").is_empty());

    let gone = admin::DeleteTerminalsRequest { ids: vec!["tv-2".to_owned()], ..Default::default() };
    let mut terminals = TerminalsClient::new(node.channel().await);
    terminals.delete(admin(&node.member, gone)).await.expect("delete");
    assert_eq!(listed(dropped, "", 1).await.expect("listed"), ["#1"]);
    for deleted in ["#1", "tv-2"] {
        assert_eq!(listed(pending, deleted, 0).await.expect("listed"), ["tv-1", "tv-3"]);
    }
    for nobody in ["tv-9", "#2", "#9", "#"] {
        assert_eq!(code(listed(pending, nobody, 0).await), Code::NotFound, "{nobody}");
    }
}

#[tokio::test]
async fn a_watch_ends_with_the_token_of_its_caller() {
    let node = Node::leading(Member::founded().await);
    register(&node, &["tv-1"]).await;
    let mut client = PushesClient::new(node.channel().await);
    client.push(admin(&node.member, to_all(""))).await.expect("push");
    let watch = admin::StatusRequest { push: 1, app: String::new() };
    let mut watch = client.watch(admin(&node.member, watch)).await.expect("watch").into_inner();
    assert_eq!(watch.message().await.expect("status").expect("the first").pending, 1);
    node.clock.pass(2 * TOKEN_TTL);
    assert_eq!(code(watch.message().await), Code::Unauthenticated);
}

#[tokio::test]
async fn a_watch_tells_every_change_and_ends_when_all_are_settled() {
    let node = Node::leading(Member::founded().await);
    register(&node, &["tv-1", "tv-2"]).await;
    let mut client = PushesClient::new(node.channel().await);
    client.push(admin(&node.member, to_all(""))).await.expect("push");
    let watch = admin::StatusRequest { push: 1, app: String::new() };
    let mut watch = client.watch(admin(&node.member, watch)).await.expect("watch").into_inner();
    let mut seen = Vec::new();
    while let Some(status) = watch.message().await.expect("status") {
        seen.push((status.pending, status.delivered));
        if let Some(no) = u32::try_from(seen.len()).ok().filter(|no| *no <= 2) {
            node.member.deliver(1, no).await;
        }
    }
    assert_eq!(seen, [(2, 0), (1, 1), (0, 2)]);
}

#[tokio::test]
async fn what_a_token_does_not_allow_is_refused() {
    let node = Node::leading(Member::founded().await);
    let mut pushes = PushesClient::new(node.channel().await);
    let mut apps = AppsClient::new(node.channel().await);
    let status = || admin::StatusRequest { push: 1, app: String::new() };

    assert_eq!(code(pushes.push(Request::new(to_all(""))).await), Code::Unauthenticated);
    let mut junk = Request::new(to_all(""));
    junk.metadata_mut().insert("authorization", "Bearer a.b.c".parse().expect("ascii"));
    assert_eq!(code(pushes.push(junk).await), Code::Unauthenticated);

    let read = |message| with(&node.member, &[Scope::Read], None, message);
    assert_eq!(code(pushes.push(read(to_all(""))).await), Code::PermissionDenied);
    // Anybody with a token may read, and here there is nothing to read.
    assert_eq!(code(pushes.status(with(&node.member, &[Scope::Push], None, status())).await), Code::NotFound);

    let shop = |message| with(&node.member, &[Scope::Admin], Some("shop"), message);
    assert_eq!(code(pushes.push(shop(to_all(""))).await), Code::PermissionDenied);
    let own = admin::PushRequest { app: "shop".to_owned(), ..to_all("") };
    assert_eq!(code(pushes.push(shop(own)).await), Code::Ok);
    let create = with(
        &node.member,
        &[Scope::Admin],
        Some("shop"),
        admin::CreateAppRequest { name: "x".to_owned(), quotas: None },
    );
    assert_eq!(code(apps.create(create).await), Code::PermissionDenied);
}

#[tokio::test]
async fn what_tells_of_all_apps_is_not_for_the_token_of_one() {
    let node = Node::leading(Member::founded().await);
    let mut cluster = ClusterClient::new(node.channel().await);
    for (app, expected) in [(Some("shop"), Code::PermissionDenied), (None, Code::Ok)] {
        let request = with(&node.member, &[Scope::Read], app, admin::ClusterStatusRequest {});
        assert_eq!(code(cluster.status(request).await), expected);
    }
    let mut terminals = TerminalsClient::new(node.channel().await);
    for (id, filter, is_allowed) in [
        ("tv-1", "$SYS/#", false),
        ("$SYS", "{terminal}/#", false),
        ("tv-1", "{terminal}/#", true),
        ("$SYS", "#", true),
    ] {
        let request = || admin::IssueCredentialsRequest {
            app: "shop".to_owned(),
            ids: vec![id.to_owned()],
            subscribe: Some(admin::Filters { filters: vec![filter.to_owned()] }),
            ..Default::default()
        };
        let own = with(&node.member, &[Scope::Terminals], Some("shop"), request());
        let expected = if is_allowed { Code::Ok } else { Code::PermissionDenied };
        assert_eq!(code(terminals.issue_credentials(own).await), expected, "{filter} of {id}");
        assert_eq!(code(terminals.issue_credentials(admin(&node.member, request())).await), Code::Ok);
    }
}

#[tokio::test]
async fn a_push_of_one_app_is_not_there_for_another() {
    let node = Node::leading(Member::founded().await);
    let mut client = PushesClient::new(node.channel().await);
    client.push(admin(&node.member, to_all(""))).await.expect("push");
    let status = admin::StatusRequest { push: 1, app: "shop".to_owned() };
    assert_eq!(code(client.status(admin(&node.member, status)).await), Code::NotFound);
    let unknown = admin::StatusRequest { push: 1, app: "nobody".to_owned() };
    assert_eq!(code(client.status(admin(&node.member, unknown)).await), Code::NotFound);
}

#[tokio::test]
async fn credentials_register_whom_they_are_for_and_verify() {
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
    let node = Node::leading(Member::founded().await);
    let mut client = TerminalsClient::new(node.channel().await);
    let ids: Vec<_> = (0..250).map(|n| format!("tv-{n}")).collect();
    let tags = || (0..64).map(|n| (format!("{n:064}"), "v".repeat(256))).collect();
    let new = |id: &String| admin::NewTerminal { id: id.clone(), tags: tags(), alias: None };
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
async fn apps_are_listed_in_parts() {
    let node = Node::leading(Member::founded().await);
    let mut client = AppsClient::new(node.channel().await);
    let mut listed = async |after: &str, limit| {
        let request = admin::ListAppsRequest { after: after.to_owned(), limit };
        let listed = client.list(admin(&node.member, request)).await?.into_inner().apps;
        Ok::<Vec<_>, Status>(listed.into_iter().map(|app| app.name).collect())
    };
    let all = listed("", 0).await.expect("all");
    assert!(all.len() > 1, "{all:?}");
    assert_eq!(listed("", 1).await.expect("the first"), all[..1]);
    assert_eq!(listed(&all[0], 0).await.expect("the others"), all[1..]);
    assert_eq!(code(listed("nobody", 0).await), Code::NotFound);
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
async fn requests_that_are_wrong_say_where() {
    let node = Node::leading(Member::founded().await);
    let mut pushes = PushesClient::new(node.channel().await);
    let wildcard = admin::PushRequest { topic: "a/#".to_owned(), ..to_all("") };
    let status = pushes.push(admin(&node.member, wildcard)).await.expect_err("refused");
    assert_eq!(status.code(), Code::InvalidArgument);
    assert!(status.message().starts_with("topic: "), "{}", status.message());
    let of = Some(admin::audience::Of::Terminals(admin::TerminalList { ids: vec!["ghost".to_owned()] }));
    let ghost = admin::PushRequest { audience: Some(admin::Audience { of }), ..to_all("") };
    let status = pushes.push(admin(&node.member, ghost)).await.expect_err("refused");
    assert_eq!(status.code(), Code::NotFound);
    assert!(status.message().contains("ghost"), "{}", status.message());
}

#[tokio::test]
async fn a_dry_run_tells_how_many_and_some_of_them_and_pushes_nothing() {
    let node = Node::leading(Member::founded().await);
    register(&node, &["tv-1", "tv-2", "tv-3", "tv-4", "online"]).await;
    Edge::link(&node.member).await.connect(AppId::DEFAULT, "online").await;
    let mut client = PushesClient::new(node.channel().await);
    let answer = client.dry_run(admin(&node.member, trial("all", 2))).await.expect("answer").into_inner();
    assert_eq!((answer.audience, answer.sample), (5, vec!["tv-1".to_owned(), "tv-3".to_owned()]));
    let answer = client.dry_run(admin(&node.member, trial("online", 9))).await.expect("answer").into_inner();
    assert_eq!((answer.audience, answer.sample), (1, vec!["online".to_owned()]));
    let answer = client.dry_run(admin(&node.member, trial("all", 0))).await.expect("answer").into_inner();
    assert_eq!((answer.audience, answer.sample.len()), (5, 0));
    assert_eq!(node.member.pushes(), 0);

    let reader = with(&node.member, &[Scope::Read], None, trial("all", 0));
    assert_eq!(code(client.dry_run(reader).await), Code::Ok);
    let of_another_app = with(&node.member, &[Scope::Read], Some("shop"), trial("all", 0));
    assert_eq!(code(client.dry_run(of_another_app).await), Code::PermissionDenied);
    for (wrong, expected) in [
        (trial("all or", 0), Code::InvalidArgument),
        (trial("topic", 0), Code::InvalidArgument),
        (trial("all", 1_001), Code::InvalidArgument),
        (trial("terminal:ghost", 0), Code::NotFound),
        (trial("delivered:9", 0), Code::NotFound),
    ] {
        assert_eq!(code(client.dry_run(admin(&node.member, wrong)).await), expected);
    }
}

#[tokio::test]
async fn an_audience_of_who_is_online_waits_for_a_leader_who_knows() {
    let node = Node::leading(Member::founded().await);
    register(&node, &["tv-1", "online"]).await;
    Edge::link(&node.member).await.connect(AppId::DEFAULT, "online").await;
    let mut client = PushesClient::new(node.channel().await);
    let push = || admin::PushRequest { audience: written("online"), ..to_all("") };
    let accepted = client.push(admin(&node.member, push())).await.expect("push").into_inner();
    assert_eq!(accepted.audience, 1);

    // The edge does not come to the next leader.
    let next = node.member.follower().await;
    eventually(async || {
        node.member.group().transfer_leader(Some(NodeId(2))).await.is_ok()
            || next.control.leadership().borrow().is_leader
    })
    .await;
    eventually(async || !next.control.edge_infos().await.is_empty()).await;
    let node = Node::leading(next);
    let mut client = PushesClient::new(node.channel().await);
    // A call that was passed on is not tried again, so it does not outlast the leader's patience with that edge.
    let mut passed_on = admin(&node.member, push());
    passed_on.metadata_mut().insert("carillon-hops", 1.into());
    let refused = client.push(passed_on).await.expect_err("refused");
    assert_eq!((refused.code(), &*reason::info(&refused).reason), (Code::Unavailable, "PRESENCE_UNKNOWN"));
    assert_eq!(node.member.pushes(), 1, "nothing was done");
    assert_eq!(
        code(client.push(admin(&node.member, to_all(""))).await),
        Code::Ok,
        "who is online does not matter"
    );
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
        let new = admin::NewTerminal { id: "tv-1".to_owned(), tags, alias: alias.map(str::to_owned) };
        let request = admin::RegisterRequest { app: String::new(), terminals: vec![new] };
        client.register(admin(&node.member, request)).await.expect("register");
        let known = client.get(admin(&node.member, get())).await.expect("get").into_inner();
        assert_eq!((known.tags.len(), known.alias.as_str()), expected);
    }
}

#[tokio::test]
async fn failures_of_the_log_have_their_own_codes() {
    let node = Node::leading(Member::holding_news().await);
    let mut client = PushesClient::new(node.channel().await);
    let mut push = async |request| code(client.push(admin(&node.member, request)).await);
    // More than an entry has room for.
    let of = Some(admin::audience::Of::Terminals(admin::TerminalList {
        ids: (0..60_000).map(|n| format!("{n:0128}")).collect(),
    }));
    assert_eq!(
        push(admin::PushRequest { audience: Some(admin::Audience { of }), ..to_all("") }).await,
        Code::ResourceExhausted
    );
    assert_eq!(push(admin::PushRequest { topic: "other".to_owned(), ..to_all("") }).await, Code::Ok);
    assert_eq!(tokio::join!(push(to_all("")), node.member.stop_when_caught()).0, Code::Unknown);

    let full = Node::leading(Member::founded_with(|options| options.disk_reserve_bytes = 1 << 60).await);
    eventually(async || full.member.group().disk_full()).await;
    let refused = PushesClient::new(full.channel().await).push(admin(&full.member, to_all(""))).await;
    assert_eq!(code(refused), Code::ResourceExhausted);
}

#[tokio::test]
async fn a_cluster_is_founded_once_and_its_token_works() {
    let member = Member::unfounded(|_| ()).await;
    let alone = |id| vec![(NodeId(id), addresses(NodeId(id)))];
    assert_eq!(code(found(&member.control, alone(8), 100).await), Code::InvalidArgument);
    let token = found(&member.control, alone(1), 100).await.expect("founded");
    let claims = Keyring::new(vec![public_key(&member.key())]).verify_api(&token, 101).expect("valid");
    assert_eq!(claims.scopes, [Scope::Admin]);
    assert_eq!(code(found(&member.control, alone(1), 100).await), Code::AlreadyExists);

    // An answer that was lost before the key was installed: founding goes on where it stopped.
    let half = Member::unfounded(|_| ()).await;
    half.group().initialize(alone(1)).await.expect("initialized");
    in_time(half.control.leadership().wait_for(|now| now.is_leader)).await.expect("leads");
    half.apply(CommandBody::CreateApp { name: "default".to_owned(), quotas: Default::default() }).await;
    found(&half.control, Vec::new(), 100).await.expect("founded");
}

#[tokio::test]
async fn who_founds_a_cluster_without_a_certificate_is_told_to_use_one() {
    let node = Node::leading(Member::unfounded(|_| ()).await);
    let refused = ClusterClient::new(node.channel().await).init(admin::InitRequest::default()).await;
    assert_eq!(reason::info(&refused.expect_err("refused")).reason, "OPERATOR_NEEDED");
}

#[tokio::test]
async fn founding_needs_an_operator_and_membership_an_admin() {
    let node = Node::leading(Member::founded().await);
    let mut client = ClusterClient::new(node.channel().await);
    assert_eq!(
        code(client.init(admin(&node.member, admin::InitRequest::default())).await),
        Code::PermissionDenied
    );
    node.member.newcomer().await;
    let listens = node.address.to_string();
    let two = admin::Node { id: 2, link: listens.clone(), api: listens, mqtt: String::new() };
    let add = || admin::AddNodeRequest { node: Some(two.clone()) };
    assert_eq!(
        code(client.add_node(with(&node.member, &[Scope::Push], None, add())).await),
        Code::PermissionDenied
    );
    let status = client.add_node(admin(&node.member, add())).await.expect("added").into_inner();
    let added = status.nodes.iter().find(|node| node.node.as_ref().is_some_and(|node| node.id == 2));
    assert_eq!(added.expect("listed").member, "learner");
    assert_eq!(code(client.promote(admin(&node.member, admin::NodeRequest { id: 9 })).await), Code::NotFound);
    let to_any = admin::NodeRequest { id: 0 };
    assert_eq!(code(client.transfer_leader(admin(&node.member, to_any)).await), Code::FailedPrecondition);
    let bad = admin::Node { id: 5, link: "nowhere".to_owned(), ..two.clone() };
    let bad = admin::AddNodeRequest { node: Some(bad) };
    assert_eq!(code(client.add_node(admin(&node.member, bad)).await), Code::InvalidArgument);
}

#[tokio::test]
async fn issued_tokens_have_the_scopes_asked_for() {
    let node = Node::leading(Member::founded().await);
    let mut apps = AppsClient::new(node.channel().await);
    let request = |app: &str| admin::IssueTokenRequest {
        name: "back-end".to_owned(),
        scopes: vec!["push".to_owned()],
        app: app.to_owned(),
        ttl_s: 60,
    };
    let issued = apps.issue_token(admin(&node.member, request("shop"))).await.expect("issued").into_inner();
    let ring = Keyring::new(vec![public_key(&node.member.key())]);
    let claims = ring.verify_api(&issued.token, issued.expires - 1).expect("valid");
    assert_eq!((claims.app.as_deref(), claims.scopes), (Some("shop"), vec![Scope::Push]));
    assert_eq!(code(apps.issue_token(admin(&node.member, request("nobody"))).await), Code::NotFound);
    let pusher = with(&node.member, &[Scope::Push], None, request("shop"));
    assert_eq!(code(apps.issue_token(pusher).await), Code::PermissionDenied);
    let shop_admin = with(&node.member, &[Scope::Admin], Some("shop"), request(""));
    assert_eq!(code(apps.issue_token(shop_admin).await), Code::PermissionDenied);
}

#[tokio::test]
async fn the_receipts_of_an_app_are_for_its_callers_and_its_webhook_for_its_admins() {
    let node = Node::leading(Member::founded().await);
    let mut pushes = PushesClient::new(node.channel().await);
    let mut apps = AppsClient::new(node.channel().await);
    let receipts =
        || admin::ReceiptsRequest { app: "shop".to_owned(), until_now: true, ..Default::default() };
    let of = |scope, app| with(&node.member, &[scope], Some(app), receipts());
    assert_eq!(code(pushes.receipts(of(Scope::Read, "default")).await), Code::PermissionDenied);
    let mut told = pushes.receipts(of(Scope::Read, "shop")).await.expect("allowed").into_inner();
    let first = told.message().await.expect("a message").expect("the first");
    assert!(first.deltas.is_empty() && !first.cursor.is_empty() && first.began_at == 0);
    assert_eq!(told.message().await.expect("the end"), None);
    let set = || admin::SetWebhookRequest {
        app: "shop".to_owned(),
        url: "https://example.org/".to_owned(),
        ..Default::default()
    };
    for scope in [Scope::Read, Scope::Push, Scope::Terminals] {
        let refused = apps.set_webhook(with(&node.member, &[scope], None, set())).await;
        assert_eq!(code(refused), Code::PermissionDenied, "{scope:?}");
        let which = admin::WebhookRequest { app: "shop".to_owned() };
        let refused = apps.get_webhook(with(&node.member, &[scope], None, which.clone())).await;
        assert_eq!(code(refused), Code::PermissionDenied, "{scope:?}");
        let refused = apps.remove_webhook(with(&node.member, &[scope], None, which)).await;
        assert_eq!(code(refused), Code::PermissionDenied, "{scope:?}");
    }
    let elsewhere = with(&node.member, &[Scope::Admin], Some("default"), set());
    assert_eq!(code(apps.set_webhook(elsewhere).await), Code::PermissionDenied);
    let wrong = [
        admin::SetWebhookRequest { url: "http://10.0.0.1/".to_owned(), ..set() },
        admin::SetWebhookRequest { states: vec!["pending".to_owned()], ..set() },
        admin::SetWebhookRequest { secret: "whsec_short".to_owned(), ..set() },
        admin::SetWebhookRequest { cursor: "garbage".to_owned(), ..set() },
    ];
    for (request, named) in wrong.into_iter().zip(["url", "states", "secret", "cursor"]) {
        let refused = apps.set_webhook(admin(&node.member, request)).await.expect_err("refused");
        assert_eq!(refused.code(), Code::InvalidArgument);
        assert!(refused.message().starts_with(named), "{refused}");
    }
}

#[tokio::test]
async fn quotas_are_given_changed_and_shown_and_only_who_may_act_everywhere_does_it() {
    let node = Node::leading(Member::founded().await);
    let mut apps = AppsClient::new(node.channel().await);
    Edge::link(&node.member).await.connect(AppId(2), "tv-1").await;
    let stored = admin::PushRequest { app: "shop".to_owned(), ..to_all("") };
    PushesClient::new(node.channel().await).push(admin(&node.member, stored)).await.expect("push");
    let update = |quotas| admin::UpdateAppRequest { name: "shop".to_owned(), quotas: Some(quotas) };
    let first = admin::Quotas { terminals: Some(7), connections: Some(8), ..Default::default() };
    apps.update(admin(&node.member, update(first))).await.expect("update");
    let second = admin::Quotas { terminals: Some(0), ..Default::default() };
    let app = apps.update(admin(&node.member, update(second))).await.expect("update").into_inner();
    let quotas = app.quotas.expect("quotas");
    assert_eq!((quotas.terminals(), quotas.connections(), app.connections), (0, 8, 1));
    assert!(app.stored_bytes >= "hello".len() as u64, "{app:?}");
    let own = with(&node.member, &[Scope::Admin], Some("shop"), update(first));
    assert_eq!(code(apps.update(own).await), Code::PermissionDenied, "nobody raises their own");
    let get = |name: &str| admin::GetAppRequest { name: name.to_owned() };
    let mine = with(&node.member, &[Scope::Read], Some("shop"), get("shop"));
    assert_eq!(apps.get(mine).await.expect("get").into_inner().name, "shop");
    let other = with(&node.member, &[Scope::Read], Some("shop"), get("default"));
    assert_eq!(code(apps.get(other).await), Code::PermissionDenied);
}

#[tokio::test]
async fn an_app_is_deleted_when_its_name_is_repeated_and_its_tokens_die_with_it() {
    let node = Node::leading(Member::founded().await);
    let mut apps = AppsClient::new(node.channel().await);
    let token = admin::IssueTokenRequest {
        name: "back-end".to_owned(),
        scopes: vec!["push".to_owned()],
        app: "shop".to_owned(),
        ttl_s: 0,
    };
    let token = apps.issue_token(admin(&node.member, token)).await.expect("token").into_inner().token;
    let mut pushes = PushesClient::new(node.channel().await);
    let mut push = async || {
        let mut request = Request::new(admin::PushRequest { app: "shop".to_owned(), ..to_all("") });
        request.metadata_mut().insert("authorization", format!("Bearer {token}").parse().expect("ascii"));
        code(pushes.push(request).await)
    };
    assert_eq!(push().await, Code::Ok);
    let delete =
        |confirm: &str| admin::DeleteAppRequest { name: "shop".to_owned(), confirm: confirm.to_owned() };
    for wrong in ["", "shops"] {
        assert_eq!(code(apps.delete(admin(&node.member, delete(wrong))).await), Code::InvalidArgument);
    }
    apps.delete(admin(&node.member, delete("shop"))).await.expect("delete");
    assert_eq!(code(apps.delete(admin(&node.member, delete("shop"))).await), Code::NotFound);
    assert_eq!(push().await, Code::Unauthenticated);
    let again = admin::CreateAppRequest { name: "more".to_owned(), quotas: None };
    apps.create(admin(&node.member, again)).await.expect("create");
    let again = admin::CreateAppRequest { name: "shop".to_owned(), quotas: None };
    // Its name is free when all of it is removed.
    eventually(async || apps.create(admin(&node.member, again.clone())).await.is_ok()).await;
    assert_eq!(push().await, Code::Unauthenticated, "it is another app of that name");
}

#[tokio::test]
async fn a_push_that_comes_too_fast_is_refused_with_the_time_to_wait() {
    let node = Node::leading(Member::founded().await);
    node.member
        .limit(QuotaChange { pushes_per_s: Some(1), pushes_burst: Some(1), ..Default::default() })
        .await;
    let mut client = PushesClient::new(node.channel().await);
    for accepted in 0..100 {
        let Err(refused) = client.push(admin(&node.member, to_all(""))).await else { continue };
        let wait_ms: u64 = reason::info(&refused).metadata["waitMs"].parse().expect("a number");
        assert!(
            (1..=1_000).contains(&wait_ms) && refused.message().contains(&format!("{wait_ms} ms")),
            "{refused}"
        );
        assert_eq!((refused.code(), node.member.pushes()), (Code::ResourceExhausted, accepted));
        return;
    }
    panic!("none was refused");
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
    let node = Node::leading(Member::founded().await);
    let mut client = TerminalsClient::new(node.channel().await);
    for expected in [(23_456, 0), (0, 23_456)] {
        let answer = client.register_stream(streamed(&node, stream(23_456))).await.expect("register");
        let admin::RegisterStreamResponse { registered, updated, stopped } = answer.into_inner();
        assert_eq!(((registered, updated), stopped), (expected, None));
    }
    assert_eq!(code(client.register_stream(streamed(&node, Vec::new())).await), Code::InvalidArgument);
    let read = with(&node.member, &[Scope::Read], None, ()).map(|()| futures_util::stream::iter(stream(1)));
    assert_eq!(code(client.register_stream(read).await), Code::PermissionDenied);
}

#[tokio::test]
async fn a_stream_of_terminals_stops_when_its_token_ends() {
    let node = Node::leading(Member::founded().await);
    let mut client = TerminalsClient::new(node.channel().await);
    let (messages, taken) = tokio::sync::mpsc::channel(1);
    let request = admin(&node.member, stream_of(taken));
    let call = tokio::spawn(async move { client.register_stream(request).await });
    // As many as one command has.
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
async fn a_stream_that_is_refused_in_the_middle_says_where_and_how_much_is_done() {
    let node = Node::leading(Member::founded().await);
    let mut client = TerminalsClient::new(node.channel().await);
    let mut wrong = stream(9_000);
    wrong[9].terminals[3].id = "a\nb".to_owned();
    let answer = client.register_stream(streamed(&node, wrong)).await.expect("register").into_inner();
    let stop = answer.stopped.expect("stopped");
    assert_eq!((answer.registered, stop.item, stop.code.as_str()), (6_303, 6_303, "INVALID_ARGUMENT"));
    assert!(stop.message.starts_with("terminals[6303].id"), "{}", stop.message);
    assert_eq!(stop.reason, "TERMINAL_ID_INVALID");

    node.member.limit(QuotaChange { terminals: Some(17_000), ..Default::default() }).await;
    let answer =
        client.register_stream(streamed(&node, stream(30_000))).await.expect("register").into_inner();
    let stop = answer.stopped.expect("stopped");
    assert_eq!(
        (answer.registered + answer.updated, stop.item, stop.code.as_str(), stop.reason.as_str()),
        (15_000, 15_000, "RESOURCE_EXHAUSTED", "QUOTA_EXCEEDED")
    );
    assert_eq!(stop.metadata["max"], "17000");
    assert!(stop.message.contains("raise its quota"), "{}", stop.message);

    let mut other = stream(2_000);
    other[1].app = "shop".to_owned();
    let answer = client.register_stream(streamed(&node, other)).await.expect("register").into_inner();
    assert_eq!((answer.updated, answer.stopped.map(|stop| stop.item)), (700, Some(700)));
}

#[tokio::test]
async fn settings_of_the_cluster_are_changed_one_by_one_and_need_an_admin() {
    let node = Node::leading(Member::founded().await);
    let mut client = ClusterClient::new(node.channel().await);
    let change = admin::ClusterSettings { retained_max: Some(5), ..Default::default() };
    let changed = client.update_settings(admin(&node.member, change)).await.expect("changed").into_inner();
    assert_eq!((changed.retained_max(), changed.ttl_default_ms()), (5, 3_600_000));
    let read = client.get_settings(admin(&node.member, admin::GetSettingsRequest {})).await.expect("read");
    assert_eq!(read.into_inner(), changed);
    let reader = client.update_settings(with(&node.member, &[Scope::Read], None, change)).await;
    assert_eq!(code(reader), Code::PermissionDenied);
}

#[tokio::test]
async fn callers_are_told_true_times_where_those_of_the_log_are_behind() {
    const HOUR_MS: u64 = 3_600_000;
    let clock = Arc::new(LateClock::default());
    let node = Node::leading(Member::founded_with(|options| options.clock = clock.clone()).await);
    let (member, channel) = (&node.member, node.channel().await);
    clock.pass(Duration::from_millis(5 * HOUR_MS));
    let began_ms = now_s() * 1_000;
    eventually(async || member.group().tables().true_ms(began_ms) > began_ms + HOUR_MS).await;
    let hour = |at_ms: u64| (at_ms + HOUR_MS / 2 - began_ms) / HOUR_MS;

    register(&node, &["tv-1"]).await;
    Edge::link(member).await.visit("tv-1").await;
    let get = admin::GetTerminalRequest { id: "tv-1".to_owned(), ..Default::default() };
    let terminal =
        TerminalsClient::new(channel.clone()).get(admin(member, get)).await.expect("get").into_inner();
    assert_eq!(hour(terminal.registered_at_ms), 5);

    let mut pushes = PushesClient::new(channel.clone());
    let at = jiff::Timestamp::from_millisecond((began_ms + 8 * HOUR_MS) as i64).expect("a time").to_string();
    let mut status_of = async |release| {
        let accepted = pushes.push(admin(member, admin::PushRequest { release, ..to_all("") })).await;
        let status =
            admin::StatusRequest { push: accepted.expect("push").get_ref().push, app: String::new() };
        pushes.status(admin(member, status)).await.expect("status").into_inner()
    };
    let (now, later) = (status_of(None).await, status_of(Some(admin::Release { at, pace: None })).await);
    assert_eq!(
        [now.accepted_at_ms, now.expires_at_ms, later.release.expect("a plan").next_at_ms].map(hour),
        [5, 6, 8]
    );
    let explain = admin::ExplainRequest { push: 1, app: String::new(), terminal: terminal.id };
    let found = pushes.explain(admin(member, explain)).await.expect("explain").into_inner();
    assert_eq!([found.offline_since_ms, found.expires_at_ms].map(hour), [5, 6]);
    let mut receipts =
        pushes.receipts(admin(member, admin::ReceiptsRequest::default())).await.expect("open").into_inner();
    receipts.message().await.expect("where it begins");
    assert_eq!(hour(receipts.message().await.expect("a message").expect("accepted").at_ms), 5);

    let mut apps = AppsClient::new(channel);
    let set = admin::SetWebhookRequest { url: format!("http://{}/", node.address), ..Default::default() };
    apps.set_webhook(admin(member, set)).await.expect("set");
    let webhook = apps.get_webhook(admin(member, admin::WebhookRequest::default())).await.expect("get");
    assert_eq!(hour(webhook.get_ref().set_at_ms), 5);
}
