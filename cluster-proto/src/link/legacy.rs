//! Translates frames for links below the newest level.
//!
//! The leader and the edge normally build the newest frames, and call [`ForLevel::for_level`] just before
//! sending. This module covers the simple cases: a frame has an older form, or an older peer can do without
//! it.
//!
//! An edge below level 9 closes its link if a frame is too long, and the next link would carry the same frame.
//! So large messages are withheld from it. It treats a withheld push as purged and reports nothing, and the
//! push stays pending for its terminals.
//!
//! Sometimes the level also decides whether a response is awaited, which stream is used, or what counts as
//! sent. The sender then checks the level itself, and its frames pass through here unchanged.

use super::{
    Deliver, EdgeControl, InboxCall, InboxRefusal, InboxReply, LeaderControl, OutboundStage, Payload,
    PublishOutcome, Published, RefuseReason, SessionReply, SessionReplyBody, Transient,
};
use crate::{
    Feature, Level, Message,
    limits::{FRAME_LEN_MAX, MQTT_PACKET_LEN_DEFAULT},
    login::LoginAsk,
    owner::{Login, Registration},
    wake::Address,
};

/// The largest payload for an edge below level 9. The rest of its frame is left to the sets of terminals.
const OLD_PAYLOAD_LEN_MAX: usize = FRAME_LEN_MAX / 2;
// Any message that an older edge accepts from a terminal must also be deliverable to an older edge.
const _: () = assert!(2 * MQTT_PACKET_LEN_DEFAULT <= OLD_PAYLOAD_LEN_MAX);

/// Returns the length of the largest payload that an edge of this level can receive.
pub fn payload_len_max(level: Level) -> usize {
    if level.has(Feature::LargeMessages) { usize::MAX } else { OLD_PAYLOAD_LEN_MAX }
}

/// A frame that may have another form, or none, on a link of an older level.
pub trait ForLevel: Sized {
    /// Returns the frame to send on a link of this level, if any.
    #[inline]
    fn for_level(self, level: Level) -> Option<Self> {
        if level == Level::NEWEST { Some(self) } else { self.for_older_level(level) }
    }

    /// Implements [`Self::for_level`] for the levels below the newest.
    fn for_older_level(self, level: Level) -> Option<Self>;

    /// Returns the length of the frame's largest payload, if that can exceed [`payload_len_max`].
    fn payload_len(&self) -> usize {
        0
    }
}

impl ForLevel for EdgeControl {
    fn for_older_level(self, level: Level) -> Option<Self> {
        let needed = match self {
            Self::Version(_) | Self::Listeners(_) => Feature::AnnouncedLevel,
            Self::BridgeReports(_) => Feature::BridgeRecords,
            Self::Settings(_) | Self::Served(_) => Feature::SharedSettings,
            Self::PublicTls(_) => Feature::Acme,
            _ => return Some(self),
        };
        level.has(needed).then_some(self)
    }
}

impl ForLevel for LeaderControl {
    fn for_older_level(self, level: Level) -> Option<Self> {
        let needed = match self {
            Self::WelcomeBack(welcome) if !level.has(Feature::WelcomeBack) => {
                return Some(Self::Welcome(welcome));
            }
            Self::BridgesWithSetup(all) if !level.has(Feature::BridgeRecords) => {
                return Self::Bridges(all.into_iter().map(|(placed, _)| placed).collect()).for_level(level);
            }
            Self::Bridges(_) => Feature::Bridges,
            Self::Events(_) => Feature::Events,
            Self::Logins(..) | Self::UsersVoided(_) => Feature::Logins,
            Self::RevokedTokens(_) => Feature::AccessRecords,
            Self::SubscriptionQuotas(_) => Feature::SubscriptionQuotas,
            Self::DroppingApps(_) => Feature::DeniedPublish,
            Self::HasSignOuts => Feature::SignIns,
            Self::RecentlyVoided(_) => Feature::OrderedRevocations,
            Self::PublicTls(_) => Feature::Acme,
            Self::Settings(_) => Feature::SharedSettings,
            _ => return Some(self),
        };
        level.has(needed).then_some(self)
    }
}

impl ForLevel for Deliver {
    fn for_older_level(mut self, level: Level) -> Option<Self> {
        if self.payload_len() > payload_len_max(level) {
            match &mut self {
                // Exclude the best-effort subscribers, which would wait for the message in vain.
                Self::Push(delivery) | Self::Timed(delivery, _) => {
                    (delivery.message, delivery.best_effort) = (None, false);
                }
                Self::Reply(_, reply) => withhold_large_retained(reply, level),
                _ => return None,
            }
        }
        let needed = match self {
            Self::Timed(delivery, _) if !level.has(Feature::DeliveryTiming) => {
                return Some(Self::Push(delivery));
            }
            Self::Reclaim(held, _) if !level.has(Feature::ShareAssignments) => {
                return Some(Self::WithdrawShared(held));
            }
            Self::Attributes(_) | Self::Close(..) | Self::Revoke(..) | Self::UsersVoided(_) => {
                Feature::OrderedRevocations
            }
            Self::OtherAudience(..) => Feature::ExactOutcomes,
            _ => return Some(self),
        };
        level.has(needed).then_some(self)
    }

