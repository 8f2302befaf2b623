//! Groups the receipts of a push into a time series. Points are close together at first, when most receipts arrive.

use cluster_grpc::admin;
use cluster_proto::PushId;
use tables::{Tables, receipts::StreamCursor};

const STEP_MIN_MS: u64 = 8;
/// So many points for each doubling of the age of the push, at most: a week has some 400.
const POINTS_PER_DOUBLING: u64 = 16;

pub(super) fn of(
    tables: &Tables,
    push: PushId,
    accepted_at_ms: u64,
    from: Option<StreamCursor>,
) -> Option<admin::TimelineResponse> {
    let timeline = tables.timeline(push, from)?;
    let mut points = Vec::<admin::TimelinePoint>::new();
    let mut last_step = None;
    for (at_ms, kind, count) in timeline.gained {
        let step = Some(step_of(at_ms.saturating_sub(accepted_at_ms)));
        if std::mem::replace(&mut last_step, step) != step {
            points.push(admin::TimelinePoint::default());
        }
        let point = points.last_mut()?;
        point.at_ms = tables.true_ms(at_ms);
        *point.gained.entry(kind.names().0).or_default() += count;
    }
    let cursor = timeline.next.to_string();
    let more = timeline.has_more;
    let missed = timeline.has_missed;
    Some(admin::TimelineResponse { points, cursor, more, missed })
}

/// The age at which the step of an age begins.
fn step_of(age_ms: u64) -> u64 {
    let step_ms = ((1 << age_ms.max(1).ilog2()) / POINTS_PER_DOUBLING).max(STEP_MIN_MS);
    age_ms / step_ms * step_ms
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn a_week_has_some_hundred_steps_and_its_first_second_dozens() {
        let steps = |upto_ms, by| (0..upto_ms).step_by(by).map(step_of).collect::<BTreeSet<_>>().len();
        assert!((50..100).contains(&steps(1_000, 1)));
        assert!(steps(7 * 24 * 3_600_000, 1_000) < 400);
    }
}
