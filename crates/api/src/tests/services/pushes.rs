//! Tests accepting pushes, and reporting their delivery states.

use super::*;

fn trial(expression: &str, sample: u32) -> admin::DryRunRequest {
    admin::DryRunRequest { audience: written(expression), sample, ..Default::default() }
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
async fn failures_of_the_log_have_their_own_codes() {
    let node = Node::leading(Member::holding_news().await);
    let mut client = PushesClient::new(node.channel().await);
    let mut push = async |request| code(client.push(admin(&node.member, request)).await);
    // More than an entry has room for.
    let of = Some(admin::audience::Of::Aliases(admin::AliasList {
        names: (0..60_000).map(|n| format!("{n:0128}")).collect(),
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
