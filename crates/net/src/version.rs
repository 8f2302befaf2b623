//! The version of the running program, and the commit that it was built from.

use std::sync::OnceLock;

/// The version number.
pub const NUMBER: &str = env!("CARGO_PKG_VERSION");

static COMMIT: OnceLock<&str> = OnceLock::new();

/// Records the commit. The binary calls this at startup, so that a new commit does not recompile this library.
pub fn built_from(commit: Option<&'static str>) {
    // A repeated call passes the same commit.
    let _ = COMMIT.set(commit.unwrap_or_default());
}

/// Returns the commit, or an empty string if it is unknown.
pub fn commit() -> &'static str {
    COMMIT.get().copied().unwrap_or_default()
}

/// Returns the version as shown to people and other nodes: `0.2.0 (0123456789ab)`, or only the number.
pub fn full() -> &'static str {
    static FULL: OnceLock<String> = OnceLock::new();
    FULL.get_or_init(|| match commit() {
        "" => NUMBER.to_owned(),
        commit => format!("{NUMBER} ({commit})"),
    })
}
