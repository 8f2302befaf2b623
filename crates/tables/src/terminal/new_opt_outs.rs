//! Collects the opt-outs that one command gives to terminals, so that each list is changed once.

use std::collections::{BTreeMap, BTreeSet};

use cluster_proto::{AppId, TerminalId, TerminalNo, audience::OptOut, rows::TerminalRow};

use super::{categories, opt_out};
use crate::storage::{db::Read as _, error::StoreError, keys, txn::Txn};

/// A set of opt-out lists, each identified by its category. `None` is the general list.
pub(crate) type Lists = BTreeSet<Option<String>>;

/// The lists that each terminal joins.
#[derive(Default)]
pub(crate) struct NewOptOuts(BTreeMap<TerminalId, Lists>);

impl NewOptOuts {
    pub(crate) fn add(&mut self, id: &TerminalId, lists: Lists) {
        if !lists.is_empty() {
            self.0.entry(id.clone()).or_default().extend(lists);
        }
    }

    /// Adds `id` to every list that has the id of the terminal `from`, including the lists that `from` joins in this
    /// command.
    pub(crate) fn copy(
        &mut self,
        txn: &Txn<'_>,
        from: TerminalNo,
        id: &TerminalId,
    ) -> Result<(), StoreError> {
        let Some(TerminalRow { app, id: from, .. }) = txn.read(&keys::terminal(from))? else { return Ok(()) };
        let general = txn.get(&keys::opt_out(app, &OptOut::Terminal(from.clone())))?.map(|_| None);
        let stored = categories::of_id(txn, app, &from)?.into_iter().map(Some).chain(general);
        let lists = stored.chain(self.0.get(&from).into_iter().flatten().cloned()).collect();
        self.add(id, lists);
        Ok(())
    }

    pub(crate) fn store(self, txn: &mut Txn<'_>, app: AppId) -> Result<(), StoreError> {
        let mut by_list = BTreeMap::<_, Vec<_>>::new();
        for (id, lists) in self.0 {
            for list in lists {
                by_list.entry(list).or_default().push(OptOut::Terminal(id.clone()));
            }
        }
        for (list, names) in by_list {
            match list {
                None => opt_out::set(txn, app, &names, true)?,
                Some(category) => opt_out::set_for_category(txn, app, &category, &names, true)?,
            };
        }
        Ok(())
    }
}
