//! Tests bootstrapping, membership changes and cluster settings.

use super::*;

#[tokio::test]
async fn a_cluster_is_founded_once_and_its_token_works() {
    let (member, half) = (Member::unfounded(|_| ()).await, Member::unfounded(|_| ()).await);
    let found = async |control, nodes, now_s| found(control, nodes, Founder::own(control, 60), now_s).await;
    let alone = |id| vec![(NodeId(id), addresses(NodeId(id)))];
    assert_eq!(code(found(&member.control, alone(8), 100).await), Code::InvalidArgument);
    let token = found(&member.control, alone(1), 100).await.expect("founded");
    let claims = Keyring::new(vec![public_key(&member.key())]).verify_api(&token, 101).expect("valid");
    assert_eq!((claims.scopes, claims.exp), (vec![Scope::Admin], 160));
    assert_eq!(code(found(&member.control, alone(1), 100).await), Code::AlreadyExists);

    // An answer that was lost before the key was installed: founding goes on where it stopped.
    half.group().initialize(alone(1)).await.expect("initialized");
    in_time(half.control.leadership().wait_for(|now| now.is_leader)).await.expect("leads");
    half.apply(CommandBody::CreateApp { name: "default".to_owned(), quotas: Default::default() }).await;
    found(&half.control, Vec::new(), 100).await.expect("founded");
}

#[tokio::test]
async fn bootstrapping_without_a_certificate_is_refused() {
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
async fn settings_of_the_cluster_are_changed_one_by_one_and_need_an_admin() {
    let node = Node::leading(Member::founded().await);
    let mut client = ClusterClient::new(node.channel().await);
    let change = admin::ClusterSettings { retained_max: Some(5), ..Default::default() };
    let changed =
        client.update_settings(admin(&node.member, change.clone())).await.expect("changed").into_inner();
    assert_eq!((changed.retained_max(), changed.ttl_default_ms()), (5, 3_600_000));
    let read = client.get_settings(admin(&node.member, admin::GetSettingsRequest {})).await.expect("read");
    assert_eq!(read.into_inner(), changed);
    let reader = client.update_settings(with(&node.member, &[Scope::Read], None, change)).await;
    assert_eq!(code(reader), Code::PermissionDenied);
}
