//! Tests how the leader serves the pulls of many terminals together.

use super::*;

/// Binds the terminals `0`, `1`, … to one edge, and returns their first pulls.
fn bound(count: usize) -> (World, LinkId, Vec<PageRequest>) {
    let mut w = World::new();
    let link = w.link_edge(1);
    let pulls = Vec::from_iter((0..count).map(|n| {
        let no = w.register(&[&n.to_string()])[0];
        w.bind_request(link, &n.to_string(), 0);
        PageRequest { no, epoch: w.bound(link).unwrap().epoch, after: After::default(), max: 64 }
    }));
    (w, link, pulls)
}

fn pull(w: &mut World, link: LinkId, pulls: &[PageRequest]) -> Vec<OwedMany> {
    w.request(link, SessionRequestBody::Pulls(pulls.to_vec()));
    let many = |sent| if let Sent::Deliver(Deliver::OwedMany(many)) = sent { Some(many) } else { None };
    w.take(link).into_iter().filter_map(many).collect()
}

fn pages(frames: &[OwedMany]) -> Vec<Owed> {
    frames.iter().flat_map(|many| many.pages().unwrap()).collect()
}

#[test]
fn pulls_in_any_order_get_the_pages_of_single_pulls_in_few_frames() {
    let [(mut w, link, mut pulls), (mut single, ..)] = [(); 2].map(|()| {
        let (mut w, link, pulls) = bound(PAGES_MAX + 9);
        w.push(Audience::All, Qos::AtLeastOnce);
        for n in 1..80 {
            w.push_to(&["0", &(n * 3).to_string()]);
        }
        (w, link, pulls)
    });
    let expected = Vec::from_iter(pulls.iter().map(|it| single.pull(link, it.no, it.epoch, PushId(0))));
    pulls[..PAGES_MAX].reverse();
    let frames = pull(&mut w, link, &pulls);
    assert_eq!((frames.len(), pages(&frames)), (2, expected));
    assert_eq!(w.leader.handed.deliveries(), single.leader.handed.deliveries());
}

#[test]
fn an_old_binding_gets_no_page_and_a_repeated_page_has_duplicates() {
    let (mut w, link, pulls) = bound(2);
    w.push_to(&["0", "1"]);
    let frames =
        pull(&mut w, link, &[pulls[0], PageRequest { epoch: Epoch::default(), ..pulls[1] }, pulls[0]]);
    let got = Vec::from_iter(pages(&frames).iter().map(|page| (page.no, page.pushes[0].dup)));
    assert_eq!(got, [(pulls[0].no, false), (pulls[0].no, true)]);
}

#[test]
fn pages_bring_only_short_messages_of_small_pushes_and_each_once() {
    let (mut w, link, pulls) = bound(100);
    w.push(Audience::All, Qos::AtLeastOnce);
    let mut long = accept(terminals(&["0"]), Qos::AtLeastOnce);
    long.message.payload = vec![0; 5_000].into();
    w.apply(CommandBody::AcceptPush(long));
    let short = w.push_to(&["0", "1"]);
    assert_eq!(pull(&mut w, link, &pulls)[0].messages, [(short, w.tables.message(short).unwrap())]);
}

#[test]
fn a_pull_that_waits_for_a_recall_holds_up_no_other() {
    let (mut w, link, pulls) = bound(2);
    let (recalled, kept) = (w.push_to(&["0"]), w.push_to(&["0", "1"]));
    w.commits = false;
    let (reply, _answer) = oneshot::channel();
    w.event(Event::Ask(Question::Cancel(APP, recalled, None, reply)));
    assert!(pages(&pull(&mut w, link, &pulls)).iter().map(|page| page.no).eq([pulls[1].no]));
    w.commit_held();
    assert_eq!(owed(w.page(link)), Some(vec![kept]));
}

#[test]
fn pulls_beyond_the_bound_of_the_queue_are_served_before_the_next_event() {
    let (mut w, link, pulls) = bound(1);
    let mut is_served = |count| {
        let body = SessionRequestBody::Pulls(vec![pulls[0]; count]);
        w.leader.handle(w.now, Event::Session(link, SessionRequest { request: 0, body }));
        !w.leader.take_actions().is_empty()
    };
    assert!(!is_served(pull::QUEUED_MAX));
    assert!(is_served(1));
}

#[test]
fn a_pull_that_waits_for_its_terminals_record_gets_a_single_page_at_an_older_edge() {
    let mut w = World::new();
    w.apply(CommandBody::Raise { level: Level::V0_4, settings: ClusterSettings::default() });
    let link = w.link_edge_at(1, Level::V0_2);
    let no = w.register(&["tv-1"])[0];
    let push = w.push_to(&["tv-1"]);
    w.commits = false;
    w.bind_request(link, "tv-1", 0);
    let epoch = w.bound(link).unwrap().epoch;
    w.ask_for_page(link, no, epoch, PushId(0));
    assert_eq!(w.page(link), None);
    w.commit_held();
    assert_eq!(owed(w.page(link)), Some(vec![push]));
}
