//! Checks the terminals that an edge reports when it resumes.
//!
//! The rows of an edge's terminals are scattered among those of all other edges, so reading them would load
//! one RocksDB block per terminal. Most terminals are therefore checked only against the app's set of
//! registered terminals and its revocations.

use std::collections::{BTreeMap, btree_map::Entry};

use cluster_proto::{AppId, link::BindingReport};
use roaring::RoaringBitmap;

use crate::{
    Tables,
    storage::{
        db::{Read as _, read},
        error::StoreError,
        keys,
        value::decode_set,
        view::View,
    },
};

impl Tables {
    /// Returns for each report whether its terminal is certainly still registered and not revoked. The caller must
    /// check a report with `false` individually.
    pub fn surely_admitted(&self, reports: &[BindingReport]) -> Vec<bool> {
        let mut all: Vec<bool> = self.query(|view| {
            let mut known = Known::default();
            reports.iter().map(|report| known.admits(view, report)).collect()
        });
        all.resize(reports.len(), false);
        all
    }
}

#[derive(Default)]
struct Known {
    has_revocations: BTreeMap<AppId, bool>,
    registered: BTreeMap<(AppId, u16), RoaringBitmap>,
}

impl Known {
    fn admits(&mut self, view: &View, report: &BindingReport) -> Result<bool, StoreError> {
        let BindingReport { app, credential_issued_at: issued_at, .. } = *report;
        let (Some(no), Some(row)) = (report.no.filter(|no| no.is_registered()), view.app(app)) else {
            return Ok(false);
        };
        // A registered number is never assigned again, so it still belongs to the reported id.
        let registered = match self.registered.entry((app, no.block())) {
            Entry::Occupied(set) => set.into_mut(),
            Entry::Vacant(place) => {
                let key = keys::registered(app, no.block());
                place.insert(
                    view.with_value(&key, |bytes| decode_set(&key, bytes))?.transpose()?.unwrap_or_default(),
                )
            }
        };
        let has_revocations = match self.has_revocations.entry(app) {
            Entry::Occupied(has) => *has.get(),
            Entry::Vacant(place) => *place.insert(!view.keys(&keys::revocations(app), 1)?.is_empty()),
        };
        let revoked_until =
            if has_revocations { read(view, &keys::revoked(app, &report.terminal))? } else { None };
        let is_valid = issued_at == 0 || issued_at > row.revoked_until.max(revoked_until.unwrap_or(0));
        Ok(registered.contains(no.0) && is_valid)
    }
}

#[cfg(test)]
mod tests {
    use cluster_proto::{Epoch, TerminalNo, command::CommandBody};

    use super::*;
    use crate::world::{
        id,
        store::{Store, set},
    };

    #[test]
    fn a_terminal_is_not_surely_admitted_if_it_is_revoked_deleted_or_of_another_app() {
        let (mut store, app) = (Store::new(), AppId::DEFAULT);
        store.register(3);
        store.apply(CommandBody::Revoke { app, terminal: Some(id(1)), issued_until: 100 });
        store.apply(CommandBody::DeleteTerminals { app, terminals: set([3]) });
        let report = |(app, n, credential_issued_at): (AppId, u32, u64)| BindingReport {
            app,
            terminal: id(n),
            no: Some(TerminalNo(n + 1)),
            epoch: Epoch { term: 1, counter: 1 },
            after: Default::default(),
            live: true,
            credential_issued_at,
        };
        let reports = [(app, 0, 100), (app, 1, 100), (app, 1, 101), (app, 2, 0), (AppId(9), 0, 100)];
        assert_eq!(store.tables.surely_admitted(&reports.map(report)), [true, false, true, false, false]);
    }
}
