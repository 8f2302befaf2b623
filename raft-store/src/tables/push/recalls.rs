//! Records recalls in their order, so that terminals can be told of them even if the push had settled, or their edge had
//! no link. A recall's position is the number of its command.

use cluster_proto::{
    Level, PushId, TerminalNo, TerminalSet,
    link::{PushMetadata, Recall},
    rows::Withdrawn,
};

use super::sets::PushSets;
use crate::tables::{
    Tables,
    storage::{db::Read, error::StoreError, keys, txn::Txn},
};

/// The most recalls in a page.
const PAGE_LEN_MAX: usize = 256;
/// A page ends once its pushes have this many terminals in their audiences.
const PAGE_AUDIENCE_MAX: u64 = 16 * 1024;
/// A purge reads recalls in pages of these sizes, because usually the first one stays. Apply depends on this.
const FORGET_PAGES: [usize; 4] = [1, 32, 1_024, 16 * 1024];

impl Tables {
    /// Returns whether terminals should stop showing a push.
    pub fn is_recalled(&self, push: PushId) -> bool {
        self.ask_push(push, is_recalled).unwrap_or(false)
    }

    /// Returns the recall of a push, if the push had been released to this terminal.
    pub fn recall_for(&self, push: PushId, no: TerminalNo) -> Option<Recall> {
        let id = self.ask_push(push, |view, push| {
            Ok((is_recalled(view, push)? && push.state_of(view, no)?.is_some()).then_some(push.id))
        })??;
        Some(Recall { id, wave: self.dispatched_to(id, no)? })
    }

    /// Returns the metadata of a push, without reading its message.
    pub fn push_metadata(&self, push: PushId) -> Option<PushMetadata> {
        self.ask_push(push, |view, push| {
            Ok(PushMetadata {
                id: push.id,
                time_ms: view.agreed.time.true_ms(push.row.accepted_at_ms),
                expires_at_ms: view.agreed.time.true_ms(push.row.expires_at_ms),
                urgent: push.row.options.urgent,
                collapse_key: push.row.options.collapse_key.clone(),
                is_recalled: is_recalled(view, push)?,
            })
        })
    }

    /// Returns the position at which the next page of recalls ends, and its recalls with the terminals to which
    /// each push had been released. Returns `None` if no recall follows `after`.
    pub fn recalls_after(&self, after: u64) -> Option<(u64, Vec<(Recall, TerminalSet)>)> {
        let page = self.ask(|view| page_after(view, after));
        if page.is_empty() {
            return None;
        }
        self.ask_snapshot(|tables| {
            let (mut upto, mut recalls, mut audience_len) = (after, Vec::new(), 0);
            for (position, id) in page {
                upto = position;
                let Some(push) = PushSets::open_whole(tables, id)? else { continue };
                let audience = push.audience(tables)?;
                let parts = match push.row.release {
                    None => vec![(id, audience)],
                    Some(_) => {
                        push.waves(tables)?.iter().map(|(wave, slice)| (*wave, slice.of(&audience))).collect()
                    }
                };
                let parts = parts.into_iter().filter(|(_, part)| !part.is_empty());
                recalls.extend(parts.map(|(wave, part)| (Recall { id, wave }, TerminalSet::from(part))));
                audience_len += push.row.audience_len;
                if audience_len >= PAGE_AUDIENCE_MAX {
                    break;
                }
            }
            Ok(Some((upto, recalls)))
        })
    }
}

fn page_after(tables: &impl Read, after: u64) -> Result<Vec<(u64, PushId)>, StoreError> {
    let mut page = Vec::new();
    let from = keys::recall(after.saturating_add(1), PushId(0));
    tables.scan(&from, keys::prefix_end(&keys::recalls()), &mut |key, _| {
        page.extend(keys::time_of(key).zip(keys::push_of(key)));
        Ok(page.len() < PAGE_LEN_MAX)
    })?;
    Ok(page)
}

/// Returns whether a push was recalled. Below level 8, only its own row says so.
pub(crate) fn is_recalled(tables: &impl Read, push: &PushSets) -> Result<bool, StoreError> {
    Ok(push.row.withdrawn == Some(Withdrawn::Cancelled) || tables.get(&keys::recalled(push.id))?.is_some())
}

/// Records a push's first recall.
pub(super) fn record(txn: &mut Txn<'_>, push: PushId) -> Result<(), StoreError> {
    if txn.level() >= Level::V0_3 && txn.get(&keys::recalled(push))?.is_none() {
        txn.put(keys::recalled(push), &());
        txn.put(keys::recall(txn.head.commands, push), &());
    }
    Ok(())
}

/// Removes the oldest recalls while their pushes are purged, which spares the purge a read for every push. A recalled
/// push settles, so it holds up the later recalls for about one retention time at most.
pub(crate) fn forget_purged(txn: &mut Txn<'_>) -> Result<(), StoreError> {
    for limit in FORGET_PAGES {
        let page = txn.keys(&keys::recalls(), limit)?;
        if page.is_empty() {
            break;
        }
        for key in page {
            let push = keys::push_in(&key)?;
            if PushSets::open_whole(txn, push)?.is_some() {
                return Ok(());
            }
            txn.delete(keys::recalled(push));
            txn.delete(key);
        }
    }
    Ok(())
}
