//! Tests which sessions a CONNECT resumes (MQTT section 3.1.2.11.2).

use cluster_proto::{Level, command::CommandBody, settings::ClusterSettings};
use tables::world::store::{Store, connection, open};

#[test]
fn from_level_9_an_expired_session_is_not_resumed_even_before_it_is_removed() {
    let cases = [(Level::V0_3, 1_000, true), (Level::V0_4, 900, true), (Level::V0_4, 1_000, false)];
    for (level, after_ms, is_present) in cases {
        let mut store = Store::new();
        store.apply(CommandBody::Raise { level, settings: ClusterSettings::default() });
        let first = connection(1, 1, 1);
        store.connect(open(&first, 1));
        store.subscribe(&first, "a");
        store.lose(&first, 1);
        store.at_ms += after_ms;
        let next = store.connect(open(&connection(1, 1, 2), 1));
        assert_eq!(next.present, is_present, "after {after_ms} ms at {level:?}");
        assert_eq!(next.subscriptions.len(), usize::from(is_present));
    }
}
