//! Checks for contradictory fields of a push that an earlier version still accepted.
//!
//! These checks are separate from the rest of the validation, because the retry of an accepted push must get its first
//! response, even after an upgrade or after its time to live has run out.

use cluster_grpc::admin;
use cluster_proto::command::{AcceptPush, Pace};
use jiff::{SignedDuration, Timestamp, ZonedDateTime, fmt::temporal::Pieces};
use tonic::Status;

use crate::{reason::Reason, services::validate::wrong};

/// A schedule that is late by up to this is taken for "now" when a pace is compared with the time to live.
const LATE_IGNORED_MS: u64 = 60_000;

/// What the command of a request does not keep.
#[derive(Debug)]
pub(super) struct RequestDetails {
    at: String,
    has_ttl: bool,
}

impl RequestDetails {
    pub(super) fn of(request: &admin::PushRequest) -> Self {
        let at = request.release.as_ref().map(|release| release.at.clone()).unwrap_or_default();
        Self { at, has_ttl: request.ttl_ms > 0 }
    }

    /// Takes from the time to live what has passed since the scheduled time, and returns the first contradiction.
    pub(super) fn reconcile(
        &self,
        push: &mut AcceptPush,
        now_ms: impl FnOnce() -> u64,
    ) -> Result<(), Status> {
        let Some(plan) = &push.options.release else { return check_format(push) };
        // Without a time to live of the push's own, a time in the past means now.
        let counts_from_at = self.has_ttl && !self.at.is_empty();
        let late_ms = if counts_from_at { now_ms().saturating_sub(plan.not_before_ms) } else { 0 };
        let ttl_ms = push.ttl_ms;
        push.ttl_ms = ttl_ms.saturating_sub(late_ms);
        check_zone(&self.at)?;
        if late_ms >= ttl_ms {
            let why = format!(
                "{} was {} ago and the time to live is {}, so the push has expired: correct the time, or leave it out",
                self.at,
                duration(late_ms),
                duration(ttl_ms)
            );
            return Err(wrong(Reason::FieldsConflict, "release.at", why));
        }
        check_pace(&plan.pace, if late_ms > LATE_IGNORED_MS { push.ttl_ms } else { ttl_ms })?;
        check_format(push)
    }
}

/// A time with both an offset and a zone has the offset that the zone has then.
fn check_zone(at: &str) -> Result<(), Status> {
    let has_zone = Pieces::parse(at).is_ok_and(|pieces| matches!(pieces.to_time_zone(), Ok(Some(_))));
    if has_zone && at.parse::<ZonedDateTime>().is_err() && at.parse::<Timestamp>().is_ok() {
        let why =
            format!("the zone of {at} has another offset at that time: leave out the offset or the zone");
        return Err(wrong(Reason::FieldsConflict, "release.at", why));
    }
    Ok(())
}

/// The last wave is due before the push expires.
fn check_pace(pace: &Pace, ttl_ms: u64) -> Result<(), Status> {
    let (field, takes_ms) = match pace {
        Pace::Over(over_ms) if *over_ms > ttl_ms => ("release.over_ms", *over_ms),
        Pace::Stages { stages, .. } | Pace::StagesOfReached { stages, .. } => {
            // Nothing waits for the last stage.
            match stages.iter().rev().skip(1).map(|stage| stage.wait_ms).sum() {
                waits_ms if waits_ms >= ttl_ms => ("release.stages", waits_ms),
                _ => return Ok(()),
            }
        }
        Pace::AtOnce | Pace::PerSecond(_) | Pace::Over(_) => return Ok(()),
    };
    let why = format!(
        "the release takes {} and the push expires after {}, so the last terminals would never get it: \
         raise ttl_ms (--ttl), or shorten the release",
        duration(takes_ms),
        duration(ttl_ms)
    );
    Err(wrong(Reason::FieldsConflict, field, why))
}

/// Terminals may refuse such a message, or disconnect (MQTT 5, section 3.3.2.3.2).
fn check_format(push: &AcceptPush) -> Result<(), Status> {
    if push.message.properties.payload_is_utf8 == Some(true) && str::from_utf8(&push.message.payload).is_err()
    {
        let why = "the payload is not UTF-8: encode it as UTF-8, or leave this property out";
        return Err(wrong(Reason::FieldsConflict, "properties.payload_is_utf8", why));
    }
    Ok(())
}

