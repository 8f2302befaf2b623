//! Sets up a cluster, starting with its certificates, and records the responses of the commands that concern its members.

use std::{process::Command, time::Duration};

use harness::{
    cluster::{Listeners, Node, find_binary},
    site::block_on,
};

use crate::released::told::Transcript;

const PATIENCE: Duration = Duration::from_secs(60);

pub(crate) fn ask(told: &mut Transcript) {
    let (binary, temporary) =
        (find_binary().expect("the product"), tempfile::tempdir().expect("a directory"));
    let dir = temporary.path();
    let mut nodes = [1, 2].map(|id| Node::new(id, true, &binary, dir).expect("a node"));
    let certs = dir.join("certs");
    told.place("certs", certs.display());
    for node in &nodes {
        let [link, api] = [node.ports.link, node.ports.api].map(Node::address);
        told.place(&format!("node-{}", node.id), format!("id={},link={link},api={api}", node.id));
        told.place(&format!("certs-{}", node.id), node.certs().display());
    }
    let api = Node::address(nodes[0].ports.api);
    let run = |arguments: &[&str]| {
        let mut command = Command::new(&binary);
        command.args(arguments).env("CARILLON_API", &api).env("CARILLON_CA", certs.join("ca.pem"));
        let identity = [("CARILLON_CERT", "operator.pem"), ("CARILLON_KEY", "operator.key")];
        command
            .envs(identity.map(|(variable, file)| (variable, certs.join(file))))
            .output()
            .expect("the product")
    };
    for line in [
        "certs authority --out {certs}",
        "certs operator --ca {certs} --out {certs}",
        "certs node --ca {certs} --id 1 --out {certs-1}",
        "certs node --ca {certs} --id 2 --roles control,edge --host node.example --out {certs-2}",
    ] {
        told.command(line, run);
    }
    block_on(async {
        for node in &mut nodes {
            node.write_config(&certs, &[], &[], Listeners::default()).expect("a config");
            node.start().expect("start");
        }
        for node in &nodes {
            node.wait_listening(PATIENCE).await.expect("it listens");
        }
    });
    told.place("config", dir.join("node-1/carillon.toml").display());
    for line in [
        "config check --config {config}",
        "cluster init --node {node-1}",
        "cluster add --node {node-2}",
        "cluster promote 2",
        "cluster transfer-leader 2",
        "cluster transfer-leader 1",
        "cluster remove 2",
        "cluster status --local",
    ] {
        told.command(line, run);
    }
}
