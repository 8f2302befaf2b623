//! Applies log entries, by dispatching each command to the domain that handles it.
//!
//! Apply must be deterministic: its result depends only on the entry, with its position and time, and the tables.
//!
//! A refused command changes nothing, except that it uses up the sequence number that its edge gave it. That number is
//! recorded as refused, because the response may be lost and the edge may send the command again.

use cluster_proto::{
    AppId, Feature,
    audit::Act,
    command::{
        AudienceChange, BridgeChange, BundlePart, Command, CommandBatch, CommandBody, EventChange,
        ImportChange, ResolvedLate, TerminalChange,
    },
    link::{Inbound, Origin, Predecessor, RefuseReason},
    receipts::Feed,
    rows::Sender,
    sign_in::HandedPushes,
    user::UserChange,
};

use super::{
    app::{self, quotas},
    audience,
    cluster::{self, access, audit, drains, edges, refusals, restoration, revisions, signing},
    events::{choices, connections, stream},
    fallback, login,
    push::{caps, collapse, release, sets::written, withdraw},
    receipts::{deltas, reported, webhooks, witnessed},
    retained, saved,
    session::{connect, ending, exchanges, imported, retained_left, subscribe, wills},
    spanning::{
        accept_push, admit, bridge_losses, bridges, bundle_parts, edge_incarnations, import, import_devices,
        log_out, lost_entries, profiles, purge, raise, relay, remove_app, sign_in, steps, terminals, time,
    },
    storage::{budget::Budget, error::StoreError, meter::Meter, position::EntryPosition, txn::Txn},
    terminal::{connected, last_connection, opt_out, profile, records, registry, seen, users},
    wake,
};
use crate::{Applied, Refusal, weight::weight};

/// Applies one entry, and returns one result per command.
pub(super) fn entry(
    txn: &mut Txn<'_>,
    position: EntryPosition,
    batch: Option<CommandBatch>,
) -> Result<Vec<Applied>, StoreError> {
    debug_assert!(position.index > txn.head.index, "entries are applied in order, once");
    let limit = RowLimit::new(txn, batch.as_ref());
    txn.budget =
        if txn.has(Feature::DeferredWork) { Budget::of(txn.agreed.step_rows) } else { Budget::UNLIMITED };
    lost_entries::begin_entry(txn, position)?;
    let mut results = Vec::new();
    if let Some(batch) = batch {
        // Leaders never propose an earlier time. If one did, log time would still not go back.
        txn.head.at_ms = txn.head.at_ms.max(batch.at_ms);
        if txn.agreed.must_restart_deadlines {
            restoration::restart_deadlines(txn);
        }
        results.reserve(batch.commands.len());
        for command in batch.commands {
            results.push(self::command(txn, command)?);
        }
    }
    (txn.head.term, txn.head.index) = (position.term, position.index);
    super::push::enough::settle_other_devices(txn)?;
    bridge_losses::count_dropped(txn)?;
    deltas::write(txn)?;
    limit.check(position);
    txn.finish_entry();
    Ok(results)
}

/// Checks that one entry reads and writes no more rows than its weight and budget allow. Only debug builds
/// check, and only from level 9, where apply can defer work.
struct RowLimit(Option<(Meter, u64)>);

impl RowLimit {
    /// How many rows an entry may touch for each row of its weight and budget. Weight and budget estimate
    /// cost, and several rows from a cache cost as much as one from the database.
    const ROWS_PER_ESTIMATED: u64 = 8;
    /// The smallest budget from which the limit is computed, even if a test sets a smaller one. Some work cannot be
    /// divided, such as writing the rows of a block that becomes sparse.
    const STEP_ROWS_MIN: u32 = 256;

    fn new(txn: &Txn<'_>, batch: Option<&CommandBatch>) -> Self {
        Self((cfg!(debug_assertions) && txn.has(Feature::DeferredWork)).then(|| {
            let commands = batch.iter().flat_map(|batch| &batch.commands);
            let weights: u64 = commands.map(|command| weight(&command.body)).sum();
            let budget = u64::from(txn.agreed.step_rows.max(Self::STEP_ROWS_MIN));
            (Meter::start(), (weights + budget) * Self::ROWS_PER_ESTIMATED)
        }))
    }

    fn check(&self, position: EntryPosition) {
        if let Some((meter, rows_max)) = self.0 {
            debug_assert!(
                meter.rows() <= rows_max,
                "entry {} touched {} rows, but its weight and budget allow {rows_max}; defer the work that depends on the stored data",
                position.index,
                meter.rows()
            );
        }
    }
}

