//! Terminals: their [`numbers`], the [`registry`] of those that keep theirs, what audiences find them by ([`labels`],
//! [`seen`]), and whose credentials are void ([`revocations`]).

pub(super) mod labels;
pub(super) mod numbers;
pub(crate) mod opt_out;
pub(crate) mod owners;
pub(crate) mod registry;
pub(super) mod revocations;
pub(super) mod seen;
mod spellings;
