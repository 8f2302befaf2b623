use cluster_proto::{
    Audience, Level, PushId, TerminalNo,
    command::{AcceptOption, AcceptPush, Command, CommandBody, NewTerminal, Pace},
    erasure::ERASURE_INTERVAL_MS,
    fallback::{FallbackOptions, Unless},
    provenance::{AudienceText, SentBy},
    settings::ClusterSettings,
    user::UserChange,
};
use tables::{
    Applied, FunnelBy, FunnelOf, PushQuery,
    world::{
        fallback::set_webhook,
        id,
        people::{self, campaign, campaign_label, fallback_per_user, set_alias, set_tag},
        store::{Store, set},
    },
};

use super::{APP, HOUR_MS, accepted, command, fill, planned, release, send, store, to, to_users};

const NAME: &str = "ada-lovelace";
const SECRET: &str = "a secret";

fn secret(mut push: AcceptPush) -> AcceptPush {
    push.message.payload = SECRET.into();
    push
}

pub(super) fn erase(store: &mut Store, user: &str) {
    while let Applied::Changed { next: Some(_), .. } =
        store.apply(people::command(UserChange::Erase(APP, user.to_owned())))
    {}
    store.finish_deferred();
}

/// Returns the number of steps.
pub(super) fn sweep(store: &mut Store, ms: u64) -> usize {
    store.at_ms += ms;
    let mut steps = 0;
    while store.tables.sweep_due(store.at_ms).is_some() {
        store.apply(people::command(UserChange::Sweep(APP)));
        steps += 1;
    }
    steps
}

fn listed(store: &Store, user: Option<&str>) -> Vec<PushId> {
    let query = PushQuery { app: APP, user: user.map(str::to_owned), ..PushQuery::default() };
    store.tables.find_pushes(&query, 1_000, |_, _| true).pushes.iter().rev().map(|push| push.id).collect()
}

#[test]
fn an_erased_user_is_hidden_at_once_and_in_no_row_after_the_sweep() {
    for step_rows in [16, 4_096] {
        let mut store = fill(Store::with_steps_of(step_rows), 4, 1);
        for body in
            [set_webhook(APP), fallback_per_user(), set_alias([1, 2], NAME), set_tag(NAME, "note", SECRET)]
        {
            store.apply(body);
        }
        let bundle = [
            to_users(&["u2"]),
            secret(to_users(&[NAME])),
            to_users(&[NAME, "u3"]),
            secret(to(Audience::Terminals(vec![id(0)]))),
        ];
        let bundle =
            store.entry(bundle.map(|push| Command::own(command(push, vec![campaign("all")]))).into());
        let bundle: Vec<_> = bundle.into_iter().map(accepted).collect();
        store.deliver(bundle[1], TerminalNo(1));
        let fallback =
            AcceptOption::Fallback(FallbackOptions { after_ms: HOUR_MS, unless: Unless::Delivered });
        let later = |push| planned(push, 5 * HOUR_MS, Pace::AtOnce);
        let scheduled = send(&mut store, later(secret(to_users(&[NAME]))), vec![AcceptOption::LateAudience]);
        let shared =
            send(&mut store, later(to_users(&[NAME, "u3"])), vec![AcceptOption::LateAudience, fallback]);
        store.apply(set_alias([2], "next"));
        assert_eq!(listed(&store, Some(NAME)), [bundle[1], bundle[2], bundle[3], scheduled, shared]);

        erase(&mut store, NAME);
        let check = |store: &Store| {
            assert_eq!(listed(store, None), [bundle[0], bundle[2], shared]);
            assert_eq!((listed(store, Some(NAME)), listed(store, Some("next"))), (vec![], vec![]));
            assert!(
                store.tables.push(scheduled).is_none() && store.tables.terminal_no(APP, &id(0)).is_none()
            );
            assert!(
                !format!("{:?}", [bundle[2], shared].map(|push| store.tables.push_source(push)))
                    .contains(NAME)
            );
            let funnel = store
                .tables
                .funnel(APP, &FunnelOf::Campaign(campaign_label("all")), FunnelBy::Terminal)
                .unwrap();
            assert_eq!((funnel.pushes, funnel.total.delivered), (4, 1));
        };
        check(&store);
        assert_eq!(sweep(&mut store, 2_000) > 1, step_rows == 16);
        let mut store = store.reopened();
        check(&store);
        assert_eq!([NAME, SECRET].map(|text| store.tables.rows_containing(text).unwrap()), [[[0; 0]; 0]; 2]);
        store.at_ms += 5 * HOUR_MS;
        release(&mut store);
        assert_eq!(store.tables.audience(shared).unwrap().len(), 1);
    }
}

