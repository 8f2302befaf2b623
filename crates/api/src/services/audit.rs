//! Helpers with which a service records its actions in the audit log.
//!
//! ```text
//! let act = caller.act("app.delete", &name, "");
//! self.commit_as(act, CommandBody::DeleteApp { app }).await?;   // in the command's log entry, unless it is refused
//! self.record(act).await?;                                      // for an action without a command
//! self.recorded(act, work).await?;                              // the same, before work that may fail
//! ```
//! A cluster keeps records from [`Feature::AccessRecords`] on. Before that, a change is made without a record.

use std::fmt::{self, Display, Write as _};

use cluster_proto::{
    Feature,
    audit::{Act, Shelf},
};
use raft_store::CommandBody;
use tables::Applied;
use tonic::Status;

use super::Services;
use crate::{auth::Caller, revision};

/// Of [`Act::what`], in bytes: a call may name 100,000 terminals.
pub(super) const WHAT_LEN_MAX: usize = 512;

impl Caller {
    /// What this caller does. `action` is `noun.verb`; `app` is empty where it is about the cluster; `what` says to
    /// what and how, and never a secret.
    pub(crate) fn act(&self, action: &str, app: &str, what: impl Display) -> Act {
        let action = action.to_owned();
        let app = app.to_owned();
        let shelf = if self.everywhere().is_ok() { Shelf::Administration } else { Shelf::AppAdministration };
        Act { actor: self.actor(), action, app, what: clipped(what), shelf }
    }

    /// The same for what back-ends do all day.
    pub(crate) fn routine(&self, action: &str, app: &str, what: impl Display) -> Act {
        Act { shelf: Shelf::Routine, ..self.act(action, app, what) }
    }
}

impl Services {
    /// As [`Self::propose`], with a record in the same entry.
    pub(super) async fn propose_as(&self, act: Act, body: CommandBody) -> Result<Applied, Status> {
        let body = revision::guard(&act, body);
        self.propose(body.audited(self.kept(act))).await
    }

    /// As [`Self::commit`], with a record in the same entry.
    pub(super) async fn commit_as(&self, act: Act, body: CommandBody) -> Result<(), Status> {
        let body = revision::guard(&act, body);
        self.commit(body.audited(self.kept(act))).await
    }

    /// Records what has no command of its own. Only the leader can.
    pub(super) async fn record(&self, act: Act) -> Result<(), Status> {
        match self.kept(act) {
            None => Ok(()),
            act => self.commit(CommandBody::Nothing.audited(act)).await,
        }
    }

    /// Records, then does `work`: nothing is done without a record, and after some work this node leads no more. If the
    /// work fails, a second record says why.
    pub(super) async fn recorded<T>(
        &self,
        act: Act,
        work: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, Status> {
        self.record(act.clone()).await?;
        let done = work.await;
        if let Err(why) = &done {
            let what = clipped(format_args!("{}: {}", act.what, why.message()));
            // The caller is told why its work failed, whatever becomes of this.
            let _ = self.record(Act { action: format!("{}.failed", act.action), what, ..act }).await;
        }
        done
    }

    /// The act, if the cluster keeps records.
    pub(super) fn kept(&self, act: Act) -> Option<Act> {
        let level = self.tables.level();
        let shelf = if level >= act.shelf.since() { act.shelf } else { Shelf::Administration };
        level.has(Feature::AccessRecords).then_some(Act { shelf, ..act })
    }
}

/// `name=value` of those that are given.
pub(super) fn given<const N: usize>(values: [(&str, Option<u64>); N]) -> String {
    let said = values.into_iter().filter_map(|(name, value)| Some(format!("{name}={}", value?)));
    said.collect::<Vec<_>>().join(" ")
}

/// Its beginning; the rest is not even written.
fn clipped(what: impl Display) -> String {
    bounded(what, WHAT_LEN_MAX).unwrap_or_else(|beginning| beginning + "…")
}

/// Formats a value. If that takes more than `len_max` bytes, stops there and returns the beginning as an error.
pub(super) fn bounded(what: impl Display, len_max: usize) -> Result<String, String> {
    struct Bounded(String, usize);
    impl fmt::Write for Bounded {
        fn write_str(&mut self, more: &str) -> fmt::Result {
            let fits = more.floor_char_boundary(self.1 - self.0.len());
            self.0.push_str(&more[..fits]);
            if fits == more.len() { Ok(()) } else { Err(fmt::Error) }
        }
    }
    let mut text = Bounded(String::new(), len_max);
    match write!(text, "{what}") {
        Ok(()) => Ok(text.0),
        Err(_) => Err(text.0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_text_is_cut_between_characters_and_says_so() {
        assert_eq!(clipped("tv-1"), "tv-1");
        assert_eq!(clipped(format_args!("a{}", "é".repeat(300))), format!("a{}…", "é".repeat(255)));
    }
}
