//! Maintains the index from topic filters to their subscribers, with one row per filter and block, and finds the
//! wildcard filters that match a topic.

use std::sync::Arc;

use cluster_proto::{AppId, TerminalNo, rows::FilterChunk};
use fabric_core::subscriptions::filter::{is_wildcard, matches};

use crate::storage::{cache::memory::Subscribers, db::Read, error::StoreError, keys, txn::Txn, value};

/// The flags that the index stores for each subscriber of a filter.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Marks {
    pub(crate) qos0: bool,
    /// The subscriber has set No Local, so it does not receive its own messages.
    pub(crate) no_local: bool,
}

/// Adds a session or a share to the subscribers of `filter`, or updates its flags. `filter` has no `$share/NAME/`.
pub(super) fn index(
    txn: &mut Txn<'_>,
    app: AppId,
    no: TerminalNo,
    filter: &str,
    marks: Marks,
    is_new: bool,
) -> Result<(), StoreError> {
    let chunk = chunk_mut(txn, app, filter, no)?;
    chunk.any.insert(no.0);
    change(&mut chunk.qos0, no, marks.qos0);
    change(&mut chunk.no_local, no, marks.no_local);
    if is_new {
        let in_block = chunk.any.len();
        txn.memory.filter_costs.subscribed(app, filter, in_block);
    }
    if is_new && is_wildcard(filter) && count_wildcard(txn, app, filter, 1)? == 1 {
        txn.memory.wildcards.insert(app, filter);
    }
    Ok(())
}

/// Removes a session or a share from the subscribers of `filter`, which has no `$share/NAME/`.
pub(super) fn unindex(txn: &mut Txn<'_>, app: AppId, no: TerminalNo, filter: &str) -> Result<(), StoreError> {
    let chunk = chunk_mut(txn, app, filter, no)?;
    for set in [&mut chunk.any, &mut chunk.qos0, &mut chunk.no_local] {
        set.remove(no.0);
    }
    if is_wildcard(filter) && count_wildcard(txn, app, filter, -1)? == 0 {
        txn.memory.wildcards.remove(app, filter);
    }
    Ok(())
}

/// Returns the subscribers of a filter, using apply's cache.
pub(crate) fn subscribers(txn: &mut Txn<'_>, app: AppId, filter: &str) -> Result<Subscribers, StoreError> {
    let prefix = keys::filter_blocks(app, filter);
    if let Some(known) = txn.memory.subscribers(&prefix) {
        return Ok(known);
    }
    let found = read_subscribers(txn, &prefix)?;
    txn.memory.filter_costs.set(app, filter, &found.any);
    txn.memory.remember_subscribers(prefix, &found);
    Ok(found)
}

/// Reads the subscribers of a filter from the tables. `prefix` is the filter's [`keys::filter_blocks`].
pub(crate) fn read_subscribers(tables: &impl Read, prefix: &[u8]) -> Result<Subscribers, StoreError> {
    let mut all = FilterChunk::default();
    tables.scan_prefix(prefix, &mut |key, bytes| {
        let FilterChunk { any, qos0, no_local } = value::decode_filter(key, bytes)?;
        all.any |= any;
        all.qos0 |= qos0;
        all.no_local |= no_local;
        Ok(true)
    })?;
    Ok(Subscribers { any: all.any.into(), qos0: all.qos0.into(), no_local: all.no_local.into() })
}

/// Reads the wildcard filters that match a topic from the tables. Walks the topic level by level, and skips every
/// prefix with which no stored filter begins.
pub(crate) fn read_wildcards(
    tables: &impl Read,
    app: AppId,
    topic: &str,
) -> Result<Vec<Arc<str>>, StoreError> {
    let begins = |first: &str| tables.keys(&keys::wildcards_of(app, first), 1).map(|found| !found.is_empty());
    let mut candidates = Vec::new();
    let mut firsts = vec![String::new()];
    for level in topic.split('/') {
        let mut longer = Vec::new();
        for first in &firsts {
            candidates.push(format!("{first}#"));
            for level in [level, "+"] {
                candidates.push(format!("{first}{level}"));
                let next = format!("{first}{level}/");
                if begins(&next)? {
                    longer.push(next);
                }
            }
        }
        firsts = longer;
    }
    // "a/#" matches "a".
    candidates.extend(firsts.iter().map(|first| format!("{first}#")));
    let mut matching = Vec::new();
    for filter in candidates.iter().filter(|filter| is_wildcard(filter) && matches(topic, filter)) {
        if tables.get(&keys::wildcard(app, filter))?.is_some() {
            matching.push(filter.as_str().into());
        }
    }
    Ok(matching)
}

/// Returns the chunk of a filter's index that covers `no`, for changing, and evicts the filter's cached subscribers.
fn chunk_mut<'a>(
    txn: &'a mut Txn<'_>,
    app: AppId,
    filter: &str,
    no: TerminalNo,
) -> Result<&'a mut FilterChunk, StoreError> {
    txn.memory.forget_subscribers(&keys::filter_blocks(app, filter));
    txn.filter_mut(keys::filter(app, filter, no.block()))
}

fn change(set: &mut roaring::RoaringBitmap, no: TerminalNo, is_member: bool) {
    if is_member {
        set.insert(no.0);
    } else {
        set.remove(no.0);
    }
}

/// Adds `by` to a wildcard filter's count of subscribers, and returns the new count. At 0, the row is deleted.
fn count_wildcard(txn: &mut Txn<'_>, app: AppId, filter: &str, by: i64) -> Result<u64, StoreError> {
    let key = keys::wildcard(app, filter);
    let count = txn.read::<u64>(&key)?.unwrap_or(0).saturating_add_signed(by);
    if count == 0 {
        txn.delete(key);
    } else {
        txn.put(key, &count);
    }
    Ok(count)
}
