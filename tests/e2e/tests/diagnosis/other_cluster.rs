//! Tests `carillon doctor` on the addresses of two clusters that both have a node 1.

use std::fs;

use harness::{cluster::Node, eventually};
use serde_json::Value;

use super::{prepare, start};

#[test]
fn a_cluster_with_another_ca_or_other_tokens_is_named() {
    let (ours, theirs) = (start(1, 0), start(1, 0));
    let authorities = [&ours, &theirs].map(|site| fs::read(site.dir.join("certs/ca.pem")).unwrap());
    fs::write(ours.dir.join("both.pem"), authorities.concat()).unwrap();
    for (ca, how) in
        [("certs/ca.pem", "has a certificate from another CA"), ("both.pem", "does not know the token")]
    {
        let line =
            format!("doctor --api {},{} --ca {}", theirs.api(1), ours.api(1), ours.dir.join(ca).display());
        let output = ours.run(&format!("{line} --json"));
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        let finding = &serde_json::from_slice::<Value>(&output.stdout).unwrap()["findings"][0];
        assert_eq!(finding["code"], "two-clusters");
        assert!(
            finding["what"].as_str().unwrap().ends_with(&format!("{} {how}", theirs.api(1))),
            "{finding}"
        );
        assert_eq!(ours.json(&format!("{line} --ignore two-clusters"))["problems"], 0);
    }
}

#[test]
fn a_seed_of_another_cluster_is_named_whether_or_not_its_ca_is_trusted() {
    for (is_trusted, how) in [(true, "is in cluster"), (false, "may be in another cluster")] {
        let (mut ours, mut theirs) = (prepare(1, 0), prepare(1, 0));
        if is_trusted {
            let files = [&ours, &theirs].map(|site| site.dir.join("certs/ca.pem"));
            let both = files.each_ref().map(|file| fs::read(file).unwrap()).concat();
            files.iter().for_each(|file| fs::write(file, &both).unwrap());
        }
        let seed = Node::address(theirs.node(1).ports.link);
        ours.edit_config(1, "seeds = [", &format!("seeds = [{seed:?}, "));
        // In this order, so that the edge links to its own leader.
        ours.begin();
        theirs.begin();
        eventually("doctor names the seed", || {
            ours.stdout("doctor --json").contains(&format!("{seed} {how}"))
        });
    }
}