#[test]
fn a_new_user_with_an_erased_name_gets_nothing_of_the_old_one_and_loses_nothing() {
    let mut store = store(3, 1);
    erase(&mut store, "u2");
    sweep(&mut store, 2_000);
    let old = planned(secret(to_users(&["u0"])), store.at_ms + HOUR_MS, Pace::AtOnce);
    let old = send(&mut store, old, vec![AcceptOption::LateAudience]);
    erase(&mut store, "u0");
    store.apply(set_alias([2], "u0"));
    let new = send(&mut store, to_users(&["u0"]), Vec::new());
    assert_eq!(sweep(&mut store, HOUR_MS), 0);
    release(&mut store);
    assert_eq!(store.tables.audience(old).unwrap().len(), 0);
    assert_eq!(listed(&store, Some("u0")), [new]);
    sweep(&mut store, ERASURE_INTERVAL_MS);
    assert_eq!((listed(&store, None), store.tables.is_erasing(APP)), (vec![new], false));
}

#[test]
fn a_widely_shared_alias_is_erased_in_several_commands() {
    let mut store = store(1, 200);
    erase(&mut store, "u0");
    sweep(&mut store, 2_000);
    assert_eq!(
        (store.tables.devices_of(APP, "u0").len(), store.tables.device_count(APP, "u0")),
        (0, Some(0))
    );
}

#[test]
fn a_sweep_counts_the_names_in_each_audience_against_its_budget() {
    let mut store = fill(Store::with_steps_of(256), 1, 1);
    let names: Vec<_> = (0..100).map(|n| format!("user-{n}")).collect();
    let written = AudienceText { text: format!("alias:{}", names.join(",")), is_cut: false };
    let names: Vec<_> = names.iter().map(String::as_str).collect();
    for written in [None, Some(written)] {
        for _ in 0..20 {
            let sent_by = AcceptOption::SentBy(SentBy { written: written.clone(), ..SentBy::new("test") });
            accepted(store.apply(CommandBody::accept_push(to_users(&names), vec![sent_by])));
        }
    }
    erase(&mut store, "u0");
    let steps = sweep(&mut store, 2_000);
    assert!(steps >= 40 * names.len() / (2 * 256 + names.len()), "{steps} steps");
}

#[test]
fn a_device_without_a_user_is_erased_with_its_last_user_although_no_push_was_stored_when_that_user_left() {
    let mut store = store(2, 1);
    for alias in ["", NAME, ""] {
        store.apply(set_alias([1], alias));
    }
    let push = send(&mut store, to(Audience::Terminals(vec![id(0)])), Vec::new());
    erase(&mut store, "u0");
    assert_eq!(listed(&store, None), [push], "an earlier user of the device");
    erase(&mut store, NAME);
    assert_eq!(listed(&store, None), []);
}

#[test]
fn pushes_by_id_are_erased_with_the_user_whose_devices_have_another_user_or_are_deleted() {
    let mut store = store(4, 1);
    store.apply(set_alias(1..=3, NAME));
    let by_id = |ids: &[u32]| to(Audience::Terminals(ids.iter().copied().map(id).collect()));
    for ids in [&[0][..], &[1], &[0, 1, 2]] {
        send(&mut store, secret(by_id(ids)), Vec::new());
    }
    // A push of a level below 8 has no record of its audience.
    accepted(store.apply(CommandBody::AcceptPush(secret(by_id(&[0])))));
    let shared = send(&mut store, by_id(&[0, 3]), Vec::new());
    let with_user_without_device = send(&mut store, to_users(&[NAME, "nobody"]), Vec::new());
    let written = Some(AudienceText { text: "user:u3,".to_owned(), is_cut: true });
    let sent_by = AcceptOption::SentBy(SentBy { written, ..SentBy::new("test") });
    let cut = accepted(store.apply(CommandBody::accept_push(to_users(&[NAME, "nobody"]), vec![sent_by])));
    let scheduled = send(&mut store, planned(by_id(&[0]), HOUR_MS, Pace::AtOnce), Vec::new());
    let late = planned(to(Audience::Known(vec![id(1), id(9)])), HOUR_MS, Pace::AtOnce);
    let late = send(&mut store, late, vec![AcceptOption::LateAudience]);
    store.apply(set_alias([1], "next"));
    store.apply(CommandBody::DeleteTerminals { app: APP, terminals: set([2]) });
    store.finish_deferred();
    let to_next = send(&mut store, by_id(&[0]), Vec::new());

    erase(&mut store, NAME);
    let kept = [shared, with_user_without_device, cut, scheduled, late, to_next];
    assert_eq!(listed(&store, None), kept);
    sweep(&mut store, 2_000);
    assert_eq!(listed(&store, None), kept);
    assert_eq!(store.tables.rows_containing(SECRET).unwrap(), [[0; 0]; 0]);
}

