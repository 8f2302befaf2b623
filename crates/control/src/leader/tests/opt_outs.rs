//! Tests that an opt-out stops the released pushes that have not been sent, in an app without quiet hours.

use cluster_proto::{
    DropReason,
    audience::OptOut,
    command::{AcceptOption, AudienceChange},
    provenance::SentBy,
};

use super::{
    log_out::resume,
    quiet_hours::{opt_out_of_sales, push_and_opt_out},
    *,
};

const OPTED_OUT: State = State::Dropped(DropReason::OptedOut);

fn with_phone() -> (World, LinkId, TerminalNo) {
    let mut w = World::new();
    w.apply(CommandBody::Raise { level: Level::V0_4, settings: ClusterSettings::default() });
    let no = w.register(&["phone"])[0];
    let link = w.link_edge(1);
    (w, link, no)
}

fn push_to_all(w: &mut World, is_urgent: bool) -> PushId {
    let mut accept = accept(Audience::All, Qos::AtLeastOnce);
    accept.options.urgent = is_urgent;
    w.apply(CommandBody::accept_push(accept, vec![AcceptOption::SentBy(SentBy::new("shop"))]));
    w.tables.applied().last_push
}

fn opt_out_of_all() -> CommandBody {
    let names = vec![OptOut::Terminal(terminal("phone"))];
    CommandBody::Audience(AudienceChange::SetOptOuts { app: APP, names, is_out: true })
}

#[test]
fn an_opt_out_stops_an_inherited_push_of_level_8_which_counts_as_sent() {
    let mut w = World::new();
    w.apply(CommandBody::Raise { level: Level::V0_3, settings: ClusterSettings::default() });
    let no = w.register(&["phone"])[0];
    let push = push_to_all(&mut w, false);
    w.change_leader();
    w.apply(CommandBody::Raise { level: Level::V0_4, settings: ClusterSettings::default() });
    w.apply(opt_out_of_all());
    let link = w.link_edge(1);
    w.bind_request(link, "phone", 0);
    let epoch = w.bound(link).expect("bound").epoch;
    assert!(w.pull(link, no, epoch, PushId(0)).pushes.is_empty());
    assert!(w.state_has(push, State::Sent, no), "the previous leader may have had it written");
}

#[test]
fn an_opt_out_stops_a_pending_push_of_an_offline_terminal() {
    let (mut w, link, no) = with_phone();
    let [sale, order, forced] = push_and_opt_out(&mut w, no);
    w.bind_request(link, "phone", 0);
    let epoch = w.bound(link).expect("bound").epoch;
    w.ask_for_page(link, no, epoch, PushId(0));
    assert_eq!(owed(w.page(link)), Some(vec![order, forced]));
    assert!(w.state_has(sale, OPTED_OUT, no));
}

#[test]
fn an_edge_that_missed_an_opt_out_withdraws_its_pushes_before_it_may_write_again() {
    let (mut w, link, no) = with_phone();
    let phone = w.connect(link, w.bind("phone"));
    let pushes = push_and_opt_out(&mut w, no);
    let sent = controls(&resume(&mut w, Level::NEWEST, &[phone], &pushes));
    let expected =
        [LeaderControl::Withdrawn(vec![(pushes[0], TerminalSet::one(no))]), LeaderControl::Resumed];
    assert!(sent.windows(2).any(|pair| pair == expected), "{sent:?}");
    w.answer(LinkId(199), pushes[0], no, Outcome::NotWritten);
    assert!(w.state_has(pushes[0], OPTED_OUT, no));
}