fn command(txn: &mut Txn<'_>, command: Command) -> Result<Applied, StoreError> {
    txn.head.commands += 1;
    let Command { origin, body } = command;
    let origin = origin.as_ref();
    let whole = BundlePart::WHOLE;
    let part = if let CommandBody::AcceptPart(part, _) = &body { part } else { &whole };
    if let Some(origin) = origin
        && let Some(answer) = edges::admit(txn, origin, part)?
    {
        return Ok(answer);
    }
    let by_leader = match body {
        CommandBody::Nothing => Some(RefuseReason::Quota),
        CommandBody::Refuse(reason) => Some(reason),
        _ => None,
    };
    let answer = self::body(txn, origin, body)?;
    sign_in::finish_command(txn)?;
    let reason = if let Applied::Refused(refusal) = &answer { Some(refusal.reason()) } else { by_leader };
    if let Some((origin, reason)) = origin.zip(reason) {
        refusals::remember(txn, origin, reason)?;
    }
    Ok(answer)
}

#[expect(clippy::too_many_lines, reason = "one exhaustive table of all commands")]
fn body(txn: &mut Txn<'_>, origin: Option<&Origin>, body: CommandBody) -> Result<Applied, StoreError> {
    match body {
        CommandBody::Audited { act, body } => audited(txn, origin, *act, *body),
        CommandBody::IfUnchanged { settings, revision, body } => {
            if revisions::has_changed(txn, &settings, revision)? {
                return Ok(Applied::Refused(Refusal::SettingsChanged));
            }
            self::body(txn, origin, *body)
        }
        CommandBody::Nothing | CommandBody::Refuse(_) | CommandBody::Mark => Ok(Applied::Done),
        CommandBody::AcceptPushNow(_)
        | CommandBody::AcceptPushOn(..)
        | CommandBody::AcceptLabelled(..)
        | CommandBody::Fleet(_) => self::body(txn, origin, body.into_current()),

        // The cluster.
        CommandBody::Raise { level, settings } => raise::raise(txn, level, settings),
        CommandBody::ChangeSettings(change) => cluster::change_settings(txn, &change),
        CommandBody::ChangeShared(change) => cluster::shared_settings::change(txn, &change),
        CommandBody::Acme(change) => cluster::certificates::change_acme(txn, *change),
        CommandBody::SetNodeHosts(node, hosts) => cluster::certificates::set_hosts(txn, node, hosts),
        CommandBody::SetPublishTtl(ttl_ms) => cluster::publish_ttl::set(txn, ttl_ms),
        CommandBody::SetTime { ahead_ms, limit } => time::set(txn, ahead_ms, limit),
        CommandBody::Restoration(change) => restoration::change(txn, change),
        CommandBody::EdgeStarted { edge, incarnation } => edge_incarnations::started(txn, edge, incarnation),
        CommandBody::EdgeEnded { edge, incarnation } => edge_incarnations::ended(txn, edge, incarnation),
        CommandBody::Drain { node, rate, terminals, relies_on } => {
            drains::drain(txn, node, rate, terminals, &relies_on)
        }
        CommandBody::Monitoring(change) => cluster::monitoring::change(txn, change),
        CommandBody::Undrain { node } => drains::undrain(txn, node),
        CommandBody::Rebalance { rate, terminals } => drains::rebalance(txn, rate, terminals),
        CommandBody::AbortRebalance => drains::end_rebalance(txn, None),
        CommandBody::Rebalanced { since_ms } => drains::end_rebalance(txn, Some(since_ms)),
        CommandBody::ContinueDeferred => steps::step(txn),
        CommandBody::InTurns(apps, body) => in_turns(txn, &apps, *body),

        // Keys, tokens and logins.
        CommandBody::InstallKey(key) => signing::install_key(txn, &key),
        CommandBody::Access(change) => access::change(txn, change),
        CommandBody::Login(change) => login::change(txn, change, admit::admit),
        CommandBody::Revoke { app, terminal, issued_until } => {
            terminals::revoke(txn, app, terminal, issued_until)
        }

        // Apps.
        CommandBody::CreateApp { name, quotas } => app::create(txn, name, quotas),
        CommandBody::CreateAppWithRules { name, quotas, rules } => {
            login::create_app(txn, name, quotas, rules)
        }
        CommandBody::DeleteApp { app } => app::delete(txn, app),
        CommandBody::RemoveApp { app, limit } => remove_app::step(txn, app, limit),
        CommandBody::SetQuotas { app, change } => quotas::set(txn, app, &change),
        CommandBody::SetSubscriptionQuota { app, most } => quotas::set_subscriptions(txn, app, most),
        CommandBody::SetStrictApps(is_on) => Ok(app::strict::set(txn, is_on)),
        CommandBody::SetUnknownIds(app, setting) => app::unknown_ids::set(txn, app, setting),
        CommandBody::SetDeniedPublish { app, drops } => app::denied_publish::set(txn, app, drops),
        CommandBody::SetWhenFull { app, waits } => app::when_full::set(txn, app, waits),

        // Terminals and audiences.
        CommandBody::RegisterTerminals { app, terminals } => terminals::register(txn, app, &terminals),
        CommandBody::UpdateTerminals { app, terminals, change } => {
            registry::change_attributes(txn, app, &terminals, &change)
        }
        CommandBody::DeleteTerminals { app, terminals } => terminals::delete(txn, app, &terminals),
        CommandBody::RecordSeen { day, terminals } => seen::record(txn, day, &terminals),
        CommandBody::WithHanded(handed, body) => with_handed(txn, origin, handed, *body),
        CommandBody::Terminal(change) => terminal_change(txn, change),
        CommandBody::Audience(change) => audience_change(txn, change),
        CommandBody::User(change) => user_change(txn, *change),

        // Pushes.
        CommandBody::AcceptPush(push) => accept_push::accept(txn, origin, push),
        CommandBody::AcceptPushWith(push, options) => accept_push::accept_with(txn, push, options),
        CommandBody::AcceptBundle(bundle) => bundle_parts::accept(txn, origin, &BundlePart::WHOLE, &bundle),
        CommandBody::AcceptBundleWith(bundle, options) => bundle_parts::accept_call(txn, &bundle, &options),
        CommandBody::AcceptPart(part, bundle) => bundle_parts::accept(txn, origin, &part, &bundle),
        CommandBody::Behind(predecessor, body) => behind(txn, origin, predecessor, *body),
        CommandBody::AfterExchange(previous, body) => after_exchange(txn, origin, &previous, *body),
        CommandBody::ReleasePushes { limit } => release::advance_due(txn, limit, audience::late),
        CommandBody::ReleaseReached(reached) => release::advance_reached(txn, &reached, audience::late),
        CommandBody::WithResolved(resolved, body) => with_resolved(txn, origin, resolved, *body),
        CommandBody::HoldPush { app, push } => release::hold(txn, app, push),
        CommandBody::ResumePush { app, push } => release::resume(txn, app, push, audience::late),
        CommandBody::Collapse { by, pushes, released, next } => {
            collapse::replace(txn, by, &pushes, released, next)
        }
        CommandBody::ExpirePushes { pushes } => withdraw::expire(txn, &pushes, audience::late),
        CommandBody::CancelPush { app, push, in_flight } => withdraw::cancel(txn, app, push, &in_flight),
        CommandBody::PurgePushes { settled_before_ms, limit } => {
            purge::pushes(txn, Sender::BackEnd, settled_before_ms, limit)
        }
        CommandBody::PurgePublishes { settled_before_ms, limit } => {
            purge::pushes(txn, Sender::Terminal, settled_before_ms, limit)
        }
        CommandBody::Wake(change) => wake::change(txn, change),
        CommandBody::ImportDevices(import) => import_devices::import(txn, *import),
        CommandBody::Fallback(change) => fallback::change(txn, &[], change),

        // MQTT sessions and messages.
        CommandBody::OpenSession(open) => connect::open(txn, &open),
        CommandBody::OpenSessionWithRules(open, rules) => connect::open_with_rules(txn, &open, &rules),
        CommandBody::DetachSession { holder, expiry_s, will, unacknowledged } => {
            connect::detach(txn, &holder, expiry_s, will, unacknowledged)
        }
        CommandBody::ExpireSessions { limit } => ending::expire(txn, &[], limit),
        CommandBody::Subscribe { holder, subscriptions } => subscribe::add(txn, &holder, &subscriptions),
        CommandBody::Unsubscribe { holder, filters } => subscribe::remove(txn, &holder, &filters),
        CommandBody::PubRel(exchange) => exchanges::pubrels(txn, origin, &[exchange]),
        CommandBody::PubRels(all) => exchanges::pubrels(txn, origin, &all),
        CommandBody::RenewWill(renewal) => wills::renew(txn, origin, &renewal),
        CommandBody::PublishWills { limit } => wills::publish_due(txn, &[], limit),
        CommandBody::Relay { publisher, message, ttl_ms, is_over_rate } => {
            relay::relay(txn, publisher, message, ttl_ms, is_over_rate)
        }
        CommandBody::Retain { message, ttl_ms } => retained::retain(txn, &message, ttl_ms),
        CommandBody::RetainedLeft(left) => retained_left::record(txn, origin, &left),
        CommandBody::ExpireRetained { limit } => retained::expire(txn, &[], limit),

        // Receipts, events and their webhooks.
        CommandBody::RecordReceipts { items, steps } => witnessed::record(txn, origin, items, &steps),
        CommandBody::ConnectionsLost { terminals, upto } => written::record_lost(txn, &terminals, upto),
        CommandBody::RecordConnected { connected, disconnected, may_be_replaced } => {
            connected::record(txn, &connected, &disconnected, may_be_replaced)
        }
        CommandBody::RecordAppReceipts(receipts) => reported::record(txn, &receipts),
        CommandBody::PurgeReceipts { before_ms, bytes_max, limit } => {
            deltas::purge(txn, before_ms, bytes_max, limit)
        }
        CommandBody::Events(change) => events(txn, origin, change),
        CommandBody::SetWebhook { app, webhook, from } => {
            webhooks::set(txn, (app, Feed::Receipts), webhook, from)
        }
        CommandBody::RemoveWebhook { app } => webhooks::remove(txn, app, Feed::Receipts),
        CommandBody::AdvanceWebhook { app, generation, place, is_gone } => {
            webhooks::advance(txn, app, generation, place, is_gone)
        }
        CommandBody::DelayWebhook { app, generation, place, delay_ms } => {
            webhooks::delay(txn, app, generation, place, delay_ms)
        }
        CommandBody::SkipWebhookItem { app, generation, place, item } => {
            webhooks::skip(txn, app, generation, place, item)
        }

        // Other brokers.
        CommandBody::Bridge(change) => bridge_change(txn, change),
        CommandBody::Import(change) => import_change(txn, change),
    }
}

