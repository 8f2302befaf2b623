//! Translates frames for links below the newest level.
//!
//! The leader and the edge normally build the newest frames, and call [`ForLevel::for_level`] just before
//! sending. This module covers the simple cases: a frame has an older form, or an older peer can do without
//! it.
//!
//! Sometimes the level also decides whether a response is awaited, which stream is used, or what counts as
//! sent. The sender then checks the level itself, and its frames pass through here unchanged.

use super::{
    Deliver, EdgeControl, InboxReply, LeaderControl, OutboundStage, PublishOutcome, Published, RefuseReason,
    SessionReply, SessionReplyBody,
};
use crate::{Feature, Level};

/// A frame that may have another form, or none, on a link of an older level.
pub trait ForLevel: Sized {
    /// Returns the frame to send on a link of this level, if any.
    #[inline]
    fn for_level(self, level: Level) -> Option<Self> {
        if level == Level::NEWEST { Some(self) } else { self.for_older_level(level) }
    }

    /// Implements [`Self::for_level`] for the levels below the newest.
    fn for_older_level(self, level: Level) -> Option<Self>;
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
    fn for_older_level(self, level: Level) -> Option<Self> {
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
}

#[cfg(test)]
mod tests;
