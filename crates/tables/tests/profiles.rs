//! Tests the profiles of terminals, their indexes, and registrations that merge tags.

use cluster_proto::{
    AppId, Audience, Level, TerminalNo, TerminalSet,
    command::{CommandBody, NewTerminal, TerminalChange},
    limits::TAGS_MAX,
    profile::{IRREGULAR_QUIET_HOURS_MAX, Profile, ProfileChange, QuietHours, Registration},
};
use tables::{
    Applied, Refusal,
    world::{
        id,
        store::{Store, create, set},
    },
};

const APP: AppId = AppId::DEFAULT;

fn store(terminals: u32) -> Store {
    let mut store = Store::new();
    store.apply(CommandBody::Raise { level: Level::V0_3, settings: Default::default() });
    store.register(terminals);
    store
}

fn living_in(language: &str, zone: &str) -> ProfileChange {
    fabric_core::profile::parse_change(Some(language), Some(zone), None).unwrap()
}

fn update(store: &mut Store, terminals: TerminalSet, profile: ProfileChange) -> Applied {
    let change = TerminalChange::UpdateProfiles { app: APP, terminals, attributes: Box::default(), profile };
    store.apply(CommandBody::Terminal(change))
}

fn register(store: &mut Store, all: impl IntoIterator<Item = Registration>) -> Applied {
    store.apply(CommandBody::Terminal(TerminalChange::Register(APP, all.into_iter().collect())))
}

#[test]
fn the_indexes_follow_changes_and_deletions() {
    for size in [10, 200] {
        let mut store = store(size);
        update(&mut store, set(1..=4), living_in("pt-BR", "Asia/Tokyo"));
        let repeated = update(&mut store, set(1..=5), living_in("pt-BR", "Asia/Tokyo"));
        assert_eq!(repeated, Applied::Changed { changed: 1, full: 0, next: None });
        update(&mut store, set([1]), living_in("pt", "UTC"));
        update(&mut store, set([2]), living_in("", ""));
        let speakers =
            |tag: &str| store.tables.resolve(&Audience::Language(tag.into()), APP, "", None, 0).unwrap();
        assert_eq!([speakers("pt"), speakers("pt-BR")], [set([1, 3, 4, 5]), set(3..=5)]);
        assert_eq!(store.tables.time_zones(APP), ["Asia/Tokyo", "UTC"]);
        store.apply(CommandBody::DeleteTerminals { app: APP, terminals: set(3..=5) });
        assert_eq!(store.tables.time_zones(APP), ["UTC"]);
        assert_eq!(store.tables.profile(TerminalNo(3)), Profile::default());
    }
}

#[test]
fn a_report_counts_only_for_a_terminal_that_is_registered_in_its_app() {
    let mut store = store(1);
    for (app, no) in [(AppId(9), TerminalNo(1)), (APP, TerminalNo(2))] {
        store.apply(CommandBody::Terminal(TerminalChange::RecordProfiles(
            app,
            vec![(no, living_in("de", "UTC"))],
        )));
        assert_eq!(store.tables.profile(no), Profile::default());
    }
}

#[test]
fn quiet_hours_on_quarter_hours_are_accepted_when_the_others_are_used_up() {
    let mut store = store(0);
    let quiet = |from_minute: u16, to_minute| Registration {
        terminal: NewTerminal { id: id(from_minute.into()), tags: None, alias: None },
        merges_tags: false,
        profile: ProfileChange {
            quiet_hours: Some(Some(QuietHours { from_minute, to_minute })),
            ..Default::default()
        },
    };
    register(&mut store, (2..).take(IRREGULAR_QUIET_HOURS_MAX).map(|from| quiet(from, 1)));
    assert_eq!(register(&mut store, [quiet(1_320, 2)]), Applied::Refused(Refusal::TooManyQuietHours));
    assert!(matches!(
        register(&mut store, [quiet(1_320, 435), quiet(2, 1)]),
        Applied::Registered { new: 1, .. }
    ));
}

#[test]
fn merges_in_one_command_add_up_and_are_refused_together() {
    let mut store = store(1);
    let merge = |key: usize| Registration {
        terminal: NewTerminal { id: id(0), tags: Some(vec![(key.to_string(), String::new())]), alias: None },
        merges_tags: true,
        profile: ProfileChange::default(),
    };
    register(&mut store, [0, 1, 1].map(merge));
    let too_many = register(&mut store, (2..=TAGS_MAX).map(merge));
    assert!(matches!(too_many, Applied::Refused(Refusal::TooManyMergedTags(_))));
    assert_eq!(store.tables.terminal_by_no(TerminalNo(1)).unwrap().tags.len(), 2);
}

#[test]
fn quiet_hours_are_looked_up_only_in_apps_that_have_had_them() {
    let mut store = store(1);
    store.apply(create("other"));
    let flags = |store: &Store| [APP, AppId(APP.0 + 1)].map(|app| store.tables.app_has_quiet_hours(app));
    assert_eq!(flags(&store), [false, false]);
    let quiet_hours = Some(Some(QuietHours { from_minute: 1_320, to_minute: 420 }));
    update(&mut store, set([1]), ProfileChange { quiet_hours, ..ProfileChange::default() });
    assert_eq!(flags(&store), [true, false]);
    assert_eq!(flags(&store.reopened()), [true, false]);
}
