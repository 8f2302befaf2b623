//! Tests that the leader holds pushes during quiet hours, and hands them out afterwards.

use cluster_proto::{
    DropReason,
    audience::OptOut,
    bundle::OpenBundle,
    command::{
        AcceptBundle, AcceptOption, AudienceChange, OnLow, Pace, ReleasePlan, Stage, TerminalChange, Webhook,
    },
    fallback::{FallbackChange, FallbackOptions, Unless},
    profile::{ProfileChange, QuietHours},
    provenance::SentBy,
    quiet::MINUTE_MS,
};
use tables::ReleasePhase;

use super::*;
use crate::leader::quiet_gate::{RELEASED_PER_TICK, filter_resumed};

/// When the quiet hours of [`begin_night`] end. A world starts at 00:16 UTC.
pub(super) const MORNING_MS: u64 = 60 * MINUTE_MS;

/// Gives the app quiet hours that are under way in UTC.
pub(super) fn begin_night(w: &mut World) {
    let quiet_hours = Some(Some(QuietHours { from_minute: 1_320, to_minute: 60 }));
    let change = ProfileChange { quiet_hours, ..ProfileChange::default() };
    w.apply(CommandBody::Terminal(TerminalChange::SetProfileDefaults(APP, change)));
}

pub(super) fn move_to(w: &mut World, no: TerminalNo, zone: &str) {
    let change = ProfileChange { time_zone: Some(Some(zone.to_owned())), ..ProfileChange::default() };
    w.apply(CommandBody::Terminal(TerminalChange::RecordProfiles(APP, vec![(no, change)])));
}

/// Returns a push that outlasts the night.
pub(super) fn lasting(audience: Audience, urgent: bool) -> AcceptPush {
    let mut push = AcceptPush { ttl_ms: 9 * MORNING_MS, ..accept(audience, Qos::AtLeastOnce) };
    push.options.urgent = urgent;
    push
}

pub(super) fn push_to_all(w: &mut World, urgent: bool) -> PushId {
    w.apply(CommandBody::AcceptPush(lasting(Audience::All, urgent)));
    w.tables.applied().last_push
}

/// Sends three pushes. The terminal then opts out of a category, which stops only the first.
pub(super) fn push_and_opt_out(w: &mut World, no: TerminalNo) -> [PushId; 3] {
    let pushes = push_sale_order_and_forced(w);
    opt_out_of_sales(w, no);
    pushes
}

/// Sends a push in the category `sales`, one in `orders`, and one in `sales` that ignores opt-outs.
pub(super) fn push_sale_order_and_forced(w: &mut World) -> [PushId; 3] {
    [("sales", None), ("orders", None), ("sales", Some(AcceptOption::IgnoreOptOut))].map(
        |(category, more)| {
            let mut options =
                vec![AcceptOption::SentBy(SentBy::new("shop")), AcceptOption::Category(category.to_owned())];
            options.extend(more);
            w.apply(CommandBody::accept_push(lasting(Audience::All, false), options));
            w.tables.applied().last_push
        },
    )
}

pub(super) fn opt_out_of_sales(w: &mut World, no: TerminalNo) {
    let names = vec![OptOut::Terminal(w.tables.terminal_by_no(no).unwrap().id)];
    let change =
        AudienceChange::SetCategoryOptOuts { app: APP, category: "sales".to_owned(), names, is_out: true };
    w.apply(CommandBody::Audience(change));
}

fn world() -> World {
    let mut w = World::new();
    w.apply(CommandBody::Raise { level: Level::V0_3, settings: ClusterSettings::default() });
    w
}

fn with_phone() -> (World, Client) {
    let mut w = world();
    w.register(&["phone"]);
    let link = w.link_edge(1);
    let phone = w.connect(link, w.persistent("phone"));
    (w, phone)
}

/// Runs a tick at `log_ms`. Monotonic time advances by only that tick, so that no link times out.
fn tick_at(w: &mut World, log_ms: u64) {
    w.now.log_ms = log_ms - TICK_MS;
    w.pass(TICK_MS);
}

fn dispatched(w: &mut World, link: LinkId) -> Vec<PushId> {
    deliveries(&w.take(link)).iter().map(|it| it.push).collect()
}

fn rewound(w: &mut World, link: LinkId) -> u64 {
    let len = |sent| if let Sent::Deliver(Deliver::Rewind(set)) = sent { set.len() } else { 0 };
    w.take(link).into_iter().map(len).sum()
}

