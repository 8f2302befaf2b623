//! Tests the methods that return one page of a stream.

use super::*;

#[tokio::test]
async fn pages_together_are_what_the_streams_tell() {
    let node = Node::leading(Member::founded().await);
    let ids = ["a", "b", "c", "d"];
    register(&node, &ids).await;
    let mut pushes = PushesClient::new(node.channel().await);
    let mut terminals = TerminalsClient::new(node.channel().await);
    let push = pushes.push(admin(&node.member, to_all(""))).await.expect("push").into_inner().push;
    for (after, expected, next) in [("", ["a", "b"], "b"), ("b", ["c", "d"], "")] {
        let (after, state) = (after.to_owned(), TargetState::Pending as i32);
        let asked =
            admin::ListTargetsRequest { push, state, after: after.clone(), limit: 2, ..Default::default() };
        let page = pushes.list_targets_page(admin(&node.member, asked)).await.expect("page").into_inner();
        assert_eq!((page.ids, &*page.next), (expected.map(str::to_owned).into(), next));
        let asked = admin::ListTerminalsRequest { after, limit: 2, ..Default::default() };
        let page = terminals.list_page(admin(&node.member, asked)).await.expect("page").into_inner();
        assert_eq!(
            (page.terminals.iter().map(|it| &*it.id).collect(), &*page.next),
            (expected.to_vec(), next)
        );
    }
    let from = |cursor| admin(&node.member, admin::ReceiptsRequest { cursor, ..Default::default() });
    let first = pushes.receipts_page(from(String::new())).await.expect("page").into_inner();
    assert_eq!(
        (first.messages.len(), &*first.messages[0].deltas[0].state, first.more),
        (1, "accepted", false)
    );
    let second = pushes.receipts_page(from(first.cursor.clone())).await.expect("page").into_inner();
    assert_eq!((second.messages, second.cursor), (Vec::new(), first.cursor));
    let too_many = admin::ListTerminalsRequest { limit: 1_001, ..Default::default() };
    assert_eq!(code(terminals.list_page(admin(&node.member, too_many)).await), Code::InvalidArgument);
}
