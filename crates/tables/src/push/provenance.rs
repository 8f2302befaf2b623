//! Builds and reads the record of who sent a push, and to whom.
//!
//! The record is stored beside the message, which is written once. The push's row would be a worse place,
//! because every receipt rewrites it.

use std::borrow::Cow;

use cluster_proto::{
    Audience, PushId, PushKind,
    provenance::{Provenance, WrittenAudience},
    rows::{AudienceFilterRow, Sender},
};

use super::{
    accept::Call,
    sets::{Home, PushSets},
};
use crate::{
    Tables,
    storage::{
        bundle::StoredPush,
        db::{Read, read},
        error::StoreError,
        keys,
    },
};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PushSource {
    /// Who sent the push, and to whom. `None` for a terminal's message, and for a push that was accepted below level 8.
    pub provenance: Option<Provenance<'static>>,
    /// Whether a terminal or a bridge published the message. `false` for a push that was accepted below level 8.
    pub is_from_terminal: bool,
    pub has_late_audience: bool,
}

impl Tables {
    /// Returns where a push comes from. A wave's id stands for its whole push.
    pub fn push_source(&self, push: PushId) -> Option<PushSource> {
        self.query_push(push, |view, push| {
            let mut provenance = push.provenance(view)?;
            if let Some((erased, provenance)) =
                super::erasure::unfinished(view, push.row.app)?.zip(provenance.as_mut())
            {
                erased.redact_provenance(view, push.id, provenance)?;
            }
            let filter: Option<AudienceFilterRow> = match push.row.release {
                Some(_) => read(view, &keys::audience_filter(push.id))?,
                None => None,
            };
            Ok(PushSource {
                is_from_terminal: provenance.is_none() && sender(view, push)? == Sender::Terminal,
                provenance,
                has_late_audience: filter.is_some_and(|filter| filter.late.is_some()),
            })
        })
    }

    pub(crate) fn obeys_opt_outs(&self, push: PushId) -> bool {
        self.query_push(push, |view, push| push.obeys_opt_outs(view)).unwrap_or(false)
    }
}

impl PushSets {
    /// Returns whether an opt-out stops the push after its release. Returns `false` for a push from before level 8,
    /// which does not record whether it ignores opt-outs.
    pub(crate) fn obeys_opt_outs(&self, tables: &impl Read) -> Result<bool, StoreError> {
        Ok(self.row.kind == PushKind::Identity
            && self.provenance(tables)?.is_some_and(|it| !it.request.ignores_opt_out))
    }

    /// See [`Tables::obeys_quiet_hours`].
    pub(crate) fn obeys_quiet_hours(&self, tables: &impl Read) -> Result<bool, StoreError> {
        if self.row.options.urgent {
            return Ok(false);
        }
        // Check the kind of sender first, because it is cheaper to read. The provenance is needed too,
        // because below level 8 terminals' messages were stored with `Sender::BackEnd`. Only a real
        // back-end's push has a provenance.
        Ok(self.row.kind == PushKind::Identity
            || (sender(tables, self)? == Sender::BackEnd && self.provenance(tables)?.is_some()))
    }
}

/// Returns the provenance of a new push, if its call names a sender.
pub(crate) fn of_call<'a>(call: &Call<'a>, audience: &'a Audience, ttl_ms: u64) -> Option<Provenance<'a>> {
    let sent_by = call.sent_by?;
    let mut provenance = Provenance::plain(&sent_by.sender, audience, ttl_ms);
    provenance.request.is_now_or_never = call.is_online_only;
    provenance.request.ignores_opt_out = call.filter.ignores_opt_out;
    provenance.request.waits_for_device = call.waits_for_device;
    if let Some(text) = &sent_by.written {
        provenance.request.audience = WrittenAudience::Text(Cow::Borrowed(text));
    }
    Some(provenance)
}

pub(super) fn sender(tables: &impl Read, push: &PushSets) -> Result<Sender, StoreError> {
    if push.home != Home::Row
        && let Some(StoredPush::Bundle(bundle)) = tables.find_push(push.id)?
    {
        return Ok(bundle.row().sender);
    }
    Ok(if tables.get(&keys::published(push.id))?.is_some() { Sender::Terminal } else { Sender::BackEnd })
}
