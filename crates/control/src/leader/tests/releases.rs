//! Tests the release of scheduled, paced and staged pushes.

use cluster_proto::{
    LeaderMs,
    command::{
        AcceptOption, IfPast, LocalTime, NewTerminal, OnLow, Pace, PushOptions, ReleasePlan, Stage, Webhook,
        ZoneGroup, ZoneHash,
    },
    fallback::{FallbackChange, FallbackOptions, Unless},
};
use tables::ReleasePhase;

use super::*;

const IDS: [&str; 4] = ["tv-1", "tv-2", "tv-3", "tv-4"];

fn planned(plan: ReleasePlan) -> CommandBody {
    let options = PushOptions { release: Some(plan), ..PushOptions::default() };
    CommandBody::AcceptPush(AcceptPush { options, ..accept(terminals(&IDS), Qos::AtLeastOnce) })
}

fn paced(pace: Pace) -> CommandBody {
    planned(ReleasePlan { not_before_ms: 0, pace })
}

fn push(w: &mut World, body: CommandBody) -> PushId {
    match w.apply(body) {
        Applied::Accepted { push, .. } => push,
        other => panic!("{other:?}"),
    }
}

fn phase(w: &World, push: PushId) -> ReleasePhase {
    w.tables.push(push).and_then(|record| record.release).expect("a plan").phase
}

/// Returns a pace of two equal stages, of which the first must be fully delivered.
fn halves(on_low: OnLow) -> Pace {
    let half = Stage { upto: 5_000, wait_ms: 2_000, delivered_min: 10_000 };
    Pace::Stages { stages: vec![half, Stage { upto: 10_000, wait_ms: 0, delivered_min: 0 }], on_low }
}

#[test]
fn a_scheduled_push_is_handed_out_at_its_time_and_not_before() {
    let mut w = World::new();
    let nos = w.register(&IDS);
    let a = w.link_edge(1);
    w.online(a, "tv-1");
    let at_ms = w.now.log_ms + 5_000;
    let push = push(&mut w, planned(ReleasePlan { not_before_ms: at_ms, pace: Pace::AtOnce }));
    w.pass(4_000);
    assert!(deliveries(&w.take(a)).is_empty());
    let early = w.connect(a, Bind { bind_no: 2, ..w.bind("tv-2") });
    assert!(w.pull(a, nos[1], early.bound.epoch, PushId(0)).pushes.is_empty(), "nor to who catches up");
    w.pass(1_500);
    let handed = deliveries(&w.take(a));
    assert_eq!(handed.len(), 1);
    assert_eq!(handed[0].targets, [nos[0], nos[1]].into_iter().collect());
    assert_eq!(handed[0].expires_at_ms, LeaderMs(at_ms + 10_000), "its time to live began at its time");
    w.answer(a, handed[0].push, nos[0], Outcome::Delivered);
    assert!(w.state_has(push, State::Delivered, nos[0]), "its wave is known to edges by an id of its own");
    let late = w.connect(a, Bind { bind_no: 3, ..w.bind("tv-3") });
    let page = w.pull(a, nos[2], late.bound.epoch, PushId(0));
    assert_eq!(page.pushes.iter().map(|owed| owed.push).collect::<Vec<_>>(), [handed[0].push]);
}

/// A push that is released later is delivered later, even to a terminal that has been live throughout.
#[test]
fn the_order_is_that_of_the_release() {
    let mut w = World::new();
    let nos = w.register(&IDS);
    let a = w.link_edge(1);
    w.online(a, "tv-1");
    let at_ms = w.now.log_ms + 1_000;
    push(&mut w, planned(ReleasePlan { not_before_ms: at_ms, pace: Pace::AtOnce }));
    let meanwhile = w.push_to(&["tv-1"]);
    w.pass(1_000);
    let ids: Vec<_> = deliveries(&w.take(a)).iter().map(|delivery| delivery.push).collect();
    assert_eq!((ids.len(), ids[0]), (2, meanwhile));
    assert!(ids[1] > meanwhile);
    let owed = w.tables.owed(nos[0], PushId(0), ids[1], w.now.log_ms, 10);
    assert_eq!(owed.iter().map(|row| row.head.id()).collect::<Vec<_>>(), ids);
}

