//! Lets a caller change settings on the condition that nobody else has changed them since the caller read them.
//!
//! The response to a read has a revision in a header, and a write may repeat it in another. Apply compares it with the
//! last change of the same kind of settings. The condition reaches the proposal in a task-local value, so that it holds
//! for every method that changes settings.

use std::cell::Cell;

use cluster_proto::{Feature, audit::Act};
use http::{HeaderMap, HeaderValue};
use raft_store::CommandBody;
use tables::Tables;
use tonic::Status;

use crate::reason::Reason;

/// In the response to a read: the number of commands that had been applied before the read began.
pub const HEADER: &str = "carillon-revision";
/// In a write: the revision after which the settings must not have changed.
pub const CONDITION_HEADER: &str = "carillon-if-unchanged-since";

tokio::task_local! {
    static CONDITION: Cell<Option<u64>>;
}

/// Returns the value of [`HEADER`] for a read that begins now, if the cluster supports the condition.
pub(crate) fn current(tables: &Tables) -> Option<HeaderValue> {
    tables.has(Feature::ConfigurationFiles).then(|| HeaderValue::from(tables.applied().commands))
}

/// Returns the revision in a call's [`CONDITION_HEADER`].
pub(crate) fn condition(headers: &HeaderMap) -> Result<Option<u64>, Status> {
    let Some(value) = headers.get(CONDITION_HEADER) else { return Ok(None) };
    match value.to_str().ok().and_then(|text| text.parse::<u64>().ok()) {
        Some(revision) => Ok(Some(revision)),
        None => Err(Reason::RequestMalformed
            .status(format!("{CONDITION_HEADER} is not a revision: pass the {HEADER} of a read"))),
    }
}

/// Runs the handler of a call with the call's [`condition`].
pub(crate) fn scope<F: Future>(condition: Option<u64>, handler: F) -> impl Future<Output = F::Output> {
    CONDITION.scope(Cell::new(condition), handler)
}

/// Puts a command under the condition of the current call, if `act` is the call's first change of settings. Its further
/// changes would conflict with that one.
pub(crate) fn guard(act: &Act, body: CommandBody) -> CommandBody {
    let Some(settings) = act.settings() else { return body };
    match CONDITION.try_with(Cell::take) {
        Ok(Some(revision)) => {
            CommandBody::IfUnchanged { settings: settings.to_owned(), revision, body: Box::new(body) }
        }
        Ok(None) | Err(_) => body,
    }
}
