//! Estimates the work of a command, in [rows](crate::storage::budget). `weight` uses only the command's contents; the
//! methods of `Tables` add estimates from the stored data.
//!
//! The proposer limits the weight of a log entry. Work beyond the weight depends on the stored data, and must be
//! charged to the entry's budget and deferred. From level 9, debug builds panic if an entry does far more work.

use cluster_proto::{
    AppId, Audience, Outcome, TerminalSet,
    access::AccessChange,
    command::{
        AcceptOption, AcceptPush, AttributeChange, AudienceChange, BridgeChange, BundledPush, CommandBody,
        EventChange, ImportChange, NewTerminal, TerminalChange,
    },
    fallback::{ADMITTED_MAX, FallbackChange},
    limits::SMALL_AUDIENCE_MAX,
    login::LoginChange,
    user::{RecordChange, UserChange},
    wake::{AttemptResult, Device, WakeChange},
};

use crate::{Tables, backlog::ROWS_PER_STEP_MAX, storage::budget::STEP_ROWS, terminal::connected};

/// The maximum weight of a log entry. The proposer adds no further proposal to an entry that would exceed it, but a
/// single heavier proposal gets an entry of its own.
pub const ENTRY_WEIGHT_MAX: u64 = STEP_ROWS as u64;

/// The weight of a command that changes a few rows.
const SMALL: u64 = 4;
/// The weight of opening or ending a session, of changing the user of a terminal, and of work of a similar size.
const SESSION: u64 = 32;
/// The weight of registering or changing a terminal, apart from its tags and alias.
const TERMINAL: u64 = 4;
/// The number of devices that a user is expected to have.
const TERMINALS_PER_ALIAS: u64 = 4;
/// The weight of a step of deferred work, which fills an entry.
const STEP: u64 = ENTRY_WEIGHT_MAX;

impl Tables {
    /// Returns the [`weight`] of a command plus [that of its topics](Self::weight_of_topics).
    pub fn weight(&self, body: &CommandBody) -> u64 {
        weight(body) + self.weight_of_topics(body)
    }

    /// Reads one page of the filter index, so that [`Self::weight_of_topics`] knows the filters with many subscribers
    /// before their first push. Pass an empty `cursor` first. Returns the next cursor, or `None` once all filters are
    /// read.
    pub fn weigh_filters(&self, cursor: &[u8]) -> Option<Vec<u8>> {
        self.query(|view| {
            let rest = self.filter_costs().load(view, cursor, view.agreed.step_rows as usize)?;
            Ok(rest.map(|key| key.into_vec()))
        })
    }

    /// Returns the weight above which an edge's bundle is split: [`ENTRY_WEIGHT_MAX`], unless a test has chosen less.
    pub fn bundle_weight_max(&self) -> u64 {
        self.view().agreed.step_rows.into()
    }

    /// Returns whether any filter may have enough subscribers to add weight. If not, the
    /// [weight](Self::weight_of_topic) of every topic is 0.
    pub fn may_have_broad_filters(&self) -> bool {
        !self.filter_costs().is_empty()
    }

    /// Estimates the rows that a push writes for the subscribers of its topic.
    pub fn weight_of_topic(&self, app: AppId, topic: &str) -> u64 {
        self.filter_costs().of_topic(app, topic)
    }

    /// Estimates the rows that a command's pushes write for the subscribers of their topics. That work cannot be
    /// deferred, because the entry that accepts a push also stores its audience.
    pub fn weight_of_topics(&self, body: &CommandBody) -> u64 {
        let of_topic = |audience: &Audience, app, topic: &str| match audience {
            Audience::Topic => self.weight_of_topic(app, topic),
            _ => 0,
        };
        match body {
            CommandBody::Audited { body, .. }
            | CommandBody::AfterExchange(_, body)
            | CommandBody::Behind(_, body) => self.weight_of_topics(body),
            CommandBody::AcceptPush(push) | CommandBody::AcceptPushWith(push, _) => {
                of_topic(&push.audience, push.message.app, &push.message.topic)
            }
            CommandBody::Events(EventChange::Publish(_, push)) => {
                of_topic(&push.audience, push.message.app, &push.message.topic)
            }
            CommandBody::AcceptBundle(bundle)
            | CommandBody::AcceptBundleWith(bundle, _)
            | CommandBody::AcceptPart(_, bundle)
                if self.may_have_broad_filters() =>
            {
                bundle
                    .pushes
                    .iter()
                    .map(|(push, message)| of_topic(&push.audience, message.app(), message.topic()))
                    .sum()
            }
            _ => 0,
        }
    }
}

