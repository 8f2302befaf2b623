//! Tests that long commands show progress on a terminal, and none in a pipe.

use std::{fs, process::Command};

use harness::site::Site;

use super::start;

const ERASE_LINE: &str = "\r\x1b[K";

/// Returns what a command prints on a pseudo-terminal, which `script` from util-linux provides.
fn on_terminal(site: &Site, line: &str) -> String {
    let command = site.command(line);
    let output = Command::new("script")
        .args(["--quiet", "--return", "--command", &format!("\"$PROGRAM\" {line}"), "/dev/null"])
        .envs(command.get_envs().filter_map(|(name, value)| Some((name, value?))))
        .envs([("TERM", "xterm"), ("SHELL", "/bin/sh")])
        .env("PROGRAM", command.get_program())
        .current_dir(&site.dir)
        .output()
        .unwrap();
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn progress_is_drawn_and_erased_on_a_terminal_and_absent_in_a_pipe() {
    let site = start(1, 1);
    fs::write(site.dir.join("terminals"), "tv-1\ntv-2\n").unwrap();
    fs::write(site.dir.join("acl"), "pattern read news/%c\n").unwrap();
    for (line, progress) in [
        ("terminal register --from-file terminals", "] registering: sending: 0 of 2 terminals"),
        ("import acl --dry-run", "] importing"),
        ("backup --out backup --unencrypted", "] backing up"),
        ("restore --from backup --rehearsal --data-dir NEW", "] restoring"),
        ("cluster drain 2", "] draining node 2"),
    ] {
        let screen = on_terminal(&site, &line.replace("NEW", "first"));
        let (erased, result) = screen.rsplit_once(ERASE_LINE).expect(line);
        assert!(erased.contains(progress) && !result.is_empty() && !result.contains('\x1b'), "{screen:?}");

        let mut command = site.command(&line.replace("NEW", "second"));
        let piped = command.env("TERM", "xterm").output().unwrap();
        assert!(piped.status.success(), "{piped:?}");
        let text = String::from_utf8([piped.stdout, piped.stderr].concat()).unwrap();
        assert!(!text.contains(['\r', '\x1b']) && !text.contains(progress), "{text:?}");
    }
}

#[test]
fn a_pipe_gets_only_the_result_when_standard_error_is_a_terminal() {
    let site = start(1, 0);
    on_terminal(&site, "backup --out backup --unencrypted --json | cat > result");
    serde_json::from_slice::<serde_json::Value>(&fs::read(site.dir.join("result")).unwrap()).unwrap();
}
