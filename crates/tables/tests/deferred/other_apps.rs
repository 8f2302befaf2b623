//! Tests that the work for one app neither reads nor waits for much data of another.

use cluster_proto::{
    command::{Command, Holder},
    rows::QueueId,
};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use tables::{
    PushQuery, Queue,
    world::store::{connection, open},
};

use super::*;

fn fill(store: &mut Store, app: AppId, count: usize) -> Vec<PushId> {
    let push = Command::own(CommandBody::AcceptPush(push_to(app, Audience::Terminals(Vec::new()))));
    let id = |applied| match applied {
        Applied::Accepted { push, .. } => push,
        other => panic!("{other:?}"),
    };
    store.entry(vec![push; count]).into_iter().map(id).collect()
}

/// Returns the ids of an app's pushes, oldest first.
fn listed(store: &Store, app: AppId, page_len: usize) -> Vec<PushId> {
    let (mut query, mut all) = (PushQuery { app, ..PushQuery::default() }, Vec::new());
    loop {
        let page = store.tables.find_pushes(&query, page_len, |_, _| true);
        all.extend(page.pushes.iter().map(|push| push.id));
        let Some((next, _)) = page.next else { return all.into_iter().rev().collect() };
        query.before = Some(next);
    }
}

/// Returns the number of steps.
fn remove(store: &mut Store, app: AppId) -> usize {
    store.apply(CommandBody::DeleteApp { app });
    let mut steps = 0;
    while !store.tables.apps_being_removed().is_empty() {
        store.apply(CommandBody::RemoveApp { app, limit: 512 });
        steps += 1;
    }
    steps
}

#[test]
fn removing_a_quiet_app_takes_as_many_steps_beside_any_number_of_other_pushes() {
    let steps = [3, 12].map(|thousands| {
        let mut store = store(tables::STEP_ROWS, 1);
        let quiet = create_other_app(&mut store);
        fill(&mut store, quiet, 1);
        (0..thousands).for_each(|_| _ = fill(&mut store, APP, 1_024));
        fill(&mut store, quiet, 1);
        remove(&mut store, quiet)
    });
    assert_eq!(steps[0], steps[1]);
}

#[test]
fn each_push_of_an_app_is_listed_and_removed_wherever_it_lies_among_others_and_at_any_level() {
    for seed in 0..3 {
        let (mut store, mut rng, mut own) = (Store::new(), StdRng::seed_from_u64(seed), Vec::new());
        raise(&mut store, Level::V0_3);
        let quiet = create_other_app(&mut store);
        let mut others = 0;
        for round in 0..6 {
            if round == seed * 2 {
                raise(&mut store, Level::V0_4);
            }
            others += fill(&mut store, APP, rng.random_range(1..2_500)).len();
            own.extend(fill(&mut store, quiet, rng.random_range(1..40)));
        }
        assert_eq!([1, 1_000].map(|page_len| listed(&store, quiet, page_len)), [own.clone(), own.clone()]);
        remove(&mut store, quiet);
        assert!(own.iter().all(|push| store.tables.counts(*push).is_none()), "seed {seed}");
        assert_eq!(listed(&store, APP, 1_000).len(), others);
    }
}

#[test]
fn the_spans_of_purged_pushes_are_forgotten() {
    let mut store = store(tables::STEP_ROWS, 1);
    for _ in 0..6 {
        fill(&mut store, APP, 1_000);
        store.purge();
    }
    assert!(store.tables.rows_by_tag().unwrap()[&0x76] <= 3);
}

#[test]
fn the_few_sessions_of_an_app_on_a_lost_edge_do_not_wait_for_the_many_of_another() {
    let mut store = store(256, 1_000);
    let other = create_other_app(&mut store);
    populate(&mut store, other, 1);
    let connect = |holder: Holder| Command::own(CommandBody::OpenSession(open(&holder, 60)));
    let last = Holder { app: other, ..connection(0, 1, 1) };
    store.entry((0..1_000).map(|n| connection(n, 1, 1)).chain([last]).map(connect).collect());
    store.end_edge(1, 1);
    let is_detached =
        |store: &Store, no| store.tables.session(TerminalNo(no)).unwrap().detached_at_ms.is_some();
    while !is_detached(&store, 1_001) {
        store.apply(CommandBody::ContinueDeferred);
    }
    assert!(!is_detached(&store, 600) && store.tables.deferred_by(QueueId::LostSessions(APP)).is_some());
    store.finish_deferred();
    assert!((1..=1_000).all(|no| is_detached(&store, no)));
}

