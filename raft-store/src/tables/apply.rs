//! Apply: what each command does to the tables. A pure function of the command, the entry's time and the tables.
//!
//! A refused command changes nothing, except that it uses up the sequence its edge gave it, and that this is remembered
//! as refused: the answer may be lost.

use cluster_proto::link::Origin;

use super::{
    app::{self, quotas},
    cluster::{self, access, audit, drains, edges, refusals, signing},
    push::{collapse, release, withdraw},
    receipts::{deltas, reported, webhooks, witnessed},
    retained,
    session::{connect, ending, exchanges, subscribe, wills},
    spanning::{accept_push, edge_lives, purge, remove_app, terminals, time},
    storage::{error::StoreError, position::EntryPosition, txn::Txn},
    terminal::{registry, seen},
};
use crate::{Applied, Command, CommandBatch, CommandBody};

/// Applies one entry.
pub(super) fn entry(
    txn: &mut Txn<'_>,
    position: EntryPosition,
    batch: Option<CommandBatch>,
) -> Result<Vec<Applied>, StoreError> {
    debug_assert!(position.index > txn.head.index, "entries are applied in order, once");
    let mut results = Vec::new();
    if let Some(batch) = batch {
        // Leaders never propose an earlier time; should one, time still does not go back.
        txn.head.at_ms = txn.head.at_ms.max(batch.at_ms);
        results.reserve(batch.commands.len());
        for command in batch.commands {
            results.push(self::command(txn, command)?);
        }
    }
    (txn.head.term, txn.head.index) = (position.term, position.index);
    deltas::write(txn)?;
    txn.finish_entry();
    Ok(results)
}

fn command(txn: &mut Txn<'_>, command: Command) -> Result<Applied, StoreError> {
    txn.head.commands += 1;
    let Command { origin, body } = command;
    let origin = origin.as_ref();
    if let Some(origin) = origin
        && let Some(answer) = edges::admit(txn, origin)?
    {
        return Ok(answer);
    }
    let is_used_up = body == CommandBody::Nothing;
    let answer = self::body(txn, origin, body)?;
    if let Some(origin) = origin
        && (is_used_up || matches!(answer, Applied::Refused(_)))
    {
        refusals::remember(txn, origin)?;
    }
    Ok(answer)
}

fn body(txn: &mut Txn<'_>, origin: Option<&Origin>, body: CommandBody) -> Result<Applied, StoreError> {
    match body {
        CommandBody::Nothing => Ok(Applied::Done),
        CommandBody::Audited { act, body } => {
            let answer = self::body(txn, origin, *body)?;
            if !matches!(answer, Applied::Refused(_)) {
                audit::record(txn, *act)?;
            }
            Ok(answer)
        }
        CommandBody::Raise { level, settings } => cluster::raise(txn, level, settings),
        CommandBody::ChangeSettings(change) => cluster::change_settings(txn, &change),
        CommandBody::Drain { node, rate, terminals, relies_on } => {
            drains::drain(txn, node, rate, terminals, &relies_on)
        }
        CommandBody::Undrain { node } => drains::undrain(txn, node),
        CommandBody::Rebalance { rate, terminals } => drains::rebalance(txn, rate, terminals),
        CommandBody::AbortRebalance => drains::end_rebalance(txn, None),
        CommandBody::Rebalanced { since_ms } => drains::end_rebalance(txn, Some(since_ms)),
        CommandBody::InstallKey(key) => signing::install_key(txn, &key),
        CommandBody::Access(change) => access::change(txn, change),
        CommandBody::CreateApp { name, quotas } => app::create(txn, name, quotas),
        CommandBody::DeleteApp { app } => app::delete(txn, app),
        CommandBody::SetQuotas { app, change } => quotas::set(txn, app, &change),
        CommandBody::SetSubscriptionQuota { app, most } => quotas::set_subscriptions(txn, app, most),
        CommandBody::Retain { message, ttl_ms } => retained::retain(txn, &message, ttl_ms),
        CommandBody::ExpireRetained { limit } => retained::expire(txn, limit),
        CommandBody::UpdateTerminals { app, terminals, change } => {
            registry::change_labels(txn, app, &terminals, &change)
        }
        CommandBody::RecordSeen { day, terminals } => seen::record(txn, day, &terminals),
        CommandBody::ReleasePushes { limit } => release::advance_due(txn, limit),
        CommandBody::ReleaseReached(reached) => release::advance_reached(txn, &reached),
        CommandBody::HoldPush { app, push } => release::hold(txn, app, push),
        CommandBody::ResumePush { app, push } => release::resume(txn, app, push),
        CommandBody::Collapse { by, pushes, released, next } => {
            collapse::replace(txn, by, &pushes, released, next)
        }
        CommandBody::ExpirePushes { pushes } => withdraw::expire(txn, &pushes),
        CommandBody::CancelPush { app, push, in_flight } => withdraw::cancel(txn, app, push, &in_flight),
        CommandBody::OpenSession(open) => connect::open(txn, &open),
        CommandBody::DetachSession { holder, expiry_s, will, unacknowledged } => {
            connect::detach(txn, &holder, expiry_s, will, unacknowledged.as_deref())
        }
        CommandBody::Subscribe { holder, subscriptions } => subscribe::add(txn, &holder, &subscriptions),
        CommandBody::Unsubscribe { holder, filters } => subscribe::remove(txn, &holder, &filters),
        CommandBody::PubRel(exchange) => exchanges::pubrel(txn, origin, &exchange),
        CommandBody::PublishWills { limit } => wills::publish_due(txn, limit),
        CommandBody::ExpireSessions { limit } => ending::expire(txn, limit),
        CommandBody::RecordReceipts { items, steps } => witnessed::record(txn, origin, &items, &steps),
        CommandBody::RecordAppReceipts(receipts) => reported::record(txn, &receipts),
        CommandBody::PurgeReceipts { before_ms, bytes_max, limit } => {
            deltas::purge(txn, before_ms, bytes_max, limit)
        }
        CommandBody::SetWebhook { app, webhook, from } => webhooks::set(txn, app, webhook, from),
        CommandBody::RemoveWebhook { app } => webhooks::remove(txn, app),
        CommandBody::AdvanceWebhook { app, generation, place, is_gone } => {
            webhooks::advance(txn, app, generation, place, is_gone)
        }
        CommandBody::AcceptPush(push) => accept_push::accept(txn, origin, push),
        CommandBody::AcceptPushNow(push) => accept_push::accept_now(txn, push),
        CommandBody::PurgePushes { settled_before_ms, limit } => purge::pushes(txn, settled_before_ms, limit),
        CommandBody::RegisterTerminals { app, terminals } => terminals::register(txn, app, &terminals),
        CommandBody::Revoke { app, terminal, issued_until } => {
            terminals::revoke(txn, app, terminal, issued_until)
        }
        CommandBody::DeleteTerminals { app, terminals } => terminals::delete(txn, app, &terminals),
        CommandBody::RemoveApp { app, limit } => remove_app::step(txn, app, limit),
        CommandBody::EdgeStarted { edge, incarnation } => edge_lives::started(txn, edge, incarnation),
        CommandBody::EdgeEnded { edge, incarnation } => edge_lives::ended(txn, edge, incarnation),
        CommandBody::SetTime { ahead_ms, limit } => time::set(txn, ahead_ms, limit),
    }
}
