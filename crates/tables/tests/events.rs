//! Tests that the event stream stays consistent, whatever edges report and in whichever order.

use cluster_proto::{
    AppId, Audience, Epoch, Level, PushKind,
    command::{CommandBody, EventChange, Holder},
    event::{Arrival, End, What, Witnessed},
    link::Lane,
    receipts::StreamCursor,
    settings::ClusterSettings,
};
use tables::{
    Applied, EventPage,
    receipts::PageLimits,
    world::{
        message,
        store::{Store, accept, connection},
    },
};

const APP: AppId = AppId::DEFAULT;

fn upgraded() -> Store {
    let mut store = Store::new();
    store.apply(CommandBody::Raise { level: Level::V0_2, settings: ClusterSettings::default() });
    store
}

fn epoch(holder: &Holder) -> Epoch {
    Epoch { term: 1, counter: holder.bind_no }
}

fn record(store: &mut Store, holder: &Holder, seen: Witnessed) {
    let body = CommandBody::Events(EventChange::Record(holder.terminal.clone(), seen));
    assert_eq!(store.lane(holder, Lane::Publish, body), Applied::Done);
}

fn connect(store: &mut Store, holder: &Holder) {
    let arrival = Arrival { address: ([127, 0, 0, 1], 1).into(), protocol_level: 5, session_present: false };
    record(store, holder, Witnessed::Connected { app: APP, epoch: epoch(holder), arrival });
}

fn disconnect(store: &mut Store, holder: &Holder) {
    let end = End { reason: "disconnect".to_owned(), code: 0 };
    record(store, holder, Witnessed::Disconnected { app: APP, epoch: Some(epoch(holder)), end });
}

fn publish(holder: &Holder, topic: &str) -> CommandBody {
    let push = accept(message(PushKind::Topic, topic, None), Audience::Topic);
    CommandBody::Events(EventChange::Publish(holder.terminal.clone(), Box::new(push)))
}

fn page(store: &Store, after: u64, rows: usize) -> EventPage {
    store.tables.events(StreamCursor::events(APP, after), PageLimits { rows, bytes: usize::MAX })
}

fn words(page: EventPage) -> Vec<String> {
    let word = |(_, event): (_, cluster_proto::event::Event)| match event.what {
        What::AddressRemoved(_) => unreachable!("these tests set no address"),
        What::Connected(_) => format!("at {}", event.edge),
        What::Disconnected(end) => end.reason,
        What::Published(message) => message.topic,
    };
    page.events.into_iter().map(word).collect()
}

#[test]
fn connects_and_disconnects_take_turns_although_an_edge_tells_late() {
    let mut store = upgraded();
    let [first, overtaken, last] = [connection(1, 1, 1), connection(1, 1, 2), connection(1, 2, 3)];
    connect(&mut store, &first);
    connect(&mut store, &last);
    disconnect(&mut store, &first);
    connect(&mut store, &overtaken);
    disconnect(&mut store, &overtaken);
    disconnect(&mut store, &last);
    assert_eq!(words(page(&store, 0, 99)), ["at 1", "taken-over", "at 2", "disconnect"]);
}

#[test]
fn each_connection_of_a_lost_edge_ends_once_in_steps_also_if_its_terminal_is_back_first() {
    let mut store = upgraded();
    (1..=5).for_each(|n| connect(&mut store, &connection(n, 1, 1)));
    let before = store.tables.events_end(APP).index();
    store.end_edge(1, connection(1, 1, 1).incarnation.0);
    connect(&mut store, &connection(4, 2, 2));
    let mut steps = 0;
    while store.tables.lost_connections_due() {
        store.apply(CommandBody::Events(EventChange::EndLost { limit: 2 }));
        steps += 1;
    }
    assert_eq!(steps, 3);
    assert_eq!(
        words(page(&store, before, 99)),
        ["edge-lost", "at 2", "edge-lost", "edge-lost", "edge-lost", "edge-lost"]
    );
}

#[test]
fn a_publish_that_its_edge_repeats_is_one_event() {
    let (mut store, holder) = (upgraded(), connection(1, 1, 1));
    let command = store.numbered(&holder, Lane::Publish, publish(&holder, "a"));
    assert_eq!(store.entry(vec![command.clone(), command])[1], Applied::Duplicate);
    assert_eq!(words(page(&store, 0, 99)), ["a"]);
}

#[test]
fn a_reader_goes_on_page_by_page_and_is_told_only_of_what_it_has_missed() {
    let (mut store, holder) = (upgraded(), connection(1, 1, 1));
    for topic in ["a", "b", "c", "d"] {
        store.lane(&holder, Lane::Publish, publish(&holder, topic));
    }
    let (after_a, after_b) = (page(&store, 0, 1), page(&store, 0, 2).upto);
    assert!(after_a.has_more && !page(&store, after_b, 2).has_more);
    let bytes_max = store.tables.events_kept() / 2;
    store.apply(CommandBody::Events(EventChange::Purge { before_ms: 0, bytes_max, limit: 99 }));
    assert!(!store.tables.events_due(0, bytes_max) && store.tables.events_due(u64::MAX, bytes_max));
    assert!(page(&store, after_a.upto, 9).has_missed && !page(&store, after_b, 9).has_missed);
    assert_eq!(words(page(&store, after_a.upto, 9)), ["c", "d"]);
    store.apply(CommandBody::Events(EventChange::Purge { before_ms: u64::MAX, bytes_max, limit: 99 }));
    assert_eq!(store.tables.events_kept(), 0);
    assert_eq!(store.tables.events_begin(APP), store.tables.events_end(APP));
}
