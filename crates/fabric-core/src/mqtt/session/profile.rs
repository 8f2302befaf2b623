//! Handles the language or time zone that a terminal publishes to `$carillon/language` or `$carillon/time-zone`.

use cluster_proto::profile::ProfileChange;

use super::{Context, Live};
use crate::{
    mqtt::{
        action::{Action, MessageHandle, RequestNo},
        packet::Publish,
        reason::Reason,
    },
    profile::parse_change,
};

const LANGUAGE_TOPIC: &str = "$carillon/language";
const TIME_ZONE_TOPIC: &str = "$carillon/time-zone";

#[inline]
pub(super) fn is_report(publish: &Publish) -> bool {
    matches!(publish.topic.as_str(), LANGUAGE_TOPIC | TIME_ZONE_TOPIC)
}

impl<M: MessageHandle> Live<M> {
    /// Forwards the terminal's language or time zone to the leader. Returns the reason code instead if the payload is
    /// invalid or the terminal is not registered.
    #[cold]
    pub(super) fn report_profile(
        &self,
        cx: &Context,
        publish: &Publish,
        request: Option<RequestNo>,
        out: &mut Vec<Action<M>>,
    ) -> Option<Reason> {
        let Some(change) = change(publish) else {
            // MQTT 3 has no negative acknowledgement, and closing would make the terminal resend the report.
            return Some(if cx.version.is_v5() { Reason::PAYLOAD_FORMAT_INVALID } else { Reason::SUCCESS });
        };
        if !self.no.is_some_and(|no| no.is_registered()) {
            return Some(Reason::NO_MATCHING_SUBSCRIBERS);
        }
        out.push(Action::ReportProfile { request, change: Box::new(change) });
        None
    }
}

fn change(publish: &Publish) -> Option<ProfileChange> {
    let text = str::from_utf8(&publish.payload).ok()?;
    let sent_to = |topic: &str| (publish.topic == topic).then_some(text);
    parse_change(sent_to(LANGUAGE_TOPIC), sent_to(TIME_ZONE_TOPIC), None).ok()
}