/// Returns the weight of a command. The match has no wildcard arm, so that every new variant of `CommandBody` must be
/// given a weight.
#[expect(clippy::too_many_lines, reason = "one exhaustive table of all commands")]
pub fn weight(body: &CommandBody) -> u64 {
    use CommandBody as Body;
    match body {
        Body::Audited { body, .. } | Body::AfterExchange(_, body) => SMALL + weight(body),
        Body::IfUnchanged { body, .. } | Body::Behind(_, body) => SMALL + weight(body),
        Body::InTurns(apps, body) => len(apps) * SMALL + weight(body),
        Body::WithHanded(handed, body) if matches!(**body, Body::Unsubscribe { .. }) => {
            len(&handed.pushes) * SMALL + weight(body)
        }
        // The weight of a deletion already includes ending the terminals' sessions.
        Body::WithHanded(_, body) if is_deletion(body) => SMALL + weight(body),
        Body::WithHanded(handed, body) => handed.terminals.len() * SESSION + weight(body),

        Body::AcceptPush(push) | Body::AcceptPushNow(push) | Body::AcceptPushOn(push, _) => {
            of_push(push, &[])
        }
        Body::AcceptLabelled(push, ..) | Body::Events(EventChange::Publish(_, push)) => of_push(push, &[]),
        Body::AcceptPushWith(push, options) => of_push(push, options),
        Body::AcceptBundle(bundle) => bundle.pushes.heads().map(of_bundled).sum(),
        Body::AcceptPart(part, bundle) => {
            let with_options = part.options.iter().flatten().count() as u64;
            bundle.pushes.heads().map(of_bundled).sum::<u64>() + with_options * SMALL
        }
        Body::AcceptBundleWith(bundle, options) => {
            let of_push = |(index, push): (usize, &BundledPush)| {
                of_bundled(push) + options.of(index).iter().map(of_bundled_option).sum::<u64>()
            };
            bundle.pushes.heads().enumerate().map(of_push).sum()
        }
        Body::RecordReceipts { items, steps } => {
            // A `NotWritten` receipt may complete a withdrawal. Apply then also reads whether an earlier connection may
            // have written the push.
            let withdrawals = items.iter().filter(|item| item.outcome == Outcome::NotWritten).count() as u64;
            items.iter().map(|item| of_set(&item.terminals)).sum::<u64>() + (withdrawals + len(steps)) * SMALL
        }
        Body::ConnectionsLost { terminals, .. } => SMALL + of_set(terminals),
        Body::RecordConnected { connected, disconnected, .. } => {
            SMALL + 2 * (connected::rows_of(connected) + connected::rows_of(disconnected))
        }
        Body::RecordAppReceipts(receipts) => len(&receipts.pushes) * SMALL,
        Body::ExpirePushes { pushes } | Body::Collapse { pushes, .. } => {
            pushes.iter().map(|(_, in_flight)| SMALL + in_flight.len()).sum()
        }
        Body::CancelPush { in_flight, .. } => SMALL + in_flight.len(),
        Body::ReleaseReached(pushes) => len(pushes) * SESSION,
        Body::WithResolved(resolved, body) => of_bytes(resolved.size()) + weight(body),
        Body::Retain { message, .. } | Body::Relay { message, .. } => SMALL + of_bytes(message.size()),

        Body::OpenSession(open) | Body::OpenSessionWithRules(open, _) => {
            SESSION + open.unacknowledged.as_deref().map_or(0, len) * SMALL
        }
        Body::DetachSession { unacknowledged, .. } => {
            SESSION + unacknowledged.as_deref().map_or(0, len) * SMALL
        }
        Body::Subscribe { subscriptions, .. } => SMALL + len(subscriptions) * SMALL,
        Body::Unsubscribe { filters, .. } => SMALL + len(filters) * SMALL,

        Body::RegisterTerminals { terminals, .. } => terminals.iter().map(of_new).sum(),
        Body::UpdateTerminals { terminals, change, .. } => of_update(terminals, change),
        Body::DeleteTerminals { terminals, .. } => terminals.len() * (SESSION + TERMINAL),
        Body::RecordSeen { terminals, .. } => of_set(terminals),
        Body::Terminal(change) => of_terminal_change(change),
        Body::Audience(AudienceChange::SetOptOuts { names, .. })
        | Body::Audience(AudienceChange::SetCategoryOptOuts { names, .. }) => len(names) * SMALL,
        Body::Import(change) => of_import(change),
        Body::ImportDevices(import) => SMALL + import.devices.iter().map(weight_of_device).sum::<u64>(),
        Body::User(change) => match &**change {
            UserChange::SetRecord(_, _, change) => of_record(change),
            UserChange::SetRules(..) => SESSION,
            UserChange::Erase(..) => crate::spanning::erase::TERMINALS_MAX as u64 * (SESSION + TERMINAL),
            UserChange::Sweep(_) => ENTRY_WEIGHT_MAX,
            UserChange::ExpireCaps { limit, .. } => u64::from(*limit) * SESSION,
        },
        Body::Login(change) => of_login(change),
        Body::Wake(change) => of_wake(change),
        Body::Access(AccessChange::NoteTokens(tokens)) => len(tokens) * SMALL,
        Body::Access(AccessChange::RevokeAll { revocations, .. }) => len(revocations) * SMALL,
        Body::Bridge(BridgeChange::Add(bridge, _)) => SESSION + len(&bridge.outward) * SMALL,
        Body::Fleet(_) => weight(&body.clone().into_current()),

        Body::Fallback(FallbackChange::EdgeLost(terminals)) => SMALL + of_set(terminals),
        Body::Fallback(FallbackChange::DecideHeld { pushes, .. }) => SMALL + len(pushes) * SMALL,
        Body::Fallback(FallbackChange::Admit(_)) => ADMITTED_MAX as u64 * SMALL,

        Body::ContinueDeferred => STEP,
        Body::ExpireSessions { limit }
        | Body::PublishWills { limit }
        | Body::ExpireRetained { limit }
        | Body::ReleasePushes { limit }
        | Body::PurgePushes { limit, .. }
        | Body::PurgePublishes { limit, .. }
        | Body::PurgeReceipts { limit, .. }
        | Body::RemoveApp { limit, .. }
        | Body::SetTime { limit, .. }
        | Body::Access(AccessChange::Expire { limit })
        | Body::Audience(AudienceChange::IndexUsers { limit })
        | Body::Events(EventChange::EndLost { limit } | EventChange::Purge { limit, .. })
        | Body::Fallback(FallbackChange::HandOver { limit, .. }) => {
            (u64::from(*limit) * SMALL).min(ROWS_PER_STEP_MAX)
        }

        Body::Nothing | Body::Refuse(_) | Body::Mark | Body::PubRel(_) => 1,
        Body::PubRels(all) => len(all),
        Body::CreateAppWithRules { .. } => SESSION,
        Body::CreateApp { .. } | Body::DeleteApp { .. } | Body::SetQuotas { .. } => SMALL,
        Body::SetSubscriptionQuota { .. } | Body::SetUnknownIds(..) | Body::SetStrictApps(_) => SMALL,
        Body::SetDeniedPublish { .. } | Body::SetPublishTtl(_) | Body::ChangeSettings(_) => SMALL,
        Body::ChangeShared(_) => SMALL + of_bytes(cluster_proto::settings::SHARED_LEN_MAX),
        Body::InstallKey(_) | Body::Revoke { .. } | Body::Access(_) | Body::Raise { .. } => SMALL,
        Body::EdgeStarted { .. } | Body::EdgeEnded { .. } | Body::Acme(_) | Body::SetNodeHosts(..) => SMALL,
        Body::Monitoring(_) | Body::Restoration(_) => SMALL,
        Body::SetWhenFull { .. } | Body::Drain { .. } | Body::Undrain { .. } => SMALL,
        Body::Rebalance { .. } | Body::AbortRebalance | Body::Rebalanced { .. } => SMALL,
        Body::HoldPush { .. } | Body::ResumePush { .. } | Body::RenewWill(_) => SMALL,
        Body::RetainedLeft(left) => SMALL + of_bytes(left.size()),
        Body::SetWebhook { .. } | Body::RemoveWebhook { .. } => SMALL,
        Body::AdvanceWebhook { .. } | Body::SkipWebhookItem { .. } | Body::DelayWebhook { .. } => SMALL,
        Body::Audience(AudienceChange::Save { .. })
        | Body::Bridge(_)
        | Body::Events(_)
        | Body::Fallback(_) => SMALL,
    }
}

