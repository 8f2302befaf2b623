//! Decides whether a push skips or refuses the ids of unregistered terminals, and finds the skipped ids for the
//! response.

use std::collections::BTreeSet;

use cluster_proto::{AppId, Audience, Feature, PushId, TerminalId, settings::UnknownIds};
use tables::{Tables, TerminalRecord};
use tonic::Status;

use crate::{
    reason::Reason,
    services::{audience_request, validate::invalid},
};

/// What a request says about unknown ids; `None` leaves it to the app's setting.
pub(super) fn requested(refuse_unknown: bool, skip_unknown: bool) -> Result<Option<UnknownIds>, Status> {
    match (refuse_unknown, skip_unknown) {
        (false, false) => Ok(None),
        (true, false) => Ok(Some(UnknownIds::Refuse)),
        (false, true) => Ok(Some(UnknownIds::Skip)),
        (true, true) => {
            let why = "refuse_unknown and skip_unknown are both set: leave one out";
            Err(invalid(Reason::FieldsConflict, "skip_unknown", why))
        }
    }
}

/// Makes the lists of an audience skip unknown ids, if the request or else the app's setting says so.
pub(super) fn apply_setting(
    tables: &Tables,
    app: AppId,
    requested: Option<UnknownIds>,
    audience: &mut Audience,
) {
    if audience.mentions(&|part| matches!(part, Audience::Terminals(ids) if ids.len() > 1))
        && tables.has(Feature::SkippedUnknownIds)
        && requested.unwrap_or_else(|| tables.unknown_ids(app)) == UnknownIds::Skip
    {
        audience_request::allow_unknown(audience);
    }
}

/// The ids that may be passed over, each once.
#[derive(Debug, Default)]
pub(super) struct Named {
    ids: BTreeSet<TerminalId>,
    /// The audience is nothing else.
    is_all: bool,
}

impl Named {
    pub(super) fn by(audience: &Audience) -> Self {
        let mut named = Self { is_all: matches!(audience, Audience::Known(_)), ..Self::default() };
        if audience.mentions(&|part| matches!(part, Audience::Known(_))) {
            audience.clone().change_leaves(&mut |leaf, _| {
                if let Audience::Known(ids) = leaf {
                    named.ids.extend(ids.drain(..));
                }
            });
        }
        named
    }

    /// Whether nothing needs to be looked up of an audience of this size.
    pub(super) fn are_all_in(&self, audience: u64) -> bool {
        self.ids.is_empty() || (self.is_all && self.ids.len() as u64 == audience)
    }

    /// Those that were unknown when `push` was accepted; without one, now.
    pub(super) fn unknown(self, tables: &Tables, app: AppId, push: Option<PushId>) -> Vec<String> {
        let accepted = push.and_then(|push| Some((push, tables.push(push)?.accepted_at_ms)));
        let was_known = |record: TerminalRecord| {
            let was_there =
                |(push, at_ms)| record.registered_at_ms < at_ms || tables.state_of(push, record.no).is_some();
            record.no.is_registered() && accepted.is_none_or(was_there)
        };
        self.ids
            .into_iter()
            .filter(|id| !tables.terminal_by_id(app, id).is_some_and(was_known))
            .map(Into::into)
            .collect()
    }
}
