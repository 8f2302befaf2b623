//! Tests that a change of user, a deletion or a registration counts a push as sent only if the terminal may have it.

use cluster_proto::{
    DropReason,
    command::{AttributeChange, TerminalChange},
    profile::ProfileChange,
    sign_in::{SignIn, SignInChange, SignOut},
};

use super::{
    quiet_hours::{begin_night, push_to_all},
    *,
};

const BOX: TerminalNo = TerminalNo(1);
const LOGGED_OUT: State = State::Dropped(DropReason::LoggedOut);

fn used_by_ada() -> (World, LinkId) {
    let mut w = World::new();
    w.apply(CommandBody::Raise { level: Level::V0_3, settings: ClusterSettings::default() });
    w.apply(command(SignInChange::SetAliasChange { app: APP, logs_out: true }));
    w.register(&["box"]);
    w.apply(set_alias("ada"));
    let link = w.link_edge(1);
    (w, link)
}

fn command(change: SignInChange) -> CommandBody {
    CommandBody::Terminal(TerminalChange::SignIn(change))
}

fn set_alias(alias: &str) -> CommandBody {
    let change = AttributeChange { alias: Some(alias.to_owned()), ..AttributeChange::default() };
    CommandBody::UpdateTerminals { app: APP, terminals: TerminalSet::one(BOX), change }
}

/// Adds the pushes in flight to `body`. Also returns the channel to close once that command is proposed.
fn begin(w: &mut World, body: CommandBody) -> (CommandBody, oneshot::Receiver<()>) {
    begin_for(w, BOX, body)
}

fn begin_for(w: &mut World, no: TerminalNo, body: CommandBody) -> (CommandBody, oneshot::Receiver<()>) {
    let (proposing, open) = oneshot::channel();
    let (reply, mut handed) = oneshot::channel();
    w.event(Event::Ask(Question::ChangeUsers(TerminalSet::one(no), proposing, reply)));
    (CommandBody::WithHanded(Box::new(handed.try_recv().expect("a list")), Box::new(body)), open)
}

#[test]
fn a_held_push_is_dropped_and_a_written_one_is_sent_with_or_without_a_session() {
    let out = SignOut { app: APP, terminal: terminal("box"), user: None, requested_at_ms: None };
    for (has_session, leave) in [(true, command(SignInChange::Out(out))), (false, set_alias("bob"))] {
        let (mut w, link) = used_by_ada();
        w.connect(link, if has_session { w.persistent("box") } else { w.bind("box") });
        begin_night(&mut w);
        let [held, written] = [false, true].map(|urgent| push_to_all(&mut w, urgent));
        let (leave, _open) = begin(&mut w, leave);
        let concurrent = push_to_all(&mut w, true);
        w.apply(leave);
        let states = [held, written, concurrent].map(|push| w.tables.state_of(push, BOX));
        assert_eq!(states, [LOGGED_OUT, State::Sent, State::Sent].map(Some));
    }
}

#[test]
fn a_pull_waits_until_every_change_of_its_user_is_decided_or_abandoned() {
    let (mut w, link) = used_by_ada();
    let push = push_to_all(&mut w, false);
    let changes = ["bob", "eve"].map(|user| begin(&mut w, set_alias(user)));
    w.bind_request(link, "box", 0);
    let epoch = w.bound(link).expect("bound").epoch;
    w.ask_for_page(link, BOX, epoch, PushId(0));
    for change in changes {
        assert_eq!(owed(w.page(link)), None);
        drop(change);
        w.pass(TICK_MS);
    }
    assert_eq!(owed(w.page(link)), Some(vec![push]));
}

#[test]
fn a_new_leader_drops_nothing_before_its_edges_have_resumed() {
    let (mut w, link) = used_by_ada();
    w.online(link, "box");
    let push = push_to_all(&mut w, false);
    w.change_leader();
    let (leave, _open) = begin(&mut w, set_alias("bob"));
    w.apply(leave);
    assert!(w.state_has(push, State::Sent, BOX));
}

#[test]
fn a_push_to_a_connection_that_ended_under_an_earlier_leader_is_sent() {
    let (mut w, link) = used_by_ada();
    w.online(link, "box");
    let written = push_to_all(&mut w, false);
    w.change_leader();
    w.link_edge(1);
    let unsent = push_to_all(&mut w, false);
    let (leave, _open) = begin(&mut w, set_alias("bob"));
    w.apply(leave);
    let states = [written, unsent].map(|push| w.tables.state_of(push, BOX));
    assert_eq!(states, [State::Sent, LOGGED_OUT].map(Some));
}

fn at_level_9() -> (World, LinkId) {
    let mut w = World::new();
    w.apply(CommandBody::Raise { level: Level::V0_4, settings: ClusterSettings::default() });
    let link = w.link_edge(1);
    (w, link)
}

/// Sends three pushes to a connected terminal, applies `body`, and returns their states. The first push is
/// handed to the edge, the second is not, and the third is dispatched after the in-flight list is made.
fn states_after(
    w: &mut World,
    no: TerminalNo,
    body: CommandBody,
    push: impl Fn(&mut World) -> PushId,
) -> [Option<State>; 3] {
    let epoch = w.leader.roster.presence().numbered(no).expect("bound").epoch;
    w.leader.roster.set_live(no, epoch, true);
    let handed = push(w);
    w.leader.roster.set_live(no, epoch, false);
    let waiting = push(w);
    w.leader.roster.set_live(no, epoch, true);
    let (body, _open) = begin_for(w, no, body);
    let concurrent = push(w);
    w.apply(body);
    [handed, waiting, concurrent].map(|push| w.tables.state_of(push, no))
}

