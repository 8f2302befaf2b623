//! Tests parts of the leader in isolation, each with only the context that it borrows.

use cluster_proto::command::{NewTerminal, Quotas};
use fabric_core::link::{Binding, Who};

use super::*;
use crate::leader::{
    bind_queue::BindRequest, collapse, duplicate_edge::DuplicateEdge, edges::Edges, output::Output,
    periodic_tasks::Round, seen::Seen, withheld::Offer,
};

const EDGE: NodeId = NodeId(1);
const LINK: LinkId = LinkId(1);
const EPOCH: Epoch = Epoch { term: 1, counter: 1 };
const BINDING: Binding = Binding { app: APP, edge: EDGE, epoch: EPOCH, live: false };

struct Bench {
    cx: Context,
    roster: Roster,
    handed: InFlightDeliveries,
    withheld: Withheld,
    log: Log,
}

impl Bench {
    fn new() -> Self {
        let (log, tables) = Log::open(ClusterSettings::default());
        let mut cx = Context::new(NodeId(9), 1, tables, SETTINGS.into(), START);
        let mut roster = Roster::new(&cx);
        roster.edges.greet(&mut cx, process(LINK, 1));
        roster.edges.welcome(&mut cx, EDGE, LINK);
        roster.edges.restored(START, EDGE);
        let mut bench =
            Self { cx, roster, handed: InFlightDeliveries::default(), withheld: Withheld::default(), log };
        bench.apply(CommandBody::CreateApp { name: "default".to_owned(), quotas: Quotas::default() });
        bench.commit_proposals();
        bench
    }

    fn apply(&mut self, body: CommandBody) -> Applied {
        self.log.commit(1, self.cx.now, Command::own(body)).0
    }

    fn commit_proposals(&mut self) {
        for action in self.cx.out.take() {
            if let Action::Propose(_, command) = action {
                self.log.commit(1, self.cx.now, *command);
            }
        }
    }

    fn register(&mut self, len: usize) -> Vec<TerminalNo> {
        let terminals = (0..len).map(|n| NewTerminal { id: tv(n), tags: None, alias: None }).collect();
        match self.apply(CommandBody::RegisterTerminals { app: APP, terminals }) {
            Applied::Registered { nos, .. } => nos,
            other => panic!("{other:?}"),
        }
    }

    fn bind_one(&mut self) -> TerminalNo {
        let no = self.register(1)[0];
        self.roster.bind(Who::Numbered(no), BINDING);
        no
    }

    fn push(&mut self, audience: Audience, qos: Qos) -> PushId {
        self.apply(CommandBody::AcceptPush(accept(audience, qos)));
        self.cx.tables.applied().last_push
    }

    fn pull(&mut self, pulls: &mut Pulls, pull: Pull) -> Option<(TerminalNo, bool)> {
        let offer = Offer { upto: self.cx.tables.applied().last_push, withheld: &self.withheld };
        pulls.pull(&mut self.cx, &mut self.roster, &mut self.handed, &mut Default::default(), offer, pull)
    }
}

fn tv(n: usize) -> TerminalId {
    terminal(&format!("tv-{n}"))
}

fn process(link: LinkId, incarnation: u64) -> Process {
    let hello =
        Hello { edge: EDGE, incarnation: Incarnation(incarnation), addresses: NodeAddresses::default() };
    Process { link, caller: Caller { level: Level::NEWEST, address: None }, hello, version: None }
}

fn after(ms: u64) -> Now {
    Now { mono_ms: START.mono_ms + ms, log_ms: START.log_ms + ms }
}

fn bind_request(request: u64) -> BindRequest {
    let bind = Bind {
        app: APP,
        terminal: tv(0),
        no: None,
        credential_issued_at: 0,
        clean_start: true,
        session_expiry_s: 0,
        bind_no: request,
        after_receipts: 0,
        will: None,
    };
    BindRequest { link: LINK, edge: EDGE, request, bind, own_rules: None, close_requested: None }
}

