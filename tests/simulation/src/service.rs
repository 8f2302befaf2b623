//! The push services, which give every verdict that the product's clients can return.

use std::{hash::Hash, time::Duration};

use cluster_proto::wake::Unwakeable;
use wake::Verdict;

use crate::{
    context::Context,
    scheduler::{Micros, SECOND},
};

/// What becomes of one request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Outcome {
    pub(crate) verdict: Verdict,
    pub(crate) responds_after: Micros,
    /// When the phone gets the wake, if the service has taken it.
    pub(crate) arrives_after: Option<Micros>,
}

pub(crate) fn outcome(cx: &Context, request: impl Hash + Copy) -> Outcome {
    let below = |bound, purpose: &str| cx.time.below(bound, (purpose, request));
    let fails = !cx.is_calm && below(100, "failure") < cx.profile.wake_failure_percent;
    let wait = Duration::from_secs([0, 0, 1, 4][below(4, "wait") as usize]);
    let verdict = match below(24, "verdict") {
        _ if !fails => Verdict::Accepted,
        0 => Verdict::Failed(Unwakeable::AddressGone),
        1 => Verdict::Failed(Unwakeable::AddressRejected),
        2 => Verdict::Failed(Unwakeable::AddressForbidden),
        3 => Verdict::Failed(Unwakeable::MessageRejected),
        4..7 => Verdict::RetryAddress(wait),
        7..9 => Verdict::RetryService(wait),
        9 => Verdict::RetryWake(wait),
        _ => Verdict::Unknown(wait),
    };
    let is_taken = match verdict {
        Verdict::Accepted => true,
        Verdict::Unknown(_) => below(2, "taken") == 0,
        Verdict::Failed(_) | Verdict::RetryAddress(_) | Verdict::RetryService(_) | Verdict::RetryWake(_) => {
            false
        }
    };
    // Not `Context::delay`: a slow service is no excuse for a late push over MQTT.
    let delay = |purpose| {
        let is_slow = cx.time.below(4, ("slow", purpose, request)) == 0;
        1 + below(if is_slow { 3 * SECOND } else { cx.profile.timing.network }, purpose)
    };
    Outcome { verdict, responds_after: delay("response"), arrives_after: is_taken.then(|| delay("arrival")) }
}
