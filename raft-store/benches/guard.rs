//! Measures the proposer, and apply on real tables, for `make bench-guard`.
//!
//! Callgrind finds the `guard_*` functions by name and counts the instructions of each, without the database's own
//! threads. No two of them may have the same body, or the compiler would merge them.
#![allow(clippy::print_stdout, reason = "it says which cases there are")]

use cluster_proto::{
    AppId, Audience, Incarnation, Level, Message, MessageProperties, NodeId, Outcome, Partition, PushId,
    PushKind, Qos, State, TerminalId, TerminalNo, TerminalSet,
    audience::OptOut,
    bundle::OpenBundle,
    command::{
        AcceptBundle, AcceptOption, AcceptPush, AudienceChange, CallBundle, IdempotencyKey, NewTerminal,
        PushOptions,
    },
    link::{Lane, Origin, Receipt},
};
use raft_store::{ClusterSettings, Command, CommandBatch, CommandBody};
use tables::{Applied, EntryPosition, StateMachine, Tables, TablesOptions};
use tempfile::TempDir;

const CASES: [(&str, fn()); 9] = [
    ("accept", accept),
    ("receipts", receipts),
    ("broad", broad),
    ("bundle", bundle),
    ("settle", settle),
    ("file", file),
    ("purge", purge),
    ("propose", propose),
    ("standard", standard),
];

/// Pushes to one terminal each.
const SMALL: u32 = 1_000;
/// Commands, or receipts, in one log entry.
const PER_ENTRY: usize = 100;
/// Terminals of the broad push.
const BROAD: u32 = 100_000;
/// Log entries that its receipts come in.
const BATCHES: u32 = 10;

/// The first byte of the keys of owed rows.
const OWED_TAG: u8 = 0x58;

const EDGE: NodeId = NodeId(1);
const INCARNATION: Incarnation = Incarnation(1);
/// The same in every run.
const AT_MS: u64 = 1_000_000;

/// Runs the case that is named; without one, says which there are.
fn main() {
    let wanted = std::env::args().nth(1);
    for (name, run) in CASES {
        match &wanted {
            Some(wanted) if wanted == name => run(),
            Some(_) => {}
            None => println!("{name}"),
        }
    }
}

// ------------------------------------------------------------ cases

fn accept() {
    accepted();
}

/// Tables in which the small pushes wait.
fn accepted() -> (Store, Vec<PushId>) {
    let mut store = Store::new(SMALL);
    let commands: Vec<_> = (1..=SMALL).map(|no| push(Audience::Terminals(vec![id(no)]))).collect();
    let entries: Vec<_> = commands.chunks(PER_ENTRY).map(|commands| entry(commands.to_vec())).collect();
    let pushes = guard_accept(&mut store, &entries);
    assert_eq!(pushes.len(), SMALL as usize);
    (store, pushes)
}

#[inline(never)]
fn guard_accept(store: &mut Store, entries: &[Vec<u8>]) -> Vec<PushId> {
    let mut pushes = Vec::new();
    for entry in entries {
        for answer in store.apply(entry) {
            if let Applied::Accepted { push, .. } = answer {
                pushes.push(push);
            }
        }
    }
    pushes
}

fn receipts() {
    let (mut store, pushes) = accepted();
    let entries = receipts_of(&pushes);
    assert_eq!(guard_receipts(&mut store, &entries), entries.len());
    assert!(pushes.into_iter().all(|push| store.delivered(push) == 1));
}

#[inline(never)]
fn guard_receipts(store: &mut Store, entries: &[Vec<u8>]) -> usize {
    let mut done = 0;
    for entry in entries {
        done += usize::from(store.apply(entry) == [Applied::Done]);
    }
    done
}

/// A push to everyone, and its receipts from all over the numbers.
fn broad() {
    let mut store = Store::new(BROAD);
    let first = PushId::new(Partition::FIRST, 1);
    let mut entries = vec![entry(vec![push(Audience::All)])];
    for batch in 1..=BATCHES {
        let terminals = (batch..=BROAD).step_by(BATCHES as usize).map(TerminalNo).collect();
        entries.push(record(batch.into(), &[delivered(first, terminals)]));
    }
    guard_broad(&mut store, &entries);
    assert_eq!(store.delivered(first), BROAD.into());
}

#[inline(never)]
fn guard_broad(store: &mut Store, entries: &[Vec<u8>]) {
    for entry in entries {
        store.apply(entry);
    }
}

// ------------------------------------------------------------ cases of level 8

/// The pushes of `accept` in bundles, as a batch proposes them.
fn bundle() {
    bundled();
}

fn bundle_to(nos: &[u32]) -> Command {
    let mut open = OpenBundle::default();
    nos.iter().for_each(|no| to(Audience::Terminals(vec![id(*no)])).add_to(&mut open));
    Command::own(CommandBody::AcceptBundle(AcceptBundle {
        pushes: open.close(),
        refused: 0,
        category: None,
        sender: Some("shop".to_owned()),
    }))
}

