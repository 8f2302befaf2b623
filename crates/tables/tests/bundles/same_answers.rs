//! Applies random commands to two sets of tables, which must give the same answers. In the second, every push has a
//! collapse key of its own, which replaces nothing and keeps the push out of bundles.

use std::{fmt::Debug, sync::Arc};

use cluster_proto::{
    AppId, Level, PushId, State, TerminalNo,
    command::{AcceptPush, Command, CommandBody, PushOptions},
    link::After,
    rows::Sender,
    settings::ClusterSettings,
};
use rand::RngExt as _;
use tables::{
    PendingCount, PushQuery, PushRecord, Queue, Tables, TablesOptions,
    receipts::PageLimits,
    world::{ANONYMOUS, Entry, Generator, REGISTERED, rounds},
};

const OWN_KEY: &str = "own-";
const APPS: [AppId; 2] = [AppId::DEFAULT, AppId(2)];

#[test]
fn a_bundled_push_answers_every_query_like_a_push_with_rows_of_its_own() {
    for seed in rounds(1, 1..=3) {
        run(seed);
    }
}

fn run(seed: u64) {
    let directories = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let open = |at: usize| tables::open(directories[at].path(), TablesOptions::default()).unwrap();
    let ((mut bundled, mut machine), (single, mut single_machine)) = (open(0), open(1));
    let mut generator = Generator::new(seed, single.clone());
    let (mut keys, mut has_shared_rows) = (0, false);
    let rows = |tables: &Tables| tables.rows_by_tag().unwrap().get(&0x30).copied();
    for slice in rounds(50, 0..150) {
        let mut entries = match slice {
            0 => vec![first_entry(&mut generator)],
            _ => (0..generator.rng.random_range(1..4)).map(|_| generator.entry_of_every_kind()).collect(),
        };
        commands(&mut entries).for_each(favour_bundles);
        let answers = machine.apply(entries.clone(), None, &mut Vec::new()).unwrap();
        for options in commands(&mut entries).filter_map(|body| Some(&mut push_of(body)?.options)) {
            keys += 1;
            options.collapse_key.get_or_insert(format!("{OWN_KEY}{keys}"));
        }
        assert_eq!(answers, single_machine.apply(entries, None, &mut Vec::new()).unwrap());
        if slice % 10 == 9 {
            machine.flush().unwrap();
            drop((bundled, machine));
            (bundled, machine) = open(0);
        }
        compare([&bundled, &single], slice % 10 == 9);
        has_shared_rows = has_shared_rows || rows(&bundled) < rows(&single);
    }
    assert!(has_shared_rows, "no bundle had several pushes");
    assert_eq!((bundled.failure(), single.failure()), (None, None));
}

pub(super) fn first_entry(generator: &mut Generator) -> Entry {
    let (position, mut batch) = generator.world();
    let settings = ClusterSettings { owed_per_terminal_max: 6, ..ClusterSettings::default() };
    let raise = Command::own(CommandBody::Raise { level: Level::V0_3, settings });
    batch.as_mut().unwrap().commands.insert(0, raise);
    (position, batch)
}

fn commands(entries: &mut [Entry]) -> impl Iterator<Item = &mut CommandBody> {
    let batches = entries.iter_mut().filter_map(|(_, batch)| batch.as_mut());
    batches.flat_map(|batch| &mut batch.commands).map(|command| &mut command.body)
}

fn push_of(body: &mut CommandBody) -> Option<&mut AcceptPush> {
    match body {
        CommandBody::AcceptPush(push) | CommandBody::AcceptPushWith(push, _) => Some(push),
        CommandBody::AfterExchange(_, body) => push_of(body),
        _ => None,
    }
}

/// Makes most pushes plain, and some live long enough to be filed.
fn favour_bundles(body: &mut CommandBody) {
    if let Some(push) = push_of(body).filter(|push| push.ttl_ms % 4 != 0) {
        push.options = PushOptions { urgent: push.options.urgent, ..PushOptions::default() };
        push.ttl_ms *= 1 + push.ttl_ms % 7;
    } else if let CommandBody::PurgePushes { limit, .. } | CommandBody::PurgePublishes { limit, .. } = body {
        // A bundle's due pushes are purged together, so a limit would end the two purges at different pushes.
        *limit *= 1_000;
    }
}

