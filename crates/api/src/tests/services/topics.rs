//! Tests the lists of retained messages and subscriptions.

use cluster_grpc::admin::topics_client::TopicsClient;

use super::*;

fn session(id: &str, filters: &[impl ToString]) -> admin::ImportedTerminal {
    let subscriptions = filters
        .iter()
        .map(|filter| admin::ImportedSubscription {
            filter: filter.to_string(),
            qos: 1,
            ..Default::default()
        })
        .collect();
    admin::ImportedTerminal {
        id: id.to_owned(),
        session_expiry_s: 3_600,
        subscriptions,
        ..Default::default()
    }
}

async fn node_with(data: admin::ImportRequest) -> Node {
    let node = Node::leading(Member::founded().await);
    eventually(async || node.member.group().tables().level() >= cluster_proto::Level::V0_3).await;
    AppsClient::new(node.channel().await).import(admin(&node.member, data)).await.expect("import");
    node
}

/// Returns every page, with each subscription as `TERMINAL FILTER`.
async fn subscribers(node: &Node, topic: &str, limit: u32) -> Vec<Vec<String>> {
    let mut client = TopicsClient::new(node.channel().await);
    let mut request = admin::ListSubscribersRequest { topic: topic.to_owned(), limit, ..Default::default() };
    let mut pages = Vec::new();
    loop {
        let page =
            client.list_subscribers(admin(&node.member, request.clone())).await.expect("page").into_inner();
        pages.push(page.subscribers.iter().map(|row| format!("{} {}", row.terminal, row.filter)).collect());
        if page.next.is_empty() {
            return pages;
        }
        request.after = page.next;
    }
}

#[tokio::test]
async fn pages_of_any_length_list_each_matching_subscription_once() {
    let terminals = vec![
        session("a", &["#", "x/1:2", "$share/g/x/+"]),
        session("b", &["x/+", "y", "$share/g/x/+"]),
        session("c", &["x/1:2", "x/other"]),
    ];
    let node = node_with(admin::ImportRequest { terminals, ..Default::default() }).await;
    let matching = ["a #", "b x/+", "a $share/g/x/+", "b $share/g/x/+", "a x/1:2", "c x/1:2"];
    for limit in 0..4 {
        assert_eq!(subscribers(&node, "x/1:2", limit).await.concat(), matching);
        assert_eq!(subscribers(&node, "+/1:2", limit).await.concat(), matching);
        assert_eq!(subscribers(&node, "", limit).await.concat().len(), 8);
        assert_eq!(subscribers(&node, "$x", limit).await.concat().len(), 0);
    }
}

#[tokio::test]
async fn a_search_by_filter_is_bounded_and_a_search_by_topic_needs_no_scan() {
    let filters = |no| (0..10).map(|at| format!("{no}/{at}")).collect::<Vec<_>>();
    let mut terminals: Vec<_> = (0..420).map(|no| session(&format!("t{no}"), &filters(no))).collect();
    terminals.push(session("z", &["the/last"]));
    let node = node_with(admin::ImportRequest { terminals, ..Default::default() }).await;
    assert_eq!(subscribers(&node, "the/#", 0).await, [vec![], vec!["z the/last"]]);
    assert_eq!(subscribers(&node, "the/last", 0).await, [["z the/last"]]);
}

#[tokio::test]
async fn retained_messages_come_in_pages_and_their_payloads_need_the_scope_push() {
    let message = |topic: &str| admin::ImportedMessage {
        topic: topic.to_owned(),
        payload: b"on".to_vec(),
        ..Default::default()
    };
    let retained = ["a/1", "a/2", "b"].map(message).into();
    let node = node_with(admin::ImportRequest { retained, ..Default::default() }).await;
    let mut client = TopicsClient::new(node.channel().await);
    let request = |after: &str, payloads| admin::ListRetainedRequest {
        filter: "a/#".to_owned(),
        after: after.to_owned(),
        limit: 1,
        payloads,
        ..Default::default()
    };
    let reader = |request| with(&node.member, &[Scope::Read], None, request);

    let first = client.list_retained(reader(request("", false))).await.expect("page").into_inner();
    assert_eq!(
        first.messages,
        [admin::ListedRetained { topic: "a/1".to_owned(), size: 2, ..Default::default() }]
    );
    assert_eq!(code(client.list_retained(reader(request("", true))).await), Code::PermissionDenied);

    let last = client
        .list_retained(admin(&node.member, request(&first.next, true)))
        .await
        .expect("page")
        .into_inner();
    let admin::ListedRetained { topic, preview, payload, .. } = &last.messages[0];
    assert_eq!((topic.as_str(), preview.as_str(), &payload[..]), ("a/2", "on", &b"on"[..]));
    assert_eq!((last.next.as_str(), last.total), ("", 3));
}

#[tokio::test]
async fn a_retained_message_as_large_as_a_packet_is_imported_and_read() {
    let len = cluster_proto::limits::MQTT_PACKET_LEN_MAX;
    let node = Node::leading(Member::founded().await);
    eventually(async || node.member.group().tables().level() >= cluster_proto::Level::V0_4).await;
    let message = admin::ImportedMessage {
        topic: "devices".to_owned(),
        payload: vec![0xff; len],
        ..Default::default()
    };
    let import = admin::ImportRequest { retained: vec![message], ..Default::default() };
    AppsClient::new(node.channel().await).import(admin(&node.member, import)).await.expect("import");
    let mut client = TopicsClient::new(node.channel().await).max_decoding_message_size(2 * len);
    let request = admin::ListRetainedRequest { payloads: true, ..Default::default() };
    let page = client.list_retained(admin(&node.member, request)).await.expect("page").into_inner();
    assert_eq!(page.messages[0].payload.len(), len);
}
