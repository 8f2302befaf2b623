//! Counts the messages that bridges lose: those that their edges report, and those that apply settles undelivered.

use cluster_proto::{
    DropReason, Feature, PushId, State, TerminalId, TerminalNo,
    bridge::{BridgeRecord, BridgeReport, Bridges, Loss},
    rows::Withdrawn,
};

use crate::{
    Applied, Tables,
    push::sets::{PushSets, written},
    storage::{db::read, error::StoreError, keys, txn::Txn},
    terminal::numbers,
};

impl Tables {
    /// Returns the record of the bridge with this terminal id, which includes its counts of lost messages.
    pub fn bridge_record(&self, terminal: &TerminalId) -> BridgeRecord {
        self.query(|view| read::<BridgeRecord>(view, &keys::bridge_record(terminal))).unwrap_or_default()
    }
}

pub(crate) fn record(txn: &mut Txn<'_>, report: &BridgeReport) -> Result<Applied, StoreError> {
    let Bridges(all) = txn.read(&keys::bridges())?.unwrap_or_default();
    if all.iter().any(|bridge| bridge.terminal == report.terminal) {
        let key = keys::bridge_record(&report.terminal);
        let mut record: BridgeRecord = txn.read(&key)?.unwrap_or_default();
        if record.update(report, txn.true_ms()) {
            txn.put(key, &record);
        }
    }
    Ok(Applied::Done)
}

/// Counts the pushes that bridges have lost in this entry, because the pushes expired or were dropped.
pub(crate) fn count_dropped(txn: &mut Txn<'_>) -> Result<(), StoreError> {
    let may_be_lost = |kind| {
        State::from_code(kind).filter(|it| matches!(it, State::Sent | State::Expired | State::Dropped(_)))
    };
    if !txn.has(Feature::BridgeRecords)
        || !txn.noted.gains().any(|((.., kind), _)| may_be_lost(kind).is_some())
    {
        return Ok(());
    }
    let Bridges(all) = txn.read(&keys::bridges())?.unwrap_or_default();
    for bridge in all {
        let Some(no) = numbers::find(txn, bridge.app, &bridge.terminal)? else { continue };
        let mut losses = Vec::new();
        for ((app, push, kind), terminals) in txn.noted.gains() {
            if let Some(state) = may_be_lost(kind).filter(|_| app == bridge.app && terminals.contains(no)) {
                losses.extend(loss(txn, push, no, state)?);
            }
        }
        if !losses.is_empty() {
            let key = keys::bridge_record(&bridge.terminal);
            let mut record: BridgeRecord = txn.read(&key)?.unwrap_or_default();
            losses.into_iter().for_each(|loss| record.add(loss, 1, txn.true_ms()));
            txn.put(key, &record);
        }
    }
    Ok(())
}

fn loss(txn: &Txn<'_>, push: PushId, no: TerminalNo, state: State) -> Result<Option<Loss>, StoreError> {
    Ok(match state {
        State::Expired => Some(Loss::Expired),
        // A bridge is handed messages even while it is not connected to the other broker. If they expire or
        // are dropped then, they settle as sent, although they are lost.
        State::Sent => match PushSets::open_by_own_id(txn, push)? {
            Some(push) if push.row.withdrawn == Some(Withdrawn::Expired) => Some(Loss::Expired),
            Some(push) if push.row.withdrawn.is_none() && push.row.replaced_by.is_none() => {
                let is_unacknowledged = txn.has(Feature::ExactOutcomes)
                    && !written::among(txn, &push, &[no.0].into())?.is_empty();
                is_unacknowledged.then_some(Loss::Offline)
            }
            _ => None,
        },
        State::Dropped(DropReason::OverQuota) => Some(Loss::OverQuota),
        State::Dropped(DropReason::Offline | DropReason::SessionGone) => Some(Loss::Offline),
        State::Dropped(DropReason::Refused | DropReason::TooLarge) => Some(Loss::Refused),
        _ => None,
    })
}