fn pull_after(w: &mut World, client: &Client, after: PushId) -> Option<Vec<PushId>> {
    w.ask_for_page(client.link, client.no(), client.bound.epoch, after);
    owed(w.page(client.link))
}

#[test]
fn only_urgent_pushes_and_topic_messages_reach_a_quiet_terminal() {
    let (mut w, mut phone) = with_phone();
    w.subscribe(&mut phone, "news", Qos::AtLeastOnce);
    begin_night(&mut w);
    for _ in 0..=2 * OWED_PER_PULL_MAX {
        push_to_all(&mut w, false);
    }
    let news = w.push_news(Qos::AtLeastOnce);
    assert_eq!(pull_after(&mut w, &phone, PushId(0)), Some(vec![news]));
    let urgent = push_to_all(&mut w, true);
    assert_eq!(dispatched(&mut w, phone.link), [news, urgent]);
}

#[test]
fn held_pushes_come_before_those_of_the_morning_even_if_a_pull_crosses_the_rewind() {
    let (mut w, phone) = with_phone();
    begin_night(&mut w);
    let held = push_to_all(&mut w, false);
    tick_at(&mut w, MORNING_MS - 1);
    assert_eq!(rewound(&mut w, phone.link), 0);
    w.now.log_ms = MORNING_MS;
    let next = push_to_all(&mut w, false);
    assert!(dispatched(&mut w, phone.link).is_empty());
    tick_at(&mut w, MORNING_MS);
    assert_eq!(rewound(&mut w, phone.link), 1);
    assert_eq!(pull_after(&mut w, &phone, held), None);
    assert_eq!(pull_after(&mut w, &phone, PushId(0)), Some(vec![held, next]));
    let live = push_to_all(&mut w, false);
    assert_eq!(dispatched(&mut w, phone.link), [live]);
}

#[test]
fn an_unacknowledged_push_of_the_evening_waits_until_its_terminal_is_not_quiet() {
    let (mut w, phone) = with_phone();
    let push = push_to_all(&mut w, false);
    w.unbind_with(
        &phone,
        60,
        WillFate::Discard,
        vec![Unacknowledged { packet_id: 1, push, target: phone.no() }],
    );
    begin_night(&mut w);
    let phone = w.connect(phone.link, w.persistent("phone"));
    assert!(phone.bound.outbound.is_empty());
    assert_eq!(pull_after(&mut w, &phone, PushId(0)), Some(Vec::new()));
    move_to(&mut w, phone.no(), "Asia/Tokyo");
    w.pass(TICK_MS);
    assert_eq!(rewound(&mut w, phone.link), 1);
    assert_eq!(pull_after(&mut w, &phone, PushId(0)), Some(vec![push]));
}

#[test]
fn a_new_leader_finds_what_the_last_one_held() {
    for (live, is_morning) in [(true, false), (true, true), (false, true)] {
        let (mut w, mut phone) = with_phone();
        begin_night(&mut w);
        let held = push_to_all(&mut w, false);
        w.now.log_ms = MORNING_MS - u64::from(!is_morning);
        w.change_leader();
        phone.link = w.relink(1, vec![phone.report(held, live)], Vec::new());
        assert_eq!((rewound(&mut w, phone.link), w.leader.handed.deliveries()), (1, 0));
        assert_eq!(pull_after(&mut w, &phone, PushId(0)), Some(Vec::from_iter(is_morning.then_some(held))));
    }
}

#[test]
fn a_large_audience_is_held_by_zone_and_released_over_several_ticks() {
    let mut w = world();
    let ids: Vec<_> = (0..RELEASED_PER_TICK + 3).map(|n| n.to_string()).collect();
    let nos = w.register(&Vec::from_iter(ids.iter().map(String::as_str)));
    let link = w.link_edge(1);
    for id in &ids {
        w.online(link, id);
    }
    begin_night(&mut w);
    move_to(&mut w, nos[7], "Asia/Tokyo");
    push_to_all(&mut w, false);
    assert_eq!(deliveries(&w.take(link))[0].targets, TerminalSet::one(nos[7]));
    for (count, left) in [(RELEASED_PER_TICK as u64, 2), (2, 0), (0, 0)] {
        tick_at(&mut w, MORNING_MS);
        assert_eq!(w.leader.dispatch.quiet.held_terminals(), left);
        assert_eq!(rewound(&mut w, link), count);
    }
}

