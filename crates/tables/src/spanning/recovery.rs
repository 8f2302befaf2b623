//! Converts the tables of an old cluster into those of its successor, during a restore or recovery.
//!
//! The old cluster may have kept running after the tables were copied, and assigned more ids. So the counters jump
//! ahead, and no id of the old cluster can be mistaken for one of the successor. This module also ends all edges,
//! records the gap in the data, and sets which traffic starts paused.

use cluster_proto::{
    Feature, Incarnation, NodeId, PushId,
    access::AccessChange,
    audit::Act,
    credential::SigningKey,
    raft_rpc::ClusterId,
    restoration::{Fencing, Gap, OldCluster, Pause, Restoration, RestorationChange},
    rows::EdgeRow,
    settings::ClusterSettings,
};
use fabric_core::era::Era;

use super::{
    lost_entries::{LostPeriod, beyond, skip_numbers},
    steps,
};
use crate::{
    cluster::{access, audit, joins, monitoring, refusals, restoration, signing},
    events::connections,
    fallback::held,
    push::{overdue, sets::written},
    receipts::deltas,
    session::lost_edge,
    storage::{budget::Budget, db::Read as _, error::StoreError, keys, position::EntryPosition, txn::Txn},
    subscription::shares,
    terminal::connected,
};

/// The operator's options for a restore or recovery, and what was found out about the old cluster.
#[derive(Clone, Debug, Default)]
pub struct Plan {
    /// The new cluster is a rehearsal: its outbound traffic stays paused, and it never fences the old cluster.
    pub is_rehearsal: bool,
    /// The new cluster fences the old one even if that has a majority.
    pub replaces: bool,
    /// The new cluster delivers nothing until it is resumed.
    pub holds: bool,
    /// The new cluster does not pause outbound traffic, unless it is a rehearsal.
    pub never_pauses: bool,
    /// Pushes whose release has come due are sent instead of held, and fallbacks are not held either.
    pub sends_overdue: bool,
    /// The operator keeps the cluster at its level, so the recovery must not raise it to level 9.
    pub holds_level: bool,
    /// The reasons to pause outbound traffic that were found during the restore or recovery.
    pub found: Vec<Pause>,
    /// A fresh signing key. It is installed only if the new cluster is a rehearsal, or the old one was.
    pub new_key: Option<SigningKey>,
}

#[derive(Clone, Debug)]
pub struct Recovery {
    /// The position at which the successor's log begins.
    pub position: EntryPosition,
    /// The wall-clock time of the recovery, in milliseconds since 1970.
    wall_ms: u64,
    settings: ClusterSettings,
    act: Act,
    old: OldCluster,
    plan: Plan,
}

impl Recovery {
    /// Creates a recovery whose log begins beyond `known`, the latest known term and index of the old cluster.
    pub fn new(
        known: EntryPosition,
        lost: LostPeriod,
        settings: ClusterSettings,
        act: Act,
        old: OldCluster,
        plan: Plan,
    ) -> Self {
        let wall_ms = lost.wall_ms;
        let term = Era::of(known.term).next(wall_ms).first_term();
        let position = EntryPosition { term, index: beyond(known.index, lost) };
        Self { position, wall_ms, settings, act, old, plan }
    }

    /// Builds the successor's restoration state. `before` is the old cluster's state, if any. Its pauses stay in force
    /// unless the plan has `never_pauses`.
    fn restoration(&self, at_ms: u64, before: Option<&Restoration>, held: &[PushId]) -> Restoration {
        let plan = &self.plan;
        let inherited = before.filter(|_| !plan.never_pauses);
        let mut state = Restoration {
            at_ms,
            old: self.old.clone(),
            fencing: match (plan.is_rehearsal, plan.replaces) {
                (true, _) => Fencing::Never,
                (false, true) => Fencing::Always,
                (false, false) => Fencing::Minority,
            },
            outbound: plan.is_rehearsal.then_some(Pause::Rehearsal),
            has_found_old_cluster: false,
            never_pauses: plan.never_pauses,
            sends_overdue: plan.sends_overdue,
            is_delivery_paused: plan.holds || inherited.is_some_and(|before| before.is_delivery_paused),
            held: before.map(|before| before.held.clone()).unwrap_or_default(),
        };
        state.add_held(held);
        // A rehearsal that is recovered or restored again must still recognise production's CAs.
        if let Some(before) = before.filter(|before| before.is_rehearsal() && plan.is_rehearsal) {
            state.old.authorities.extend(&before.old.authorities);
        }
        let was_paused = inherited.and_then(|before| before.outbound).map(|_| Pause::Inherited);
        for reason in plan.found.iter().copied().chain(was_paused).chain(plan.holds.then_some(Pause::Hold)) {
            state.change(RestorationChange::Pause(reason));
        }
        state
    }
}