/// As `13h 5s`; whole seconds from a minute on.
fn duration(ms: u64) -> String {
    let ms = if ms < 60_000 { ms } else { ms - ms % 1_000 };
    format!("{:#}", SignedDuration::from_millis(i64::try_from(ms).unwrap_or(i64::MAX)))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use cluster_grpc::admin::release::Pace as AskedPace;
    use cluster_proto::{AppId, Qos};

    use super::*;
    use crate::services::pushes::request::{self, PushLimits};

    const HOUR_MS: u64 = 3_600_000;
    /// 2026-12-24T18:00:00Z.
    const NOW_MS: u64 = 1_798_135_200_000;

    fn request(at: &str, pace: Option<AskedPace>, ttl_ms: u64) -> admin::PushRequest {
        admin::PushRequest {
            audience: Some(admin::Audience { of: Some(admin::audience::Of::All(admin::Everyone {})) }),
            topic: "news".to_owned(),
            release: Some(admin::Release { at: at.to_owned(), pace, ..Default::default() }),
            ttl_ms,
            ..Default::default()
        }
    }

    /// The time to live that is left, or the field that is refused.
    fn outcome(mut request: admin::PushRequest) -> Result<u64, String> {
        let day = Duration::from_millis(24 * HOUR_MS);
        let limits = PushLimits { ttl_default: day, ttl_max: 7 * day, qos_default: Qos::AtLeastOnce };
        let asked = RequestDetails::of(&request);
        let mut push = request::push(&mut request, AppId::DEFAULT, limits, NOW_MS).expect("valid by itself");
        let refused = asked.reconcile(&mut push, || NOW_MS).err();
        refused.map_or(Ok(push.ttl_ms), |status| Err(crate::reason::info(&status).metadata["field"].clone()))
    }

    #[test]
    fn a_time_to_live_counts_from_a_scheduled_time_in_the_past() {
        let left = |at, ttl_ms| outcome(request(at, None, ttl_ms));
        assert_eq!(left("2026-12-24T17:15:00Z", HOUR_MS), Ok(HOUR_MS / 4));
        assert_eq!(left("2026-12-24T19:00:00Z", HOUR_MS), Ok(HOUR_MS));
        assert_eq!(left("", HOUR_MS), Ok(HOUR_MS));
        for at in ["2026-12-24T17:00:00Z", "2026-12-24T05:00:00Z", "1960-01-01T00:00:00Z"] {
            assert_eq!(left(at, HOUR_MS), Err("release.at".to_owned()), "{at}");
        }
        assert_eq!(left("2020-01-01T00:00:00Z", 0), Ok(24 * HOUR_MS), "without one, the past means now");
    }

    #[test]
    fn an_offset_must_be_that_of_its_zone() {
        let is_accepted = |at| outcome(request(at, None, 0)).is_ok();
        assert!(is_accepted("2026-12-25T18:00:00+01:00[Europe/Madrid]"));
        assert!(is_accepted("2026-12-25T18:00:00Z[Europe/Madrid]"));
        assert!(!is_accepted("2026-12-25T18:00:00+02:00[Europe/Madrid]"));
    }

    #[test]
    fn a_release_must_end_before_the_push_expires() {
        let over = |at, over_ms, ttl_ms| outcome(request(at, Some(AskedPace::OverMs(over_ms)), ttl_ms));
        assert!(over("", HOUR_MS, HOUR_MS).is_ok() && over("2026-12-24T17:59:58Z", HOUR_MS, HOUR_MS).is_ok());
        for refused in [
            over("", 2 * HOUR_MS, HOUR_MS),
            over("", 25 * HOUR_MS, 0),
            over("2026-12-24T17:30:00Z", HOUR_MS, HOUR_MS),
        ] {
            assert_eq!(refused, Err("release.over_ms".to_owned()));
        }
        let staged = |waits_ms: [u64; 2]| {
            let stage = |(upto, wait_ms)| admin::Stage { upto, wait_ms, delivered_min: 0 };
            let stages = [500, 10_000].into_iter().zip(waits_ms).map(stage).collect();
            outcome(request(
                "",
                Some(AskedPace::Stages(admin::Stages { stages, ..Default::default() })),
                HOUR_MS,
            ))
        };
        assert_eq!(staged([HOUR_MS - 1, HOUR_MS]), Ok(HOUR_MS));
        assert_eq!(staged([HOUR_MS, 0]), Err("release.stages".to_owned()));
    }

    #[test]
    fn a_payload_that_is_declared_utf8_must_be() {
        let properties = Some(admin::Properties { payload_is_utf8: Some(true), ..Default::default() });
        let declared = admin::PushRequest { properties, release: None, ..request("", None, 0) };
        assert!(outcome(admin::PushRequest { payload: "ä".into(), ..declared.clone() }).is_ok());
        assert!(outcome(admin::PushRequest { payload: vec![0xff], ..declared }).is_err());
    }
}
