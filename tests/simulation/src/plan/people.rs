//! Draws the operations of a run with people: users who sign in, travel and opt out, and the pushes that adapt to them.

use cluster_proto::{Qos, enough::Enough, profile::QuietHours};
use rand::{RngExt as _, rngs::ChaCha12Rng};

use super::{
    Step,
    operation::{Operation, PeopleOp, PersonalPush, TerminalOp},
    profile::{Profile, one_of},
};
use crate::scheduler::{Micros, SECOND};

/// Each zone with its minute of the day at the start of a run, from east to west.
pub(crate) const ZONES: [(&str, u16); 3] =
    [("Asia/Tokyo", 17 * 60), ("UTC", 8 * 60), ("America/Lima", 3 * 60)];
/// Each language with the text that suits it. The default text is empty.
pub(crate) const LANGUAGES: [(&str, &str); 4] =
    [("es", "es"), ("pt-PT", "pt"), ("pt-BR", "pt-BR"), ("fr", "")];
pub(crate) const MINUTE: Micros = 60 * SECOND;
/// The minutes of a run in which quiet hours begin and end.
const NIGHTS: [(u16, u16); 3] = [(0, 1), (1, 2), (0, 2)];
/// When all quiet hours have ended.
pub(crate) const MORNING: Micros = 2 * MINUTE;
/// The most pushes with a category for one user, once a run has set the cap.
pub(crate) const CAP: u8 = 2;
/// A user who never has a device.
pub(crate) const GUEST: &str = "guest-without-device";
/// The topic of these pushes.
pub(crate) const TOPIC: &str = "people";

/// Replaces the messages and calls of a plan, and keeps its connections and faults.
pub(super) fn replace_workload(random: &mut ChaCha12Rng, profile: &Profile, steps: &mut [Step]) {
    use TerminalOp::{Publish, Subscribe, Unsubscribe, Will};
    // The first minute ends halfway through the plan, so that quiet hours begin and end among the faults.
    let delay = steps.get(steps.len() / 2).map_or(0, |step| MINUTE.saturating_sub(step.at));
    for Step { number, at, operation } in steps {
        *at += delay;
        if matches!(
            operation,
            Operation::BackEnd(_)
                | Operation::Terminal(_, Publish { .. } | Subscribe { .. } | Unsubscribe { .. } | Will(_))
        ) {
            *operation = Operation::People(draw(random, profile, *number));
        }
    }
}

fn draw(random: &mut ChaCha12Rng, profile: &Profile, number: usize) -> PeopleOp {
    let terminal = random.random_range(0..profile.active());
    // User 9 has no device at the start.
    let user = one_of(random, &[0, 0, 0, 1, 9]);
    match random.random_range(0..24) {
        0..3 => PeopleOp::SignIn { terminal, user },
        3 => PeopleOp::SignOut { terminal },
        4..9 => {
            let language = random.random_range(0..LANGUAGES.len());
            let zone = random.random_range(0..ZONES.len());
            // The hours that suit another zone must hold nothing.
            let (_, start) = ZONES[one_of(random, &[(zone + 1) % ZONES.len(), zone, zone])];
            let (from, to) = NIGHTS[number % NIGHTS.len()];
            let quiet_hours = QuietHours { from_minute: start + from, to_minute: start + to };
            PeopleOp::SetProfile { terminal, language, zone, quiet_hours }
        }
        9 => PeopleOp::OptOut { terminal, is_out: random.random_ratio(2, 3) },
        10..13 => PeopleOp::Open { terminal },
        // What the libraries usually send.
        13..16 => PeopleOp::Push(PersonalPush {
            user: Some(user),
            qos: Qos::AtLeastOnce,
            ttl_ms: one_of(random, &[3_000, 3_600_000, 3_600_000]),
            is_urgent: random.random_ratio(1, 5),
            has_texts: false,
            has_category: random.random(),
            zones_apart_ms: None,
            enough: one_of(random, &[None, None, None, Some(Enough::Delivered)]),
            is_for_present_devices: true,
        }),
        _ => PeopleOp::Push(PersonalPush {
            user: one_of(random, &[None, None, Some(user)]),
            qos: one_of(random, &[Qos::AtLeastOnce, Qos::AtLeastOnce, Qos::ExactlyOnce]),
            ttl_ms: one_of(random, &[3_000, 3_600_000, 3_600_000, 3_600_000]),
            is_urgent: random.random_ratio(1, 5),
            has_texts: random.random(),
            has_category: random.random_ratio(1, 3),
            zones_apart_ms: one_of(random, &[None, None, None, Some(300), Some(4_000)]),
            enough: one_of(random, &[None, None, Some(Enough::Delivered), Some(Enough::Opened)]),
            is_for_present_devices: false,
        }),
    }
}
