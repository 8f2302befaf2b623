use cluster_proto::{
    Audience, TerminalNo,
    command::{AttributeChange, CommandBody},
    profile::ProfileChange,
    user::{RecordChange, UserChange},
};
use tables::world::{
    localized::set_profiles,
    people::{command, set_alias, set_tag},
    store::{Store, set},
};

use super::{APP, send, store, to};

fn with_plan(store: &mut Store, value: &str) -> Vec<u32> {
    let push = send(store, to(Audience::Tag { key: "plan".to_owned(), value: value.to_owned() }), Vec::new());
    store.tables.audience(push).unwrap().iter().map(|no| no.0).collect()
}

#[test]
fn a_record_reaches_present_and_future_devices_and_leaves_with_its_user() {
    let mut store = store(2, 2);
    let change =
        AttributeChange { set: vec![("plan".to_owned(), "own".to_owned())], ..AttributeChange::default() };
    store.apply(CommandBody::UpdateTerminals { app: APP, terminals: set([1]), change });
    store.apply(set_tag("u0", "plan", "plus"));
    assert_eq!((with_plan(&mut store, "plus"), with_plan(&mut store, "own")), (vec![1, 3], vec![]));
    store.apply(set_alias([2], "u0"));
    store.apply(set_alias([1], "u1"));
    assert_eq!((with_plan(&mut store, "plus"), with_plan(&mut store, "own")), (vec![2, 3], vec![1]));
}

#[test]
fn a_language_that_a_device_reports_waits_behind_that_of_its_user() {
    let mut store = store(1, 1);
    let profile = ProfileChange { language: Some(Some("es".to_owned())), ..ProfileChange::default() };
    store.apply(command(UserChange::SetRecord(
        APP,
        "u0".to_owned(),
        RecordChange { profile, ..RecordChange::default() },
    )));
    store.apply(set_profiles([1], "pt", "Asia/Tokyo"));
    let profile = store.tables.profile(TerminalNo(1));
    assert_eq!(
        (profile.language.unwrap().as_str(), profile.time_zone.unwrap().as_str()),
        ("es", "Asia/Tokyo")
    );
    store.apply(set_alias([1], "other"));
    assert_eq!(store.tables.profile(TerminalNo(1)).language.unwrap(), "pt");
}

#[test]
fn the_record_of_a_widely_shared_alias_is_applied_in_steps() {
    let mut store = super::fill(Store::with_steps_of(64), 1, 200);
    store.apply(set_tag("u0", "plan", "plus"));
    assert!(store.finish_deferred() > 5);
    assert_eq!(with_plan(&mut store, "plus").len(), 200);
}

#[test]
fn a_user_with_an_ascii_name_is_opted_out_by_another_spelling_of_it() {
    use cluster_proto::{audience::OptOut, command::AudienceChange};

    let mut store = store(1, 1);
    // The first letter is the Kelvin sign.
    let names = vec![OptOut::Alias("\u{212A}im".to_owned())];
    store.apply(CommandBody::Audience(AudienceChange::SetOptOuts { app: APP, names, is_out: true }));
    assert!(store.tables.opt_outs_of_user(APP, "Kim").0);
}