#[test]
fn the_rise_to_level_9_indexes_waiting_releases_by_app_in_steps() {
    let mut store = Store::with_steps_of(30);
    raise(&mut store, Level::V0_3);
    let other = create_other_app(&mut store);
    [APP, other].into_iter().for_each(|app| populate(&mut store, app, 1));
    let schedule = |store: &mut Store, app| {
        let push = scheduled(store, push_to(app, Audience::All));
        send(store, push, Vec::new())
    };
    let mut own: Vec<_> = (0..100).map(|_| schedule(&mut store, APP)).collect();
    let others = schedule(&mut store, other);
    store.apply(CommandBody::HoldPush { app: APP, push: own.remove(50) });
    raise(&mut store, Level::V0_4);
    store.at_ms += 1_000;
    assert_eq!(store.tables.apps_due(Queue::Release, store.at_ms + 1, &mut Default::default()), None);
    // Some of these are indexed by now, and some are not.
    store.apply(CommandBody::ReleasePushes { limit: 20 });
    assert!(store.finish_deferred() > 1);

    let due =
        |app| store.tables.releases_due(Some(app), store.at_ms, 1_000).into_iter().map(|(push, _)| push);
    assert_eq!(
        store.tables.apps_due(Queue::Release, store.at_ms + 1, &mut Default::default()),
        Some(vec![APP, other])
    );
    assert!(due(APP).eq(own.drain(20..)) && due(other).eq([others]));
    store.apply(CommandBody::ReleasePushes { limit: 100 });
    assert!(store.tables.wrong_timers().is_empty());
}

#[test]
fn the_rise_to_level_9_indexes_all_timers_while_they_come_and_go() {
    for seed in tables::world::rounds(2, 0..20) {
        let directory = tempfile::tempdir().unwrap();
        let options = tables::TablesOptions { step_rows: 6, ..Default::default() };
        let (tables, mut machine) = tables::open(directory.path(), options).unwrap();
        let mut generator = tables::world::Generator::new(seed, tables.clone());
        let mut steps_taken = 0;
        for n in 0..300 {
            let (at, mut batch) = if n == 0 { generator.world() } else { generator.entry() };
            let level = if n < 150 { Level::V0_3 } else { Level::V0_4 };
            let next = match tables.level() < level {
                true => CommandBody::Raise { level, settings: ClusterSettings::default() },
                false => tables::world::fallback::change(n, batch.as_ref().map_or(0, |batch| batch.at_ms)),
            };
            let step = (tables.level() >= Level::V0_4).then_some(CommandBody::ContinueDeferred);
            batch
                .iter_mut()
                .for_each(|it| it.commands.extend(step.iter().chain([&next]).cloned().map(Command::own)));
            machine.apply(vec![(at, batch)], None, &mut Vec::new()).unwrap();
            assert!(tables.wrong_timers().is_empty(), "after entry {n}");
            steps_taken += usize::from(tables.deferred_by(QueueId::Timers).is_some());
        }
        assert!((1..140).contains(&steps_taken), "{steps_taken}");
    }
}

#[test]
fn a_release_behind_a_burst_is_found_in_rounds_among_many_apps() {
    let mut store = store(tables::STEP_ROWS, 1);
    (0..600).for_each(|n| _ = store.apply(tables::world::store::create(&format!("idle-{n}"))));
    let last = create_other_app(&mut store);
    populate(&mut store, last, 1);
    for app in [APP; 100].into_iter().chain([last]) {
        let push = scheduled(&store, push_to(app, Audience::All));
        send(&mut store, push, Vec::new());
    }
    let mut known = tables::DueApps::default();
    let found =
        [(); 3].map(|()| store.tables.apps_due(Queue::Release, store.at_ms + 1_001, &mut known).unwrap());
    assert_eq!(found[1..], [[APP, last], [APP, last]], "an app that was found is not forgotten");
}