fn subscribe(filter: &str, seq: u64) -> Subscribe {
    let wanted =
        Subscription { filter: filter.to_owned(), qos: Qos::AtLeastOnce, options: Default::default() };
    Subscribe { seq, app: APP, terminal: tv(0), epoch: EPOCH, bind_no: 1, subscriptions: vec![wanted] }
}

/// Takes the actions, and returns the pushes that they deliver, live or in pages.
fn handed_out(out: &mut Output) -> Vec<PushId> {
    let pushes = |action| match action {
        Action::Deliver(_, Deliver::Push(delivery) | Deliver::Timed(delivery, _)) => vec![delivery.push],
        Action::Deliver(_, Deliver::Owed(page)) => page.pushes.iter().map(|owed| owed.push).collect(),
        _ => Vec::new(),
    };
    out.take().into_iter().flat_map(pushes).collect()
}

#[test]
fn a_pull_that_takes_long_is_done_in_turns() {
    let (mut b, mut pulls) = (Bench::new(), Pulls::default());
    // Many broad pushes for other terminals of its block come first, and each must be read to rule it out.
    b.register(100);
    for _ in 0..130 {
        b.push(Audience::All, Qos::AtLeastOnce);
    }
    let no = b.register(101)[100];
    b.roster.bind(Who::Numbered(no), BINDING);
    let push = b.push(Audience::All, Qos::AtLeastOnce);
    let mut page = b.pull(&mut pulls, Pull::new(LINK, no, EPOCH, After::default(), 64));
    assert_eq!(page, None);
    while page.is_none() {
        assert!(pulls.wants_turn() && b.cx.out.take().is_empty() && b.handed.is_empty());
        let pull = pulls.next_turn().expect("a turn");
        page = b.pull(&mut pulls, pull);
    }
    assert_eq!((page, pulls.wants_turn()), (Some((no, true)), false));
    assert_eq!(handed_out(&mut b.cx.out), [push]);
}

#[test]
fn a_pull_waits_at_a_withheld_push_and_is_answered_once() {
    let (mut b, mut pulls) = (Bench::new(), Pulls::default());
    let no = b.bind_one();
    let push = b.push(Audience::All, Qos::AtLeastOnce);
    b.withheld.begin_recall(push);
    assert_eq!(b.pull(&mut pulls, Pull::new(LINK, no, EPOCH, After::default(), 64)), None);
    b.withheld.end_recall(push, false);
    let waited = pulls.decided(push);
    assert_eq!(b.pull(&mut pulls, waited[0]), Some((no, true)));
    assert_eq!(handed_out(&mut b.cx.out), [push]);
    assert!(pulls.decided(push).is_empty());
}

#[test]
fn a_queued_takeover_gets_its_turn_with_the_last_receipt_of_the_old_edge() {
    let (mut queue, key, old) = (BindQueue::default(), (APP, tv(0)), NodeId(2));
    queue.edge_greeted(old);
    assert!(!queue.begin(START, &key, bind_request(1), Some(Binding { edge: old, ..BINDING })));
    assert!(!queue.advance(&key), "the old edge has not answered");
    assert_eq!(queue.unbound(START, old, EPOCH, 7, None).as_ref(), Some(&key));
    assert!(!queue.advance(&key));
    queue.receipts_applied(old, 6);
    assert!(!queue.wants_turn());
    queue.receipts_applied(old, 7);
    assert_eq!(queue.next_turn(), [(APP, tv(0))]);
    assert!(queue.advance(&key));
}

#[test]
fn a_takeover_waits_longer_while_the_old_connections_disconnect_may_be_queued() {
    let (mut queue, key, old) = (BindQueue::default(), (APP, tv(0)), NodeId(2));
    let at = |ms| Now { mono_ms: START.mono_ms + ms, ..START };
    queue.edge_greeted(old);
    queue.begin(START, &key, bind_request(1), Some(Binding { edge: old, ..BINDING }));
    queue.extend_takeovers(at(9_000));
    queue.expire_waits(at(10_000));
    assert!(!queue.wants_turn());
    queue.expire_waits(at(11_000));
    assert_eq!(queue.next_turn(), [key]);
}

