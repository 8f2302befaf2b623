//! Tells senders what quiet hours do to their pushes.

use cluster_proto::{AppId, PushId, Qos, TerminalNo, command::AcceptPush};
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

    /// Warns of an unscheduled push that cannot outlast the app's default quiet hours. Reads no terminal.
    pub(super) fn quiet_hours_warning(&self, push: &AcceptPush) -> Option<String> {
        let AcceptPush { message, options, .. } = push;
        let ttl_ms = if message.qos == Qos::AtMostOnce { 0 } else { push.ttl_ms };
        if ttl_ms >= DAY_MS
            || options.release.is_some()
            || !message.kind.obeys_quiet_hours(options.urgent)
            || !self.tables.has_quiet_hours()
        {
            return None;
        }
        let defaults = self.tables.profile_defaults(message.app);
        let now_ms = self.tables.true_ms(self.group().now_ms());
        let at_ms = end_ms(defaults.quiet_hours?, &defaults.time_zone, now_ms)?;
        (now_ms + ttl_ms <= at_ms).then(|| {
            format!(
                "terminals with the app's default quiet hours are quiet until {}, and will miss this push: give it \
                 QoS 1 and a time to live that lasts until then, or make it urgent",
                QuietUntil { at_ms, zone: defaults.time_zone }.local_time()
            )
        })
    }
}