#[test]
fn qos_0_is_dropped_and_a_short_time_to_live_ends_unsent() {
    let (mut w, phone) = with_phone();
    begin_night(&mut w);
    let [dropped, expired] = [Qos::AtMostOnce, Qos::AtLeastOnce].map(|qos| w.push(Audience::All, qos));
    assert!(w.state_has(dropped, State::Dropped(DropReason::Offline), phone.no()));
    w.pass(11_000);
    assert!(w.state_has(expired, State::Expired, phone.no()));
    assert!(dispatched(&mut w, phone.link).is_empty());
}

#[test]
fn a_stage_is_judged_only_when_its_terminals_have_had_time_in_the_morning() {
    let (mut w, _) = with_phone();
    begin_night(&mut w);
    let stages = [9_999, 10_000].map(|upto| Stage { upto, wait_ms: 2_000, delivered_min: 5_000 }).into();
    let mut push = lasting(Audience::All, false);
    let pace = Pace::StagesOfReached { stages, on_low: OnLow::Hold };
    push.options.release = Some(ReleasePlan { not_before_ms: 0, pace });
    let Applied::Accepted { push, .. } = w.apply(CommandBody::AcceptPush(push)) else { panic!("refused") };
    for minute in [20, 30, 60, 64, 65] {
        tick_at(&mut w, minute * MINUTE_MS);
        let phase = if minute < 65 { ReleasePhase::Waiting } else { ReleasePhase::HeldLow(0) };
        assert_eq!(w.tables.push(push).unwrap().release.unwrap().phase, phase, "{minute}");
    }
}

#[test]
fn a_fallback_waits_until_the_push_has_had_its_time_in_the_morning() {
    let mut w = world();
    let webhook = Webhook { url: String::new(), secret: vec![1].into(), expand: false, kinds: Vec::new() };
    w.apply(CommandBody::Fallback(FallbackChange::SetWebhook(APP, webhook)));
    let nos = w.register(&["awake", "asleep", "travels"]);
    begin_night(&mut w);
    move_to(&mut w, nos[0], "Asia/Tokyo");
    let [ordinary, urgent] = [false, true].map(|urgent| {
        let options = FallbackOptions { after_ms: 10 * MINUTE_MS, unless: Unless::Delivered };
        w.apply(CommandBody::accept_push(
            lasting(Audience::All, urgent),
            vec![AcceptOption::Fallback(options)],
        ));
        w.tables.applied().last_push
    });
    let handed_over_at = |w: &mut World, minute| {
        w.pass(minute * MINUTE_MS - w.now.log_ms);
        [ordinary, urgent].map(|push| w.tables.handed_over(push).len())
    };
    assert_eq!(handed_over_at(&mut w, 30), [1, 3]);
    // An hour behind UTC.
    move_to(&mut w, nos[2], "Etc/GMT+1");
    for (minute, count) in [(69, 1), (72, 2), (129, 2), (132, 3)] {
        assert_eq!(handed_over_at(&mut w, minute), [count, 3], "{minute}");
    }
    assert_eq!(w.tables.fallback(ordinary).unwrap().open_deadlines, 0);
}

#[test]
fn an_opt_out_at_night_drops_the_held_pushes_that_it_covers() {
    let (mut w, phone) = with_phone();
    begin_night(&mut w);
    let [sale, order, forced] = push_and_opt_out(&mut w, phone.no());
    tick_at(&mut w, MORNING_MS);
    assert_eq!(rewound(&mut w, phone.link), 1);
    assert_eq!(pull_after(&mut w, &phone, PushId(0)), Some(vec![order, forced]));
    assert!(w.state_has(sale, State::Dropped(DropReason::OptedOut), phone.no()));
}

#[test]
fn a_push_of_the_evening_counts_as_sent_if_it_is_recalled_after_a_connection_at_night() {
    let (mut w, phone) = with_phone();
    let no = phone.no();
    let unacknowledged = |push| vec![Unacknowledged { packet_id: 1, push, target: no }];
    let push = push_to_all(&mut w, false);
    w.unbind_with(&phone, 60, WillFate::Discard, unacknowledged(push));
    begin_night(&mut w);
    let phone = w.connect(phone.link, w.persistent("phone"));
    // The urgent push reuses the packet id of the held push.
    let urgent = push_to_all(&mut w, true);
    w.unbind_with(&phone, 60, WillFate::Discard, unacknowledged(urgent));
    assert_eq!(w.tables.outbound(no).len(), 2);
    w.event(Event::Ask(Question::Cancel(APP, push, None, oneshot::channel().0)));
    assert!(w.state_has(push, State::Sent, no));
}