#[test]
fn only_the_newest_bind_waits_behind_the_one_under_way() {
    let (mut queue, mut out, key) = (BindQueue::default(), Output::default(), (APP, tv(0)));
    queue.begin(START, &key, bind_request(1), None);
    assert!(queue.begin_or_queue(&mut out, &key, bind_request(2)).is_none());
    assert!(queue.begin_or_queue(&mut out, &key, bind_request(3)).is_none());
    let [Action::Session(_, reply)] = &out.take()[..] else { panic!("one reply") };
    assert!(matches!(
        reply,
        SessionReply { request: 2, body: SessionReplyBody::Refused(RefuseReason::Stale) }
    ));
    assert_eq!(queue.finish(&key).and_then(|job| job.next).map(|next| next.request), Some(3));
}

#[test]
fn dispatch_stops_at_a_withheld_push_and_goes_on_in_order() {
    let (mut b, mut shares, relay) = (Bench::new(), Shares::default(), Relay::default());
    let state = &mut Dispatch::after(b.cx.term.inherited);
    let no = b.bind_one();
    b.roster.set_live(no, EPOCH, true);
    let pushes = [(); 3].map(|()| b.push(Audience::All, Qos::AtLeastOnce));
    b.withheld.begin_recall(pushes[1]);
    let flight = InFlightPushes::new(&b.roster, &mut b.handed, &mut shares);
    let mut dispatcher =
        Dispatcher { cx: &mut b.cx, state, flight, withheld: &mut b.withheld, relay: &relay };
    dispatcher.catch_up();
    assert_eq!(handed_out(&mut dispatcher.cx.out), [], "their hints may still come");
    dispatcher.rescan(pushes[2]);
    assert_eq!(handed_out(&mut dispatcher.cx.out), pushes[..1]);
    dispatcher.withheld.end_recall(pushes[1], false);
    dispatcher.decided(pushes[1]);
    assert_eq!(handed_out(&mut dispatcher.cx.out), pushes[1..]);
}

#[test]
fn a_push_is_withheld_until_one_recall_is_done_or_all_have_failed() {
    let (mut withheld, push, no) = (Withheld::default(), PushId(1), TerminalNo(1));
    for (recalls, is_done) in [(3, true), (2, false)] {
        (0..recalls).for_each(|_| withheld.begin_recall(push));
        assert!(!withheld.end_recall(push, false) && withheld.withholds(push, no));
        assert!(withheld.end_recall(push, is_done) && !withheld.withholds(push, no));
    }
}

#[test]
fn a_collapse_withholds_the_older_push_from_those_who_cannot_have_it() {
    let (mut b, mut shares) = (Bench::new(), Shares::default());
    let nos = b.register(2);
    b.roster.bind(Who::Numbered(nos[0]), BINDING);
    let [old, new] = [(); 2].map(|()| {
        let mut keyed = accept(terminals(&["tv-0", "tv-1"]), Qos::AtLeastOnce);
        keyed.options.collapse_key = Some("score".to_owned());
        b.apply(CommandBody::AcceptPush(keyed));
        b.cx.tables.applied().last_push
    });
    let flight = InFlightPushes::new(&b.roster, &mut b.handed, &mut shares);
    collapse::begin(&mut b.cx, &flight, &mut b.withheld, new);
    assert!(!b.withheld.withholds(old, nos[0]), "it is catching up");
    assert!(b.withheld.withholds(old, nos[1]));
    collapse::answered(&mut b.cx, &flight, &mut b.withheld, new, &Err(ProposeError::Full));
    assert!(!b.withheld.withholds(old, nos[1]));
}

