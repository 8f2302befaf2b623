//! Backups to a real S3 server, set up and restored with the commands of the manual.

mod server;

use super::{output, wait_for_level, wait_for_voters};
use std::{env, fs, path::Path};

use harness::cluster::{Node, READY_LIMIT, find_binary, wait_until};
use rand::Rng as _;
use tokio::process::Command;

use self::server::{KEY_ID, S3, SECRET};
use super::{Machines, json, printed, start};

const PAGE: &str = "../../docs/operate/backup-restore.md";
const SKIPPED: &str = "skipped: scripts/setup.sh --interop installs SeaweedFS only with micromamba";
/// The size of one part of an upload.
const PART_LEN: u64 = 16 * 1024 * 1024;

/// An operator who types the manual's commands, with the test's addresses and directories instead of the examples.
struct Operator<'a> {
    /// Holds `backup.key`, `s3.key` and `ca`.
    dir: &'a Path,
    endpoint: String,
    ca: String,
    /// The address and the token for `carillon join`.
    invitation: String,
}

impl<'a> Operator<'a> {
    fn new(machines: &'a Machines, s3: &S3) -> Self {
        let dir = machines.0.path();
        fs::write(dir.join("s3.key"), access_key(SECRET)).unwrap();
        Self { dir, endpoint: s3.endpoint(), ca: s3.ca(), invitation: String::new() }
    }

    /// Runs a block of the section `heading` on a machine, and returns what the last command printed.
    async fn follow(&self, heading: &str, block: usize, node: &mut Node) -> String {
        let page = fs::read_to_string(PAGE).unwrap();
        let section = page.split_once(&format!("# {heading}\n")).unwrap().1;
        let lines = section.split("```sh\n").nth(block + 1).unwrap().split_once("```").unwrap().0.lines();
        let mut last = String::new();
        for line in lines {
            match line {
                "systemctl restart carillon" => node.restart().await.unwrap(),
                "systemctl enable --now carillon" => start(node).await,
                _ => last = printed(self.shell(line, node)).await,
            }
        }
        last
    }

    fn shell(&self, line: &str, node: &Node) -> Command {
        let (own, Self { endpoint, ca, .. }) = (node.dir().display().to_string(), self);
        let place = format!("--host 127.0.0.1 --dir {own} --base-port {}", node.ports.api);
        let line = line
            .replace("10.0.0.1 TOKEN", &self.invitation)
            .replace("--host 10.0.0.1", &place)
            .replace("--host 10.0.0.2", &place)
            .replace(
                "--s3-endpoint https://s3.example.org",
                &format!("--s3-endpoint {endpoint} --s3-ca {ca}"),
            )
            .replace("-endpoint https://s3.example.org", &format!("-endpoint {endpoint} --backup-s3-ca {ca}"))
            .replace("/etc/carillon", &own)
            .replace(" -g carillon", "");
        for example in ["10.0.0.", "example.org", "/etc/", "/var/lib/", "systemctl"] {
            assert!(!line.contains(example), "the test cannot follow: {line}");
        }
        let script = format!("carillon() {{ \"$PROGRAM\" \"$@\"; }}\n{line}");
        let mut command = Command::new("bash");
        command
            .args(["-ec", &script])
            .current_dir(self.dir)
            .env_clear()
            .envs(env::var("PATH").map(|it| ("PATH", it)));
        command
            .env("PROGRAM", find_binary().unwrap())
            .env("CARILLON_CONTEXTS", node.dir().join("contexts.toml"));
        command
    }

    async fn schedule(&self, nodes: &mut [Node]) {
        self.follow("Backup, restore and disaster recovery", 0, &mut nodes[0]).await;
        for node in nodes.iter_mut() {
            self.follow("To S3", 0, node).await;
        }
        assert!(self.follow("To S3", 1, &mut nodes[0]).await.contains("s3://backups/carillon/carillon-"));
    }
}

fn access_key(secret: &str) -> String {
    format!("AWS_ACCESS_KEY_ID={KEY_ID}\nAWS_SECRET_ACCESS_KEY={secret}\n")
}

async fn urls(node: &Node) -> Vec<String> {
    let listed = json(node, "backup list").await;
    let verified = listed["backups"].as_array().unwrap().iter().filter(|backup| backup["verified"] == true);
    verified.map(|backup| backup["url"].as_str().unwrap().to_owned()).collect()
}

