//! Tests the services as a caller sees them. This file has the tests that span several services.

mod access;
mod apps;
mod cluster;
mod pages;
mod pushes;
mod terminals;
mod topics;

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use cluster_grpc::admin::{
    self, Explanation, TargetState, apps_client::AppsClient, cluster_client::ClusterClient,
    pushes_client::PushesClient, terminals_client::TerminalsClient,
};
use cluster_proto::{AppId, NodeId, TerminalNo, command::QuotaChange, credential::Scope, limits::TAGS_MAX};
use net::tokens::{Keyring, public_key};
use raft_store::CommandBody;
use tonic::{Code, Request, Status};

use super::{
    Member, Node, TOKEN_TTL, admin,
    edge::Edge,
    eventually, in_time,
    member::{LateClock, addresses},
    now_s, stream_of, with,
};
use crate::{
    reason,
    services::cluster::founding::{Founder, found},
};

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
    let new = |id: &&str| admin::NewTerminal { id: (*id).to_owned(), ..Default::default() };
    let request = admin::RegisterRequest { app: String::new(), terminals: ids.iter().map(new).collect() };
    let mut client = TerminalsClient::new(node.channel().await);
    client.register(admin(&node.member, request)).await.expect("register");
}

fn written(expression: &str) -> Option<admin::Audience> {
    Some(admin::Audience { of: Some(admin::audience::Of::Expression(expression.to_owned())) })
}

fn code<T>(result: Result<T, Status>) -> Code {
    result.err().map_or(Code::Ok, |status| status.code())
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
        admin::CreateAppRequest { name: "x".to_owned(), ..Default::default() },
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
    let (now, later) = (
        status_of(None).await,
        status_of(Some(admin::Release { at, pace: None, ..Default::default() })).await,
    );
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
