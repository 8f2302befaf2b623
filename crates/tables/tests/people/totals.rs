use cluster_proto::{
    AppReceipt, Audience, Outcome, State, TerminalNo,
    command::{CommandBody, Pace},
    link::{AppReceipts, PushName},
    receipts::ReceiptKind,
    sending::{RulesChange, TOTALS_RETENTION_DEFAULT_MS},
    user::UserChange,
    wake::Click,
};
use tables::{
    FunnelBy, FunnelOf, OwedCount, PendingCount, Refusal,
    world::{
        localized::{set_profiles, texts},
        people::{campaign, campaign_label, command, variants},
        store::{Store, set},
    },
};

use super::{APP, planned, send, store, to, to_users};

fn funnel(store: &Store, name: &str, by: FunnelBy) -> Result<tables::Funnel, Refusal> {
    store.tables.funnel(APP, &FunnelOf::Campaign(campaign_label(name)), by)
}

fn listed(store: &Store) -> Vec<String> {
    let (mut names, mut before) = (Vec::new(), None);
    loop {
        let page = store.tables.find_campaigns(APP, None, before, 1);
        names.extend(page.campaigns.into_iter().map(|(_, label)| label.value));
        before = page.next;
        if before.is_none() {
            return names;
        }
    }
}

#[test]
fn every_funnel_by_terminals_is_the_same_after_the_purge() {
    let mut store = store(100, 2);
    store.apply(set_profiles(1..=80, "es", "UTC"));
    let push = send(&mut store, to(Audience::All), vec![campaign("sale"), texts(), variants()]);
    store.receipt(push, Outcome::Delivered, set(50..150));
    store.apply(CommandBody::ExpirePushes { pushes: vec![(push, set([]))] });
    let funnels = |store: &Store| {
        let kinds = [FunnelBy::Terminal, FunnelBy::Language, FunnelBy::Channel, FunnelBy::Variant];
        kinds.map(|by| funnel(store, "sale", by).map(|it| (it.total, it.rows, it.pushes)).unwrap())
    };
    let before = funnels(&store);
    assert!(before[0].0.delivered > 50 && before[3].1.len() == 3);
    store.purge();
    assert!(store.tables.push(push).is_none());
    assert_eq!(funnels(&store), before);
    assert_eq!(store.tables.days(APP, 0)[0].1.sent, before[0].0.delivered);
}

#[test]
fn a_campaign_keeps_its_first_successes_and_its_place_in_the_list_until_the_retention_ends() {
    let mut store = store(2, 1);
    let pushes = [("old", "u0"), ("mixed", "u0"), ("mixed", "u1"), ("new", "u0")]
        .map(|(name, user)| send(&mut store, to_users(&[user]), vec![campaign(name)]));
    [0, 1, 3].into_iter().for_each(|at| store.receipt(pushes[at], Outcome::Delivered, set([1])));
    store.purge();
    let mixed = funnel(&store, "mixed", FunnelBy::Terminal).unwrap();
    assert_eq!((mixed.total.delivered, mixed.total.pending, mixed.purged_pushes), (1, 1, 1));
    assert_eq!(listed(&store), ["new", "mixed", "old"]);

    store.at_ms += TOTALS_RETENTION_DEFAULT_MS;
    send(&mut store, to_users(&["nobody"]), vec![campaign("next")]);
    assert_eq!(listed(&store), ["next", "mixed"]);
    store.purge();
    assert_eq!(store.tables.rows_containing("old").unwrap().len(), 0);
}

#[test]
fn no_totals_are_kept_with_a_retention_of_zero() {
    let mut store = store(1, 1);
    store.apply(command(UserChange::SetRules(
        APP,
        RulesChange { totals_retention_ms: Some(0), ..RulesChange::default() },
    )));
    send(&mut store, to_users(&["nobody"]), vec![campaign("sale")]);
    store.purge();
    assert_eq!(store.tables.rows_containing("sale").unwrap().len(), 0);
}

#[test]
fn a_day_counts_a_terminal_once_although_it_acknowledges_after_it_counted_as_sent() {
    for users in [3, 100] {
        let mut store = store(users, 1);
        let push = send(&mut store, to(Audience::All), Vec::new());
        store.receipt(push, Outcome::Sent, set([1, 2]));
        store.receipt(push, Outcome::Delivered, set([2, 3]));
        assert_eq!([State::Sent, State::Delivered].map(|state| store.count(push, state)), [1, 2]);
        assert_eq!(store.tables.days(APP, 0)[0].1.sent, 3, "{users} users");
    }
}

#[test]
fn a_timeline_goes_on_after_a_click() {
    let mut store = store(2, 1);
    let push = send(&mut store, to(Audience::All), Vec::new());
    store.receipt(push, Outcome::Delivered, set([1, 2]));
    for (no, name) in [(1, PushName::Click(Click { push, button: 0 })), (2, PushName::Id(push))] {
        let receipts =
            AppReceipts { app: APP, no: TerminalNo(no), what: AppReceipt::Opened, pushes: vec![name] };
        store.apply(CommandBody::RecordAppReceipts(receipts));
    }
    let gained = store.tables.timeline(push, None).unwrap().gained;
    let count = |wanted| gained.iter().filter(|(_, kind, _)| *kind == wanted).count();
    assert_eq!(
        [ReceiptKind::Reported(AppReceipt::Opened.code()), ReceiptKind::clicked(0)].map(count),
        [2, 1]
    );
}

#[test]
fn terminals_that_settle_before_their_release_do_not_hide_pending_deliveries() {
    let mut store = store(100, 1);
    let push = send(&mut store, planned(to(Audience::All), 0, Pace::PerSecond(30)), Vec::new());
    store.apply(CommandBody::ReleasePushes { limit: 1 });
    store.apply(CommandBody::DeleteTerminals { app: APP, terminals: set(61..=100) });
    store.finish_deferred();
    assert_eq!(store.count(push, State::Pending), 60);
    let mut count = PendingCount::default();
    while !store.tables.count_owed(&mut count, 10) {}
    assert_eq!(count.by_app[&APP], OwedCount { pushes: 1, deliveries: 30 });
}