#[test]
fn a_pace_hands_out_so_many_a_second() {
    let mut w = World::new();
    w.register(&IDS);
    let a = w.link_edge(1);
    for (n, id) in IDS.iter().enumerate() {
        w.connect(a, Bind { bind_no: 1 + n as u64, ..w.bind(id) });
    }
    push(&mut w, paced(Pace::PerSecond(2)));
    let mut handed = Vec::new();
    for _ in 0..8 {
        w.pass(200);
        handed.push(deliveries(&w.take(a)).iter().map(|delivery| delivery.targets.len()).sum::<u64>());
    }
    assert_eq!(handed, [2, 0, 0, 0, 2, 0, 0, 0]);
}

#[test]
fn a_recall_between_a_release_and_its_hint_hands_out_nothing() {
    let mut w = World::new();
    let nos = w.register(&IDS);
    let a = w.link_edge(1);
    w.online(a, "tv-1");
    let at_ms = w.now.log_ms + 1_000;
    let push = push(&mut w, planned(ReleasePlan { not_before_ms: at_ms, pace: Pace::AtOnce }));
    w.commits = false;
    w.pass(1_000);
    let (reply, mut answer) = oneshot::channel();
    w.event(Event::Ask(Question::Cancel(APP, push, None, reply)));
    assert_eq!(w.held.len(), 2, "the release, and the recall decided when nobody had it");
    w.commit_held();
    w.run();
    let bound = w.online(a, "tv-2");
    assert!(w.pull(a, nos[1], bound.epoch, PushId(0)).pushes.is_empty());
    w.commit_held();
    assert!(answer.try_recv().is_ok());
    assert!(deliveries(&w.take(a)).is_empty());
    assert!(nos.iter().all(|no| w.state_has(push, State::Cancelled, *no)));
}

#[test]
fn a_recall_asks_the_edge_about_the_wave_it_has_in_flight() {
    let mut w = World::new();
    let nos = w.register(&IDS);
    let a = w.link_edge(1);
    w.online(a, "tv-1");
    let push = push(&mut w, paced(Pace::Over(1_000)));
    w.pass(200);
    let wave = deliveries(&w.take(a))[0].push;
    let (reply, _answer) = oneshot::channel();
    w.event(Event::Ask(Question::Cancel(APP, push, None, reply)));
    assert_eq!(withdrawals(&w.take(a)), [(wave, TerminalSet::one(nos[0]))]);
    assert!(w.state_has(push, State::Pending, nos[0]) && w.state_has(push, State::Cancelled, nos[1]));
    w.answer(a, wave, nos[0], Outcome::NotWritten);
    assert!(w.state_has(push, State::Cancelled, nos[0]));
}

#[test]
fn the_next_stage_follows_if_enough_have_it() {
    let mut w = World::new();
    w.register(&IDS);
    let push = push(&mut w, paced(halves(OnLow::Hold)));
    w.pass(200);
    let first = w.tables.dispatched_as(push)[0];
    let released = w.tables.targets(first, State::Pending).expect("a wave");
    assert!(!released.is_empty() && released.len() < 4);
    let items = vec![Receipt { push: first, outcome: Outcome::Delivered, terminals: released }];
    w.apply(CommandBody::RecordReceipts { items, steps: Vec::new() });
    w.pass(2_100);
    assert_eq!((w.tables.dispatched_as(push).len(), phase(&w, push)), (2, ReleasePhase::Done));
}

