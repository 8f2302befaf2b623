//! [`Violation`], the result of a failed check.

use std::fmt;

/// A broken promise.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The invariant or check, such as `I4`. Shrinking keeps it the same.
    pub check: &'static str,
    /// What happened.
    pub text: String,
}

pub(super) type Checked = Result<(), Violation>;

/// Returns a violation of `check` unless the claim `holds`.
pub(super) fn ensure(holds: bool, check: &'static str, text: impl FnOnce() -> String) -> Checked {
    if holds { Ok(()) } else { Err(Violation { check, text: text() }) }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.check, self.text)
    }
}
