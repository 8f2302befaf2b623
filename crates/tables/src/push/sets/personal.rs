//! Stores the *personal* terminals of a push: those that its audience selects by alias or through `users`. When the
//! user of such a terminal signs out, the push is settled for that terminal.

use cluster_proto::{Feature, PushId, TerminalSet};

use super::{Home, PushSets};
use crate::{
    push::resolved::Resolved,
    storage::{
        bundle::StoredPush,
        db::{Read, read},
        error::StoreError,
        keys,
        txn::Txn,
    },
};

/// Where a push records its personal terminals.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::push) enum Place {
    Nowhere,
    Row,
    /// The whole audience is personal, which a flag in the push's bundle records.
    Bundle,
}

impl Place {
    pub(in crate::push) fn of(txn: &Txn<'_>, home: Home, audience: &Resolved) -> Self {
        if audience.personal.is_empty() || !txn.has(Feature::PersonalPushes) {
            Self::Nowhere
        } else if home.has_attributes(txn) && audience.personal.len() == audience.len() {
            Self::Bundle
        } else {
            Self::Row
        }
    }
}

pub(in crate::push) fn store(txn: &mut Txn<'_>, push: &PushSets, audience: &Resolved) {
    if Place::of(txn, push.home, audience) == Place::Row {
        txn.insert(keys::personal(push.id), &audience.personal);
    }
}

pub(in crate::push) fn of_push(tables: &impl Read, push: PushId) -> Result<TerminalSet, StoreError> {
    Ok(match read(tables, &keys::personal(push))? {
        Some(terminals) => terminals,
        None => match tables.find_push(push)? {
            Some(StoredPush::Bundle(bundle)) => bundle.personal(push).unwrap_or_default(),
            Some(StoredPush::Row(_)) | None => TerminalSet::new(),
        },
    })
}