/// Converts the tables, and returns the pushes whose release is now held.
pub(crate) fn apply(txn: &mut Txn<'_>, new: &Recovery) -> Result<Vec<PushId>, StoreError> {
    let from_ms = txn.agreed.time.true_ms(txn.head.at_ms);
    txn.head.at_ms = txn.head.at_ms.max(txn.agreed.time.log_ms(new.wall_ms));
    skip_numbers(&mut txn.head, LostPeriod { from_ms, wall_ms: new.wall_ms });
    become_successor(txn, new)?;
    let until_ms = new.wall_ms.max(from_ms);
    let event = txn.head.commands - 1;
    restoration::add_gap(txn, Gap { from_ms, until_ms, index: new.position.index, event })?;
    let held = if new.plan.sends_overdue { Vec::new() } else { overdue::hold(txn)? };
    let before = txn.read::<Restoration>(&keys::restoration())?;
    txn.put(keys::restoration(), &new.restoration(txn.head.at_ms, before.as_ref(), &held));
    separate_keys(txn, &new.plan, before.as_ref().is_some_and(Restoration::is_rehearsal))?;
    if new.plan.is_rehearsal {
        // With production's ACME account and certificate, a rehearsal could pose as production.
        txn.delete(keys::acme());
    }
    audit::record(txn, new.act.clone())?;
    let linked = end_edges(txn)?;
    hold_fallbacks(txn, new)?;
    joins::skip_lost(txn, new.wall_ms)?;
    // Drains and lost edges concern the nodes of the old cluster.
    txn.delete(keys::lost_edges());
    txn.delete(keys::orders());
    // Record the old edges as missing, because they are expected to connect. Skip the edges on old voters, because
    // those nodes are replaced. A rehearsal expects no edges, because it must not get those of production.
    let is_expected =
        |edge: &NodeId| !new.plan.is_rehearsal && new.old.voters.iter().all(|(id, _)| id != edge);
    for edge in linked.into_iter().filter(is_expected) {
        monitoring::record_missing(txn, edge)?;
    }
    (txn.head.term, txn.head.index) = (new.position.term, new.position.index);
    deltas::write(txn)?;
    txn.finish_entry();
    Ok(held)
}

/// Changes the signing keys so that nothing that a rehearsal signs is valid in production. Production means
/// both the cluster whose backup the rehearsal uses, and any cluster that is restored from a backup of the
/// rehearsal.
fn separate_keys(txn: &mut Txn<'_>, plan: &Plan, was_rehearsal: bool) -> Result<(), StoreError> {
    let Some(key) = &plan.new_key else { return Ok(()) };
    if plan.is_rehearsal {
        // Erase production's private keys. The rehearsal's administrator could otherwise obtain them from a backup.
        signing::erase_secrets(txn)?;
        signing::install_key(txn, &key.clone().for_rehearsal())?;
    } else if was_rehearsal {
        signing::install_key(txn, key)?;
        for kid in signing::of_rehearsals(&*txn)? {
            access::change(txn, AccessChange::RetireKey(kid))?;
        }
    }
    Ok(())
}

/// Holds the unfinished fallbacks, if there are any. Older program versions would ignore the hold, so this
/// raises the cluster to level 9 at once. Holds nothing if the operator keeps a lower level or wants overdue
/// pushes sent.
fn hold_fallbacks(txn: &mut Txn<'_>, new: &Recovery) -> Result<(), StoreError> {
    let stays_below = new.plan.holds_level && !txn.has(Feature::FallbackControl);
    if new.plan.sends_overdue || stays_below || !held::is_needed(txn)? {
        return Ok(());
    }
    super::raise::raise(txn, Feature::FallbackControl.level(), new.settings)?;
    txn.budget = Budget::UNLIMITED;
    held::begin(txn)?;
    steps::run(txn).map(drop)
}