#[test]
fn a_roll_out_that_went_badly_waits_until_it_is_resumed() {
    let mut w = World::new();
    w.register(&IDS);
    let push = push(&mut w, paced(halves(OnLow::Hold)));
    w.pass(200);
    w.pass(2_100);
    w.pass(60_000);
    assert_eq!(phase(&w, push), ReleasePhase::Done, "until its time to live is over");
    let push = self::push(&mut w, paced(halves(OnLow::Hold)));
    w.pass(200);
    w.pass(2_100);
    assert_eq!((w.tables.dispatched_as(push).len(), phase(&w, push)), (1, ReleasePhase::HeldLow(0)));
    w.apply(CommandBody::ResumePush { app: APP, push });
    assert_eq!((w.tables.dispatched_as(push).len(), phase(&w, push)), (2, ReleasePhase::Done));
}

#[test]
fn a_roll_out_that_went_badly_is_recalled_if_it_is_to_be() {
    let mut w = World::new();
    let nos = w.register(&IDS);
    let push = push(&mut w, paced(halves(OnLow::Halt)));
    w.pass(200);
    w.pass(2_100);
    w.pass(200);
    assert_eq!(phase(&w, push), ReleasePhase::Halted(0));
    assert!(nos.iter().all(|no| w.state_has(push, State::Cancelled, *no)));
    assert!(w.tables.halted(1).is_empty());
}

#[test]
fn a_new_leader_goes_on_with_a_release_and_hands_out_what_was_released_unseen() {
    let mut w = World::new();
    let nos = w.register(&IDS);
    push(&mut w, paced(Pace::PerSecond(1)));
    w.commit_unseen(Command::own(CommandBody::ReleasePushes { limit: 1 }));
    let a = w.link_edge(1);
    w.online(a, "tv-1");
    w.take(a);
    w.change_leader();
    let a = w.link_edge(1);
    w.connect(a, Bind { bind_no: 2, ..w.bind("tv-2") });
    w.pass(1_100);
    let handed = deliveries(&w.take(a));
    assert_eq!(
        handed.iter().map(|delivery| delivery.targets.clone()).collect::<Vec<_>>(),
        [TerminalSet::one(nos[1])]
    );
    let bound = w.connect(a, Bind { bind_no: 3, ..w.bind("tv-1") }).bound;
    assert_eq!(w.pull(a, nos[0], bound.epoch, PushId(0)).pushes.len(), 1);
}

#[test]
fn a_qos_0_wave_is_dropped_for_whoever_is_offline() {
    let mut w = World::new();
    let nos = w.register(&IDS);
    let a = w.link_edge(1);
    w.online(a, "tv-1");
    let release = Some(ReleasePlan { not_before_ms: 0, pace: Pace::PerSecond(2) });
    let options = PushOptions { release, ..PushOptions::default() };
    let body = AcceptPush { options, ..accept(terminals(&IDS), Qos::AtMostOnce) };
    let push = push(&mut w, CommandBody::AcceptPush(body));
    let offline = State::Dropped(cluster_proto::DropReason::Offline);
    w.pass(200);
    assert!(w.state_has(push, State::Pending, nos[0]) && w.state_has(push, offline, nos[1]));
    assert!(w.state_has(push, State::Pending, nos[2]), "its part is still to come");
    w.pass(1_100);
    assert!(w.state_has(push, offline, nos[2]));
}

#[test]
fn a_stage_waits_until_it_reaches_a_terminal_and_counts_one_that_disconnects() {
    let mut w = World::new();
    w.apply(CommandBody::Raise { level: Level::NEWEST, settings: Default::default() });
    w.register(&IDS);
    let stages = [9_999, 10_000].map(|upto| Stage { upto, wait_ms: 2_000, delivered_min: 5_000 }).into();
    let CommandBody::AcceptPush(staged) = paced(Pace::StagesOfReached { stages, on_low: OnLow::Hold }) else {
        unreachable!("a push")
    };
    let push = push(&mut w, CommandBody::AcceptPush(AcceptPush { ttl_ms: 60_000, ..staged }));
    w.pass(200);
    w.pass(2_100);
    w.pass(9_000);
    assert_eq!(phase(&w, push), ReleasePhase::Waiting);
    let a = w.link_edge(1);
    let client = w.connect(a, w.bind("tv-1"));
    assert_eq!(w.pull(a, client.no(), client.bound.epoch, PushId(0)).pushes.len(), 1);
    w.unbind(&client, 0);
    w.pass(1_100);
    assert_eq!(phase(&w, push), ReleasePhase::HeldLow(0));
}

