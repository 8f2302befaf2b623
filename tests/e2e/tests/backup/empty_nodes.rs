//! Tests that a node which does not know the cluster's state gives no final error.

use harness::{eventually, http::Request, site::Site};

use crate::backup::operator::new_site;

/// Level 6, which empty tables have, lacks `notification`.
const PUSH: &str = r#"{"audience": {"all": {}}, "topic": "news", "notification": {"title": "Hello"}}"#;

/// Posts a push over HTTP/JSON, and returns the status and the body.
fn post(site: &Site, id: u64, token: &str) -> (u16, String) {
    let response = site.request(id, Request::new("POST /v1/pushes").with_token(token).with_body(PUSH));
    (response.status(), response.text())
}

fn start_live(site: &mut Site, id: u64) {
    site.launch(id);
    site.wait_live(id);
}

#[test]
fn an_emptied_node_responds_with_503_until_it_serves_calls() {
    let mut site = new_site(3, 0);
    site.empty(3);
    start_live(&mut site, 3);
    eventually("the node forwards a push", || {
        let (status, body) = post(&site, 3, site.token());
        assert!([200, 503].contains(&status), "{status} {body}");
        status == 200
    });
}

#[test]
fn nodes_without_a_cluster_ask_every_caller_to_retry_and_can_still_be_examined() {
    const EDGE: u64 = 2;
    let mut site = new_site(1, 1);
    site.kill_all(&[1, EDGE]);
    site.empty(1);
    [1, EDGE].into_iter().for_each(|id| start_live(&mut site, id));
    let admin = site.token().to_owned();
    for (id, token) in [(1, admin.as_str()), (1, "wrong"), (EDGE, admin.as_str())] {
        let (status, body) = post(&site, id, token);
        assert!(status == 503 && body.contains("NODE_NOT_READY"), "node {id}: {status} {body}");
    }

    site.call(1);
    let operator = site.as_operator();
    for line in ["push --to all --title Hello", "token tester --scope read", "token list"] {
        let error = operator.fails(&format!("{line} --timeout 1s"));
        assert!(error.contains("waiting to be added"), "{line}: {error}");
    }
    assert!(operator.stdout("doctor").contains("not-founded"));
    operator.ok("cluster status");
    operator.ok(&format!("context add new --api {} --ca certs/ca.pem", site.api(1)));

    site.kill(1);
    site.cluster.node(1).environment = &[("CARILLON_API__UNAVAILABLE_UNTIL_ADDED", "false")];
    start_live(&mut site, 1);
    site.refuses("push --to all --title Hello", "CLUSTER_NOT_INITIALISED");
    operator.ok("cluster init");
}