/// Records that every push so far may have been written to the connected terminals, because their edges will
/// never report what they wrote. Must run after all deferred work, and before these terminals' sessions end,
/// because that settles pushes.
fn record_lost_connections(txn: &mut Txn<'_>) -> Result<(), StoreError> {
    if !txn.has(Feature::ExactOutcomes) {
        return Ok(());
    }
    let mut lost = connected::all(txn)?;
    if lost.is_empty() {
        return Ok(());
    }
    for share in shares::with_any_of(txn, &lost)? {
        lost.insert(share);
    }
    let upto = txn.push_id(txn.head.last_push);
    written::record_lost(txn, &lost, upto).map(drop)
}

fn become_successor(txn: &mut Txn<'_>, new: &Recovery) -> Result<(), StoreError> {
    let before = txn.agreed.id.unwrap_or(ClusterId::UNNAMED);
    let first_free = new.wall_ms.max(before.0 + 1);
    // A rehearsal gets a new origin, so that the old cluster and its other successors treat it as unrelated.
    let (origin, id) = match new.plan.is_rehearsal {
        true => (ClusterId(first_free), ClusterId(first_free + 1)),
        false => (txn.agreed.origin.unwrap_or(before), ClusterId(first_free)),
    };
    // Raising the level keeps out older program versions, which would ignore that a successor's traffic is paused.
    super::raise::raise(txn, Feature::Restoration.level(), new.settings)?;
    txn.put(keys::origin(), &origin);
    txn.put(keys::cluster_id(), &id);
    (txn.agreed.origin, txn.agreed.id) = (Some(origin), Some(id));
    Ok(())
}

/// Treats all edges as lost, and returns those that were not dead yet. Deletes their rows, so that
/// `edge_incarnations::started` makes each edge begin a new incarnation when it connects.
fn end_edges(txn: &mut Txn<'_>) -> Result<Vec<NodeId>, StoreError> {
    // Finish deferred work first, because it may name an edge whose id the successor uses again.
    steps::run(txn)?;
    record_lost_connections(txn)?;
    let mut linked = Vec::new();
    for key in txn.keys(&keys::edges(), usize::MAX)? {
        let edge = keys::edge_of(&key).ok_or_else(|| StoreError::damaged("edge key", &key))?;
        if let Some(row) = txn.read::<EdgeRow>(&key)?.filter(|row| !row.ended) {
            connections::lose(txn, edge, row.incarnation)?;
            linked.push(edge);
        }
        lost_edge::begin(txn, edge, Incarnation(u64::MAX))?;
        refusals::forget(txn, edge)?;
        txn.delete(key);
    }
    Ok(linked)
}

#[cfg(test)]
mod tests {
    use cluster_proto::audit::{Actor, Shelf};

    use super::*;

    const NOW_MS: u64 = 1_800_000_000_000;

    fn restoration(plan: Plan, before: Option<&Restoration>) -> Restoration {
        let act = Act {
            actor: Actor::default(),
            action: String::new(),
            app: String::new(),
            what: String::new(),
            shelf: Shelf::Administration,
        };
        let (known, settings) = (EntryPosition::default(), ClusterSettings::default());
        let lost = LostPeriod { from_ms: NOW_MS, wall_ms: NOW_MS };
        Recovery::new(known, lost, settings, act, OldCluster::default(), plan).restoration(
            NOW_MS,
            before,
            &[],
        )
    }

    #[test]
    fn a_backup_of_a_rehearsal_or_of_a_paused_cluster_is_restored_paused_and_can_be_resumed() {
        let rehearsal = restoration(Plan { is_rehearsal: true, holds: true, ..Plan::default() }, None);
        let restored = restoration(Plan::default(), Some(&rehearsal));
        assert_eq!((restored.outbound, restored.is_delivery_paused), (Some(Pause::Inherited), true));
        let unpaused = restoration(Plan { never_pauses: true, ..Plan::default() }, Some(&rehearsal));
        assert_eq!((unpaused.outbound, unpaused.is_delivery_paused), (None, false));
    }

    #[test]
    fn a_copy_of_a_rehearsal_still_knows_the_authority_of_production() {
        let production = [cluster_proto::restoration::Authority([1; 32])];
        let plan = || Plan { is_rehearsal: true, ..Plan::default() };
        let mut first = restoration(plan(), None);
        first.old.authorities = production.to_vec();
        assert!(restoration(plan(), Some(&first)).old.trusts(&production));
    }

    #[test]
    fn a_running_old_cluster_is_remembered_also_if_pauses_are_ruled_out() {
        let plan = Plan { never_pauses: true, found: vec![Pause::OldClusterRuns], ..Plan::default() };
        let state = restoration(plan, None);
        assert_eq!((state.has_found_old_cluster, state.outbound), (true, None));
    }
}
