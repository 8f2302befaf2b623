//! Tests compatibility with what released versions wrote, which `tests/released/` records.
//!
//! The folder of a release is written once, by [`record`], and never changes.

mod bounds;
mod kept_log;
mod layouts;
mod record;

use std::path::PathBuf;

fn folder() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/released")
}
