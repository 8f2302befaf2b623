//! Tests that long work is done in steps, and that its cut-offs take effect before the steps are done.
//!
//! Apply's debug assertion fails any entry here that exceeds its budget.

mod audiences;
mod cut_offs;
mod handed_out;
mod logins;
mod long_backlogs;
mod other_apps;
mod same_result;
mod sessions;
mod sparse_blocks;

use std::ops::Range;

use cluster_proto::{
    AppId, Audience, DropReason, Level, PushId, PushKind, State, TerminalNo,
    command::{AcceptOption, AcceptPush, CommandBody, NewTerminal, Pace, ReleasePlan, TerminalChange},
    settings::ClusterSettings,
    sign_in::{HandedPushes, SignInChange},
};
use tables::{
    Applied,
    world::{
        id, message,
        store::{Store, accept, set},
    },
};

const APP: AppId = AppId::DEFAULT;
const LOGGED_OUT: State = State::Dropped(DropReason::LoggedOut);
const SESSION_GONE: State = State::Dropped(DropReason::SessionGone);

/// Terminal `n` has the number `n + 1` and the user `old-n`, whom a change of alias signs out.
fn store(step_rows: u32, terminals: u32) -> Store {
    let mut store = Store::with_steps_of(step_rows);
    raise(&mut store, Level::NEWEST);
    populate(&mut store, APP, terminals);
    store
}

fn raise(store: &mut Store, level: Level) {
    store.apply(CommandBody::Raise { level, settings: ClusterSettings::default() });
}

fn populate(store: &mut Store, app: AppId, terminals: u32) {
    store.apply(CommandBody::Terminal(TerminalChange::SignIn(SignInChange::SetAliasChange {
        app,
        logs_out: true,
    })));
    store.apply(register(app, 0..terminals, "old"));
}

fn register(app: AppId, terminals: Range<u32>, user: &str) -> CommandBody {
    let new = |n| NewTerminal { id: id(n), tags: None, alias: Some(format!("{user}-{n}")) };
    CommandBody::RegisterTerminals { app, terminals: terminals.map(new).collect() }
}

/// Gives terminals of the default app new users, while only `in_flight` is handed out to them.
fn change_users(terminals: Range<u32>, user: &str, in_flight: &[PushId]) -> CommandBody {
    let nos = set(terminals.clone().map(|n| n + 1));
    let pushes = in_flight.iter().map(|push| (*push, nos.clone())).collect();
    let handed = HandedPushes { terminals: nos, after: PushId(0), upto: PushId(u64::MAX), pushes };
    CommandBody::WithHanded(Box::new(handed), Box::new(register(APP, terminals, user)))
}

fn push_to(app: AppId, audience: Audience) -> AcceptPush {
    let message = cluster_proto::Message { app, ..message(PushKind::Identity, "a", None) };
    AcceptPush { ttl_ms: 3_600_000, ..accept(message, audience) }
}

fn scheduled(store: &Store, mut push: AcceptPush) -> AcceptPush {
    push.options.release = Some(ReleasePlan { not_before_ms: store.at_ms + 1_000, pace: Pace::AtOnce });
    push
}

fn send(store: &mut Store, push: AcceptPush, options: Vec<AcceptOption>) -> PushId {
    match store.apply(CommandBody::accept_push(push, options)) {
        Applied::Accepted { push, .. } => push,
        other => panic!("{other:?}"),
    }
}

fn broadcasts(store: &mut Store, app: AppId, count: usize) -> Vec<PushId> {
    (0..count).map(|_| send(store, push_to(app, Audience::All), Vec::new())).collect()
}

/// Returns what a pull of the terminal gets, or `None` if it must wait.
fn pull(store: &Store, no: u32) -> Option<Vec<PushId>> {
    let upto = store.tables.applied().last_push;
    let page =
        |turn| store.tables.owed_page(TerminalNo(no), Default::default(), upto, store.at_ms, 256, turn);
    Some((1..1_000).find_map(page)?.iter().map(|row| row.of).collect())
}

fn create_other_app(store: &mut Store) -> AppId {
    match store.apply(tables::world::store::create("other")) {
        Applied::App(app) => app,
        other => panic!("{other:?}"),
    }
}

/// Returns how many rows of deferred work and of cut-offs are stored.
fn leftovers(store: &Store) -> usize {
    let rows = store.tables.rows_by_tag().unwrap();
    [0xe8, 0xe9].iter().filter_map(|tag| rows.get(tag)).sum()
}
