//! Tests apps, with their quotas, tokens and webhooks.

use super::*;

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
    let update = |quotas| admin::UpdateAppRequest {
        name: "shop".to_owned(),
        quotas: Some(quotas),
        ..Default::default()
    };
    let first = admin::Quotas { terminals: Some(7), connections: Some(8), ..Default::default() };
    apps.update(admin(&node.member, update(first))).await.expect("update");
    let second = admin::Quotas { terminals: Some(0), ..Default::default() };
    let app = apps.update(admin(&node.member, update(second))).await.expect("update").into_inner();
    let quotas = app.quotas.expect("quotas");
    assert_eq!((quotas.terminals(), quotas.connections(), app.connections), (0, 8, 1));
    assert!(app.stored_bytes >= "hello".len() as u64, "{app:?}");
    let own = with(&node.member, &[Scope::Admin], Some("shop"), update(first));
    assert_eq!(code(apps.update(own).await), Code::PermissionDenied, "nobody raises their own");
    let quiet = |name: &str| {
        let (name, quiet_hours) = (name.to_owned(), Some("22:00-07:00".to_owned()));
        let request = admin::UpdateAppRequest { name, quiet_hours, ..update(admin::Quotas::default()) };
        with(&node.member, &[Scope::Admin], Some("shop"), request)
    };
    assert_eq!(apps.update(quiet("shop")).await.expect("update").into_inner().quiet_hours, "22:00-07:00");
    assert_eq!(code(apps.update(quiet("default")).await), Code::PermissionDenied);
    let mut waits = quiet("shop");
    waits.get_mut().set_when_full(admin::WhenFull::Wait);
    assert_eq!(code(apps.update(waits).await), Code::PermissionDenied);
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
    let again = admin::CreateAppRequest { name: "more".to_owned(), ..Default::default() };
    apps.create(admin(&node.member, again)).await.expect("create");
    let again = admin::CreateAppRequest { name: "shop".to_owned(), ..Default::default() };
    // Its name is free when all of it is removed.
    eventually(async || apps.create(admin(&node.member, again.clone())).await.is_ok()).await;
    assert_eq!(push().await, Code::Unauthenticated, "it is another app of that name");
}