#[test]
fn of_a_bundle_only_the_urgent_push_is_sent_at_night() {
    let (mut w, phone) = with_phone();
    begin_night(&mut w);
    let mut open = OpenBundle::default();
    for urgent in [false, true, false] {
        lasting(Audience::Terminals(vec![phone.id.clone()]), urgent).add_to(&mut open);
    }
    w.apply(CommandBody::AcceptBundle(AcceptBundle {
        pushes: open.close(),
        refused: 0,
        sender: None,
        category: None,
    }));
    let [first, urgent, last] = [1, 2, 3].map(PushId);
    assert_eq!(
        [first, urgent, last].map(|push| w.leader.handed.holds(push, phone.no())),
        [false, true, false]
    );
    w.answer(phone.link, urgent, phone.no(), Outcome::Delivered);
    tick_at(&mut w, MORNING_MS);
    assert_eq!(rewound(&mut w, phone.link), 1);
    assert_eq!(pull_after(&mut w, &phone, PushId(0)), Some(vec![first, last]));
}

#[test]
fn a_session_resumed_at_night_completes_a_begun_qos_2_delivery_and_only_the_pushes_before_it() {
    let (mut w, phone) = with_phone();
    let no = phone.no();
    let [before, begun, after] =
        [Qos::AtLeastOnce, Qos::ExactlyOnce, Qos::AtLeastOnce].map(|qos| w.push(Audience::All, qos));
    let step = Step::Begin { push: begun, target: no };
    w.step(phone.link, ExchangeStep { no, bind_no: phone.bind_no, packet_id: 2, step });
    let unacknowledged =
        [(1, before), (3, after)].map(|(packet_id, push)| Unacknowledged { packet_id, push, target: no });
    w.unbind_with(&phone, 60, WillFate::Discard, unacknowledged.into());
    begin_night(&mut w);
    let phone = w.connect(phone.link, w.persistent("phone"));
    let resumed: Vec<_> = phone.bound.outbound.iter().map(|it| (it.packet_id, it.push)).collect();
    assert_eq!(resumed, [(1, before), (2, begun)]);
}

#[test]
fn quiet_hours_do_not_separate_a_qos_1_copy_from_the_exchange_that_a_recall_has_ended() {
    let (mut w, phone) = with_phone();
    let no = phone.no();
    let [recalled, held] = [Qos::ExactlyOnce, Qos::AtLeastOnce].map(|qos| w.push(Audience::All, qos));
    begin_night(&mut w);
    let row = |packet_id, push, stage| Outbound { packet_id, push, target: no, stage, expires_at_ms: None };
    let mut outbound = vec![
        row(2, recalled, OutboundStage::Received),
        row(1, recalled, OutboundStage::Sent),
        row(3, held, OutboundStage::Sent),
    ];
    filter_resumed(&w.leader.cx, APP, no, &mut outbound);
    assert_eq!(Vec::from_iter(outbound.iter().map(|it| it.packet_id)), [2, 1]);
}

#[test]
fn a_held_push_keeps_its_place_and_counts_as_sent_if_a_qos_2_delivery_takes_its_packet_id() {
    let (mut w, phone) = with_phone();
    let no = phone.no();
    let [first, second] = [(); 2].map(|()| push_to_all(&mut w, false));
    let unacknowledged =
        [(1, first), (2, second)].map(|(packet_id, push)| Unacknowledged { packet_id, push, target: no });
    w.unbind_with(&phone, 60, WillFate::Discard, unacknowledged.into());
    begin_night(&mut w);
    let phone = w.connect(phone.link, w.persistent("phone"));
    let mut urgent = accept(Audience::All, Qos::ExactlyOnce);
    urgent.options.urgent = true;
    w.apply(CommandBody::AcceptPush(urgent));
    let urgent = w.tables.applied().last_push;
    let step = Step::Begin { push: urgent, target: no };
    w.step(phone.link, ExchangeStep { no, bind_no: phone.bind_no, packet_id: 1, step });
    w.unbind_with(&phone, 60, WillFate::Discard, Vec::new());
    let recorded: Vec<_> = w.tables.outbound(no).iter().map(|it| it.push).collect();
    assert_eq!(recorded, [first, second, urgent]);
    w.event(Event::Ask(Question::Cancel(APP, first, None, oneshot::channel().0)));
    assert!(w.state_has(first, State::Sent, no));
}

