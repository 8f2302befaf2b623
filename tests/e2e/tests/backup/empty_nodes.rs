//! Tests that a node which does not know the cluster's state gives no final error.

use std::process::Command;

use harness::{cluster::Node, eventually};

use crate::backup::{is_refused, site::Site};

/// Level 6, which empty tables have, lacks `notification`.
const PUSH: &str = r#"{"audience": {"all": {}}, "topic": "news", "notification": {"title": "Hello"}}"#;

/// Posts a push over HTTP/JSON, and returns the status and the body.
fn post(site: &Site, id: u64, token: &str) -> (String, String) {
    let api = Node::address(site.cluster.nodes[id as usize - 1].ports.api);
    let mut curl = Command::new("curl");
    curl.current_dir(&site.dir).args(["--silent", "--noproxy", "*", "--cacert", "certs/ca.pem"]);
    curl.args(["--oauth2-bearer", token, "--json", PUSH, "--write-out", "%{http_code}"]);
    let mut body =
        String::from_utf8(curl.arg(format!("https://{api}/v1/pushes")).output().unwrap().stdout).unwrap();
    (body.split_off(body.len() - 3), body)
}

fn start_live(site: &mut Site, id: u64) {
    site.launch(id);
    site.runtime.block_on(site.cluster.node(id).wait_live()).unwrap();
}

#[test]
fn an_emptied_node_responds_with_503_until_it_serves_calls() {
    let mut site = Site::start(3, 0);
    site.kill(&[3]);
    site.empty(3);
    start_live(&mut site, 3);
    eventually("the node forwards a push", || {
        let (status, body) = post(&site, 3, site.cluster.admin_token.trim());
        assert!(["200", "503"].contains(&status.as_str()), "{status} {body}");
        status == "200"
    });
}

#[test]
fn nodes_without_a_cluster_ask_every_caller_to_retry_and_can_still_be_examined() {
    const EDGE: u64 = 2;
    let mut site = Site::start(1, 1);
    site.kill(&[1, EDGE]);
    site.empty(1);
    [1, EDGE].into_iter().for_each(|id| start_live(&mut site, id));
    let admin = site.cluster.admin_token.trim().to_owned();
    for (id, token) in [(1, admin.as_str()), (1, "wrong"), (EDGE, admin.as_str())] {
        let (status, body) = post(&site, id, token);
        assert!(status == "503" && body.contains("NODE_NOT_READY"), "node {id}: {status} {body}");
    }

    site.called = Some(1);
    let as_operator = |site: &Site, line: &str| {
        let mut command = site.command(&format!("{line} --cert certs/operator.pem --key certs/operator.key"));
        command
            .env_remove("CARILLON_TOKEN")
            .env("CARILLON_CONTEXTS", site.dir.join("contexts.toml"))
            .output()
            .unwrap()
    };
    for line in ["push --to all --title Hello", "token tester --scope read", "token list"] {
        let output = as_operator(&site, &format!("{line} --timeout 1s"));
        assert!(
            String::from_utf8_lossy(&output.stderr).contains("waiting to be added"),
            "{line}: {output:?}"
        );
    }
    assert!(String::from_utf8_lossy(&as_operator(&site, "doctor").stdout).contains("not-founded"));
    let api = Node::address(site.cluster.node(1).ports.api);
    for line in ["cluster status", &format!("context add new --api {api} --ca certs/ca.pem")] {
        let output = as_operator(&site, line);
        assert!(output.status.success(), "{line}: {output:?}");
    }

    site.kill(&[1]);
    site.cluster.node(1).environment = &[("CARILLON_API__UNAVAILABLE_UNTIL_ADDED", "false")];
    start_live(&mut site, 1);
    is_refused(site.run("push --to all --title Hello"), "CLUSTER_NOT_INITIALISED");
    assert!(as_operator(&site, "cluster init").status.success());
}
