//! Tests `carillon context`, and the errors for an expired token and for a node that is not a member yet.

use std::{fs, os::unix::fs::PermissionsExt as _, process::Command};

use harness::{eventually, site::Site};

use super::start;

/// Returns a command that knows the cluster only from the site's contexts.
fn without_variables(site: &Site, line: &str) -> Command {
    let mut command = site.command(line);
    command.env_remove("CARILLON_API").env_remove("CARILLON_TOKEN").env_remove("CARILLON_CA");
    command
}

fn printed(command: &mut Command) -> String {
    harness::site::printed(command.output().unwrap())
}

#[test]
fn a_context_needs_no_variables_and_outlives_its_first_address() {
    let mut site = start(3, 0);
    let add = format!("context add north --api {} --ca certs/ca.pem --token", site.api(1));
    let refused = without_variables(&site, &add).arg("wrong").output().unwrap();
    assert!(!refused.status.success() && !site.dir.join("contexts.toml").exists(), "{refused:?}");
    printed(without_variables(&site, &add).arg(site.token()));
    assert_eq!(fs::metadata(site.dir.join("contexts.toml")).unwrap().permissions().mode() & 0o777, 0o600);
    printed(&mut without_variables(&site, "app create shop"));
    for line in ["context", "context list --json", "context show"] {
        let shown = printed(&mut without_variables(&site, line));
        assert!(shown.contains(&site.api(3).to_string()) && !shown.contains(site.token()), "{shown}");
    }
    assert_eq!(without_variables(&site, "cluster accept-loss").output().unwrap().status.code(), Some(2));

    site.kill(1);
    assert!(printed(&mut without_variables(&site, "app list --timeout 60s")).contains("shop"));
    printed(
        without_variables(&site, "app list --context north").env("CARILLON_API", site.api(1).to_string()),
    );

    printed(&mut without_variables(&site, "context remove north"));
    assert_eq!(without_variables(&site, "app list --context north").output().unwrap().status.code(), Some(1));
}

#[test]
fn the_command_in_the_error_of_an_expired_token_issues_a_new_one() {
    let site = start(1, 1);
    let expired = site.issue("token ada --scope admin --all-apps --ttl 1s");
    let line = format!("app list --token {expired}");
    eventually("the token expires", || !site.succeeds(&line));
    let error = site.exits(1, &line).1;
    assert!(error.contains("expired on 20") && error.contains(" UTC"), "{error}");
    let quoted: Vec<_> = error.split('`').skip(1).step_by(2).collect();
    let (command, certificate) = (quoted[0].strip_prefix("carillon ").unwrap(), quoted.last().unwrap());

    let certs = site.dir.join("certs");
    let add = format!("context add north --api {} --ca ca.pem {certificate}", site.api(1));
    printed(without_variables(&site, &add).current_dir(&certs));
    let at_the_edge = site.at(2).command(&format!("{command} {certificate}"));
    for mut command in [without_variables(&site, command), at_the_edge] {
        let token = printed(command.env("CARILLON_TOKEN", &expired).current_dir(&certs));
        site.json(&format!("token list --token {}", token.trim()));
    }
}

#[test]
fn a_node_that_waits_to_be_added_is_unavailable() {
    let mut site = start(1, 0);
    site.empty(1);
    site.launch(1);
    eventually("the node responds with UNAVAILABLE", || {
        let error = site.exits(1, "cluster status --timeout 1s").1;
        assert!(!error.contains("cluster init"), "{error}");
        error.contains("waiting to be added") && error.contains("UNAVAILABLE, NODE_NOT_READY")
    });
}