#[test]
fn an_inherited_qos_0_push_is_settled_once_unless_that_fails() {
    let (mut b, mut shares) = (Bench::new(), Shares::default());
    let terminals = TerminalSet::one(b.register(1)[0]);
    let push = b.push(Audience::All, Qos::AtMostOnce);
    let mut settling = Settling::new(push);
    let mut flight = InFlightPushes::new(&b.roster, &mut b.handed, &mut shares);
    let mut proposals = |settling: &mut Settling| {
        settling.settle_offline(&mut b.cx, &mut flight, &mut b.withheld, 256);
        b.cx.out.take().len()
    };
    assert_eq!([proposals(&mut settling), proposals(&mut settling)], [1, 0]);
    settling.retry(Receipt { push, outcome: drops::OFFLINE, terminals });
    assert_eq!(proposals(&mut settling), 1);
}

#[test]
fn a_periodic_task_waits_for_its_result_for_at_most_10_s() {
    let (mut periodic_tasks, task) = (PeriodicTasks::new(START), PeriodicTask::PurgePushes);
    periodic_tasks.under_way(START, Default::default(), task);
    assert!(!periodic_tasks.begin(after(9_999), task));
    assert!(periodic_tasks.begin(after(10_000), task));
    periodic_tasks.under_way(after(10_000), Default::default(), task);
    periodic_tasks.make_due(task);
    assert!(periodic_tasks.begin(after(10_001), task));
}

#[test]
fn a_purge_outgrows_all_that_an_edge_can_have_in_flight() {
    for task in [PeriodicTask::PurgePushes, PeriodicTask::PurgePublishes] {
        let mut periodic_tasks = PeriodicTasks::new(START);
        periodic_tasks.under_way(START, Default::default(), task);
        let applied = tables::Position { last_push: PushId(65_536), ..Default::default() };
        periodic_tasks.answered(after(1_000), applied, task);
        assert_eq!(periodic_tasks.limit(task), 2 * 65_536);
    }
}

#[test]
fn a_round_begins_again_after_its_last_page() {
    let (mut round, last) = (Round::default(), 257);
    let read = |after: PushId, max| (after.0 + 1..=last).map(PushId).take(max).collect();
    assert_eq!([(); 3].map(|()| round.next_page(256, read)[0].0), [1, last, 1]);
}

#[test]
fn a_terminal_is_changing_until_its_last_change_is_answered() {
    let (mut b, mut lanes) = (Bench::new(), Lanes::default());
    (1..=2).for_each(|seq| {
        lanes.subscribe(&mut b.cx, (&b.roster, &BindQueue::default()), LINK, seq, subscribe("news", seq))
    });
    for seq in 1..=2 {
        assert!(lanes.is_changing(&(APP, tv(0))));
        let change = Change { link: LINK, request: seq, seq, app: APP, terminal: tv(0), paused: None };
        lanes.changed(&mut b.cx, &b.roster.edges, &change, Ok(Applied::Done));
    }
    assert!(!lanes.is_changing(&(APP, tv(0))));
}

#[test]
fn a_member_that_left_holds_its_push_while_its_receipts_may_come() {
    let (mut b, mut shares) = (Bench::new(), Shares::default());
    let no = b.bind_one();
    Lanes::default().subscribe(
        &mut b.cx,
        (&b.roster, &BindQueue::default()),
        LINK,
        1,
        subscribe("$share/g/news", 1),
    );
    b.commit_proposals();
    let (share, push) = (b.cx.tables.shares_of(no)[0], b.push(Audience::Topic, Qos::AtLeastOnce));
    shares.all_edges_reported();
    shares.refresh_member(&mut b.cx, &b.roster, &mut b.handed, no);
    shares.set_live(no, true);
    shares.serve(&mut b.cx, &b.roster, &mut b.handed, Offer { upto: push, withheld: &b.withheld });
    shares.member_disconnected(START, no, EDGE, false);
    for (ms, holder) in [(399, Some(no)), (400, None)] {
        b.cx.now = after(ms);
        shares.tick(&mut b.cx, &b.roster);
        assert_eq!(shares.holder(share, push), holder, "after {ms} ms");
    }
}

