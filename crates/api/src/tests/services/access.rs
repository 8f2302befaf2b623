//! Tests API tokens and the audit log. Tests with several nodes and real connections are in
//! `tests/e2e/tests/api_tokens.rs`.

use cluster_grpc::admin::{
    access_client::AccessClient, archive_client::ArchiveClient, events_client::EventsClient,
};
use cluster_proto::Level;

use super::*;

async fn upgraded() -> (Node, AccessClient<tonic::transport::Channel>) {
    let node = Node::leading(Member::founded().await);
    eventually(async || node.member.group().tables().level() >= Level::V0_2).await;
    let client = AccessClient::new(node.channel().await);
    (node, client)
}

async fn issued(node: &Node, name: &str, app: &str) -> admin::IssueTokenResponse {
    let (name, app, scopes) = (name.to_owned(), app.to_owned(), vec!["admin".to_owned()]);
    let request = admin(&node.member, admin::IssueTokenRequest { name, app, scopes, ttl_s: 0 });
    AppsClient::new(node.channel().await).issue_token(request).await.expect("issue").into_inner()
}

fn by<M>(token: &str, message: M) -> Request<M> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("authorization", format!("Bearer {token}").parse().expect("ascii"));
    request
}

fn named(name: &str) -> admin::RevokeTokenRequest {
    admin::RevokeTokenRequest { name: name.to_owned(), ..Default::default() }
}

fn why<T>(result: Result<T, Status>) -> String {
    result.err().map(|status| reason::info(&status).reason).unwrap_or_default()
}

#[tokio::test]
async fn a_token_that_was_never_recorded_is_listed_once_used_and_revoked_by_itself() {
    let (node, mut client) = upgraded().await;
    let own = issued(&node, "ops", "").await.token;
    let old = crate::tests::token_with_id(&node.member, &[Scope::Read, Scope::Push], None, None);
    let mut is_listed = async || {
        let page = client.list_tokens(by(&own, admin::ListTokensRequest::default())).await.expect("list");
        page.get_ref().tokens.iter().any(|token| token.scopes == ["read", "push"] && token.last_used > 0)
    };
    let mut apps = AppsClient::new(node.channel().await);
    assert!(!is_listed().await);
    apps.list(by(&old, admin::ListAppsRequest::default())).await.expect("valid");
    assert!(is_listed().await);
    let leaked = admin::RevokeTokenRequest { token: old.clone(), ..Default::default() };
    client.revoke_token(by(&own, leaked)).await.expect("revoke");
    assert_eq!(why(apps.list(by(&old, admin::ListAppsRequest::default())).await), "TOKEN_REVOKED");
}

#[tokio::test]
async fn a_name_is_revoked_with_all_its_tokens_and_can_be_given_again_at_once() {
    let (node, mut client) = upgraded().await;
    for _ in 0..2 {
        let tokens = [issued(&node, "crm", "").await.token, issued(&node, "crm", "shop").await.token];
        for token in &tokens {
            assert_eq!(why(client.audit(by(token, admin::AuditRequest::default())).await), "");
        }
        assert_eq!(why(client.revoke_token(by(&tokens[0], named("crm"))).await), "TOKEN_IN_USE");
        client.revoke_token(admin(&node.member, named("crm"))).await.expect("revoke");
        for token in &tokens {
            assert_eq!(why(client.audit(by(token, admin::AuditRequest::default())).await), "TOKEN_REVOKED");
        }
    }
}

#[tokio::test]
async fn the_administrator_of_an_app_sees_and_revokes_only_what_is_of_that_app() {
    let (node, mut client) = upgraded().await;
    let (shop, other) = (issued(&node, "owner", "shop").await.token, issued(&node, "crm", "").await);
    issued(&node, "crm", "shop").await;
    let listed = client.list_tokens(by(&shop, admin::ListTokensRequest::default())).await.expect("list");
    assert_eq!(listed.get_ref().tokens.iter().map(|token| &token.app).collect::<Vec<_>>(), ["shop", "shop"]);
    let by_id = admin::RevokeTokenRequest { id: other.id, ..Default::default() };
    assert_eq!(why(client.revoke_token(by(&shop, by_id)).await), "TOKEN_NOT_FOUND");
    assert_eq!(client.revoke_token(by(&shop, named("crm"))).await.expect("revoke").get_ref().revoked, 1);
    assert_eq!(why(client.rotate_key(by(&shop, admin::RotateKeyRequest {})).await), "APP_NOT_ALLOWED");
    let mut records = async |token| {
        let page = client.audit(by(token, admin::AuditRequest::default())).await.expect("audit");
        page.get_ref().records.iter().filter(|record| record.action.starts_with("token.")).count()
    };
    assert_eq!((records(&shop).await, records(&other.token).await), (3, 4));
}

#[tokio::test]
async fn pages_of_tokens_leave_nobody_out_and_calls_write_nothing() {
    let (node, mut client) = upgraded().await;
    let mut ids = BTreeSet::new();
    for _ in 0..5 {
        ids.insert(issued(&node, "crm", "").await.id);
    }
    let before = node.member.group().tables().applied().index;
    let (mut request, mut listed) = (admin::ListTokensRequest { limit: 2, ..Default::default() }, Vec::new());
    loop {
        let page = client.list_tokens(admin(&node.member, request.clone())).await.expect("list").into_inner();
        listed.extend(page.tokens.into_iter().filter(|token| token.name == "crm").map(|token| token.id));
        if page.next.is_empty() {
            break;
        }
        request.after = page.next;
    }
    assert_eq!(listed, Vec::from_iter(ids));
    assert_eq!(node.member.group().tables().applied().index, before);
}

#[tokio::test]
async fn send_tokens_and_push_tokens_of_the_first_version_push_but_read_no_payloads() {
    let (node, mut access) = upgraded().await;
    register(&node, &["tv-1"]).await;
    let (mut pushes, mut archive, mut events) = (
        PushesClient::new(node.channel().await),
        ArchiveClient::new(node.channel().await),
        EventsClient::new(node.channel().await),
    );
    for (scope, id, listed_as, reading) in [
        (Scope::Push, None, "send", "SCOPE_MISSING"),
        (Scope::Send, Some("1"), "send", "SCOPE_MISSING"),
        (Scope::Push, Some("2"), "push", ""),
    ] {
        let scopes = [scope, Scope::Terminals];
        let token = crate::tests::token_with_id(&node.member, &scopes, None, id.map(str::to_owned));
        let push = pushes.push(by(&token, to_all(""))).await.expect("push").into_inner().push;
        let status = || by(&token, admin::StatusRequest { push, app: String::new() });
        pushes.status(status()).await.expect("status");
        pushes.cancel(by(&token, admin::CancelRequest { push, ..Default::default() })).await.expect("cancel");
        assert_eq!(why(archive.content(status()).await), reading);
        assert_eq!(why(events.follow(by(&token, admin::EventsRequest::default())).await), reading);
        assert_eq!(why(events.follow_page(by(&token, admin::EventsRequest::default())).await), reading);
        let caller = access.caller(by(&token, admin::CallerRequest {})).await.expect("caller");
        assert_eq!(caller.into_inner().scopes, [listed_as, "terminals", "read"]);
    }
}