#[tokio::test]
async fn a_cluster_that_has_lost_all_three_machines_returns_from_s3_by_the_manual() {
    let machines = Machines::new();
    let Some(s3) = S3::start(machines.0.path()).await else { return eprintln!("{SKIPPED}") };
    let mut operator = Operator::new(&machines, &s3);
    let (first, invitation) = machines.first_node().await;
    fs::rename(first.dir().join("ca"), operator.dir.join("ca")).unwrap();
    let mut lost = [first, machines.machine(2), machines.machine(3)];
    for node in &mut lost[1..] {
        node.install(&invitation.join()).await.unwrap();
        start(node).await;
    }
    wait_for_voters(&lost[0], 3).await;
    wait_for_level(&lost[0]).await;
    operator.schedule(&mut lost).await;

    json(&lost[0], "cluster settings --retention 90d").await;
    json(&lost[0], "terminal register tv").await;
    let token = printed(lost[0].cli(&["token", "shop", "--scope", "push"])).await;
    let (file, mut payload, mut push) = (operator.dir.join("payload"), vec![0; 1_000_000], 0);
    for _ in 0..18 {
        rand::rng().fill_bytes(&mut payload);
        fs::write(&file, &payload).unwrap();
        let line = format!("push --to all --topic news --payload-file {}", file.display());
        push = json(&lost[0], &line).await["push"].as_u64().unwrap();
    }
    let last = json(&lost[0], "backup now").await;
    assert!(last["size"].as_u64() > Some(PART_LEN), "{last}");
    let before = urls(&lost[0]).await;
    for node in &mut lost {
        node.kill().await.unwrap();
        fs::remove_dir_all(node.dir()).unwrap();
    }

    let mut new = [4, 5, 6].map(|number| machines.machine(number));
    let invited = operator.follow("From S3", 0, &mut new[0]).await;
    let words = invited.split_once("carillon join ").unwrap().1.split_whitespace();
    operator.invitation = words.take(2).collect::<Vec<_>>().join(" ");
    for node in &mut new[1..] {
        operator.follow("From S3", 1, node).await;
    }
    wait_for_voters(&new[0], 3).await;
    wait_for_level(&new[0]).await;

    let [api, ca] = [Node::address(new[2].ports.api), new[2].dir().join("ca.pem").display().to_string()];
    let status = json(&new[2], &format!("status {push} --api {api} --ca {ca} --token {token}")).await;
    assert_eq!(status["pending"], 1);
    assert_eq!(json(&new[1], "cluster settings").await["settings"]["push.retention"]["value"], "90d");
    let continues = async || Ok(Some(urls(&new[0]).await).filter(|urls| urls.len() > before.len()));
    let after = wait_until("the new cluster stores a backup", READY_LIMIT, continues).await.unwrap();
    assert!(after.starts_with(&before));
    let doctor = output(&new[0], "doctor").await;
    assert!(!doctor.contains("backup-") && !doctor.contains("setting-"), "{doctor}");
}

#[tokio::test]
async fn a_failing_bucket_is_a_finding_and_the_next_backup_removes_old_ones_and_leftovers() {
    let machines = Machines::new();
    let Some(mut s3) = S3::start(machines.0.path()).await else { return eprintln!("{SKIPPED}") };
    let (node, _) = machines.first_node().await;
    wait_for_voters(&node, 1).await;
    wait_for_level(&node).await;
    let mut nodes = [node];
    Operator::new(&machines, &s3).schedule(&mut nodes).await;
    let [node] = nodes;
    json(&node, "cluster settings --backup-every 0s --backup-keep 1 --backup-s3-checksums true").await;
    let good = json(&node, "backup now").await["url"].as_str().unwrap().to_owned();
    assert_eq!(urls(&node).await, [good.as_str()]);

    let key_file = node.dir().join("s3.key");
    fs::write(&key_file, access_key("wrong-secret")).unwrap();
    let said = output(&node, "backup now").await + &output(&node, "doctor").await + &node.log().unwrap();
    assert!(said.contains("check the access key") && said.contains("backup-store"), "{said}");
    assert!(![KEY_ID, SECRET, "wrong-secret"].iter().any(|secret| said.contains(secret)), "{said}");

    // An earlier leader has died during an upload.
    let (stem, _) = good.strip_prefix("s3://backups").unwrap().rsplit_once('-').unwrap();
    let begun = s3.request("POST", &format!("{stem}-1.backup?uploads="), "").await;
    let id = begun.split_once("<UploadId>").unwrap().1.split_once('<').unwrap().0;
    s3.request("PUT", &format!("{stem}-1.backup.unfinished"), id).await;
    assert!(s3.request("GET", "?uploads=", "").await.contains(id));
    assert!(s3.request("GET", "", "").await.contains(good.rsplit('/').next().unwrap()));

    fs::write(&key_file, access_key(SECRET)).unwrap();
    let newest = json(&node, "backup now").await["url"].as_str().unwrap().to_owned();
    assert_eq!(urls(&node).await, [newest.as_str()]);
    assert!(!s3.request("GET", "?uploads=", "").await.contains(id));
    assert_eq!(s3.request("GET", "", "").await.matches("<Key>carillon/carillon-").count(), 2);
    let mut verify = node.cli(&["backup", "verify", "--from", &newest, "--identity", "backup.key"]);
    verify.args(["--s3-endpoint", &s3.endpoint(), "--s3-ca", &s3.ca()]).current_dir(machines.0.path());
    verify.env("AWS_ACCESS_KEY_ID", KEY_ID).env("AWS_SECRET_ACCESS_KEY", SECRET);
    assert!(printed(verify).await.contains("a complete backup"));

    s3.kill().await;
    assert!(output(&node, "backup now").await.contains("BACKUP_STORE_FAILED"));
    assert!(output(&node, "doctor").await.contains("backup-store"));
    s3.launch();
    let is_clear = async || Ok((!output(&node, "doctor").await.contains("backup-store")).then_some(()));
    wait_until("a retry succeeds", 2 * READY_LIMIT, is_clear).await.unwrap();
}