/// Returns a world at the newest level, and a second app. Both apps have the terminal `tv-1` of the user `ann`.
pub(super) fn two_apps() -> (World, AppId) {
    let mut w = World::new();
    w.apply(CommandBody::Raise { level: Level::NEWEST, settings: ClusterSettings::default() });
    let created = w.apply(CommandBody::CreateApp { name: "shop".to_owned(), quotas: Default::default() });
    let Applied::App(other) = created else { panic!("{created:?}") };
    for app in [APP, other] {
        let new = NewTerminal { id: terminal("tv-1"), tags: None, alias: Some("ann".to_owned()) };
        w.apply(CommandBody::RegisterTerminals { app, terminals: vec![new] });
    }
    (w, other)
}

/// Returns a push to this many aliases, of which only `ann` exists.
fn to_aliases(count: usize) -> AcceptPush {
    let aliases = (1..count).map(|n| format!("absent-{n}")).chain(["ann".to_owned()]).collect();
    accept(Audience::Aliases(aliases), Qos::AtLeastOnce)
}

/// Schedules a push with a late audience for a second from now.
fn schedule(w: &mut World, app: AppId, aliases: usize) -> PushId {
    let mut accept = to_aliases(aliases);
    accept.message.app = app;
    accept.options.release = Some(ReleasePlan { not_before_ms: w.now.log_ms + 1_000, pace: Pace::AtOnce });
    push(w, CommandBody::accept_push(accept, vec![AcceptOption::LateAudience]))
}

/// Returns the ids of these pushes' waves. A wave that was released later has a higher id.
fn waves(w: &World, pushes: &[PushId]) -> Vec<PushId> {
    assert!(pushes.iter().all(|push| phase(w, *push) == ReleasePhase::Done));
    pushes.iter().flat_map(|push| w.tables.dispatched_as(*push)).collect()
}

#[test]
fn a_release_does_not_wait_for_the_burst_of_another_app() {
    // In the second case, the audiences are costly.
    for (count, aliases) in [(300, 1), (20, 600)] {
        let (mut w, other) = two_apps();
        let burst: Vec<_> = (0..count).map(|_| schedule(&mut w, APP, aliases)).collect();
        let single = [1, aliases].map(|aliases| schedule(&mut w, other, aliases));
        w.pass(1_000);
        let (burst, single) = (waves(&w, &burst), waves(&w, &single));
        assert!(burst.is_sorted() && single[1] < burst[10], "{single:?} among {burst:?}");
    }
}

#[test]
fn the_releases_of_an_app_keep_their_order_whatever_their_audiences_cost() {
    let (mut w, _) = two_apps();
    let pushes = [600, 1, 600, 600, 1, 1, 600].map(|aliases| schedule(&mut w, APP, aliases));
    w.pass(1_000);
    let waves = waves(&w, &pushes);
    assert!(waves.len() == pushes.len() && waves.is_sorted(), "{waves:?}");
}

/// Advances by `ms`, and returns the number of pushes in the first release or expiry step without a costly audience.
fn first_step(w: &mut World, ms: u64) -> Option<usize> {
    w.commits = false;
    w.pass(ms);
    w.held.iter().find_map(|(_, command)| match &command.body {
        CommandBody::ReleaseReached(pushes) => Some(pushes.len()),
        CommandBody::ExpirePushes { pushes } => Some(pushes.len()),
        _ => None,
    })
}

