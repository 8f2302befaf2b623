//! Tests how the level and the settings of the tables change.

use cluster_proto::{
    AppId, Level,
    audience::OptOut,
    command::{AudienceChange, CommandBody, NewTerminal},
    credential::SigningKey,
    settings::{ClusterSettings, SettingsChange, UnknownIds},
};
use tables::{Applied, Effect, world::store::Store};

const OWN: ClusterSettings = ClusterSettings {
    owed_per_terminal_max: 7,
    ttl_default_ms: 1_000,
    retained_max: 3,
    retained_bytes_max: 999,
};

fn raise(settings: ClusterSettings) -> CommandBody {
    CommandBody::Raise { level: Level::V0_2, settings }
}

fn keep(retained_max: u64) -> CommandBody {
    CommandBody::ChangeSettings(SettingsChange { retained_max: Some(retained_max), ..Default::default() })
}

#[test]
fn tables_begin_at_the_first_level_with_the_settings_of_their_node() {
    let store = Store::with(OWN);
    assert_eq!((store.tables.level(), store.tables.settings()), (Level::V0_1, OWN));
}

#[test]
fn raised_tables_have_the_settings_of_the_leader_whatever_their_node_says() {
    let mut store = Store::with(ClusterSettings::default());
    assert_eq!(store.apply(raise(OWN)), Applied::Done);
    assert!(matches!(store.effects[..], [Effect::AgreementChanged]), "{:?}", store.effects);
    assert_eq!((store.tables.level(), store.tables.settings()), (Level::V0_2, OWN));
    // A later leader has another configuration, and proposed the same before it heard.
    assert_eq!(store.apply(raise(ClusterSettings::default())), Applied::Done);
    assert_eq!((store.tables.settings(), store.effects.len()), (OWN, 0));
    let store = store.reopened();
    assert_eq!((store.tables.level(), store.tables.settings()), (Level::V0_2, OWN));
}

#[test]
fn a_change_leaves_what_it_does_not_name() {
    let mut store = Store::with(OWN);
    store.apply(raise(OWN));
    assert_eq!(store.apply(keep(5)), Applied::Done);
    assert_eq!(store.tables.settings(), ClusterSettings { retained_max: 5, ..OWN });
}

/// Tables that have an app, and a signing key if they `were_in_use`, before they are raised to each of these levels.
fn raised_through(levels: &[Level], were_in_use: bool) -> Store {
    let mut store = Store::with(OWN);
    store.apply(CommandBody::CreateApp { name: "early".to_owned(), quotas: Default::default() });
    if were_in_use {
        let key = SigningKey { kid: "k".to_owned(), pkcs8: Default::default(), ed25519: [0; 32] };
        store.apply(CommandBody::InstallKey(key));
    }
    for level in levels {
        store.apply(CommandBody::Raise { level: *level, settings: OWN });
    }
    store.apply(CommandBody::CreateApp { name: "late".to_owned(), quotas: Default::default() });
    store.reopened()
}

fn unknown_ids(store: &Store) -> Vec<UnknownIds> {
    store.tables.apps().into_iter().map(|(app, _)| store.tables.unknown_ids(app)).collect()
}

#[test]
fn only_a_direct_upgrade_from_the_first_version_refuses_unknown_ids() {
    let (direct, by_steps) = ([Level::V0_3], [Level::V0_2, Level::V0_3]);
    assert_eq!(unknown_ids(&raised_through(&direct, true)), [UnknownIds::Refuse; 3]);
    assert_eq!(unknown_ids(&raised_through(&by_steps, true)), [UnknownIds::Skip; 3]);
    assert_eq!(unknown_ids(&raised_through(&direct, false)), [UnknownIds::Skip; 3], "a new cluster");
}

#[test]
fn the_setting_for_unknown_ids_belongs_to_one_app_and_is_removed_with_it() {
    let mut store = raised_through(&[Level::V0_3], true);
    let app = store.tables.app_by_name("late").unwrap();
    store.apply(CommandBody::SetUnknownIds(app, UnknownIds::Skip));
    assert_eq!(unknown_ids(&store), [UnknownIds::Refuse, UnknownIds::Refuse, UnknownIds::Skip]);
    store.apply(CommandBody::DeleteApp { app });
    while !store.tables.apps_being_removed().is_empty() {
        store.apply(CommandBody::RemoveApp { app, limit: 100 });
    }
    assert_eq!(store.tables.rows_by_tag().unwrap()[&0x9b], 1, "only the default is left");
}

