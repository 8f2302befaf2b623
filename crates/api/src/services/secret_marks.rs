//! The texts that stand for secrets in a `Configuration`, which never contains a stored one.

use tonic::Status;

use super::validate::wrong;
use crate::reason::Reason;

/// Stands for the secret that the cluster has stored in the same place.
pub const STORED_SECRET: &str = "(stored)";
/// Stands for a secret that differs from the stored one.
pub const NEW_SECRET: &str = "(new)";

pub(super) fn mark(is_stored: bool) -> String {
    if is_stored { STORED_SECRET } else { NEW_SECRET }.to_owned()
}

pub(super) fn none_stored(field: &str) -> Status {
    wrong(Reason::FieldMissing, field, "the cluster has not stored this secret yet: provide it")
}