#[test]
fn a_step_of_releases_ends_once_its_late_audiences_have_spent_the_budget() {
    let (mut w, _) = two_apps();
    (0..10).for_each(|_| _ = schedule(&mut w, APP, 300));
    assert_eq!(first_step(&mut w, 1_000), Some(2));
}

#[test]
fn an_app_gets_the_room_that_others_leave_in_a_step() {
    let (mut w, other) = two_apps();
    (0..30).for_each(|_| _ = schedule(&mut w, APP, 1));
    schedule(&mut w, other, 1);
    assert_eq!(first_step(&mut w, 1_000), Some(16));
}

#[test]
fn a_stage_that_waits_for_the_edges_does_not_hold_up_later_releases() {
    let (mut w, _) = two_apps();
    let link = w.link_edge(1);
    w.online(link, "tv-1");
    let stages =
        [(9_999, 1), (10_000, 0)].map(|(upto, delivered_min)| Stage { upto, wait_ms: 500, delivered_min });
    let mut staged = to_aliases(600);
    let pace = Pace::StagesOfReached { stages: stages.into(), on_low: OnLow::Hold };
    staged.options.release = Some(ReleasePlan { not_before_ms: 0, pace });
    let staged = push(&mut w, CommandBody::accept_push(staged, vec![AcceptOption::LateAudience]));
    w.pass(200);
    let later = [1, 600].map(|aliases| schedule(&mut w, APP, aliases));
    w.change_leader();
    w.pass(1_000);
    assert_eq!((phase(&w, staged), waves(&w, &later).len()), (ReleasePhase::Waiting, 2));
}

/// Sends a push with a late audience, a local time and a fallback. Apply releases it once more when it expires.
fn at_local_time(w: &mut World, aliases: usize) -> PushId {
    let webhook = Webhook { url: String::new(), secret: vec![1].into(), expand: false, kinds: Vec::new() };
    w.apply(CommandBody::Fallback(FallbackChange::SetWebhook(APP, webhook)));
    let group =
        ZoneGroup { at_ms: w.now.log_ms + 1_000, is_skipped: false, zones: vec![ZoneHash::of("UTC")] };
    let options = vec![
        AcceptOption::LateAudience,
        AcceptOption::AtLocal(LocalTime { text: String::new(), if_past: IfPast::Send, groups: vec![group] }),
        AcceptOption::Fallback(FallbackOptions { after_ms: 1_000, unless: Unless::Delivered }),
    ];
    push(w, CommandBody::accept_push(to_aliases(aliases), options))
}

#[test]
fn an_expiry_does_not_wait_for_the_costly_audiences_of_another_app() {
    let (mut w, other) = two_apps();
    let costly: Vec<_> = (0..5).map(|_| at_local_time(&mut w, 600)).collect();
    let mut later = AcceptPush { ttl_ms: 29 * 24 * 3_600_000, ..to_aliases(1) };
    later.message.app = other;
    let later = push(&mut w, CommandBody::AcceptPush(later));
    assert_eq!(first_step(&mut w, 30 * 24 * 3_600_000), Some(1));
    let expired = |(_, command): &(Token, Command)| match &command.body {
        CommandBody::ExpirePushes { pushes } => Some(pushes[0].0),
        _ => None,
    };
    assert_eq!(w.held.iter().find_map(expired), Some(later), "beside {costly:?}");
}

#[test]
fn an_expiry_that_finishes_a_release_counts_its_late_audience_or_has_it_resolved_first() {
    let (mut w, _) = two_apps();
    let pushes = [600, 300, 300, 300].map(|aliases| at_local_time(&mut w, aliases));
    assert_eq!(first_step(&mut w, 30 * 24 * 3_600_000), Some(2));
    assert_eq!(w.tables.counts(pushes[0]).map(|counts| counts.of(State::Expired)), Some(1));
}