#[test]
fn a_deletion_drops_what_the_edge_was_not_handed() {
    let (mut w, link) = at_level_9();
    w.register(&["box"]);
    w.online(link, "box");
    let delete = CommandBody::DeleteTerminals { app: APP, terminals: TerminalSet::one(BOX) };
    let states = states_after(&mut w, BOX, delete, |w| w.push_to(&["box"]));
    assert_eq!(states, [State::Sent, State::Dropped(DropReason::TerminalDeleted), State::Sent].map(Some));
}

#[test]
fn a_session_that_a_registration_or_first_sign_in_ends_drops_what_the_edge_was_not_handed() {
    let sign_in = command(SignInChange::In(Box::new(SignIn {
        app: APP,
        terminal: terminal("box"),
        user: "ada".to_owned(),
        tags: Vec::new(),
        profile: ProfileChange::default(),
        requested_at_ms: None,
    })));
    for (is_registered, body) in [(false, registration(&["box"])), (true, sign_in)] {
        let (mut w, link) = at_level_9();
        if is_registered {
            w.register(&["box"]);
        }
        let mut client = w.connect(link, w.persistent("box"));
        w.subscribe(&mut client, "news", Qos::AtLeastOnce);
        let states = states_after(&mut w, client.no(), body, |w| w.push_news(Qos::AtLeastOnce));
        assert_eq!(states, [State::Sent, State::Dropped(DropReason::SessionGone), State::Sent].map(Some));
    }
}

/// Applies `change` after the session of a Bind is opened, and before the leader has that answer. Returns the reply.
fn bind_across(w: &mut World, link: LinkId, bind: Bind, change: CommandBody) -> SessionReplyBody {
    w.commits = false;
    w.request(link, SessionRequestBody::Bind(bind));
    let at = w.held.iter().position(|(_, it)| matches!(it.body, CommandBody::OpenSession(_)));
    let (token, open) = w.held.remove(at.expect("a proposal"));
    let opened = w.commit(open);
    w.commits = true;
    w.apply(change);
    w.event(Event::Applied(token, Ok(opened)));
    w.reply(link)
}

#[test]
fn a_connection_is_not_bound_to_a_number_or_session_that_ended_while_it_was_opened() {
    let out = SignOut { app: APP, terminal: terminal("box"), user: None, requested_at_ms: None };
    let delete = CommandBody::DeleteTerminals { app: APP, terminals: TerminalSet::one(BOX) };
    for change in [delete, command(SignInChange::Out(out))] {
        let (mut w, link) = used_by_ada();
        let bind = w.persistent("box");
        let SessionReplyBody::Bound(bound) = bind_across(&mut w, link, bind, change) else {
            panic!("not bound");
        };
        let no = w.tables.terminal_no(APP, &terminal("box")).expect("a number");
        assert_eq!(bound.no, Some(no));
        assert_eq!(bound.session, Some(w.tables.session(no).expect("a session").session));
    }
}

#[test]
fn a_connection_is_not_bound_to_a_session_that_a_sign_out_is_ending_in_steps() {
    let (mut w, link) = used_by_ada();
    w.apply(CommandBody::Raise { level: Level::V0_4, settings: ClusterSettings::default() });
    let mut client = w.connect(link, w.persistent("box"));
    (0..1_100).for_each(|n| _ = w.subscribe(&mut client, &format!("news/{n}"), Qos::AtLeastOnce));
    w.unbind(&client, 60);
    w.take(link);
    w.commits = false;
    w.request(link, SessionRequestBody::Bind(w.persistent("box")));
    let mut opened = 0;
    while !w.held.is_empty() {
        let (token, proposed) = w.held.remove(0);
        let applied = w.commit(proposed);
        let is_opened = matches!(applied, Applied::Session { .. });
        opened += u32::from(is_opened);
        // A large session is opened a second time, once its subscriptions are listed.
        if is_opened && opened == 2 {
            let out = SignOut { app: APP, terminal: terminal("box"), user: None, requested_at_ms: None };
            w.commit(Command::own(command(SignInChange::Out(out))));
            assert!(w.tables.session(BOX).is_some_and(|it| it.is_remnant()));
        }
        w.event(Event::Applied(token, Ok(applied)));
    }
    let bound = w.bound(link).expect("bound");
    assert!(!bound.session_present && bound.subscriptions.is_empty());
    assert_ne!(bound.session, client.bound.session);
}

#[test]
fn a_credential_whose_terminal_is_deleted_while_it_connects_leaves_no_session() {
    let (mut w, link) = used_by_ada();
    let bind = Bind { credential_issued_at: w.now.log_ms / 1_000, ..w.persistent("box") };
    let delete = CommandBody::DeleteTerminals { app: APP, terminals: TerminalSet::one(BOX) };
    assert!(matches!(bind_across(&mut w, link, bind, delete), SessionReplyBody::Refused(_)));
    assert_eq!(w.tables.terminal_no(APP, &terminal("box")), None);
}
