//! Tells senders what quiet hours do to their pushes.

use cluster_proto::{
    AppId, PushId, Qos, TerminalNo,
    command::{AcceptOption, AcceptPush, LocalTime, Pace, ReleasePlan},
    profile::ProfileDefaults,
};
use fabric_core::quiet::{end_ms, local_minute};

use crate::services::Services;

/// No quiet hours last this long, apart from clock changes.
const DAY_MS: u64 = 86_400_000;

/// The end of quiet hours that are under way.
pub(super) struct QuietUntil {
    /// In milliseconds since the Unix epoch.
    pub(super) at_ms: u64,
    zone: String,
}

impl QuietUntil {
    /// Explains a held push that expires at this time, in milliseconds since the Unix epoch.
    pub(super) fn explain(&self, expires_at_ms: u64) -> String {
        let fate = match expires_at_ms > self.at_ms {
            true => "the push is not urgent, so it waits until then",
            false => "the push is not urgent, and will expire before then",
        };
        format!("quiet until {}; {fate}", self.local_time())
    }

    fn local_time(&self) -> String {
        let minute = local_minute(&self.zone, self.at_ms);
        format!("{:02}:{:02} ({})", minute / 60, minute % 60, self.zone)
    }
}

impl Services {
    /// Returns the end of a terminal's quiet hours, if they would hold this push now.
    pub(super) fn quiet_until(&self, app: AppId, push: PushId, no: TerminalNo) -> Option<QuietUntil> {
        let (hours, zone) = self.tables.quiet_hours_of(app, no)?;
        let at_ms = end_ms(hours, &zone, self.tables.true_ms(self.group().now_ms()))?;
        self.tables.obeys_quiet_hours(push).then_some(QuietUntil { at_ms, zone })
    }

    /// Warns of a push that is released in the app's default quiet hours and cannot outlast them. Reads no terminal.
    pub(super) fn quiet_hours_warning(&self, push: &AcceptPush, more: &[AcceptOption]) -> Option<String> {
        let AcceptPush { message, options, .. } = push;
        let ttl_ms = if message.qos == Qos::AtMostOnce { 0 } else { push.ttl_ms };
        let local = more.iter().find_map(|option| match option {
            AcceptOption::AtLocal(local) => Some(local),
            _ => None,
        });
        if (ttl_ms >= DAY_MS && options.release.is_none() && local.is_none()) || options.urgent {
            return None;
        }
        let defaults = self.tables.profile_defaults(message.app);
        let now_ms = self.tables.true_ms(self.group().now_ms());
        let at_ms = missed_morning_ms(&defaults, options.release.as_ref(), local, ttl_ms, now_ms)?;
        Some(format!(
            "terminals with the app's default quiet hours are quiet until {}, and will miss this push: give it \
             QoS 1 and a time to live that lasts until then, or make it urgent",
            QuietUntil { at_ms, zone: defaults.time_zone }.local_time()
        ))
    }
}

/// Returns the end of the default quiet hours in which a push is both released and expires.
fn missed_morning_ms(
    defaults: &ProfileDefaults,
    plan: Option<&ReleasePlan>,
    local: Option<&LocalTime>,
    ttl_ms: u64,
    now_ms: u64,
) -> Option<u64> {
    let (hours, zone) = (defaults.quiet_hours?, &defaults.time_zone);
    let start_ms = match local {
        Some(local) => local.groups.get(local.group_of(zone)?).filter(|group| !group.is_skipped)?.at_ms,
        None => plan.map_or(now_ms, |plan| plan.not_before_ms.max(now_ms)),
    };
    let last_wave_ms = match plan.map(|plan| &plan.pace) {
        Some(Pace::Over(over_ms)) => start_ms.saturating_add(*over_ms),
        _ => start_ms,
    };
    end_ms(hours, zone, last_wave_ms.max(now_ms)).filter(|at_ms| start_ms.saturating_add(ttl_ms) <= *at_ms)
}

#[cfg(test)]
mod tests {
    use cluster_proto::{
        command::{IfPast, ZoneGroup, ZoneHash},
        profile::QuietHours,
    };

    use super::*;

    const HOUR_MS: u64 = 3_600_000;

    /// It is noon, and the app is quiet from 22:00 to 07:00.
    fn warns(plan: Option<&ReleasePlan>, local: Option<&LocalTime>, ttl_hours: u64) -> bool {
        let quiet_hours = Some(QuietHours { from_minute: 1_320, to_minute: 420 });
        let defaults = ProfileDefaults { quiet_hours, ..ProfileDefaults::default() };
        missed_morning_ms(&defaults, plan, local, ttl_hours * HOUR_MS, 12 * HOUR_MS).is_some()
    }

    #[test]
    fn a_scheduled_push_is_judged_by_its_last_wave() {
        for (hour, pace, ttl_hours, expected) in [
            (23, Pace::AtOnce, 8, true),
            (23, Pace::AtOnce, 9, false),
            (21, Pace::AtOnce, 3, false),
            (21, Pace::Over(2 * HOUR_MS), 3, true),
        ] {
            let plan = ReleasePlan { not_before_ms: hour * HOUR_MS, pace };
            assert_eq!(warns(Some(&plan), None, ttl_hours), expected, "{plan:?}");
        }
    }

    #[test]
    fn a_local_time_is_judged_in_the_default_zone() {
        let groups = [(14, "Asia/Tokyo"), (23, "UTC")].map(|(hour, zone)| ZoneGroup {
            at_ms: hour * HOUR_MS,
            is_skipped: false,
            zones: vec![ZoneHash::of(zone)],
        });
        let local = LocalTime { text: String::new(), if_past: IfPast::Send, groups: groups.into() };
        assert_eq!([1, 24].map(|ttl_hours| warns(None, Some(&local), ttl_hours)), [true, false]);
    }
}