    fn payload_len(&self) -> usize {
        match self {
            Self::Push(delivery) | Self::Timed(delivery, _) => len_of(delivery.message.as_ref()),
            Self::Transient(_, transient) => transient.payload_len(),
            Self::Reply(_, reply) => reply.payload_len(),
            // The other frames carry only small messages.
            _ => 0,
        }
    }
}

impl ForLevel for Transient {
    fn for_older_level(self, level: Level) -> Option<Self> {
        (self.payload_len() <= payload_len_max(level)).then_some(self)
    }

    fn payload_len(&self) -> usize {
        self.body.len()
    }
}

impl ForLevel for Payload {
    fn for_older_level(mut self, level: Level) -> Option<Self> {
        self.message.take_if(|message| message.payload.len() > payload_len_max(level));
        Some(self)
    }

    fn payload_len(&self) -> usize {
        len_of(self.message.as_ref())
    }
}

impl ForLevel for Published {
    fn for_older_level(self, level: Level) -> Option<Self> {
        let is_delay = matches!(self.result, Ok(PublishOutcome::Delay { .. }));
        (!is_delay || level.has(Feature::WhenFull)).then_some(self)
    }
}

impl ForLevel for SessionReply {
    fn for_older_level(mut self, level: Level) -> Option<Self> {
        use SessionReplyBody::{Bound, Inbox, Rebound, Refused, Registered};
        withhold_large_retained(&mut self, level);
        match &mut self.body {
            Bound(bound) | Rebound(bound, _) if !level.has(Feature::CopyPerSubscription) => {
                let begun = bound.outbound.iter_mut().filter(|it| it.stage.is_begun());
                begun.for_each(|it| it.stage = OutboundStage::Begun);
            }
            Refused(reason @ (RefuseReason::Revoked | RefuseReason::Deleted))
                if !level.has(Feature::LastConnections) =>
            {
                *reason = RefuseReason::NotAuthorized;
            }
            Inbox(reply) => {
                if let InboxReply::Address { service, .. } = &mut **reply {
                    service.take_if(|service| service.since() > level);
                }
            }
            // An older edge learns a terminal number only when it binds, so the leader disconnects the client instead.
            Registered(_) if !level.has(Feature::LiveRegistration) => return None,
            _ => {}
        }
        match self.body {
            Rebound(bound, _) if !level.has(Feature::MessageOrder) => {
                Some(Self { body: Bound(bound), ..self })
            }
            _ => Some(self),
        }
    }

    fn payload_len(&self) -> usize {
        let SessionReplyBody::Retained { messages, .. } = &self.body else { return 0 };
        messages.iter().map(|retained| retained.message.payload.len()).max().unwrap_or(0)
    }
}

fn len_of(message: Option<&Message>) -> usize {
    message.map_or(0, |message| message.payload.len())
}

fn withhold_large_retained(reply: &mut SessionReply, level: Level) {
    if let SessionReplyBody::Retained { messages, .. } = &mut reply.body {
        messages.retain(|retained| retained.message.payload.len() <= payload_len_max(level));
    }
}

impl LoginAsk {
    /// Returns the form of the request that a link or a cluster of this level supports.
    #[must_use]
    pub fn for_level(self, level: Level) -> Self {
        match self {
            Self::AdmitLogin { login, issued_at } if !level.has(Feature::Owners) => {
                let Login { app, terminal, registration, .. } = login;
                Self::Admit { app, terminal, issued_at, register: registration != Registration::Keep }
            }
            ask => ask,
        }
    }
}

impl InboxCall {
    /// Removes what a cluster below level 9 cannot store. Fails if the call would then be useless.
    pub fn to_level_8(self) -> Result<Self, InboxRefusal> {
        Ok(match self {
            Self::ReportClicks(mut report, clicks) => {
                report.opened.extend(clicks.iter().map(|click| click.push));
                Self::Report(report)
            }
            Self::SetAddress(Address { target, .. }, _)
                if target.service().since().has(Feature::NativeWakes) =>
            {
                return Err(InboxRefusal::NotEnabled);
            }
            Self::SetAddress(Address { target, key }, secret_hash) => {
                Self::SetAddress(Address { target: target.bare().clone(), key }, secret_hash)
            }
            other => other,
        })
    }
}

#[cfg(test)]
mod tests;
