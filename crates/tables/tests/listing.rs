//! Tests listing and searching pushes, by their stored fields and by their labels.

use cluster_proto::{
    AppId, AppReceipt, Audience, Level, PushId, PushKind, State, TerminalNo,
    campaign::{PushLabel, PushLabels, Who},
    command::{AcceptOption, AttributeChange, CommandBody, Pace, ReleasePlan},
    link::{AppReceipts, PushName},
    receipts::ReceiptKind,
    settings::ClusterSettings,
};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use tables::{
    Applied, PushQuery, Refusal,
    world::{
        id, message,
        store::{Store, accept, set},
    },
};

const APP: AppId = AppId::DEFAULT;

fn with_terminals(count: u32) -> Store {
    let mut store = Store::new();
    store.apply(CommandBody::Raise { level: Level::V0_2, settings: ClusterSettings::default() });
    store.register(count);
    store
}

fn no(store: &Store, n: u32) -> TerminalNo {
    store.tables.terminal_no(APP, &id(n)).unwrap()
}

fn label(n: u32) -> PushLabel {
    format!("campaign={}", "x".repeat(n as usize)).parse().unwrap()
}

fn push(store: &mut Store, topic: &str, audience: Audience, labelled: u32) -> PushId {
    let push = accept(message(PushKind::Identity, topic, None), audience);
    match store.apply(CommandBody::AcceptPushWith(
        push,
        vec![AcceptOption::Labels(PushLabels(vec![label(labelled)]))],
    )) {
        Applied::Accepted { push, .. } => push,
        other => panic!("{other:?}"),
    }
}

#[test]
fn any_query_read_in_pages_of_any_size_finds_what_a_plain_filter_finds() {
    let (mut store, mut rng, mut all) = (with_terminals(4), StdRng::seed_from_u64(24), Vec::new());
    for _ in 0..60 {
        store.at_ms += rng.random_range(0..3);
        let (topic, to, labelled) =
            (["a/b", "a/c", "b"][rng.random_range(0..3)], rng.random_range(0..4), rng.random_range(1..4));
        let push = push(&mut store, topic, Audience::Terminals(vec![id(to)]), labelled);
        all.insert(0, (push, store.tables.push(push).unwrap().accepted_at_ms, topic, to, labelled));
    }
    for _ in 0..200 {
        let mut maybe = |most: u32| Some(rng.random_range(0..2 * most)).filter(|n| *n < most);
        let (since, until, in_a, to, labelled) =
            (maybe(60), maybe(60), maybe(1), maybe(4), maybe(3).map(|n| n + 1));
        let mut query = PushQuery {
            app: APP,
            since_ms: since.map_or(0, |at| all[at as usize].1),
            until_ms: until.map(|at| all[at as usize].1),
            topic: in_a.map(|_| "a/+".to_owned()),
            labels: labelled.map(label).into_iter().collect(),
            terminal: to.map(|n| no(&store, n)),
            ..PushQuery::default()
        };
        let expected = all.iter().filter(|it| {
            (query.since_ms..query.until_ms.unwrap_or(u64::MAX)).contains(&it.1)
                && (in_a.is_none() || it.2 != "b")
                && to.is_none_or(|to| to == it.3)
                && labelled.is_none_or(|labelled| labelled == it.4)
        });
        let (expected, mut found) = (expected.map(|it| it.0).collect::<Vec<_>>(), Vec::new());
        loop {
            let page = store.tables.find_pushes(&query, rng.random_range(1..9), |_, _| true);
            found.extend(page.pushes.iter().map(|push| push.id));
            let Some((next, _)) = page.next else { break };
            query.before = Some(next);
        }
        assert_eq!(found, expected, "{query:?}");
    }
}

#[test]
fn a_terminal_has_opened_only_what_it_has_reported_itself() {
    let mut store = with_terminals(2);
    let (push, what) = (push(&mut store, "a", Audience::All, 1), AppReceipt::Opened);
    let report = AppReceipts { app: APP, no: no(&store, 0), what, pushes: vec![PushName::Id(push)] };
    store.apply(CommandBody::RecordAppReceipts(report));
    let opened_by = |n| {
        let query = PushQuery {
            app: APP,
            terminal: Some(no(&store, n)),
            reported: Some(what),
            ..PushQuery::default()
        };
        store.tables.find_pushes(&query, 9, |_, _| true).pushes.len()
    };
    assert_eq!([0, 1].map(opened_by), [1, 0]);
}