fn is_deletion(body: &CommandBody) -> bool {
    match body {
        CommandBody::Audited { body, .. } => is_deletion(body),
        CommandBody::User(change) => matches!(**change, UserChange::Erase(..)),
        other => matches!(other, CommandBody::DeleteTerminals { .. }),
    }
}

fn of_push(push: &AcceptPush, options: &[AcceptOption]) -> u64 {
    let resolved = options.iter().find_map(|option| match option {
        AcceptOption::Resolved(resolved) => Some(of_bytes(resolved.size())),
        _ => None,
    });
    let audience = resolved.unwrap_or_else(|| names(&push.audience) * 2);
    SMALL + audience + of_small_audience(push, options) + of_bytes(push.message.size()) + len(options)
}

fn of_bundled(push: &BundledPush) -> u64 {
    match &push.audience {
        Audience::Aliases(aliases) => len(aliases) * TERMINALS_PER_ALIAS,
        other => names(other).max(1),
    }
}

fn of_bundled_option(option: &AcceptOption) -> u64 {
    match option {
        AcceptOption::Category(_) => 0,
        AcceptOption::Labels(labels) => 1 + len(&labels.0),
        // With any other option, the push may be stored in rows of its own instead of in the bundle.
        _ => SMALL + TERMINALS_PER_ALIAS,
    }
}

