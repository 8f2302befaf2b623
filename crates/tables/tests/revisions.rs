//! Tests the changes of settings that depend on what their caller has read.

use cluster_proto::{
    AppId, Level,
    audit::{Act, Actor, Shelf},
    command::{Command, CommandBody},
    settings::ClusterSettings,
};
use tables::{Applied, Refusal, world::store::Store};

fn store() -> Store {
    let mut store = Store::new();
    store.apply(CommandBody::Raise { level: Level::V0_4, settings: ClusterSettings::default() });
    store
}

fn audited(action: &str, body: CommandBody) -> CommandBody {
    let (action, app, what) = (action.to_owned(), String::new(), String::new());
    body.audited(Some(Act { actor: Actor::default(), action, app, what, shelf: Shelf::Administration }))
}

fn edit(revision: u64, waits: bool) -> CommandBody {
    let body = Box::new(CommandBody::SetWhenFull { app: AppId::DEFAULT, waits });
    audited("app.update", CommandBody::IfUnchanged { settings: "app".to_owned(), revision, body })
}

#[test]
fn of_two_edits_of_one_revision_only_the_first_is_applied_even_within_one_entry() {
    let mut store = store();
    let revision = store.tables.applied().commands;
    let results = store.entry([true, false].map(|waits| Command::own(edit(revision, waits))).into());
    assert_eq!(results, [Applied::Done, Applied::Refused(Refusal::SettingsChanged)]);
    assert!(store.tables.waits_when_full(AppId::DEFAULT));

    let revision = store.tables.applied().commands;
    assert_eq!(store.apply(edit(revision, false)), Applied::Done);
}

#[test]
fn other_actions_and_refused_edits_do_not_outdate_a_revision() {
    let mut store = store();
    store.apply(audited("app.update", CommandBody::Nothing));
    let revision = store.tables.applied().commands;
    store.apply(audited("webhook.set", CommandBody::Nothing));
    store.apply(audited("terminal.kick", CommandBody::Nothing));
    assert_eq!(store.apply(edit(revision - 1, true)), Applied::Refused(Refusal::SettingsChanged));
    assert_eq!(store.apply(edit(revision, true)), Applied::Done);
}