#[test]
fn a_publish_outlives_the_default_time_to_live_from_level_8_unless_that_was_changed() {
    let usual = ClusterSettings::default();
    for (settings, at_level_8) in [(usual, 0), (OWN, OWN.ttl_default_ms)] {
        let mut store = Store::with(settings);
        store.apply(raise(settings));
        assert_eq!(store.tables.publish_ttl_ms(), settings.ttl_default_ms);
        store.apply(CommandBody::Raise { level: Level::V0_3, settings });
        assert_eq!(store.tables.publish_ttl_ms(), at_level_8);
        store.apply(CommandBody::SetPublishTtl(5));
        assert_eq!(store.reopened().tables.publish_ttl_ms(), 5);
    }
}

#[test]
fn an_opt_out_of_level_7_holds_for_the_other_spelling_from_level_8() {
    let (mut store, app) = (raised_through(&[Level::V0_2], false), AppId::DEFAULT);
    let terminal = |(n, alias): (u32, &str)| NewTerminal {
        id: tables::world::id(n),
        tags: None,
        alias: Some(alias.into()),
    };
    let terminals = (0..).zip(["Zo\u{eb}", "Zoe\u{308}", "Zoe"]).map(terminal).collect();
    store.apply(CommandBody::RegisterTerminals { app, terminals });
    let names = vec![OptOut::Alias("Zo\u{eb}".to_owned())];
    store.apply(CommandBody::Audience(AudienceChange::SetOptOuts { app, names, is_out: true }));
    let all = tables::world::store::set(0..9);
    assert_eq!(store.tables.opted_out(app, &all).len(), 1, "as a member of 0.2.0 applies it");
    store.apply(CommandBody::Raise { level: Level::V0_3, settings: OWN });
    assert_eq!(store.tables.opted_out(app, &all).len(), 2);
}

#[test]
fn a_deleted_app_leaves_no_setting_for_denied_publishes_and_no_spellings() {
    let mut store = raised_through(&[Level::V0_3], false);
    let (app, mixed) = (store.tables.app_by_name("late").unwrap(), "\u{ea}\u{323}".to_owned());
    let terminals = vec![NewTerminal { id: tables::world::id(1), tags: None, alias: Some(mixed.clone()) }];
    store.apply(CommandBody::RegisterTerminals { app, terminals });
    store.apply(CommandBody::Audience(AudienceChange::SetOptOuts {
        app,
        names: vec![OptOut::Alias(mixed)],
        is_out: true,
    }));
    store.apply(CommandBody::SetDeniedPublish { app, drops: true });
    let has_rows =
        |store: &Store| [0xab, 0xac, 0xad].map(|tag| store.tables.rows_by_tag().unwrap().contains_key(&tag));
    assert_eq!((store.tables.dropping_apps(), has_rows(&store)), (vec![app], [true; 3]));
    store.apply(CommandBody::DeleteApp { app });
    while !store.tables.apps_being_removed().is_empty() {
        store.apply(CommandBody::RemoveApp { app, limit: 100 });
    }
    assert_eq!(has_rows(&store), [false; 3]);
}

#[test]
fn strict_apps_affects_only_the_apps_that_are_created_while_it_is_on() {
    let mut store = raised_through(&[Level::V0_3], false);
    for (is_on, name) in [(true, "late"), (true, "strict"), (false, "lenient")] {
        store.apply(CommandBody::SetStrictApps(is_on));
        store.apply(CommandBody::CreateApp { name: name.to_owned(), quotas: Default::default() });
    }
    for (app, name) in store.tables.apps() {
        assert_eq!(store.tables.alias_change_logs_out(app), name == "strict");
        assert_eq!(store.tables.unknown_ids(app) == UnknownIds::Refuse, name == "strict");
    }
}