/// Estimates the per-terminal rows that a push writes if its audience turns out to be small.
fn of_small_audience(push: &AcceptPush, options: &[AcceptOption]) -> u64 {
    let terminals = match &push.audience {
        Audience::Terminals(ids) | Audience::Known(ids) => len(ids),
        Audience::Aliases(aliases) => len(aliases) * TERMINALS_PER_ALIAS,
        _ => u64::MAX,
    };
    let has_fallback = options.iter().any(|option| matches!(option, AcceptOption::Fallback(_)));
    // The owed rows of a push to `Audience::Topic` are counted by `weight_of_topics`.
    let kinds_of_rows = [push.audience != Audience::Topic, push.options.collapse_key.is_some(), has_fallback];
    terminals.min(SMALL_AUDIENCE_MAX as u64) * kinds_of_rows.into_iter().map(u64::from).sum::<u64>()
}

fn of_terminal_change(change: &TerminalChange) -> u64 {
    match change {
        TerminalChange::UpdateTagValues { terminals, change, values, .. } => {
            of_update(terminals, change) + terminals.len() * (len(&values.add) + len(&values.remove))
        }
        TerminalChange::UpdateProfiles { terminals, attributes, .. } => {
            of_update(terminals, &attributes.0) + terminals.len() * TERMINAL
        }
        TerminalChange::RegisterNew(_, terminal) => of_new(terminal),
        TerminalChange::Register(_, all) => all.iter().map(|one| TERMINAL + of_new(&one.terminal)).sum(),
        TerminalChange::LogOut { pushes, .. } => len(pushes) * SMALL,
        TerminalChange::RecordConnections(all) => len(all) * 2,
        TerminalChange::RecordProfiles(_, all) => len(all) * TERMINAL,
        TerminalChange::ClearAlias { .. } | TerminalChange::SignIn(_) => SESSION,
        TerminalChange::SetProfileDefaults(..) => SMALL,
    }
}

fn of_new(terminal: &NewTerminal) -> u64 {
    TERMINAL + terminal.tags.as_deref().map_or(0, len) + u64::from(terminal.alias.is_some()) * TERMINAL
}

fn of_record(change: &RecordChange) -> u64 {
    SMALL + TERMINALS_PER_ALIAS * (TERMINAL + len(&change.set) + len(&change.remove))
}

/// Returns what a device adds to the [`weight`] of an import.
fn weight_of_device(device: &Device) -> u64 {
    let opt_outs = u64::from(device.is_opted_out) + len(&device.declined_categories);
    let record = device.record.as_ref().map_or(0, |(_, change)| 2 * SMALL + len(&change.set));
    2 * TERMINAL
        + record
        + of_new(&device.terminal)
        + (u64::from(device.address.is_some()) + opt_outs) * SMALL
}

