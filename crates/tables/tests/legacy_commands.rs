//! Tests that the legacy commands of level 7 and their current forms convert into each other without loss.

use cluster_proto::{
    Audience, Level, PushKind,
    command::{AcceptOption, CommandBody, legacy::Terms},
};
use tables::world::{message, reach, store::accept};

#[test]
fn every_legacy_command_returns_from_its_current_form_unchanged() {
    for turn in 0..42 {
        let legacy = reach::change(turn, 1_000);
        let current = legacy.clone().into_current();
        assert_eq!((legacy.since(), current.since()), (Level::V0_2, Level::V0_3), "{legacy:?}");
        assert_eq!(current.to_level_7(), legacy);
    }
}

#[test]
fn every_combination_of_options_is_logged_at_level_7_without_loss() {
    let push = accept(message(PushKind::Identity, "a", None), Audience::All);
    for bits in 0..8 {
        let terms =
            Terms { is_now_or_never: bits & 1 != 0, ignores_opt_out: bits & 2 != 0, is_late: bits & 4 != 0 };
        let all = [AcceptOption::NowOrNever, AcceptOption::IgnoreOptOut, AcceptOption::LateAudience];
        let options = (0..).zip(all).filter(|(bit, _)| bits >> bit & 1 == 1).map(|(_, option)| option);
        let current = CommandBody::AcceptPushWith(push.clone(), options.collect());
        assert_eq!(current.to_level_7(), CommandBody::AcceptPushOn(push.clone(), terms));
        assert_eq!(current.to_level_7().into_current(), current);
    }
}

#[test]
fn a_command_without_a_legacy_form_still_needs_level_8() {
    for body in [reach::bridge_of_level_8(0), reach::bridge_of_level_8(1), reach::connections(0)] {
        assert_eq!(body.to_level_7(), body);
        assert_eq!(body.since(), Level::V0_3);
    }
}
