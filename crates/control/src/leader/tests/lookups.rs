//! Tests how the leader serves metadata and recalls.

use cluster_proto::{
    bundle::OpenBundle,
    command::{AcceptBundle, Pace, PushOptions, ReleasePlan},
};

use super::{
    direct::{self, push_bundle, to},
    quiet_hours::lasting,
    *,
};

fn world() -> World {
    let mut w = World::new();
    w.apply(CommandBody::Raise { level: Level::V0_3, settings: ClusterSettings::default() });
    w
}

fn replies(w: &mut World, link: LinkId) -> Vec<LookupReply> {
    let reply = |sent| if let Sent::Deliver(Deliver::Lookup(reply)) = sent { Some(reply) } else { None };
    w.take(link).into_iter().filter_map(reply).collect()
}

fn look_up(w: &mut World, link: LinkId, lookup: Lookup) -> Vec<LookupReply> {
    w.request(link, SessionRequestBody::Lookup(lookup));
    replies(w, link)
}

#[track_caller]
fn page(replies: &[LookupReply]) -> (u64, Vec<(Recall, TerminalSet)>) {
    let [LookupReply::Recalls { upto, recalls }] = replies else { panic!("{replies:?}") };
    (*upto, recalls.clone())
}

fn cancel(w: &mut World, push: PushId) {
    w.event(Event::Ask(Question::Cancel(APP, push, None, oneshot::channel().0)));
}

#[test]
fn a_waiting_edge_gets_the_recall_of_a_settled_push_once_and_only_for_its_audience() {
    let mut w = world();
    let no = w.register(&["a", "b"])[0];
    let [link, other] = [1, 2].map(|edge| w.link_edge(edge));
    w.online(link, "a");
    w.online(link, "b");
    let id = w.push_to(&["a"]);
    w.answer(link, id, no, Outcome::Delivered);
    let (start, _) = page(&look_up(&mut w, link, Lookup::Recalls(None)));
    assert_eq!(look_up(&mut w, link, Lookup::Recalls(Some(start))), []);
    cancel(&mut w, id);
    let (upto, recalls) = page(&replies(&mut w, link));
    assert_eq!(recalls, [(Recall { id, wave: id }, TerminalSet::one(no))]);
    cancel(&mut w, id);
    assert_eq!(look_up(&mut w, link, Lookup::Recalls(Some(upto))), []);
    assert_eq!(replies(&mut w, other), [], "that edge has not asked");
    assert!(w.tables.push_metadata(id).unwrap().is_recalled);
}

#[test]
fn edges_that_wait_at_different_positions_each_get_their_own_terminals() {
    let mut w = world();
    let edges = [(1, "a"), (2, "b")].map(|(edge, name)| {
        let (no, link) = (w.register(&[name])[0], w.link_edge(edge));
        w.online(link, name);
        let (start, _) = page(&look_up(&mut w, link, Lookup::Recalls(None)));
        look_up(&mut w, link, Lookup::Recalls(Some(start)));
        (link, no)
    });
    let id = w.push_to(&["a", "b"]);
    cancel(&mut w, id);
    for (link, no) in edges {
        assert_eq!(page(&replies(&mut w, link)).1, [(Recall { id, wave: id }, TerminalSet::one(no))]);
    }
}

#[test]
fn a_new_leader_sends_the_recalls_that_an_edge_has_missed_page_by_page() {
    let mut w = world();
    w.register(&["a"]);
    let link = w.link_edge(1);
    let client = w.connect(link, w.bind("a"));
    let (mut after, _) = page(&look_up(&mut w, link, Lookup::Recalls(None)));
    let pushes = Vec::from_iter((0..300).map(|_| w.push_to(&["a"])));
    pushes.iter().for_each(|push| cancel(&mut w, *push));
    w.change_leader();
    let link = w.relink(1, vec![client.report(PushId(0), true)], Vec::new());
    let mut told = Vec::new();
    for _ in 0..2 {
        let (upto, recalls) = page(&look_up(&mut w, link, Lookup::Recalls(Some(after))));
        told.extend(recalls.iter().map(|(recall, _)| recall.id));
        after = upto;
    }
    assert_eq!(told, pushes);
}

#[test]
fn only_terminals_of_released_waves_learn_of_a_recall() {
    let mut w = world();
    let nos = w.register(&["released", "held", "outside"]);
    let link = w.link_edge(1);
    w.online(link, "released");
    w.online(link, "held");
    let release = Some(ReleasePlan { not_before_ms: 0, pace: Pace::PerSecond(1) });
    let options = PushOptions { release, ..PushOptions::default() };
    let push = AcceptPush { options, ..accept(terminals(&["released", "held"]), Qos::AtLeastOnce) };
    let Applied::Accepted { push: id, .. } = w.apply(CommandBody::AcceptPush(push)) else {
        panic!("refused")
    };
    w.pass(200);
    let recall = Recall { id, wave: deliveries(&w.take(link))[0].push };
    cancel(&mut w, id);
    assert_eq!(
        page(&look_up(&mut w, link, Lookup::Recalls(Some(0)))).1,
        [(recall, TerminalSet::one(nos[0]))]
    );
    let shown = Lookup::Shown(nos.iter().map(|no| (*no, vec![PushId(0), id, PushId(u64::MAX)])).collect());
    assert_eq!(look_up(&mut w, link, shown), [LookupReply::Shown(vec![vec![recall], vec![], vec![]])]);
}