fn compare(tables: [&Tables; 2], is_thorough: bool) {
    let applied = tables[0].applied();
    let (now_ms, last) = (applied.at_ms, applied.last_push);
    let first = if is_thorough { 1 } else { last.0.saturating_sub(20) };
    for push in (first..=last.0 + 1).map(PushId) {
        same(tables, |it| (push, it.push(push).map(without_own_key), it.message(push), it.counts(push)));
        same(tables, |it| {
            (push, it.pending_by_id(push), it.marked(push), it.targets(push, State::Delivered))
        });
    }
    let temporary = (0..ANONYMOUS).map(|n| TerminalNo::UNREGISTERED_FIRST.0 + n);
    let nos: Vec<_> = (1..=REGISTERED).chain(temporary).map(TerminalNo).collect();
    same(tables, |it| it.who_is_owed(&nos).iter().collect::<Vec<_>>());
    for &no in nos.iter().skip(applied.index as usize % 9).step_by(if is_thorough { 1 } else { 9 }) {
        same(tables, |it| {
            (no, it.owed(no, PushId(first), last, now_ms, 3), it.owed_len(no, 99), it.oldest_owed(no))
        });
        same(tables, |it| {
            (no, (1..).find_map(|turn| it.owed_page(no, After::default(), last, now_ms, 4, turn)))
        });
        same(tables, |it| {
            (no, [true, false].map(|all| it.pending_for(no, all)), it.owed_before(no, last, false, 99))
        });
    }
    same(tables, |it| sorted(it.expiries_due(None, now_ms + 500, usize::MAX)));
    same(tables, |it| {
        [Queue::Expiry, Queue::Settled(Sender::BackEnd), Queue::Settled(Sender::Terminal)]
            .map(|queue| it.earliest(queue, u64::MAX))
    });
    same(tables, |it| it.pending_qos0(PushId(first), last, 7));
    same(tables, |it| {
        let (mut pushes, upto) = it.accepted_after(PushId(first), last, 7);
        // A broad push with a key always looks for older ones.
        pushes.iter_mut().for_each(|push| Arc::make_mut(push).collapses = false);
        (pushes, upto)
    });
    same(tables, |it| {
        let mut count = PendingCount::default();
        while !it.count_owed(&mut count, 3) {}
        count.by_app
    });
    for app in APPS {
        same(tables, |it| it.app_record(app));
        same(tables, |it| listed(it, app, now_ms - 700));
        same(tables, |it| it.receipts(it.receipts_begin(app), PageLimits { rows: 500, bytes: 1 << 20 }));
    }
}

fn same<T: PartialEq + Debug>([bundled, single]: [&Tables; 2], query: impl Fn(&Tables) -> T) {
    assert_eq!(query(bundled), query(single), "after entry {}", bundled.applied().index);
}

fn without_own_key(mut record: PushRecord) -> PushRecord {
    record.options.collapse_key.take_if(|key| key.starts_with(OWN_KEY));
    record
}

fn sorted(mut pushes: Vec<PushId>) -> Vec<PushId> {
    pushes.sort_unstable();
    pushes
}

/// Lists the newest pushes from before `until_ms`, in short pages.
fn listed(tables: &Tables, app: AppId, until_ms: u64) -> Vec<(PushId, PushRecord)> {
    let mut query = PushQuery { app, until_ms: Some(until_ms), ..PushQuery::default() };
    let mut all = Vec::new();
    while all.len() < 12 {
        let page = tables.find_pushes(&query, 2, |_, _| true);
        all.extend(page.pushes.into_iter().map(|found| (found.id, without_own_key(found.record))));
        let Some((before, _)) = page.next else { break };
        query.before = Some(before);
    }
    all
}
