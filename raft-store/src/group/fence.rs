//! The end of a member whose cluster has an heir.

use super::ControlGroup;
use crate::open::{self, FENCED, OpenError};

impl ControlGroup {
    /// Another cluster has taken the place of this member's: it fails, and its data directory never starts again.
    pub fn fence(&self) {
        let dir = &self.inner.data_dir;
        self.inner.failed.send_if_modified(|failed| {
            if failed.is_some() {
                return false;
            }
            // Without the mark it is fenced again when it meets the heir again.
            if let Err(error) = open::write(dir, FENCED, self.inner.clock.read().wall_ms) {
                tracing::warn!(%error, "the data directory was not marked as fenced");
            }
            *failed = Some(OpenError::Fenced(dir.clone()).to_string());
            true
        });
    }

    /// That error, if it is why this member has [failed](Self::failed).
    pub fn fenced(&self) -> Option<OpenError> {
        let fenced = OpenError::Fenced(self.inner.data_dir.clone());
        (*self.inner.failed.borrow() == Some(fenced.to_string())).then_some(fenced)
    }
}
