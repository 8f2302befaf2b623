//! Tests behaviour that devices and back-ends of other brokers rely on, with one control node and with three.

mod denied;
mod lifetimes;
mod spellings;

use super::{mosquitto::Mosquitto, *};

/// With an edge after the control nodes.
fn site(control: u64) -> Site {
    let site = Site::start(control, 1);
    site.wait_for_level();
    site
}

#[test]
fn a_message_without_expiry_lasts_as_long_as_its_session_unless_a_limit_is_set() {
    for control in [1, 3] {
        lifetimes::check(&site(control), control + 1);
    }
}

#[test]
fn an_app_that_drops_denied_publishes_answers_as_mosquitto_does() {
    for control in [1, 3] {
        denied::check(&site(control), control + 1);
    }
}

#[test]
fn an_opt_out_holds_for_all_spellings_and_other_uses_are_warned_of() {
    for control in [1, 3] {
        spellings::check(&site(control));
    }
}
