//! Tests the leader's handling of apps, such as their quotas.

use cluster_proto::{DropReason, command::QuotaChange};

use super::*;

fn quotas(w: &mut World, change: QuotaChange) {
    w.apply(CommandBody::SetQuotas { app: APP, change });
}

fn push_of(topic: &str) -> PublishBody {
    PublishBody::Push { message: published(topic, Qos::AtLeastOnce), ttl_ms: None, exchange: None }
}

fn deleted(sent: &[Sent]) -> usize {
    let is_deleted =
        |frame: &&LeaderControl| matches!(frame, LeaderControl::Unbind { reason: UnbindReason::Deleted, .. });
    controls(sent).iter().filter(is_deleted).count()
}

#[test]
fn connections_are_counted_in_the_whole_cluster_and_a_takeover_needs_no_place() {
    let mut w = World::new();
    w.register(&["tv-1", "tv-2", "tv-3"]);
    let (a, b) = (w.link_edge(1), w.link_edge(2));
    quotas(&mut w, QuotaChange { connections: Some(2), ..QuotaChange::default() });
    let first = w.connect(a, w.bind("tv-1"));
    w.connect(b, w.bind("guest"));
    w.bind_request(b, "tv-2", 0);
    assert!(matches!(w.reply(b), SessionReplyBody::Refused(RefuseReason::Quota)));
    w.bind_request(b, "tv-1", 0);
    w.unbound(&first, 0, Vec::new());
    assert!(matches!(w.reply(b), SessionReplyBody::Bound(_)), "it takes the place of its own connection");
    quotas(&mut w, QuotaChange { connections: Some(0), ..QuotaChange::default() });
    w.bind_request(a, "tv-2", 0);
    assert!(matches!(w.reply(a), SessionReplyBody::Bound(_)));
}

/// No push refers to the temporary number, so it is freed with the session that the new connection ends.
#[test]
fn a_takeover_of_a_client_with_a_temporary_number_leaves_one_connection() {
    let mut w = World::new();
    let (a, b) = (w.link_edge(1), w.link_edge(2));
    quotas(&mut w, QuotaChange { connections: Some(1), ..QuotaChange::default() });
    let mut old = w.connect(a, w.bind("guest"));
    w.subscribe(&mut old, "news", Qos::AtLeastOnce);
    w.event(Event::LinkClosed(a));
    w.bind_request(b, "guest", 0);
    assert!(w.bound(b).is_some(), "it takes the place of its own connection");
    assert_eq!(w.leader.roster.presence().connected(APP), 1);
}

/// Here a push refers to the temporary number, so the client keeps that number through the takeover.
#[test]
fn a_replaced_connection_with_a_temporary_number_is_not_restored() {
    let mut w = World::new();
    let (a, b) = (w.link_edge(1), w.link_edge(2));
    let mut old = w.connect(a, w.bind("guest"));
    w.subscribe(&mut old, "news", Qos::AtLeastOnce);
    let push = w.push_news(Qos::AtLeastOnce);
    w.event(Event::LinkClosed(a));
    w.bind_request(b, "guest", 0);
    assert!(w.bound(b).is_some());
    let a = w.relink(1, vec![old.report(push, true)], Vec::new());
    let is_told = |frame: &LeaderControl| {
        matches!(frame, LeaderControl::Unbind { reason: UnbindReason::TakenOver, .. })
    };
    assert!(controls(&w.take(a)).iter().any(is_told));
    assert_eq!(w.leader.roster.presence().connected(APP), 1);
}

#[test]
fn concurrent_binds_respect_the_quota_and_a_refused_one_leaves_no_session() {
    let mut w = World::new();
    w.register(&["tv-1", "tv-2"]);
    let a = w.link_edge(1);
    quotas(&mut w, QuotaChange { connections: Some(1), ..QuotaChange::default() });
    w.commits = false;
    w.request(
        a,
        SessionRequestBody::Bind(Bind {
            session_expiry_s: 0,
            will: Some(Will { message: published("w", Qos::AtMostOnce), delay_s: 0, ttl_ms: None }),
            ..w.bind("tv-1")
        }),
    );
    w.request(
        a,
        SessionRequestBody::Bind(Bind {
            session_expiry_s: 0,
            will: Some(Will { message: published("w", Qos::AtMostOnce), delay_s: 0, ttl_ms: None }),
            ..w.bind("tv-2")
        }),
    );
    w.commits = true;
    w.commit_held();
    assert!(w.bound(a).is_some());
    w.commit_held();
    assert!(matches!(w.reply(a), SessionReplyBody::Refused(RefuseReason::Quota)));
    assert_eq!(w.tables.sessions_len(), 1);
}