impl Tables {
    /// Returns the weight of importing a device. If another terminal has the device's address, this includes
    /// copying that terminal's opt-outs.
    pub fn weight_of_import(&self, app: AppId, device: &Device) -> u64 {
        let holder =
            device.address.as_ref().and_then(|address| self.terminal_with_address(app, &address.target));
        weight_of_device(device)
            + holder.map_or(0, |no| self.opted_out_categories(app, no).len() as u64 * SMALL)
    }
}

fn of_update(terminals: &TerminalSet, change: &AttributeChange) -> u64 {
    terminals.len() * (TERMINAL + len(&change.set) + u64::from(change.alias.is_some()) * TERMINAL)
}

fn of_import(change: &ImportChange) -> u64 {
    match change {
        ImportChange::Add { terminals, retained, .. } => {
            let subscriptions =
                terminals.iter().flat_map(|(_, session)| session).map(|it| len(&it.subscriptions));
            len(terminals) * SESSION + (subscriptions.sum::<u64>() + len(retained)) * SMALL
        }
        ImportChange::Resubscribe(_, terminals) => len(terminals) * SMALL,
    }
}

fn of_login(change: &LoginChange) -> u64 {
    match change {
        LoginChange::SetUsers(_, users) => len(users) * SMALL,
        LoginChange::SetUserRules(_, users) => len(users) * SMALL,
        LoginChange::AddOwners(_, owners) => len(owners) * SMALL,
        LoginChange::ProveIds(_, ids) => len(ids) * SMALL,
        LoginChange::Replace { steps, rules } => SESSION + len(steps) + len(rules),
        _ => SESSION,
    }
}

fn of_wake(change: &WakeChange) -> u64 {
    let of_result = |result: &AttemptResult| match result {
        AttemptResult::Marked(_, set) | AttemptResult::Unclaimed(set) | AttemptResult::AcceptedBy(_, set) => {
            SMALL + of_set(set)
        }
        AttemptResult::SentNatively(set) => 2 * (SMALL + of_set(set)),
        AttemptResult::Gone(_) | AttemptResult::Rejected(_) | AttemptResult::BackOff(..) => SMALL,
    };
    match change {
        WakeChange::Claim { with_message, with_signal, .. } => {
            SMALL + of_set(with_message) + of_set(with_signal)
        }
        WakeChange::Record(_, results) => results.iter().map(of_result).sum(),
        WakeChange::Finish(_, pushes) | WakeChange::Fetch(_, pushes) => len(pushes) * SMALL,
        WakeChange::Report(_, it) => (len(&it.delivered) + len(&it.displayed) + len(&it.opened)) * SMALL,
        WakeChange::ReportClicks(_, it, clicks) => {
            (len(&it.delivered) + len(&it.displayed) + len(&it.opened) + len(clicks)) * SMALL
        }
        WakeChange::Confirm(_, wakes) => len(wakes) * SMALL,
        _ => SESSION,
    }
}

/// Returns what a set of terminals, such as that of a receipt, adds to the [`weight`] of its command.
pub fn weight_of_set(set: &TerminalSet) -> u64 {
    of_set(set)
}

/// Returns the weight of a set of terminals. Up to 64 terminals cost a row each. Further ones cost little,
/// because they share one bitmap per block.
fn of_set(set: &TerminalSet) -> u64 {
    set.len().min(64) + set.len() / 256
}

fn of_bytes(len: usize) -> u64 {
    len as u64 / 512
}

fn names(audience: &Audience) -> u64 {
    audience.names() as u64
}

fn len<T>(items: &[T]) -> u64 {
    items.len() as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bundled_push_to_a_user_weighs_as_much_as_the_expected_devices() {
        let to = |audience: Audience| BundledPush {
            audience,
            ttl_ms: 1,
            urgent: false,
            idempotency: None,
            event_of: None,
        };
        assert_eq!(of_bundled(&to(Audience::Aliases(vec!["ada".to_owned()]))), TERMINALS_PER_ALIAS);
        assert_eq!(of_bundled(&to(Audience::Topic)), 1);
    }
}