/// Encoding, compressing, batching and decoding those bundles, and a tenth as many single pushes.
fn propose() {
    let singles = (1..=SMALL / 10).map(|no| push(Audience::Terminals(vec![id(no)])));
    guard_propose(&Vec::from_iter(Vec::from_iter(1..=SMALL).chunks(64).map(bundle_to).chain(singles)));
}

#[inline(never)]
fn guard_propose(commands: &[Command]) {
    assert_eq!(raft_store::propose_without_raft(commands), commands.len());
}

fn bundled() -> (Store, Vec<PushId>) {
    let mut store = Store::new(SMALL);
    let raise = CommandBody::Raise { level: Level::V0_3, settings: ClusterSettings::default() };
    store.apply(&entry(vec![Command::own(raise)]));
    let nos: Vec<_> = (1..=SMALL).collect();
    let entries: Vec<_> =
        nos.chunks(PER_ENTRY).map(|nos| entry(nos.chunks(64).map(bundle_to).collect())).collect();
    let results = guard_bundle(&mut store, &entries);
    let id = |result: &Applied| if let Applied::Accepted { push, .. } = result { Some(*push) } else { None };
    let pushes: Vec<_> = results.iter().flat_map(Applied::each).filter_map(id).collect();
    assert_eq!(pushes.len(), SMALL as usize);
    (store, pushes)
}

#[inline(never)]
fn guard_bundle(store: &mut Store, entries: &[Vec<u8>]) -> Vec<Applied> {
    entries.iter().flat_map(|entry| store.apply(entry)).collect()
}

/// The receipts of pushes in young bundles.
fn settle() {
    settled();
}

fn settled() -> (Store, Vec<PushId>) {
    let (mut store, pushes) = bundled();
    assert!(guard_settle(&mut store, &receipts_of(&pushes)));
    assert!(pushes.iter().all(|push| store.delivered(*push) == 1));
    (store, pushes)
}

#[inline(never)]
fn guard_settle(store: &mut Store, entries: &[Vec<u8>]) -> bool {
    entries.iter().all(|entry| store.apply(entry) == [Applied::Done])
}

/// Writing the owed rows of bundled pushes that stay pending.
fn file() {
    let (mut store, _) = bundled();
    let later = CommandBatch { at_ms: AT_MS + 3_000, commands: Vec::new() };
    guard_file(&mut store, &postcard::to_vec(&later).expect("encode an entry"));
    assert_eq!(store.tables.rows_by_tag().expect("count rows")[&OWED_TAG], SMALL as usize);
}

#[inline(never)]
fn guard_file(store: &mut Store, entry: &[u8]) {
    store.apply(entry);
}

fn purge() {
    let (mut store, pushes) = settled();
    let purge = CommandBody::PurgePushes { settled_before_ms: AT_MS + 1, limit: SMALL };
    assert!(guard_purge(&mut store, &entry(vec![Command::own(purge)])));
    assert!(pushes.into_iter().all(|push| store.tables.counts(push).is_none()));
}

#[inline(never)]
fn guard_purge(store: &mut Store, entry: &[u8]) -> bool {
    store.apply(entry) == [Applied::Done]
}

// ------------------------------------------------------------ cases of level 9

/// The whole life of the benchmark's standard push: accepted in a bundle, acknowledged by two devices, and purged.
fn standard() {
    const USERS: u32 = 250;
    let (app, category) = (AppId::DEFAULT, "orders");
    let user = |n: u32| format!("user-{:04}", n % USERS);
    let mut store = Store::new(0);
    let terminals =
        (0..2 * USERS).map(|n| NewTerminal { id: id(n + 1), tags: None, alias: Some(user(n / 2)) });
    let names = |first: u32| (first..USERS).step_by(50).map(|n| OptOut::Alias(user(n))).collect();
    let setup = [
        CommandBody::Raise { level: Level::V0_4, settings: ClusterSettings::default() },
        CommandBody::RegisterTerminals { app, terminals: terminals.collect() },
        CommandBody::Audience(AudienceChange::SetOptOuts { app, names: names(0), is_out: true }),
        CommandBody::Audience(AudienceChange::SetCategoryOptOuts {
            app,
            category: category.to_owned(),
            names: names(25),
            is_out: true,
        }),
    ];
    setup.into_iter().for_each(|body| drop(store.apply(&entry(vec![Command::own(body)]))));

    let push = |n: u32| {
        let digest = u128::from(n).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835);
        let idempotency = Some(IdempotencyKey { key: format!("{digest:036x}"), digest });
        AcceptPush { idempotency, ..to(Audience::Aliases(vec![user(n)])) }
    };
    let id_of = |n: u32| PushId::new(Partition::FIRST, u64::from(n) + 1);
    let mut entries = Vec::new();
    for (seq, some) in (1..).zip(Vec::from_iter(0..SMALL).chunks(50)) {
        let mut bundle = CallBundle::with_room(Level::V0_4, some.len(), &push(0));
        some.iter().for_each(|n| bundle.add(push(*n), vec![AcceptOption::Category(category.to_owned())]));
        entries.push(entry(vec![Command::own(bundle.close("shop".to_owned()))]));
        let devices = |n: u32| (1..=2).map(|nth| TerminalNo(n % USERS * 2 + nth)).collect();
        let reached = some.iter().filter(|n| *n % 25 != 0);
        entries.push(record(seq, &Vec::from_iter(reached.map(|n| delivered(id_of(*n), devices(*n))))));
    }
    guard_standard(&mut store, &entries, (id_of(1), 2));
    assert!((0..SMALL).all(|n| store.tables.counts(id_of(n)).is_none()));
}