fn in_turns(txn: &mut Txn<'_>, apps: &[AppId], body: CommandBody) -> Result<Applied, StoreError> {
    match body {
        CommandBody::ExpireSessions { limit } => ending::expire(txn, apps, limit),
        CommandBody::PublishWills { limit } => wills::publish_due(txn, apps, limit),
        CommandBody::ExpireRetained { limit } => retained::expire(txn, apps, limit),
        CommandBody::Fallback(change) => fallback::change(txn, apps, change),
        _ => Ok(Applied::Refused(Refusal::Stale)),
    }
}

fn terminal_change(txn: &mut Txn<'_>, change: TerminalChange) -> Result<Applied, StoreError> {
    match change {
        TerminalChange::UpdateTagValues { app, terminals, change, values } => {
            registry::change_values(txn, app, &terminals, &change, &values)
        }
        TerminalChange::RegisterNew(app, terminal) => terminals::register_new(txn, app, terminal),
        TerminalChange::ClearAlias { app, no, only } => registry::clear_alias(txn, app, no, only.as_ref()),
        TerminalChange::LogOut { no, pushes } => log_out::apply(txn, no, &pushes),
        TerminalChange::SignIn(change) => sign_in::change(txn, change),
        TerminalChange::RecordConnections(all) => last_connection::record(txn, all),
        TerminalChange::Register(app, all) => profiles::register(txn, app, all),
        TerminalChange::UpdateProfiles { app, terminals, attributes, profile } => {
            profiles::update(txn, app, &terminals, &attributes, &profile)
        }
        TerminalChange::RecordProfiles(app, reports) => profiles::record(txn, app, &reports),
        TerminalChange::SetProfileDefaults(app, change) => profile::set_defaults(txn, app, change),
    }
}