#[test]
fn a_label_names_an_audience_until_its_pushes_are_purged_also_after_a_restart() {
    let mut store = with_terminals(3);
    let pushes = [0, 1].map(|n| push(&mut store, "a", Audience::Terminals(vec![id(n)]), 1));
    push(&mut store, "a", Audience::All, 2);
    let meant = |store: &Store, who| {
        store.tables.resolve(&Audience::Campaign(Box::new(label(1)), who), APP, "", None, 0)
    };
    store.deliver(pushes[0], no(&store, 0));
    assert_eq!(meant(&store, Who::Pending), Ok(set([no(&store, 1).0])));
    assert_eq!(meant(&store, Who::Delivered), Ok(set([no(&store, 0).0])));
    store.deliver(pushes[1], no(&store, 1));
    let mut store = store.reopened();
    store.purge();
    assert_eq!(meant(&store, Who::Pending), Err(Refusal::UnknownLabel("campaign=x".to_owned())));
    assert_eq!(store.tables.campaign(APP, &label(2), PushId(0), 9).len(), 1);
}

#[test]
fn a_label_is_refused_where_its_campaign_would_be_read_again_and_again() {
    let mut store = with_terminals(3);
    push(&mut store, "a", Audience::All, 1);
    let pending = Audience::Campaign(Box::new(label(1)), Who::Pending);
    let named = Audience::Terminals(vec![id(0)]);
    let mut refusal = |audience, pace, is_late: bool| {
        let mut push = accept(message(PushKind::Identity, "a", None), audience);
        push.options.release = Some(ReleasePlan { not_before_ms: 0, pace });
        match store.apply(CommandBody::accept_push(
            push,
            is_late.then_some(AcceptOption::LateAudience).into_iter().collect(),
        )) {
            Applied::Refused(refusal) => Some(refusal),
            _ => None,
        }
    };
    let personal = Audience::And(vec![named.clone(), Audience::Not(Box::new(pending.clone()))]);
    assert_eq!(refusal(personal, Pace::AtOnce, false), Some(Refusal::CampaignNarrowsNames));
    assert_eq!(refusal(Audience::Or(vec![named, pending.clone()]), Pace::PerSecond(1), false), None);
    assert_eq!(refusal(pending.clone(), Pace::PerSecond(1), true), Some(Refusal::CampaignInWaves));
    assert_eq!(refusal(pending, Pace::AtOnce, true), None);
}

#[test]
fn a_late_push_is_no_part_of_the_campaign_that_it_names() {
    let mut store = with_terminals(3);
    push(&mut store, "a", Audience::Terminals(vec![id(0)]), 1);
    let rest = Audience::Not(Box::new(Audience::Campaign(Box::new(label(1)), Who::Pending)));
    let mut late = accept(message(PushKind::Identity, "a", None), rest);
    late.options.release = Some(ReleasePlan { not_before_ms: store.at_ms + 1_000, pace: Pace::AtOnce });
    let options = vec![AcceptOption::LateAudience, AcceptOption::Labels(PushLabels(vec![label(1)]))];
    store.apply(CommandBody::AcceptPushWith(late, options));
    let newest = |store: &Store| store.tables.campaign(APP, &label(1), PushId(0), 9).remove(1);
    assert!(!newest(&store).is_settled, "although it has no audience yet");
    store.at_ms += 1_000;
    store.apply(CommandBody::ReleasePushes { limit: 9 });
    assert_eq!(newest(&store).counts.of(State::Pending), 2);
}

#[test]
fn a_timeline_has_the_receipts_of_its_push_alone_and_goes_on_where_it_stopped() {
    let mut store = with_terminals(3);
    let [other, asked] = [1, 2].map(|n| push(&mut store, "a", Audience::All, n));
    let (mut from, delivered) = (None, ReceiptKind::State(State::Delivered));
    for n in 0..3 {
        store.at_ms += 100;
        store.deliver(other, no(&store, n));
        store.deliver(asked, no(&store, n));
        let timeline = store.tables.timeline(asked, from).unwrap();
        assert_eq!(timeline.gained.iter().map(|it| (it.1, it.2)).collect::<Vec<_>>(), [(delivered, 1)]);
        from = Some(timeline.next);
    }
    let whole = store.tables.timeline(asked, None).unwrap();
    assert!(whole.gained.len() == 3 && whole.gained.is_sorted_by(|one, next| one.0 < next.0));
}

#[test]
fn tags_are_completed_whatever_their_lengths() {
    let mut store = with_terminals(6);
    for (n, value) in (0..).zip(["1", "1.2", "1.10", "2.1", "0.9.1", "10"]) {
        let change =
            AttributeChange { set: vec![("fw".to_owned(), value.to_owned())], ..AttributeChange::default() };
        store.apply(CommandBody::UpdateTerminals { app: APP, terminals: set([no(&store, n).0]), change });
    }
    assert_eq!(store.tables.tag_names(APP, Some("fw"), "1", 9), ["1", "10", "1.2", "1.10"]);
    assert_eq!(store.tables.tag_names(APP, Some("fw"), "", 2), ["1", "10"]);
    assert_eq!(store.tables.tag_names_after(APP, Some("fw"), "1", Some("10"), 9), ["1.2", "1.10"]);
    assert_eq!(store.tables.tag_names(APP, None, "f", 9), ["fw"]);
    assert!(store.tables.tag_names(APP, None, "x", 9).is_empty());
}
