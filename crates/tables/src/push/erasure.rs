//! Hides the pushes of erased users until they are removed, and recognises the pushes that concern one user.

use cluster_proto::{
    AppId, PushId, PushKind, State, TerminalNo,
    erasure::ErasedRow,
    provenance::{Provenance, WrittenAudience},
};
use roaring::{MultiOps as _, RoaringBitmap};

use super::{
    enough,
    recipients::{Recipients, by_release},
    sets::PushSets,
};
use crate::{
    erased::{self, Erased, FormerUsers},
    storage::{
        db::{Read, read},
        error::StoreError,
        keys,
        view::View,
    },
    terminal::{
        attributes::aliased,
        users::{aliases, history},
    },
};

/// Returns the unfinished erasures of an app. Reads nothing while no app has any.
pub(super) fn unfinished(view: &View, app: AppId) -> Result<Option<Erased>, StoreError> {
    if view.agreed.erasing_apps > 0 { Erased::of(view, app) } else { Ok(None) }
}

/// Returns whether a push was only for erased users.
pub(super) fn is_hidden(
    tables: &impl Read,
    erased: Option<Erased>,
    push: &PushSets,
) -> Result<bool, StoreError> {
    let Some(erased) = erased else { return Ok(false) };
    erased.has_push(tables, push.id, push.provenance(tables)?.as_ref(), push)
}

impl FormerUsers for PushSets {
    fn are_all_erased(&self, tables: &impl Read, named: usize) -> Result<bool, StoreError> {
        let terminals = self.recipients(tables, named)?;
        for &(no, id) in &terminals {
            if history::first_to_leave(tables, self.row.app, no, id)?
                .is_none_or(|(_, it)| !it.alias.is_empty())
            {
                return Ok(false);
            }
        }
        Ok(!terminals.is_empty() && terminals.len() as u64 == self.row.audience_len)
    }

    fn is_any_kept(&self, tables: &impl Read, named: usize) -> Result<bool, StoreError> {
        let app = self.row.app;
        for (no, id) in self.recipients(tables, named)? {
            if let Some((left, user)) = history::first_to_leave(tables, app, no, id)?
                && !user.alias.is_empty()
                && read::<ErasedRow>(tables, &keys::erased_history(app, no))?
                    .is_none_or(|erasure| !(self.id..=left).contains(&erasure.push))
            {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

impl PushSets {
    /// Returns the terminals that this push went out to, each with the id at which its user counts. Returns none for a
    /// push to a topic, or if the audience has more terminals than both `named` and [`DEVICES_MAX`].
    fn recipients(&self, tables: &impl Read, named: usize) -> Result<Vec<(TerminalNo, PushId)>, StoreError> {
        if self.row.kind != PushKind::Identity || self.row.audience_len > named.max(DEVICES_MAX) as u64 {
            return Ok(Vec::new());
        }
        let waves = by_release(tables, self, self.audience(tables)?)?.into_iter();
        Ok(waves.flat_map(|(id, wave)| wave.into_iter().map(move |no| (TerminalNo(no), id))).collect())
    }
}

/// A user, with all current and former devices.
pub(super) struct UserFilter<'a> {
    alias: &'a str,
    devices: RoaringBitmap,
    related: RoaringBitmap,
}

impl<'a> UserFilter<'a> {
    pub(super) fn new(tables: &impl Read, app: AppId, alias: &'a str) -> Result<Self, StoreError> {
        let devices = aliased(tables, app, &[alias.to_owned()])?.into_values().union();
        let related = history::left_by(tables, app, aliases::number(tables, app, alias)?)? | &devices;
        Ok(Self { alias, devices, related })
    }

    /// Returns `None` unless the push was for this user. Otherwise returns the user's device with the best
    /// state: delivered, then sent, then pending. `Some(None)` means that the audience named the user, but
    /// contained none of the user's devices.
    pub(super) fn device_in(
        &self,
        tables: &impl Read,
        push: &PushSets,
    ) -> Result<Option<Option<(TerminalNo, State)>>, StoreError> {
        let addressed = enough::in_audience(tables, push, &self.related)?;
        let Recipients { current, departed } = Recipients::of(tables, push, addressed)?;
        let former = departed.into_iter().filter(|(_, former)| former.alias == self.alias).map(|(no, _)| no);
        let mut states = Vec::new();
        for no in (current & &self.devices).into_iter().chain(former).take(DEVICES_MAX).map(TerminalNo) {
            states.extend(push.state_of(tables, no)?.map(|state| (no, state)));
        }
        let rank = |state| {
            [State::Delivered, State::Sent, State::Pending].iter().position(|it| *it == state).unwrap_or(3)
        };
        if let Some(best) = states.into_iter().min_by_key(|(_, state)| rank(*state)) {
            return Ok(Some(Some(best)));
        }
        let provenance = if push.row.kind == PushKind::Identity { push.provenance(tables)? } else { None };
        let Some(provenance) = provenance.filter(|it| self.is_named(it)) else { return Ok(None) };
        // The push may have been for an earlier, erased user with the same alias.
        let is_namesake = match Erased::of(tables, push.row.app)? {
            Some(erased) => erased.has_user(tables, push.id, self.alias)?,
            None => false,
        };
        Ok((!is_namesake && !self.is_only_excluded(&provenance)).then_some(None))
    }

    fn is_named(&self, provenance: &Provenance<'_>) -> bool {
        match &provenance.request.audience {
            WrittenAudience::Whole(audience) => erased::aliases(audience).any(|name| name == self.alias),
            WrittenAudience::Text(written) => {
                erased::text::names_in(&written.text).iter().any(|(_, name)| name == self.alias)
            }
        }
    }

    /// Returns whether the audience expression names the user's alias only inside a `not`.
    fn is_only_excluded(&self, provenance: &Provenance<'_>) -> bool {
        let WrittenAudience::Text(written) = &provenance.request.audience else { return false };
        fabric_core::audience::parse(&written.text).is_ok_and(|audience| {
            !audience.included().into_iter().flat_map(erased::aliases).any(|name| name == self.alias)
        })
    }
}

/// The most devices of one user that are examined in a push. Apply depends on this.
const DEVICES_MAX: usize = 64;