fn audience_change(txn: &mut Txn<'_>, change: AudienceChange) -> Result<Applied, StoreError> {
    match change {
        AudienceChange::IndexUsers { limit } => users::step(txn, limit),
        AudienceChange::Save { app, name, audience } => saved::save(txn, app, name, audience.as_ref()),
        AudienceChange::SetOptOuts { app, names, is_out } => opt_out::set(txn, app, &names, is_out),
        AudienceChange::SetCategoryOptOuts { app, category, names, is_out } => {
            opt_out::set_for_category(txn, app, &category, &names, is_out)
        }
    }
}

fn user_change(txn: &mut Txn<'_>, change: UserChange) -> Result<Applied, StoreError> {
    match change {
        UserChange::SetRecord(app, alias, change) => records::set(txn, app, &alias, &change),
        UserChange::SetRules(app, change) => app::rules::set(txn, app, change),
        UserChange::ExpireCaps { app, limit } => caps::expire(txn, app, limit),
        UserChange::Erase(app, alias) => crate::spanning::erase::user(txn, app, &alias),
        UserChange::Sweep(app) => crate::spanning::sweep::step(txn, app),
    }
}

fn bridge_change(txn: &mut Txn<'_>, change: BridgeChange) -> Result<Applied, StoreError> {
    match change {
        BridgeChange::Add(bridge, protocol) => bridges::add(txn, *bridge, protocol),
        BridgeChange::Remove(name) => bridges::remove(txn, name),
        BridgeChange::SetRemote(name, remote) => bridges::set_remote(txn, name, *remote),
        BridgeChange::Record(report) => bridge_losses::record(txn, &report),
    }
}