#[test]
fn an_opt_out_drops_a_push_only_when_no_other_edge_can_have_written_it() {
    for (has_written, state) in [(true, State::Sent), (false, OPTED_OUT)] {
        let (mut w, link, no) = with_phone();
        w.link_edge(2);
        let phone = w.connect(link, w.bind("phone"));
        let [sale, ..] = push_and_opt_out(&mut w, no);
        w.change_leader();
        w.event(Event::Ask(Question::DeclinedAtInbox(no, vec![sale])));
        assert!(w.state_has(sale, State::Pending, no));

        for (edge, holds) in [(2, false), (1, has_written)] {
            let link = LinkId(200 + edge);
            w.hello(link, edge);
            if holds {
                w.event(Event::Control(link, EdgeControl::Bindings(vec![phone.report(PushId(0), true)])));
                w.event(Event::Control(link, EdgeControl::InFlight(vec![(sale, TerminalSet::one(no))])));
            }
            w.event(Event::Control(link, EdgeControl::ResumeDone));
        }
        w.pass(1_000);
        assert!(w.state_has(sale, state, no), "written: {has_written}");
    }
}

#[test]
fn a_push_whose_drop_is_delayed_does_not_return_after_opting_back_in() {
    let (mut w, _, no) = with_phone();
    w.link_edge(2);
    let [sale, order, forced] = push_and_opt_out(&mut w, no);
    w.change_leader();
    let link = LinkId(201);
    w.hello(link, 1);
    w.event(Event::Control(link, EdgeControl::ResumeDone));
    w.event(Event::Ask(Question::DeclinedAtInbox(no, vec![sale])));
    assert!(w.state_has(sale, State::Pending, no));

    let names = vec![OptOut::Terminal(terminal("phone"))];
    let category = "sales".to_owned();
    w.apply(CommandBody::Audience(AudienceChange::SetCategoryOptOuts {
        app: APP,
        category,
        names,
        is_out: false,
    }));
    assert!(!w.tables.is_declined(APP, sale, no));
    w.bind_request(link, "phone", 0);
    let epoch = w.bound(link).expect("bound").epoch;
    w.ask_for_page(link, no, epoch, PushId(0));
    assert_eq!(owed(w.page(link)), Some(vec![order, forced]));
}

#[test]
fn an_opt_out_withdraws_a_queued_push_and_drops_it_unless_the_edge_has_written_it() {
    for (outcome, state) in [(Outcome::NotWritten, OPTED_OUT), (Outcome::Delivered, State::Delivered)] {
        let (mut w, link, no) = with_phone();
        w.online(link, "phone");
        let [sale, ..] = push_and_opt_out(&mut w, no);
        assert_eq!(withdrawals(&w.take(link)), [(sale, TerminalSet::one(no))]);
        assert!(w.state_has(sale, State::Pending, no), "only the edge knows whether it was written");
        w.answer(link, sale, no, outcome);
        assert!(w.state_has(sale, state, no), "after {outcome:?}");
    }
}

#[test]
fn an_opt_out_whose_hint_is_lost_withdraws_only_from_its_terminal() {
    let (mut w, link, no) = with_phone();
    w.register(&["tv"]);
    w.online(link, "phone");
    w.online(link, "tv");
    let push = push_to_all(&mut w, false);
    w.commit_unseen(Command::own(opt_out_of_all()));
    w.event(Event::OptOutsUnknown);
    assert_eq!(withdrawals(&w.take(link)), [(push, TerminalSet::one(no))]);
}

#[test]
fn a_push_that_is_dispatched_after_an_opt_out_is_dropped() {
    for is_push_hint_lost in [true, false] {
        let (mut w, link, no) = with_phone();
        let tv = w.register(&["tv"])[0];
        w.online(link, "phone");
        w.online(link, "tv");
        let options = vec![AcceptOption::SentBy(SentBy::new("shop"))];
        let body = CommandBody::accept_push(accept(Audience::All, Qos::AtLeastOnce), options);
        let (_, hints) = w.commit_unseen(Command::own(body));
        let push = w.tables.applied().last_push;
        if is_push_hint_lost {
            w.apply(opt_out_of_all());
            w.event(Event::Rescan(push));
        } else {
            w.commit_unseen(Command::own(opt_out_of_all()));
            w.event(Event::OptOutsUnknown);
            w.hint(hints);
            w.run();
        }
        assert_eq!(w.leader.handed.of(push), TerminalSet::one(tv));
        assert!(w.state_has(push, OPTED_OUT, no));
    }
}

