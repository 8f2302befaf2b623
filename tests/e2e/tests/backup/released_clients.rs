//! The command lines and tokens of released versions, with a node that is upgraded to this version.

use std::{
    fs,
    path::{Path, PathBuf},
    process::{Command, Output},
};

use cluster_proto::Level;
use harness::{
    cluster::find_binary,
    eventually, released,
    site::{Site, assert_refused, printed},
};

use crate::backup::{
    json,
    operator::{new_site, restore, site_of},
};

const LIST_PUSH: &str = "push --to terminal:tv,nobody --topic news";
const ZERO_TTL_PUSH: &str = "push --to all --topic news --ttl 0s --idempotency-key k --json";

/// A single node of the release with this place in the order of releases, and that release's program.
fn start(release: usize) -> Option<(Site, PathBuf)> {
    let program = released::all().unwrap().into_iter().nth(release)?;
    let site = site_of(program.clone(), 1, 0);
    site.ok("terminal register tv");
    Some((site, program))
}

fn run_with(program: &Path, site: &Site, line: &str) -> Output {
    let own = site.command(line);
    let variables = own.get_envs().filter_map(|(name, value)| Some((name, value?)));
    Command::new(program).args(own.get_args()).envs(variables).current_dir(&site.dir).output().unwrap()
}

fn upgrade(site: &mut Site) {
    site.restart_with(1, &find_binary().unwrap());
    eventually("the level is raised", || site.succeeds("token new --scope send"));
}

#[test]
fn back_ends_of_the_first_release_keep_their_results_and_read_no_payloads() {
    let Some((mut site, old)) = start(0) else { return };
    let token = printed(run_with(&old, &site, "token shop --scope push --scope terminals"));
    let with_token = |line: &str| format!("{line} --token {}", token.trim());
    let first = json(run_with(&old, &site, ZERO_TTL_PUSH));
    for option in ["--ttl 0s", "--label a=b"] {
        site.refuses(&format!("push --to all --topic news {option}"), "UPGRADE_UNFINISHED");
    }
    site.refuses("app update default --unknown-ids skip", "needs 0.3.0");

    upgrade(&mut site);
    for retry in [site.run(&with_token(ZERO_TTL_PUSH)), run_with(&old, &site, &with_token(ZERO_TTL_PUSH))] {
        let retry = json(retry);
        assert_eq!((&retry["push"], &retry["repeated"]), (&first["push"], &true.into()));
    }
    assert_refused(run_with(&old, &site, &with_token(LIST_PUSH)), "TERMINAL_NOT_FOUND");
    site.refuses(&with_token("events"), "SCOPE_MISSING");
}

#[test]
fn back_ends_of_the_second_release_keep_their_results_and_rights() {
    let Some((mut site, old)) = start(1) else { return };
    let token = printed(run_with(&old, &site, "token shop --scope push"));
    let with_token = |line: &str| format!("{line} --token {}", token.trim());
    let first = json(run_with(&old, &site, ZERO_TTL_PUSH));
    // The old node would add this step without its condition.
    let narrow_step = "login add passwd --user-prefix tv-";
    site.refuses(narrow_step, "UPGRADE_UNFINISHED");

    upgrade(&mut site);
    site.ok(narrow_step);
    let retry = json(site.run(&with_token(ZERO_TTL_PUSH)));
    assert_eq!((&retry["push"], &retry["online_only"]), (&first["push"], &true.into()));
    assert!(printed(run_with(&old, &site, &with_token(LIST_PUSH))).contains("left out: nobody"));
    printed(run_with(&old, &site, &with_token("events")));
}

#[test]
fn back_ends_of_the_third_release_keep_their_results_and_send_tokens() {
    let Some((mut site, old)) = start(2) else { return };
    let token = printed(run_with(&old, &site, "token shop --scope send"));
    let with_token = |line: &str| format!("{line} --token {}", token.trim());
    let labelled = with_token("push --to all --topic news --label a=b --idempotency-key k --json");
    let first = json(run_with(&old, &site, &labelled));

    upgrade(&mut site);
    for retry in [site.run(&labelled), run_with(&old, &site, &labelled)] {
        let retry = json(retry);
        assert_eq!((&retry["push"], &retry["repeated"]), (&first["push"], &true.into()));
    }
    assert_refused(run_with(&old, &site, &with_token("events")), "SCOPE_MISSING");
}

#[test]
fn older_command_lines_take_whole_backups_and_refuse_to_restore_them() {
    // The first release had no backups.
    for old in released::all().unwrap().into_iter().skip(1) {
        let mut site = new_site(1, 0);
        site.ok("terminal register tv");
        eventually("the level is raised", || site.succeeds("cluster settings --retention 90d"));
        let push = site.push_news("all", "kept");
        let taken = json(run_with(&old, &site, "backup --out b --recipient @backup.pub --json"));
        printed(run_with(&old, &site, "backup verify --from b --identity backup.key"));
        let verified = site.json("backup verify --from b --identity backup.key");
        assert_eq!(
            (&verified["digest"], &verified["level"]),
            (&taken["digest"], &Level::NEWEST.number().into())
        );

        site.empty(1);
        assert_refused(
            run_with(&old, &site, "restore --from b --identity backup.key --data-dir node-1/data"),
            "9",
        );
        let data = site.cluster.node(1).data_dir();
        assert!(fs::read_dir(data).unwrap().all(|file| file.unwrap().file_name() == "LOCK"));

        printed(restore(&site, "b", 1, ""));
        site.restart(1);
        assert_eq!(site.count(push, "pending"), 1);
        assert!(site.ok("cluster settings").contains("90d"));
        // A backup without the CA would pause outbound traffic.
        assert!(!site.ok("cluster status").contains("paused"));
    }
}