#[test]
fn terminals_and_back_ends_share_their_apps_rate_quota() {
    let mut w = World::new();
    let a = w.link_edge(1);
    quotas(&mut w, QuotaChange { pushes_per_s: Some(2), pushes_burst: Some(3), ..QuotaChange::default() });
    let accepted = (0..10).filter(|_| w.publish(a, push_of("news")).is_ok()).count();
    assert_eq!(accepted, 3);
    assert_eq!(w.publish(a, push_of("news")), Err(RefuseReason::Quota));
    let release = Inbound { no: TerminalNo(1), bind_no: 1, packet_id: 1 };
    assert!(w.publish(a, PublishBody::PubRel(release)).is_ok(), "what only frees something is taken");
    let admitted = |w: &mut World| {
        let (reply, answer) = oneshot::channel();
        w.event(Event::Ask(Question::Admit(APP, reply)));
        { answer }.try_recv().expect("an answer")
    };
    assert!(admitted(&mut w).is_err_and(|wait_ms| (1..=501).contains(&wait_ms)), "one bucket for both ways");
    w.pass(1_000);
    assert_eq!(admitted(&mut w), Ok(()));
    assert!(w.publish(a, push_of("news")).is_ok());
    assert!(w.publish(a, push_of("news")).is_err());
    quotas(&mut w, QuotaChange { pushes_per_s: Some(0), ..QuotaChange::default() });
    assert!((0..100).all(|_| w.publish(a, push_of("news")).is_ok()));
}

#[test]
fn a_deleted_terminal_is_disconnected_and_its_late_receipts_are_ignored() {
    let mut w = World::new();
    let nos = w.register(&["tv-1", "tv-2"]);
    let a = w.link_edge(1);
    let client = w.connect(a, w.persistent("tv-1"));
    w.connect(a, w.bind("tv-2"));
    let push = w.push_to(&["tv-1", "tv-2"]);
    w.take(a);
    w.apply(CommandBody::DeleteTerminals { app: APP, terminals: TerminalSet::one(nos[0]) });
    assert_eq!(deleted(&w.take(a)), 1);
    assert!(w.state_has(push, State::Dropped(DropReason::TerminalDeleted), nos[0]));
    w.answer(a, push, nos[0], Outcome::Delivered);
    w.unbind(&client, 60);
    assert!(matches!(w.reply(a), SessionReplyBody::Unbound));
    assert!(w.state_has(push, State::Dropped(DropReason::TerminalDeleted), nos[0]));
    let (reply, mut answer) = oneshot::channel();
    w.event(Event::Ask(Question::Connected(APP, reply)));
    assert_eq!(answer.try_recv(), Ok(1));
    // An old credential is refused, even after the id is registered again.
    w.register(&["tv-1"]);
    let old = Bind { credential_issued_at: w.now.log_ms / 1_000, no: Some(nos[0]), ..w.bind("tv-1") };
    w.request(a, SessionRequestBody::Bind(old));
    assert!(matches!(w.reply(a), SessionReplyBody::Refused(RefuseReason::Deleted)));
}

#[test]
fn no_later_message_overtakes_the_order_to_close_a_deleted_terminal() {
    let mut w = World::new();
    w.apply(CommandBody::Raise { level: Level::V0_4, settings: ClusterSettings::default() });
    let nos = w.register(&["tv-1"]);
    let a = w.link_edge(1);
    let epoch = w.connect(a, w.bind("tv-1")).bound.epoch;
    w.take(a);
    w.apply(CommandBody::DeleteTerminals { app: APP, terminals: TerminalSet::one(nos[0]) });
    let closed = |sent: Sent| match sent {
        Sent::Deliver(Deliver::Close(_, id, epoch, UnbindReason::Deleted)) => Some((id, epoch)),
        _ => None,
    };
    assert_eq!(w.take(a).into_iter().find_map(closed), Some((terminal("tv-1"), epoch)));
}

