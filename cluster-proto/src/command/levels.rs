//! The level that each command needs.

use super::{AcceptOption, AudienceChange, CommandBody, NewTerminal};
use crate::{
    Level, Outcome,
    link::{PushName, Step},
    receipts::Feed,
};

impl CommandBody {
    /// Returns the level that the cluster needs before this command may be logged, so that every member can apply it.
    /// The match has no wildcard, so a new command does not compile without its level.
    #[inline]
    pub fn since(&self) -> Level {
        if self.has_large_message() {
            return Level::V0_4;
        }
        match self {
            Self::CreateApp { .. }
            | Self::InstallKey(_)
            | Self::Revoke { .. }
            | Self::EdgeStarted { .. }
            | Self::EdgeEnded { .. }
            | Self::OpenSession(_)
            | Self::DetachSession { .. }
            | Self::Subscribe { .. }
            | Self::Unsubscribe { .. }
            | Self::ExpireSessions { .. }
            | Self::ExpirePushes { .. }
            | Self::CancelPush { .. }
            | Self::PurgePushes { .. }
            | Self::Retain { .. }
            | Self::PubRel(_)
            | Self::PublishWills { .. }
            | Self::ExpireRetained { .. }
            | Self::Nothing
            | Self::Collapse { .. }
            | Self::ReleasePushes { .. }
            | Self::HoldPush { .. }
            | Self::ResumePush { .. }
            | Self::PurgeReceipts { .. }
            | Self::SetWebhook { .. }
            | Self::RemoveWebhook { .. }
            | Self::SetQuotas { .. }
            | Self::DeleteApp { .. }
            | Self::RemoveApp { .. }
            | Self::UpdateTerminals { .. }
            | Self::DeleteTerminals { .. }
            | Self::RecordSeen { .. } => Level::V0_1,
            Self::RecordAppReceipts(receipts) => {
                let has_click = receipts.pushes.iter().any(|name| matches!(name, PushName::Click(_)));
                if has_click { Level::V0_4 } else { Level::V0_1 }
            }
            Self::AdvanceWebhook { place, .. } => match place.feed() {
                Feed::Receipts => Level::V0_1,
                Feed::Events => Level::V0_2,
                Feed::Fallback => Level::V0_3,
            },
            Self::RecordReceipts { items, steps } => {
                let is_new = items.iter().any(|item| item.outcome == Outcome::Unacknowledged)
                    || steps
                        .iter()
                        .any(|it| matches!(it.step, Step::BeginCopy { .. } | Step::MarkIncomplete));
                if is_new { Level::V0_4 } else { Level::V0_1 }
            }
            Self::AcceptPush(push) => push.since(),
            Self::AfterExchange(_, body) | Self::WithHanded(_, body) => level_of_wrapped(body, Level::V0_3),
            Self::AcceptBundle(bundle) => {
                bundle.pushes.heads().map(|push| push.audience.since()).fold(Level::V0_3, Level::max)
            }
            Self::RegisterTerminals { terminals, .. } => level_of_tags(terminals),
            // A member that does not support the new level must not apply this entry.
            Self::Raise { level, .. } => *level,
            Self::Audited { act, body } => level_of_wrapped(body, act.shelf.since()),
            Self::ChangeSettings(_) | Self::SetSubscriptionQuota { .. } => Level::V0_2,
            Self::Drain { .. } | Self::Undrain { .. } => Level::V0_2,
            Self::Rebalance { .. } | Self::AbortRebalance | Self::Rebalanced { .. } => Level::V0_2,
            Self::Monitoring(crate::monitoring::MonitoringChange::BackupStored(_)) => Level::V0_4,
            Self::Monitoring(_) => Level::V0_3,
            Self::Access(change) => change.since(),
            Self::Login(change) => change.since(),
            Self::AcceptPushWith(push, options) => {
                options.iter().map(AcceptOption::since).fold(push.since().max(Level::V0_3), Level::max)
            }
            Self::Audience(AudienceChange::Save { audience: Some(audience), .. }) => {
                audience.since().max(Level::V0_3)
            }
            Self::Terminal(_) | Self::Audience(_) | Self::Bridge(_) | Self::Import(_) => Level::V0_3,
            Self::Fleet(_) | Self::Events(_) => Level::V0_2,
            Self::AcceptPushNow(_) | Self::AcceptPushOn(..) | Self::AcceptLabelled(..) => Level::V0_2,
            Self::SetTime { .. } | Self::ReleaseReached(_) => Level::V0_2,
            Self::SetStrictApps(_) => Level::V0_3,
            Self::Acme(_) | Self::SetNodeHosts(..) => Level::V0_4,
            Self::ChangeShared(_) | Self::DelayWebhook { .. } => Level::V0_4,
            Self::CreateAppWithRules { .. } | Self::ImportDevices(_) | Self::User(_) => Level::V0_4,
            Self::ContinueDeferred | Self::AcceptPart(..) | Self::Refuse(_) => Level::V0_4,
            Self::ConnectionsLost { .. } | Self::RecordConnected { .. } => Level::V0_4,
            Self::WithResolved(_, body) | Self::InTurns(_, body) => level_of_wrapped(body, Level::V0_4),
            Self::IfUnchanged { body, .. } | Self::Behind(_, body) => level_of_wrapped(body, Level::V0_4),
            Self::SetWhenFull { .. } | Self::AcceptBundleWith(..) | Self::PubRels(_) => Level::V0_4,
            Self::SetUnknownIds(..) | Self::SkipWebhookItem { .. } | Self::Restoration(_) => Level::V0_3,
            Self::Relay { .. } | Self::Mark | Self::RetainedLeft(_) => Level::V0_3,
            Self::Fallback(change) => change.since(),
            Self::SetPublishTtl(_) | Self::SetDeniedPublish { .. } => Level::V0_3,
            Self::Wake(change) => change.since(),
            Self::OpenSessionWithRules(..) | Self::RenewWill(_) | Self::PurgePublishes { .. } => Level::V0_3,
        }
    }
}

/// Not inlined: Rust 1.95 has optimised a tail call of the form `since().max(level)` as if the result were never lower.
#[inline(never)]
fn level_of_wrapped(body: &CommandBody, wrapper: Level) -> Level {
    body.since().max(wrapper)
}

/// Returns the level that these tags need. Version 0.1.0 supports only one value per key.
fn level_of_tags(terminals: &[NewTerminal]) -> Level {
    let mut pairs = terminals.iter().flat_map(|terminal| &terminal.tags).flat_map(|tags| tags.windows(2));
    if pairs.any(|two| two[0].0 == two[1].0) { Level::V0_2 } else { Level::V0_1 }
}
