//! The version of the running program, and the commit that it was built from.

use std::sync::OnceLock;

/// The number of the version.
pub const NUMBER: &str = env!("CARGO_PKG_VERSION");

static COMMIT: OnceLock<&str> = OnceLock::new();

/// Said once by the program when it starts. The library does not know it by itself, or every commit would compile it
/// again.
pub fn built_from(commit: Option<&'static str>) {
    // Whoever says it again says the same.
    let _ = COMMIT.set(commit.unwrap_or_default());
}

/// The commit; empty where it is not known.
pub fn commit() -> &'static str {
    COMMIT.get().copied().unwrap_or_default()
}

/// What runs, as people and other nodes are told: `0.2.0 (0123456789ab)`, or the number alone.
pub fn full() -> &'static str {
    static FULL: OnceLock<String> = OnceLock::new();
    FULL.get_or_init(|| match commit() {
        "" => NUMBER.to_owned(),
        commit => format!("{NUMBER} ({commit})"),
    })
}
