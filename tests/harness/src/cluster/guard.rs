//! Stops a test's nodes when the test is killed by a signal.

use std::{path::Path, process::Stdio};

use anyhow::{Context, Result};
use tokio::process::{Child, Command};

/// Waits for the end of its input, which comes however this process exits, and then kills the nodes.
const SCRIPT: &str = r#"
trap "" INT TERM
cat >/dev/null
for file in "$1"/*/pid; do
  pid=$(cat "$file") && grep -qF "$1" "/proc/$pid/cmdline" && kill -KILL "$pid"
done 2>/dev/null
[ -z "$2" ] || rm -rf "$1" || rm -rf "$1"
"#;

/// Starts the guard process, which finds the nodes by the `pid` files in the subdirectories of `dir`. It also deletes
/// `dir` if `removes_dir` is set.
pub(super) fn watch(dir: &Path, removes_dir: bool) -> Result<Child> {
    let mut command = Command::new("sh");
    command
        .args(["-c", SCRIPT, "sh"])
        .arg(dir)
        .args(removes_dir.then_some("remove"))
        .stdin(Stdio::piped())
        .stdout(Stdio::null());
    command.spawn().context("start the guard of the nodes")
}
