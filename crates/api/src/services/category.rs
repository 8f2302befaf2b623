//! Validates the category of a push or an opt-out list.

use cluster_proto::{PushKind, limits::CATEGORY_LEN_MAX};
use tonic::Status;

use super::validate::{too_much, wrong};
use crate::reason::Reason;

/// Returns the category in lower case, so that `Marketing` does not reach those who have left `marketing`.
pub(super) fn read(text: &str) -> Result<Option<String>, Status> {
    if text.len() > CATEGORY_LEN_MAX {
        return Err(too_much("category", text.len(), CATEGORY_LEN_MAX, "bytes"));
    }
    if !text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte)) {
        let why = format!("{text:?} is not a category: use a-z, 0-9, '-', '_' and '.', as in order-updates");
        return Err(wrong(Reason::FieldInvalid, "category", why));
    }
    Ok((!text.is_empty()).then(|| text.to_ascii_lowercase()))
}

/// Refuses a category that would have no effect.
pub(super) fn check_kind(has_category: bool, kind: PushKind) -> Result<(), Status> {
    if has_category && kind == PushKind::Topic {
        let why = "opt-outs do not apply to a push to subscribers: leave out the category, or address the push by \
                   id, alias or tag";
        return Err(wrong(Reason::FieldsConflict, "category", why));
    }
    Ok(())
}