#[test]
fn the_end_of_an_earlier_incarnation_does_not_end_the_current_one() {
    let mut b = Bench::new();
    let mut edges = Edges::new(&b.cx);
    assert!(edges.greet(&mut b.cx, process(LINK, 2)), "a new incarnation");
    assert!(!edges.ended(EDGE, Incarnation(1)) && edges.on(LINK).is_some());
    assert!(edges.ended(EDGE, Incarnation(2)) && edges.on(LINK).is_none());
    assert!(matches!(b.cx.out.take()[..], [Action::Propose(..)]));
}

#[test]
fn events_of_a_replaced_duplicate_process_do_not_affect_the_newer_one() {
    let (mut duplicate, newer) = (DuplicateEdge::default(), LinkId(2));
    assert_eq!(duplicate.hold(process(LINK, 1)), None);
    assert_eq!(duplicate.hold(process(newer, 2)), Some(LINK));
    duplicate.note_version(LINK, "0.1.0".to_owned());
    duplicate.link_closed(LINK);
    assert_eq!(duplicate.take().map(|process| (process.link, process.version)), Some((newer, None)));
}

#[test]
fn a_terminal_bound_elsewhere_leaves_the_sets_of_its_old_edge() {
    let (mut b, other) = (Bench::new(), NodeId(2));
    let no = b.bind_one();
    b.roster.set_live(no, EPOCH, true);
    b.roster
        .bind(Who::Numbered(no), Binding { edge: other, epoch: Epoch { counter: 2, ..EPOCH }, ..BINDING });
    assert_eq!((b.roster.len_at(EDGE), b.roster.len_at(other)), (0, 1));
    assert!(b.roster.by_edge().values().all(|terminals| terminals.live.is_empty()));
}

#[test]
fn a_late_confirmation_does_not_take_back_a_newer_one() {
    let mut b = Bench::new();
    let (mut cluster, edges) = (Cluster::new(&b.cx.tables), Edges::new(&b.cx));
    b.cx.now = after(CONFIRMED_WITHIN_MS);
    for (at, answers) in [(START, 0), (after(1), 1), (START, 1)] {
        cluster.confirmed(at.mono_ms);
        cluster.heartbeat(&mut b.cx, &edges, (EDGE, LINK), 1, Stats::default());
        assert_eq!(b.cx.out.take().len(), answers);
    }
}

#[test]
fn an_edge_is_told_to_forward_once_on_each_link() {
    let (mut b, mut relay) = (Bench::new(), Relay::default());
    let delta = FilterDelta { added: vec![(APP, "news".to_owned(), FilterUse::Any)], removed: Vec::new() };
    relay.update(&mut b.cx, &b.roster.edges, NodeId(2), delta);
    for _ in 0..2 {
        relay.tell_who_forwards(&mut b.cx, &b.roster.edges);
        assert!(matches!(
            b.cx.out.take()[..],
            [Action::Control(LINK, LeaderControl::ForwardTransient(true))]
        ));
        relay.edge_welcomed(EDGE, LINK);
    }
}

#[test]
fn an_app_without_a_burst_may_push_a_seconds_worth_at_once() {
    let mut quotas = AppQuotas::new([(APP, Quotas { pushes_per_s: 2, ..Quotas::default() })].into());
    assert_eq!([0, 0, 0, 500].map(|ms| quotas.admit(APP, ms).is_ok()), [true, true, false, true]);
}

#[test]
fn a_seen_terminal_is_proposed_until_it_is_recorded() {
    let mut b = Bench::new();
    let (mut seen, no) = (Seen::new(0), b.register(1)[0]);
    seen.note(no);
    for result in [Err(ProposeError::Full), Ok(Applied::Done)] {
        let Some((_, Waiting::Seen(day, terminals))) = seen.record(&b.cx) else { panic!("a proposal") };
        assert_eq!(terminals, TerminalSet::one(no));
        seen.recorded(day, terminals, &result);
    }
    seen.note(no);
    assert!(seen.record(&b.cx).is_none());
}