#[test]
fn an_opt_out_withdraws_from_the_end_of_the_queue() {
    let (mut w, link, no) = with_phone();
    w.online(link, "phone");
    let [first, second, urgent] = [false, false, true].map(|is_urgent| push_to_all(&mut w, is_urgent));
    w.apply(opt_out_of_all());
    assert_eq!(withdrawals(&w.take(link)), [second, first, urgent].map(|push| (push, TerminalSet::one(no))));
}

#[test]
fn an_opt_out_withdraws_a_long_queue_in_steps_and_in_order() {
    let (mut w, link, no) = with_phone();
    w.online(link, "phone");
    let pushes: Vec<_> = (0..300).map(|_| push_to_all(&mut w, false)).collect();
    w.commit(Command::own(opt_out_of_all()));
    assert!(w.leader.advance_queued_work(w.now), "more steps follow");
    w.run();
    let expected: Vec<_> = pushes.into_iter().rev().map(|push| (push, TerminalSet::one(no))).collect();
    assert_eq!(withdrawals(&w.take(link)), expected);
}

#[test]
fn a_resumed_session_does_not_repeat_a_push_that_its_terminal_has_opted_out_of() {
    let (mut w, link, no) = with_phone();
    let phone = w.connect(link, w.persistent("phone"));
    let push = push_to_all(&mut w, false);
    w.answer(link, push, no, Outcome::Unacknowledged);
    w.unbind_with(&phone, 60, WillFate::Discard, vec![Unacknowledged { packet_id: 1, push, target: no }]);
    w.apply(opt_out_of_all());
    w.take(link);
    assert_eq!(w.connect(link, w.persistent("phone")).bound.outbound, []);
    assert!(w.state_has(push, State::Sent, no));
}

#[test]
fn an_opt_out_drops_a_push_that_an_ended_connection_had_only_queued() {
    let (mut w, link, no) = with_phone();
    let phone = w.connect(link, w.persistent("phone"));
    let [push, queued] = [false, false].map(|is_urgent| push_to_all(&mut w, is_urgent));
    assert!(w.leader.handed.holds(queued, no));
    w.answer(link, push, no, Outcome::Unacknowledged);
    w.unbind_with(&phone, 60, WillFate::Discard, vec![Unacknowledged { packet_id: 1, push, target: no }]);
    w.apply(opt_out_of_all());
    w.take(link);
    w.connect(link, w.persistent("phone"));
    assert!(w.state_has(push, State::Sent, no));
    assert!(w.state_has(queued, OPTED_OUT, no));
}

#[test]
fn a_declined_push_that_the_current_connection_holds_is_not_dropped_by_its_pull() {
    let (mut w, link, no) = with_phone();
    let epoch = w.online(link, "phone").epoch;
    let push = push_to_all(&mut w, false);
    w.commit_unseen(Command::own(opt_out_of_all()));
    w.ask_for_page(link, no, epoch, PushId(0));
    assert!(w.state_has(push, State::Sent, no));
}

#[test]
fn a_whole_page_of_declined_urgent_pushes_does_not_hide_an_older_ordinary_one() {
    let (mut w, link, no) = with_phone();
    let wanted = push_to_all(&mut w, false);
    for _ in 0..70 {
        let mut sale = accept(Audience::All, Qos::AtLeastOnce);
        sale.options.urgent = true;
        let options =
            vec![AcceptOption::SentBy(SentBy::new("shop")), AcceptOption::Category("sales".to_owned())];
        w.apply(CommandBody::accept_push(sale, options));
    }
    opt_out_of_sales(&mut w, no);
    w.bind_request(link, "phone", 0);
    let epoch = w.bound(link).expect("bound").epoch;
    w.ask_for_page(link, no, epoch, PushId(0));
    w.pass(TICK_MS);
    assert_eq!(owed(w.page(link)), Some(vec![wanted]));
}
