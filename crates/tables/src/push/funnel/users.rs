//! Counts the stages of a funnel by user.

use cluster_proto::{AppId, AppReceipt};
use roaring::{MultiOps as _, RoaringBitmap};

use super::stages::{FunnelCounts, STAGES, Stage, Stages, absorb};
use crate::{
    push::{late_reports, recipients::Recipients, sets::PushSets},
    storage::{blocks::by_block, db::Read, error::StoreError},
    terminal::users::{
        column::{NO_USER, Span, UserSet},
        history::HistoryCache,
    },
};

#[derive(Debug, Default)]
pub(super) struct UserStages {
    stages: [Recipients; STAGES],
    /// The changes of the terminals' users since the oldest push that was added.
    history: HistoryCache,
}

#[derive(Debug, Default)]
struct Users {
    with_alias: UserSet,
    /// The terminals without an alias, each of which counts as one user.
    without_alias: RoaringBitmap,
}

impl Users {
    /// Adds the users of `terminals`, which `span` must cover.
    fn add(&mut self, span: &Span, terminals: &RoaringBitmap) {
        let mut without_alias = Vec::new();
        terminals.iter().for_each(|no| match span.user(no) {
            NO_USER => without_alias.push(no),
            user => self.with_alias.insert(user),
        });
        self.without_alias.extend(without_alias);
    }
}

impl UserStages {
    /// Adds the recipients in each stage of a push. If the oldest push is added first, `history` is read only once.
    pub(super) fn add(
        &mut self,
        tables: &impl Read,
        push: &PushSets,
        mut stages: Stages,
    ) -> Result<(), StoreError> {
        let history = self.history.since(tables, push.row.app, push.id)?;
        stages.0[Stage::Displayed as usize] -= late_reports::of(tables, push.id, AppReceipt::Displayed)?;
        stages.0[Stage::Opened as usize] -= late_reports::of(tables, push.id, AppReceipt::Opened)?;
        for (recipients, terminals) in self.stages.iter_mut().zip(stages.0) {
            recipients.add(tables, history, push, terminals)?;
        }
        Ok(())
    }

    pub(super) fn count(&self, tables: &impl Read, app: AppId) -> Result<FunnelCounts, StoreError> {
        let mut all = <[Users; STAGES]>::default();
        for (_, part) in by_block(&self.stages.iter().map(|stage| &stage.current).union()) {
            let span = Span::load(tables, app, &part)?;
            for (users, stage) in all.iter_mut().zip(&self.stages) {
                users.add(&span, &(&part & &stage.current));
            }
        }
        for (users, stage) in all.iter_mut().zip(&self.stages) {
            stage.departed.iter().for_each(|(_, former)| users.with_alias.insert(former.user));
        }
        Ok(FunnelCounts::of(&all, |counted, more| {
            counted.with_alias.absorb(&more.with_alias)
                + absorb(&mut counted.without_alias, &more.without_alias)
        }))
    }
}