fn import_change(txn: &mut Txn<'_>, change: ImportChange) -> Result<Applied, StoreError> {
    match change {
        ImportChange::Add { app, terminals, retained } => import::import(txn, app, terminals, &retained),
        ImportChange::Resubscribe(app, terminals) => imported::resubscribe(txn, app, &terminals),
    }
}

fn events(txn: &mut Txn<'_>, origin: Option<&Origin>, change: EventChange) -> Result<Applied, StoreError> {
    match (change, origin) {
        (EventChange::Choose(app, choice), _) => choices::choose(txn, app, choice),
        (EventChange::Record(terminal, seen), Some(origin)) => {
            connections::record(txn, origin, terminal, seen)
        }
        (EventChange::Publish(terminal, push), Some(origin)) => {
            accept_push::accept_as_event(txn, origin, terminal, *push)
        }
        // These commands are valid only from an edge.
        (EventChange::Record(..) | EventChange::Publish(..), None) => Ok(Applied::Refused(Refusal::Stale)),
        (EventChange::EndLost { limit }, _) => connections::end_lost(txn, limit),
        (EventChange::Purge { before_ms, bytes_max, limit }, _) => {
            stream::purge(txn, before_ms, bytes_max, limit)
        }
        (EventChange::SetWebhook(app, webhook, from), _) => {
            webhooks::set(txn, (app, Feed::Events), webhook, from)
        }
        (EventChange::RemoveWebhook(app), _) => webhooks::remove(txn, app, Feed::Events),
    }
}

fn audited(
    txn: &mut Txn<'_>,
    origin: Option<&Origin>,
    act: Act,
    body: CommandBody,
) -> Result<Applied, StoreError> {
    let answer = self::body(txn, origin, body)?;
    match answer {
        Applied::Refused(_) | Applied::Accepted { repeated: true, .. } => {}
        // Add the push id to the audit record. It was not known when the command was proposed.
        Applied::Accepted { push, .. } => {
            audit::record(txn, Act { what: format!("push {push} {}", act.what), ..act })?
        }
        Applied::Joined(node) => {
            audit::record(txn, Act { what: format!("node {node} {}", act.what), ..act })?
        }
        _ => audit::record(txn, act)?,
    }
    Ok(answer)
}

fn with_handed(
    txn: &mut Txn<'_>,
    origin: Option<&Origin>,
    handed: Box<HandedPushes>,
    body: CommandBody,
) -> Result<Applied, StoreError> {
    txn.handed = Some(handed);
    let answer = self::body(txn, origin, body)?;
    sign_in::finish_command(txn)?;
    txn.handed = None;
    Ok(answer)
}

fn with_resolved(
    txn: &mut Txn<'_>,
    origin: Option<&Origin>,
    resolved: Box<ResolvedLate>,
    body: CommandBody,
) -> Result<Applied, StoreError> {
    txn.resolved = Some(resolved);
    let answer = self::body(txn, origin, body)?;
    txn.resolved = None;
    Ok(answer)
}

fn behind(
    txn: &mut Txn<'_>,
    origin: Option<&Origin>,
    predecessor: Predecessor,
    body: CommandBody,
) -> Result<Applied, StoreError> {
    match origin {
        Some(from) if !refusals::Earlier::default().is_refused(txn, from, predecessor)? => {
            self::body(txn, origin, body)
        }
        _ => Ok(Applied::Refused(Refusal::Stale)),
    }
}

fn after_exchange(
    txn: &mut Txn<'_>,
    origin: Option<&Origin>,
    previous: &Inbound,
    body: CommandBody,
) -> Result<Applied, StoreError> {
    match exchanges::accepted(txn, previous)? {
        Some(_) => self::body(txn, origin, body),
        None => Ok(Applied::Refused(Refusal::Stale)),
    }
}
