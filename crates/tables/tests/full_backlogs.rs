//! Tests what becomes of pushes for a consumer whose backlog is full, and what is reported about them.

use cluster_proto::{
    AppId, Audience, DropReason, Level, PushId, PushKind, Qos, State, TerminalNo,
    bundle::OpenBundle,
    command::{AcceptBundle, AcceptPush, CommandBody, Holder, OpenSession},
    link::Lane,
    settings::ClusterSettings,
};
use tables::{
    Applied, FULL_DELAY_MS_MAX, Refusal,
    world::{
        message,
        store::{Store, accept, connection, open, will},
    },
};

const APP: AppId = AppId::DEFAULT;
const LIMIT: u64 = 3;
const REFUSED: Applied = Applied::Refused(Refusal::BacklogFull(4 * LIMIT));
const OVER_QUOTA: State = State::Dropped(DropReason::OverQuota);

/// A share of `jobs` whose member acknowledges nothing, and a publisher.
fn site(waits: bool) -> (Store, TerminalNo, Holder) {
    let settings = ClusterSettings { owed_per_terminal_max: LIMIT, ..ClusterSettings::default() };
    let mut store = Store::with(settings);
    store.apply(CommandBody::Raise { level: Level::NEWEST, settings });
    assert_eq!(store.apply(CommandBody::SetWhenFull { app: APP, waits }), Applied::Done);
    let (member, publisher) = (connection(1, 1, 1), connection(2, 2, 1));
    store.connect(open(&member, 60));
    store.subscribe(&member, "$share/g/jobs");
    store.connect(open(&publisher, 60));
    let share = store.tables.shares_of(store.no(&member))[0];
    (store, share, publisher)
}

fn on(topic: &str) -> AcceptPush {
    accept(message(PushKind::Topic, topic, None), Audience::Topic)
}

fn publish(store: &mut Store, publisher: &Holder, pushes: Vec<AcceptPush>, is_bundled: bool) -> Vec<Applied> {
    if !is_bundled {
        return pushes
            .into_iter()
            .map(|push| store.lane(publisher, Lane::Publish, CommandBody::AcceptPush(push)))
            .collect();
    }
    let mut open = OpenBundle::default();
    pushes.into_iter().for_each(|push| push.add_to(&mut open));
    let bundle = AcceptBundle { pushes: open.close(), refused: 0, sender: None, category: None };
    store.lane(publisher, Lane::Publish, CommandBody::AcceptBundle(bundle)).each().to_vec()
}

fn fill(store: &mut Store, publisher: &Holder) {
    publish(store, publisher, vec![on("jobs"); 4 * LIMIT as usize], true);
}

/// Returns each consumer with its numbers of dropped, refused and delayed pushes.
fn reported(store: &Store) -> Vec<(String, [u64; 3])> {
    let all = store.tables.full_backlogs(0).into_iter();
    all.map(|it| (it.consumer.unwrap().to_string(), [it.dropped, it.refused, it.delayed].map(|it| it.count)))
        .collect()
}

#[test]
fn by_default_a_full_backlog_drops_and_the_drops_are_counted_under_its_name() {
    for is_bundled in [false, true] {
        let (mut store, _, publisher) = site(false);
        let results = publish(&mut store, &publisher, vec![on("jobs"); 20], is_bundled);
        assert!(results.iter().all(|result| matches!(result, Applied::Accepted { .. })));
        assert_eq!(store.count(PushId(LIMIT + 1), OVER_QUOTA), 1);
        assert_eq!(reported(&store), [("$share/g/jobs".to_owned(), [20 - LIMIT, 0, 0])]);
        assert_eq!(store.tables.delays(PushId(0), PushId(99)), []);
    }
}

#[test]
fn an_app_that_waits_delays_more_and_more_and_then_refuses_until_there_is_room() {
    for is_bundled in [false, true] {
        let (mut store, share, publisher) = site(true);
        let mut pushes = vec![on("jobs"); 14];
        pushes.push(on("other"));
        let results = publish(&mut store, &publisher, pushes, is_bundled);
        assert_eq!(results[12..14], [REFUSED, REFUSED]);
        assert!(matches!(results[14], Applied::Accepted { .. }), "another topic does not wait");
        assert_eq!(store.tables.owed_len(share, 99), 12);
        let (delayed, ms): (Vec<_>, Vec<_>) = store.tables.delays(PushId(0), PushId(99)).into_iter().unzip();
        assert_eq!(delayed, (4..=12).map(PushId).collect::<Vec<_>>());
        assert!(
            ms.is_sorted_by(|one, next| one < next) && ms[0] < 10 && ms[8] <= FULL_DELAY_MS_MAX,
            "{ms:?}"
        );
        assert_eq!(reported(&store), [("$share/g/jobs".to_owned(), [0, 2, 9])]);

        let mut store = store.reopened();
        assert_eq!(publish(&mut store, &publisher, vec![on("jobs")], is_bundled), [REFUSED]);
        store.deliver(PushId(1), share);
        let results = publish(&mut store, &publisher, vec![on("jobs"); 2], is_bundled);
        assert!(matches!(results[..], [Applied::Accepted { .. }, REFUSED]), "{results:?}");
    }
}

#[test]
fn a_refused_message_is_not_retained_and_leaves_its_packet_id_free() {
    let (mut store, share, publisher) = site(true);
    fill(&mut store, &publisher);
    let mut retained = on("jobs");
    retained.message.retain = true;
    let before = store.tables.app_record(APP);
    assert_eq!(store.apply(CommandBody::AcceptPush(retained)), REFUSED);
    assert_eq!(store.publish_exactly_once(&publisher, "jobs", 7), REFUSED);
    assert_eq!(store.tables.app_record(APP), before);
    store.deliver(PushId(1), share);
    for is_repeated in [false, true] {
        let result = store.publish_exactly_once(&publisher, "jobs", 7);
        assert!(
            matches!(result, Applied::Accepted { repeated, .. } if repeated == is_repeated),
            "{result:?}"
        );
    }
}

#[test]
fn wills_have_room_beyond_the_refusals_and_are_reported_when_that_ends() {
    let (mut store, share, publisher) = site(true);
    fill(&mut store, &publisher);
    for n in 10..10 + LIMIT as u32 + 1 {
        let device = connection(n, 1, n.into());
        store.connect(OpenSession { will: Some(will("jobs", 0)), ..open(&device, 0) });
        store.lose(&device, 0);
    }
    assert_eq!(store.tables.owed_len(share, 99) as u64, 5 * LIMIT);
    assert_eq!(reported(&store)[0].1[0], 1);
}

#[test]
fn a_subscriber_with_qos_0_holds_up_no_publisher() {
    let (mut store, _, publisher) = site(true);
    let watcher = connection(3, 1, 3);
    store.connect(open(&watcher, 60));
    store.subscribe_with(&watcher, "news", Qos::AtMostOnce);
    let results = publish(&mut store, &publisher, vec![on("news"); 20], true);
    assert!(results.iter().all(|result| matches!(result, Applied::Accepted { .. })));
    assert_eq!(reported(&store), [(watcher.terminal.to_string(), [5, 0, 0])]);
}