#[test]
fn an_opt_out_at_night_still_counts_after_the_quiet_hours_are_removed() {
    let (mut w, phone) = with_phone();
    begin_night(&mut w);
    let [_, order, forced] = push_and_opt_out(&mut w, phone.no());
    let change = ProfileChange { quiet_hours: Some(None), ..ProfileChange::default() };
    w.apply(CommandBody::Terminal(TerminalChange::SetProfileDefaults(APP, change)));
    tick_at(&mut w, MORNING_MS);
    assert_eq!(rewound(&mut w, phone.link), 1);
    assert_eq!(pull_after(&mut w, &phone, PushId(0)), Some(vec![order, forced]));
}

#[test]
fn a_held_push_that_is_replaced_or_recalled_does_not_count_as_sent() {
    let (mut w, phone) = with_phone();
    begin_night(&mut w);
    let [replaced, recalled] = [(); 2].map(|()| {
        let mut push = lasting(Audience::All, false);
        push.options.collapse_key = Some("cart".to_owned());
        w.apply(CommandBody::AcceptPush(push));
        w.tables.applied().last_push
    });
    w.event(Event::Ask(Question::Cancel(APP, recalled, None, oneshot::channel().0)));
    assert!(w.state_has(replaced, State::Collapsed, phone.no()));
    assert!(w.state_has(recalled, State::Cancelled, phone.no()));
}

#[test]
fn a_topic_push_of_a_back_end_is_held_and_no_opt_out_stops_it() {
    let (mut w, mut phone) = with_phone();
    w.subscribe(&mut phone, "news", Qos::AtLeastOnce);
    begin_night(&mut w);
    let options = vec![AcceptOption::SentBy(SentBy::new("shop"))];
    w.apply(CommandBody::accept_push(lasting(Audience::Topic, false), options));
    let held = w.tables.applied().last_push;
    assert!(dispatched(&mut w, phone.link).is_empty());
    assert_eq!(pull_after(&mut w, &phone, PushId(0)), Some(Vec::new()));
    let names = vec![OptOut::Terminal(phone.id.clone())];
    w.apply(CommandBody::Audience(AudienceChange::SetOptOuts { app: APP, names, is_out: true }));
    tick_at(&mut w, MORNING_MS);
    assert_eq!(rewound(&mut w, phone.link), 1);
    assert_eq!(pull_after(&mut w, &phone, PushId(0)), Some(vec![held]));
}

#[test]
fn a_best_effort_subscriber_is_muted_by_its_latest_settings() {
    let (mut w, phone) = with_phone();
    let added = vec![(APP, "news".to_owned(), FilterUse::BestEffort)];
    w.event(Event::Control(phone.link, EdgeControl::Filters(FilterDelta { added, removed: Vec::new() })));
    let muted = |w: &mut World| {
        let options = vec![AcceptOption::SentBy(SentBy::new("shop"))];
        w.apply(CommandBody::accept_push(lasting(Audience::Topic, false), options));
        w.take(phone.link).into_iter().find_map(|sent| match sent {
            Sent::Deliver(Deliver::Mute(mute)) => Some((mute.terminals.len(), mute.is_addition)),
            _ => None,
        })
    };
    begin_night(&mut w);
    assert_eq!(muted(&mut w), Some((1, false)));
    assert_eq!(muted(&mut w), Some((0, true)));
    move_to(&mut w, phone.no(), "Asia/Tokyo");
    assert_eq!(muted(&mut w), Some((0, false)));
    move_to(&mut w, phone.no(), "UTC");
    assert_eq!(muted(&mut w), Some((1, true)));
    let off = ProfileChange { quiet_hours: Some(None), ..ProfileChange::default() };
    w.apply(CommandBody::Terminal(TerminalChange::SetProfileDefaults(APP, off)));
    assert_eq!(muted(&mut w), Some((0, false)));
}
