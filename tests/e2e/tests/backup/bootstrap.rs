//! Tests the bootstrap command of the Kubernetes Job on nodes that have lost their data.

use std::fs;

use harness::site::Site;

use crate::backup::operator::new_site;

const JOB: &str = include_str!("../../../../deploy/kubernetes/bootstrap.yaml");

/// With its volumes in the site's directory.
fn run_job(site: &Site) -> String {
    let args = JOB.lines().find_map(|line| line.trim().strip_prefix("args: [")?.strip_suffix(']')).unwrap();
    let line = args.replace(", ", " ").replace("/var/lib/", "");
    ["carillon", "bootstrap"].iter().for_each(|volume| fs::create_dir_all(site.dir.join(volume)).unwrap());
    site.as_operator().ok(&line)
}

fn restart_empty(site: &mut Site) {
    site.empty(1);
    site.launch(1);
    site.wait_live(1);
}

#[test]
fn the_job_bootstraps_once_and_not_again_on_emptied_nodes() {
    let mut site = new_site(1, 0);
    restart_empty(&mut site);
    assert!(run_job(&site).contains("is bootstrapped; the admin token"));
    restart_empty(&mut site);
    assert!(run_job(&site).contains("restore a backup"));
    assert!(site.as_operator().ok("cluster status").starts_with("no leader"));
}

#[test]
fn the_job_records_a_cluster_that_it_finds() {
    let mut site = new_site(1, 0);
    assert!(run_job(&site).contains("is already bootstrapped"));
    restart_empty(&mut site);
    assert!(run_job(&site).contains("restore a backup"));
}