#[test]
fn pushes_by_id_to_the_previous_user_of_a_device_stay_until_that_user_is_erased() {
    let mut store = store(2, 1);
    let by_id = |store: &mut Store, no| send(store, to(Audience::Terminals(vec![id(no)])), Vec::new());
    let mut to_previous = Vec::new();
    for user in [NAME, "previous", NAME] {
        store.apply(set_alias(1..=2, user));
        let sent = [0, 1].map(|no| by_id(&mut store, no));
        to_previous.extend(sent.into_iter().filter(|_| user != NAME));
    }
    // The second device stays, because it has no user when the erasure begins.
    store.apply(set_alias([2], ""));

    erase(&mut store, NAME);
    assert_eq!(listed(&store, None), to_previous);
    sweep(&mut store, 2_000);
    assert_eq!(listed(&store, Some("previous")), to_previous);
    erase(&mut store, "previous");
    assert_eq!(listed(&store, None), []);
}

#[test]
fn an_erased_push_stays_erased_when_the_next_user_leaves_the_device_before_the_sweep() {
    let mut store = store(1, 1);
    for alias in [NAME, ""] {
        store.apply(set_alias([1], alias));
    }
    send(&mut store, secret(to(Audience::Terminals(vec![id(0)]))), Vec::new());
    erase(&mut store, NAME);
    for alias in ["next", ""] {
        store.apply(set_alias([1], alias));
    }
    assert_eq!(listed(&store, None), []);
    sweep(&mut store, 2_000);
    assert_eq!(store.tables.rows_containing(SECRET).unwrap(), [[0; 0]; 0]);
}

#[test]
fn the_many_former_devices_of_a_shared_alias_are_covered_in_several_commands() {
    let mut store = store(1, 600);
    store.apply(set_alias(1..=600, ""));
    store.finish_deferred();
    send(&mut store, to(Audience::Terminals(vec![id(599)])), Vec::new());
    let first = store.apply(people::command(UserChange::Erase(APP, "u0".to_owned())));
    assert!(matches!(first, Applied::Changed { next: Some(_), .. }), "{first:?}");
    erase(&mut store, "u0");
    assert_eq!(listed(&store, None), []);
}

/// Apply panics in a test if one command touches too many rows.
#[test]
fn the_long_history_of_a_shared_alias_is_erased_in_several_commands() {
    let mut store = fill(Store::with_steps_of(256), 1, 8_000);
    let first_push = send(&mut store, to(Audience::Terminals(vec![id(0)])), Vec::new());
    for (alias, terminals) in [(NAME, 2..=8_000), ("next", 2..=8_000), ("", 8_000..=8_000)] {
        store.apply(set_alias(terminals, alias));
        store.finish_deferred();
        send(&mut store, to(Audience::Terminals(vec![id(0)])), Vec::new());
    }
    let to_left_by_next = send(&mut store, to(Audience::Terminals(vec![id(7_999)])), Vec::new());
    erase(&mut store, NAME);
    sweep(&mut store, 2_000);
    assert_eq!(store.tables.rows_containing(NAME).unwrap(), [[0; 0]; 0]);
    assert!([first_push, to_left_by_next].iter().all(|push| listed(&store, None).contains(push)));
}

#[test]
fn devices_that_a_user_left_before_level_9_are_covered_unless_another_user_left_them_later() {
    let mut store = Store::new();
    let raise = |level| CommandBody::Raise { level, settings: ClusterSettings::default() };
    store.apply(raise(Level::V0_3));
    let terminal = |n| NewTerminal { id: id(n), tags: None, alias: Some(NAME.to_owned()) };
    store.apply(CommandBody::RegisterTerminals { app: APP, terminals: (0..600).map(terminal).collect() });
    for (alias, terminals) in [("", 1..=600), ("next", 600..=600), ("", 600..=600)] {
        send(&mut store, to(Audience::All), Vec::new());
        store.apply(set_alias(terminals, alias));
    }
    store.apply(raise(Level::V0_4));
    store.finish_deferred();
    let pushes = [0, 598, 599].map(|n| send(&mut store, to(Audience::Terminals(vec![id(n)])), Vec::new()));
    erase(&mut store, NAME);
    assert_eq!(pushes.map(|push| listed(&store, None).contains(&push)), [false, false, true]);
}
