//! Tests that pushes keep their sender and audience, and the lists of scheduled pushes and campaigns.

use cluster_proto::{
    AppId, Audience, Level, PushId, PushKind, TerminalSet,
    campaign::PushLabels,
    command::{AcceptOption, Command, CommandBody, Pace, ReleasePlan},
    provenance::{SentBy, WrittenAudience},
    rows::Sender,
    settings::ClusterSettings,
};
use tables::{
    Applied, ListKind, PushQuery,
    world::{
        id, message,
        store::{Store, accept, connection, open},
    },
};

const APP: AppId = AppId::DEFAULT;

fn at_level(level: Level) -> Store {
    let mut store = Store::new();
    store.apply(CommandBody::Raise { level, settings: ClusterSettings::default() });
    store.register(70);
    store
}

fn push(audience: Audience, option: AcceptOption) -> CommandBody {
    CommandBody::accept_push(accept(message(PushKind::Identity, "a", None), audience), vec![option])
}

fn accepted(applied: &Applied) -> PushId {
    let Applied::Accepted { push, .. } = applied else { panic!("{applied:?}") };
    *push
}

fn schedule(store: &mut Store, in_ms: u64, options: Vec<AcceptOption>) -> PushId {
    let mut push = accept(message(PushKind::Identity, "a", None), Audience::All);
    push.options.release = Some(ReleasePlan { not_before_ms: store.at_ms + in_ms, pace: Pace::AtOnce });
    accepted(&store.apply(CommandBody::accept_push(push, options)))
}

/// Reads pages of one push.
fn listed(store: &Store, kind: ListKind) -> Vec<PushId> {
    let (mut query, mut all) = (PushQuery { app: APP, kind: Some(kind), ..PushQuery::default() }, Vec::new());
    loop {
        let page = store.tables.find_pushes(&query, 1, |_, _| true);
        all.extend(page.pushes.iter().map(|push| push.id));
        let Some((next, _)) = page.next else { return all };
        query.before = Some(next);
    }
}

#[test]
fn a_push_keeps_its_sender_and_audience_when_the_rest_of_its_bundle_is_purged() {
    let mut store = at_level(Level::V0_3);
    let one = |n| Audience::Terminals(vec![id(n)]);
    let nobody = Audience::Aliases(vec!["nobody".to_owned()]);
    let sent = [("shop", nobody), ("shop", one(1)), ("crm", one(2)), ("crm", Audience::All)];
    let commands = sent.clone().map(|(by, to)| Command::own(push(to, AcceptOption::SentBy(SentBy::new(by)))));
    let ids: Vec<_> = store.entry(commands.into()).iter().map(accepted).collect();
    for purged in [0, 1] {
        for (push, (by, to)) in ids.iter().zip(&sent).skip(purged) {
            let stored = store.tables.push_source(*push).unwrap().provenance.unwrap();
            assert_eq!(stored.sender, *by);
            assert!(matches!(stored.request.audience, WrittenAudience::Whole(whole) if *whole == *to));
        }
        store.purge();
        assert_eq!(store.tables.push_source(ids[0]), None);
    }
}

#[test]
fn scheduled_pushes_are_listed_until_released_or_recalled_even_from_before_the_upgrade() {
    let mut store = at_level(Level::V0_2);
    let old = schedule(&mut store, 900_000, Vec::new());
    store.apply(CommandBody::Raise { level: Level::V0_3, settings: ClusterSettings::default() });
    let [soon, held, recalled] = [0; 3].map(|_| schedule(&mut store, 5_000, Vec::new()));
    store.push(PushKind::Identity, Audience::All);
    store.apply(CommandBody::HoldPush { app: APP, push: held });
    assert_eq!(listed(&store, ListKind::Scheduled), [recalled, held, soon, old]);
    store.apply(CommandBody::CancelPush { app: APP, push: recalled, in_flight: TerminalSet::new() });
    store.at_ms += 5_000;
    store.apply(CommandBody::ReleasePushes { limit: 9 });
    assert_eq!(listed(&store, ListKind::Scheduled), [held, old]);
    assert_eq!(listed(&store, ListKind::Held), [held]);
}

#[test]
fn a_search_by_counts_skips_a_push_until_its_audience_is_evaluated() {
    let mut store = at_level(Level::V0_3);
    schedule(&mut store, 5_000, vec![AcceptOption::LateAudience]);
    let query = PushQuery { app: APP, needs_audience: true, ..PushQuery::default() };
    assert!(store.tables.find_pushes(&query, 9, |_, _| true).pushes.is_empty());
    store.at_ms += 5_000;
    store.apply(CommandBody::ReleasePushes { limit: 9 });
    assert_eq!(store.tables.find_pushes(&query, 9, |_, _| true).pushes.len(), 1);
}

#[test]
fn the_messages_of_terminals_are_listed_apart_from_those_of_back_ends() {
    let (mut store, holder) = (at_level(Level::V0_3), connection(1, 1, 1));
    store.connect(open(&holder, 60));
    store.subscribe(&holder, "a");
    let published = accepted(&store.publish_exactly_once(&holder, "a", 1));
    let pushed = store.publish("a");
    assert_eq!(listed(&store, ListKind::From(Sender::Terminal)), [published]);
    assert_eq!(listed(&store, ListKind::From(Sender::BackEnd)), [pushed]);
    assert!(store.tables.push_source(published).unwrap().is_from_terminal);
}

#[test]
fn each_campaign_is_listed_once_at_its_newest_push_and_only_in_its_app() {
    let mut store = at_level(Level::V0_3);
    for labels in ["c=old", "c=sale", "c=news team=a", "c=sale"] {
        let labels = PushLabels(labels.split(' ').map(|label| label.parse().unwrap()).collect());
        store.apply(push(Audience::All, AcceptOption::Labels(labels)));
    }
    let campaigns = |app, key| {
        let page = |before| store.tables.find_campaigns(app, key, before, 1);
        let pages = std::iter::successors(Some(page(None)), |last| last.next.map(|next| page(Some(next))));
        pages.flat_map(|page| page.campaigns).map(|(_, label)| label.to_string()).collect::<Vec<_>>()
    };
    assert_eq!(campaigns(APP, None), ["c=sale", "c=news", "team=a", "c=old"]);
    assert_eq!(campaigns(APP, Some("team")), ["team=a"]);
    assert!(campaigns(AppId(2), None).is_empty());
}