/// Applies the entries, checks how many terminals have received one push, and purges all.
#[inline(never)]
fn guard_standard(store: &mut Store, entries: &[Vec<u8>], (push, devices): (PushId, u64)) {
    entries.iter().for_each(|entry| drop(store.apply(entry)));
    assert_eq!(store.delivered(push), devices);
    let purge = CommandBody::PurgePushes { settled_before_ms: AT_MS + 1, limit: SMALL };
    store.apply(&entry(vec![Command::own(purge)]));
}

// ------------------------------------------------------------ the tables

struct Store {
    tables: Tables,
    machine: StateMachine,
    /// Removed last.
    _directory: TempDir,
}

impl Store {
    /// With an edge, and terminals from number 1 on.
    fn new(terminals: u32) -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let (tables, machine) =
            tables::open(directory.path(), TablesOptions::default()).expect("open tables");
        let mut store = Self { tables, machine, _directory: directory };
        let started = CommandBody::EdgeStarted { edge: EDGE, incarnation: INCARNATION };
        store.apply(&entry(vec![Command::own(started)]));
        let new: Vec<_> =
            (1..=terminals).map(|no| NewTerminal { id: id(no), tags: None, alias: None }).collect();
        for some in new.chunks(10_000) {
            let body = CommandBody::RegisterTerminals { app: AppId::DEFAULT, terminals: some.to_vec() };
            store.apply(&entry(vec![Command::own(body)]));
        }
        store
    }

    fn apply(&mut self, entry: &[u8]) -> Vec<Applied> {
        let batch = postcard::from_bytes(entry).expect("decode an entry");
        let position = EntryPosition { term: 1, index: self.machine.applied_position().index + 1 };
        let answers = self.machine.apply(vec![(position, Some(batch))], None, &mut Vec::new());
        answers.expect("apply an entry").pop().expect("an answer for each entry")
    }

    fn delivered(&self, push: PushId) -> u64 {
        self.tables.counts(push).map_or(0, |counts| counts.of(State::Delivered))
    }
}

// ------------------------------------------------------------ log entries

fn entry(commands: Vec<Command>) -> Vec<u8> {
    postcard::to_vec(&CommandBatch { at_ms: AT_MS, commands }).expect("encode an entry")
}

fn push(audience: Audience) -> Command {
    Command::own(CommandBody::AcceptPush(to(audience)))
}

fn to(audience: Audience) -> AcceptPush {
    let message = Message {
        app: AppId::DEFAULT,
        kind: PushKind::Identity,
        topic: "news/today".to_owned(),
        qos: Qos::AtLeastOnce,
        payload: vec![b'.'; 200].into(),
        properties: MessageProperties::default(),
        publisher: None,
        retain: false,
        tells_expiry: false,
    };
    AcceptPush {
        message,
        audience,
        online: None,
        ttl_ms: 3_600_000,
        options: PushOptions::default(),
        retained_ttl_ms: None,
        exchange: None,
        idempotency: None,
    }
}

/// Returns the entries in which the first terminal acknowledges the first push, and so on.
fn receipts_of(pushes: &[PushId]) -> Vec<Vec<u8>> {
    let receipt = |(push, no)| delivered(push, TerminalSet::one(TerminalNo(no)));
    let receipts: Vec<_> = pushes.iter().copied().zip(1..).map(receipt).collect();
    (1..).zip(receipts.chunks(PER_ENTRY)).map(|(seq, some)| record(seq, some)).collect()
}

/// What the edge reports in its batch number `seq`.
fn record(seq: u64, receipts: &[Receipt]) -> Vec<u8> {
    let origin = Some(Origin { edge: EDGE, incarnation: INCARNATION, lane: Lane::Receipts, seq });
    let body = CommandBody::RecordReceipts { items: receipts.to_vec(), steps: Vec::new() };
    entry(vec![Command { origin, body }])
}

fn delivered(push: PushId, terminals: TerminalSet) -> Receipt {
    Receipt { push, outcome: Outcome::Delivered, terminals }
}

fn id(no: u32) -> TerminalId {
    TerminalId::new(format!("terminal-{no:08}")).expect("a valid id")
}
