//! Tests whether an edge receives the Subscription Identifier of a QoS 2 copy that a session resumes.

use cluster_proto::link::CopyPlace;

use super::*;

#[test]
fn only_an_edge_of_level_9_is_told_the_identifier_of_a_copy() {
    let with_identifier = OutboundStage::BegunCopy { identifier: 7, place: CopyPlace::Only };
    for (level, stage) in [(Level::V0_3, OutboundStage::Begun), (Level::V0_4, with_identifier)] {
        let mut w = World::new();
        w.apply(CommandBody::Raise { level: Level::V0_4, settings: ClusterSettings::default() });
        let nos = w.register(&["tv-1"]);
        let (a, b) = (w.link_edge(1), w.link_edge_at(2, level));
        let client = w.connect(a, w.persistent("tv-1"));
        let push = w.push(terminals(&["tv-1"]), Qos::ExactlyOnce);
        let step = Step::BeginCopy { push, identifier: 7, place: CopyPlace::Only };
        w.step(a, ExchangeStep { no: nos[0], bind_no: client.bind_no, packet_id: 5, step });
        w.unbind_with(&client, 60, WillFate::Discard, Vec::new());
        w.request(b, SessionRequestBody::Bind(w.persistent("tv-1")));
        let bound = w.bound(b).expect("bound");
        assert_eq!(Vec::from_iter(bound.outbound.iter().map(|it| (it.push, it.stage))), [(push, stage)]);
    }
}