#[test]
fn recalls_are_purged_with_their_pushes() {
    let mut w = world();
    w.register(&["a"]);
    for _ in 0..40 {
        let push = w.push_to(&["a"]);
        cancel(&mut w, push);
    }
    for left in [Some(20), None] {
        w.apply(CommandBody::PurgePushes { settled_before_ms: u64::MAX, limit: 20 });
        assert_eq!(w.tables.recalls_after(0).map(|(_, recalls)| recalls.len()), left);
    }
}

#[test]
fn the_last_reported_language_counts_and_an_unchanged_one_is_not_logged() {
    let mut w = world();
    let no = w.register(&["a"])[0];
    let link = w.link_edge(1);
    for (languages, is_logged) in [(["en", "de"], true), (["de", "de"], false), (["fr", "de"], true)] {
        let before = w.tables.applied().commands;
        let reports =
            languages.map(|tag| (no, fabric_core::profile::parse_change(Some(tag), None, None).unwrap()));
        let replies = look_up(&mut w, link, Lookup::Profiles(APP, reports.to_vec()));
        assert_eq!(replies, [LookupReply::Profiles { are_stored: true }]);
        assert_eq!(w.tables.applied().commands > before, is_logged);
        assert_eq!(w.tables.profile(no).language.as_deref(), Some("de"));
    }
}

/// Returns the metadata that has travelled with deliveries.
fn carried(w: &mut World, link: LinkId) -> Vec<(PushId, PushMetadata)> {
    let sent = w.take(link);
    let of_frame = |(at, frame): (usize, &Sent)| match frame {
        Sent::Deliver(Deliver::Metadata(all)) => {
            assert!(matches!(sent[at + 1], Sent::Deliver(Deliver::Timed(..) | Deliver::OwedMany(_))));
            all.clone()
        }
        Sent::Deliver(Deliver::DescribedBundle(all, ahead_ms)) => {
            let of = |it: &DirectPush| {
                (it.push, PushMetadata::of_bundled(it.head(), all.accepted_at_ms, *ahead_ms))
            };
            all.pushes.heads().map(of).collect()
        }
        _ => Vec::new(),
    };
    sent.iter().enumerate().flat_map(of_frame).collect()
}

fn stored(w: &World, pushes: impl IntoIterator<Item = u64>) -> Vec<(PushId, PushMetadata)> {
    pushes.into_iter().map(|id| (PushId(id), w.tables.push_metadata(PushId(id)).unwrap())).collect()
}

#[test]
fn metadata_travels_only_to_an_edge_of_level_9_that_has_asked_for_recalls() {
    let (mut w, [link, old]) = direct::world(Level::V0_3);
    for has_asked in [false, true] {
        w.push_to(&["a", "c"]);
        push_bundle(&mut w, vec![to(&["a", "c"])]);
        assert_eq!([link, old].map(|link| carried(&mut w, link).len()), [2 * usize::from(has_asked), 0]);
        [link, old].into_iter().for_each(|link| drop(look_up(&mut w, link, Lookup::Recalls(None))));
    }
}

#[test]
fn the_metadata_that_travels_is_what_a_lookup_would_find() {
    let (mut w, [link, _]) = direct::world(Level::NEWEST);
    w.apply(CommandBody::SetTime { ahead_ms: 300, limit: 100 });
    look_up(&mut w, link, Lookup::Recalls(None));
    let mut open = OpenBundle::default();
    [false, true].into_iter().for_each(|urgent| lasting(terminals(&["a"]), urgent).add_to(&mut open));
    w.apply(CommandBody::AcceptBundle(AcceptBundle {
        pushes: open.close(),
        refused: 0,
        sender: None,
        category: None,
    }));
    let release = Some(ReleasePlan { not_before_ms: 0, pace: Pace::PerSecond(1) });
    for release in [None, release] {
        let options =
            PushOptions { release, collapse_key: Some("score".to_owned()), ..PushOptions::default() };
        w.apply(CommandBody::AcceptPush(AcceptPush { options, ..to(&["b"]) }));
    }
    w.pass(200);
    assert_eq!(carried(&mut w, link), stored(&w, [1, 2, 3, 5]));
}

#[test]
fn a_page_brings_the_metadata_of_its_identity_pushes() {
    let (mut w, [link, _]) = direct::world(Level::NEWEST);
    look_up(&mut w, link, Lookup::Recalls(None));
    w.push_to(&["d"]);
    w.push_to(&["d"]);
    w.bind_request(link, "d", 0);
    let epoch = w.bound(link).unwrap().epoch;
    let pull = PageRequest { no: TerminalNo(4), epoch, after: After::default(), max: 64 };
    w.request(link, SessionRequestBody::Pulls(vec![pull]));
    assert_eq!(carried(&mut w, link), stored(&w, [1, 2]));
}