#[test]
fn an_edge_that_resumes_with_a_deleted_terminal_is_told() {
    let mut w = World::new();
    let nos = w.register(&["tv-1"]);
    let a = w.link_edge(1);
    let client = w.connect(a, w.bind("tv-1"));
    w.event(Event::LinkClosed(a));
    let delete = CommandBody::DeleteTerminals { app: APP, terminals: TerminalSet::one(nos[0]) };
    w.commit_unseen(Command::own(delete));
    let b = w.relink(1, vec![client.report(PushId(0), true)], Vec::new());
    assert_eq!(deleted(&w.take(b)), 1);
}

#[test]
fn edges_learn_of_a_new_app_at_once_without_login_steps_or_rules() {
    let mut w = World::new();
    let links = [w.link_edge(1), w.link_edge_at(2, Level::V0_2), w.link_edge_at(3, Level::V0_1)];
    w.apply(CommandBody::CreateApp { name: "shop".to_owned(), quotas: Default::default() });
    let all = w.tables.apps();
    let names_all = |sent: &&Sent| match sent {
        Sent::Deliver(Deliver::Logins(_, apps)) | Sent::Control(LeaderControl::Logins(_, apps)) => {
            *apps == all
        }
        _ => false,
    };
    assert_eq!(links.map(|link| w.take(link).iter().filter(names_all).count()), [1, 1, 0]);
}

#[test]
fn a_deleted_app_is_removed_step_by_step_when_its_terminals_are_gone() {
    let mut w = World::new();
    let Applied::App(app) =
        w.apply(CommandBody::CreateApp { name: "shop".to_owned(), quotas: Default::default() })
    else {
        panic!("no app")
    };
    let terminals = ["tv-1", "tv-2"].map(|id| cluster_proto::command::NewTerminal {
        id: terminal(id),
        tags: None,
        alias: None,
    });
    w.apply(CommandBody::RegisterTerminals { app, terminals: terminals.to_vec() });
    let a = w.link_edge(1);
    for id in ["tv-1", "guest"] {
        let bind = Bind { app, ..w.persistent(id) };
        w.connect(a, bind);
    }
    w.online(a, "of-another-app");
    w.take(a);
    w.commit_unseen(Command::own(CommandBody::DeleteApp { app }));
    w.pass(1_000);
    let sent = w.take(a);
    let is_order =
        |frame: &LeaderControl| matches!(frame, LeaderControl::Revoke { .. } | LeaderControl::Unbind { .. });
    let first = controls(&sent).into_iter().find(is_order);
    assert!(
        matches!(first, Some(LeaderControl::Revoke { .. })),
        "the revocation comes first, even before its hint"
    );
    assert_eq!(deleted(&sent), 2);
    for _ in 0..20 {
        w.pass(1_000);
    }
    assert!(w.tables.apps_being_removed().is_empty());
    assert_eq!((w.tables.app_by_name("shop"), w.tables.sessions_len()), (None, 0));
    assert_eq!(w.tables.terminal_by_no(TerminalNo(1)), None);
    assert_eq!(deleted(&w.take(a)), 0, "who is of another app stays");
}

#[test]
fn a_connected_terminal_is_recorded_as_seen_once_a_day() {
    let mut w = World::new();
    let nos = w.register(&["tv-1", "tv-2"]);
    // Advance to the day after the registration.
    w.now.log_ms += 24 * 3_600 * 1_000;
    let a = w.link_edge(1);
    let client = w.connect(a, w.bind("tv-1"));
    w.online(a, "guest");
    let all = || nos.iter().copied().collect::<TerminalSet>();
    let seen = |w: &World| w.tables.last_seen(&all(), w.now.log_ms);
    let today = |w: &World| (w.now.log_ms / (24 * 3_600 * 1_000)) as u32;
    let yesterday = today(&w) - 1;
    assert_eq!(seen(&w), [(nos[0], yesterday), (nos[1], yesterday)].into());
    w.pass(61_000);
    assert_eq!(seen(&w), [(nos[0], today(&w)), (nos[1], yesterday)].into());
    let index = w.tables.command_index();
    w.unbind(&client, 0);
    w.online(a, "tv-1");
    w.pass(61_000);
    assert_eq!(w.tables.command_index(), index, "it is recorded for today");
    // A terminal that is connected when a day begins counts as seen on that day.
    w.now.log_ms += 24 * 3_600 * 1_000;
    w.pass(200);
    w.pass(61_000);
    assert_eq!(seen(&w)[&nos[0]], today(&w));
}
