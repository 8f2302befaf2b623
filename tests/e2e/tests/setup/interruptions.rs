//! Both commands are killed after each of their steps, and then repeated.

use std::{fs::File, process::Stdio};

use harness::cluster::Node;

use super::{Invitation, Machines, json, start};

/// Files in the order in which they appear.
const SETUP_STEPS: [&str; 6] =
    ["setup.unfinished", "ca/ca.key", "tls/node.key", "tls/issuer.pem", "data/log", "carillon.toml"];
const JOIN_STEPS: [&str; 5] =
    ["tls/node.key", "tls/issuer.csr", "tls/ca.pem", "metrics.token", "carillon.toml"];

#[tokio::test]
async fn repeated_commands_finish_and_use_the_token_once() {
    let machines = Machines::new();
    let [mut first, mut second] = [1, 2].map(|number| machines.machine(number));
    interrupt(&first, &["setup"], &SETUP_STEPS).await;
    first.install(&["setup"]).await.unwrap();
    start(&mut first).await;

    let single_use = Invitation::create(&first, "--uses 1").await;
    interrupt(&second, &single_use.join(), &JOIN_STEPS).await;
    second.install(&single_use.join()).await.unwrap();
    start(&mut second).await;
    assert_eq!(json(&second, "cluster status").await["nodes"].as_array().unwrap().len(), 2);
}

#[tokio::test]
async fn a_setup_that_could_not_print_its_result_finishes_while_its_node_runs() {
    let machines = Machines::new();
    let mut first = machines.machine(1);
    interrupt(&first, &["setup"], &["carillon.toml"]).await;
    start(&mut first).await;
    let invitation = Invitation(first.install(&["setup"]).await.unwrap());
    machines.machine(2).install(&invitation.join()).await.unwrap();
}

async fn interrupt(machine: &Node, arguments: &[&str], steps: &[&str]) {
    for step in steps {
        // If the signal comes too late, the command still ends early, because it cannot print its result.
        let full = File::options().write(true).open("/dev/full").unwrap();
        let mut child = machine.installer(arguments).stdout(full).stderr(Stdio::piped()).spawn().unwrap();
        while child.try_wait().unwrap().is_none() {
            if machine.dir().join(step).exists() {
                child.start_kill().unwrap();
            }
            std::thread::yield_now();
        }
        let output = child.wait_with_output().await.unwrap();
        assert!(matches!(output.status.code(), None | Some(3)), "{step}: {output:?}");
    }
}
