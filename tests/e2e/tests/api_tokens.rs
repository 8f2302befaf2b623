//! Tests API tokens, signing keys and the audit log with the command line and curl, on three control nodes and an edge.

use std::{
    fs,
    io::Read as _,
    net::{TcpListener, TcpStream},
    process::{Command, Output, Stdio},
    thread,
    time::{Duration, UNIX_EPOCH},
};

use harness::{
    V5,
    build::Connect,
    client::Client,
    cluster::{Cluster, Listeners, Setup, find_binary},
    eventually,
    nodes::{EDGE, Nodes},
    server::{scratch, server},
};
use serde_json::Value;
use tokio::runtime::Runtime;

/// A cluster, and where its nodes are called.
struct Site {
    nodes: Nodes,
    apis: Vec<u16>,
    certs: String,
}

impl Site {
    fn start() -> Self {
        let nodes = Nodes::start(Listeners { anonymous: true, websocket: false });
        let (apis, certs) = places(&nodes.steady());
        let site = Self { nodes, apis, certs };
        eventually("the level is reached", || site.nodes.run(&["key", "list"]).status.success());
        site
    }

    /// `carillon LINE` at one node, with this token or else as an operator.
    fn command(&self, node: u64, token: Option<&str>, line: &str) -> Command {
        let mut command = Command::new(find_binary().unwrap());
        command.args(line.split(' ')).arg("--api").arg(format!("127.0.0.1:{}", self.apis[node as usize - 1]));
        command.args(["--ca", &format!("{}/ca.pem", self.certs)]);
        let [cert, key] = ["pem", "key"].map(|kind| format!("{}/operator.{kind}", self.certs));
        match token {
            Some(token) => command.args(["--token", token]),
            None => command.args(["--cert", &cert, "--key", &key]),
        };
        command
    }

    fn with(&self, node: u64, token: &str, line: &str) -> Output {
        self.command(node, Some(token), line).output().unwrap()
    }

    /// As the administrator, through the edge.
    fn text(&self, line: &str) -> String {
        self.nodes.command(&line.split(' ').collect::<Vec<_>>()).trim().to_owned()
    }

    fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.text(&format!("{line} --json"))).unwrap()
    }

    fn refused(&self, line: &str) -> String {
        self.nodes.refused(&line.split(' ').collect::<Vec<_>>())
    }

    fn leader(&self) -> u64 {
        self.json("cluster status")["leader"].as_u64().unwrap()
    }

    fn listed(&self, name: &str) -> Value {
        let list = self.json("token list");
        list["tokens"].as_array().unwrap().iter().find(|token| token["name"] == name).unwrap().clone()
    }

    fn credential(&self, terminal: &str) -> Connect {
        let answer = self.json(&format!("terminal credential {terminal}"));
        Connect::new(V5, terminal).login("default", answer["token"].as_str().unwrap())
    }

    /// From 127.0.0.7, which no node has.
    fn curl(&self, node: u64, token: &str, path: &str, more: &[&str]) -> Value {
        let port = self.apis[node as usize - 1];
        let mut curl = Command::new("curl");
        curl.args(["-sS", "--noproxy", "*", "--interface", "127.0.0.7", "--oauth2-bearer", token]).args(more);
        curl.args([
            "--cacert",
            &format!("{}/ca.pem", self.certs),
            "--resolve",
            &format!("carillon:{port}:127.0.0.1"),
        ]);
        let output = curl.arg(format!("https://carillon:{port}/v1/{path}")).output().unwrap();
        serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"))
    }
}

fn places(cluster: &Cluster) -> (Vec<u16>, String) {
    let certs = cluster.nodes[0].data_dir().parent().unwrap().with_file_name("certs");
    (cluster.nodes.iter().map(|node| node.ports.api).collect(), certs.display().to_string())
}

#[track_caller]
fn assert_done(output: &Output) {
    assert!(output.status.success(), "{output:?}");
}

#[track_caller]
fn assert_refused(output: &Output, reason: &str) {
    assert!(
        output.status.code() == Some(1) && String::from_utf8_lossy(&output.stderr).contains(reason),
        "{output:?}"
    );
}

#[test]
fn a_revoked_token_is_refused_by_every_node_also_by_one_that_was_away() {
    let site = Site::start();
    let [leaked, other] =
        ["list", "ops"].map(|name| site.text(&format!("token {name} --scope admin --all-apps")));
    let leader = site.leader();
    let (away, third) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    assert_eq!(site.listed("list")["last_used"], 0);
    eventually("a use that a follower answered is listed", || {
        assert_done(&site.with(away, &leaked, "cluster status --local"));
        site.listed("list")["last_used"] != 0
    });
    assert_refused(&site.with(EDGE, &leaked, "token revoke list"), "issue another one");
    // If the cluster was bootstrapped before it reached the level, there may be tokens that no list shows.
    let typo = site.nodes.run(&["token", "revoke", "lsit"]);
    assert!(
        ["TOKEN_NOT_FOUND", "no token named"].iter().any(|says| format!("{typo:?}").contains(says)),
        "{typo:?}"
    );

    let mut stream = site.command(EDGE, Some(&leaked), "receipts --follow --json");
    let mut stream = stream.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    stream.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, format!("{leaked}\r\n")).unwrap();
    let mut alone = site.nodes.alone();
    alone.kill(away);
    assert_eq!(site.json(&format!("token revoke --file {}", file.path().display()))["revoked"], 1);
    for node in [leader, third, EDGE] {
        assert_refused(&site.with(node, &leaked, "app list"), "TOKEN_REVOKED");
    }
    assert_refused(&stream.wait_with_output().unwrap(), "TOKEN_REVOKED");

    // Without a majority the edge knows by itself, and the status is still to be had.
    alone.kill(leader);
    assert_refused(&site.with(EDGE, &leaked, "app list"), "TOKEN_REVOKED");
    assert_refused(&site.with(third, &leaked, "cluster status"), "TOKEN_REVOKED");
    assert_done(&site.with(third, &other, "cluster status --local"));
    alone.begin(away);
    eventually("the node that was away answers", || {
        let output = site.with(away, &leaked, "cluster status --local");
        assert!(!output.status.success(), "it has served a revoked token");
        String::from_utf8_lossy(&output.stderr).contains("TOKEN_REVOKED")
    });
    drop(alone);
    assert_eq!(site.listed("list")["revoked"], true);
}

#[test]
fn a_rotation_refuses_nobody_and_a_retired_key_voids_what_it_signed() {
    let site = Site::start();
    let key = |token: &Value| token["key"].as_str().unwrap().to_owned();
    let old_key = key(&site.listed("admin"));
    let (old, old_token) = (site.credential("old"), site.text("token before --scope read"));
    assert!(site.refused(&format!("key retire {old_key} --confirm")).contains("KEY_IN_USE"));
    thread::scope(|scope| {
        let rotation = scope.spawn(|| site.json("key rotate"));
        let mut is_last = false;
        while !std::mem::replace(&mut is_last, rotation.is_finished()) {
            let (credential, token) = (site.credential("tv"), site.text("token during --scope read"));
            for node in 1..=EDGE {
                for connect in [&credential, &old] {
                    assert_eq!(Client::ask(site.nodes.mqtt(node), connect).1.reason, 0);
                }
                assert_done(&site.with(node, &token, "app list"));
            }
        }
    });
    assert_done(&site.with(EDGE, &old_token, "app list"));
    let own = site.text("token after --scope admin --all-apps");
    assert_ne!(key(&site.listed("after")), old_key);

    let [mut before, mut after] =
        [&old, &site.credential("new")].map(|connect| Client::open_with(site.nodes.mqtt(EDGE), connect).0);
    assert!(site.refused(&format!("key retire {old_key} --confirm")).contains("TOKEN_IN_USE"));
    assert_refused(&site.with(EDGE, &own, &format!("key retire {old_key}")), "every terminal credential");
    assert_done(&site.with(EDGE, &own, &format!("key retire {old_key} --confirm")));
    before.is_thrown_out(&[0x87]);
    after.ping();
    for node in 1..=EDGE {
        assert_refused(&site.with(node, &old_token, "app list"), "TOKEN_INVALID");
        eventually("the credential is refused", || Client::ask(site.nodes.mqtt(node), &old).1.reason == 0x86);
    }
}

#[test]
fn a_node_that_was_away_while_a_key_was_replaced_takes_nothing_of_the_old_one() {
    let site = Site::start();
    let (old, old_token) = (site.credential("old"), site.text("token before --scope read"));
    let old_key = site.listed("before")["key"].as_str().unwrap().to_owned();
    let (leader, mut alone) = (site.leader(), site.nodes.alone());
    let away = leader % 3 + 1;
    alone.kill(away);
    site.text("key rotate");
    let (new, new_token) = (site.credential("new"), site.text("token after --scope admin --all-apps"));
    assert_done(&site.with(leader, &new_token, &format!("key retire {old_key} --confirm")));
    alone.begin(away);
    eventually("it takes the new token", || {
        assert!(!site.with(away, &old_token, "cluster status --local").status.success(), "it took the old");
        site.with(away, &new_token, "cluster status --local").status.success()
    });
    eventually("it takes the new credential", || {
        let mqtt = site.nodes.mqtt(away);
        TcpStream::connect(mqtt).is_ok() && {
            assert_ne!(Client::ask(mqtt, &old).1.reason, 0, "it took the old");
            Client::ask(mqtt, &new).1.reason == 0
        }
    });
}

#[test]
fn the_admin_token_of_carillon_dev_outlives_a_day() {
    let list: Value = serde_json::from_str(&server().command(&["token", "list", "--json"])).unwrap();
    let in_a_month = UNIX_EPOCH.elapsed().unwrap().as_secs() + 30 * 86_400;
    assert!(list["tokens"][0]["expires"].as_u64().unwrap() > in_a_month, "{list}");
}

/// Answers what `webhook set` has printed.
fn change_one_of_each_kind(site: &Site) -> String {
    site.text("terminal register tv-1");
    let push = site.json("push --to all --topic news --stages 50%/10m/90%,100%")["push"].clone();
    let receiver = TcpListener::bind("127.0.0.1:0").unwrap();
    let webhook =
        site.text(&format!("webhook set http://{}/hush?key=hush --json", receiver.local_addr().unwrap()));
    for line in [
        "webhook remove".to_owned(),
        format!("hold {push}"),
        format!("resume {push}"),
        format!("cancel {push}"),
        "terminal update --where all --tag floor=1".to_owned(),
        "terminal kick tv-1".to_owned(),
        "terminal revoke tv-1".to_owned(),
        "terminal delete tv-1".to_owned(),
        "cluster settings --retained-max 5".to_owned(),
        "app delete shop --confirm shop".to_owned(),
        "token revoke ada".to_owned(),
    ] {
        site.text(&line);
    }
    webhook
}

#[test]
fn the_audit_log_says_who_changed_what_from_where() {
    let site = Site::start();
    let issued = site.json("token ada --scope admin --all-apps");
    let (ada, leader) = (issued["token"].as_str().unwrap(), site.leader());
    let follower = leader % 3 + 1;
    site.curl(EDGE, ada, "apps", &["--json", r#"{"name":"shop"}"#]);
    assert_done(&site.command(follower, None, "app update shop --terminals 5").output().unwrap());
    let webhook = change_one_of_each_kind(&site);
    site.refused("cluster remove 9");
    site.text(&format!("cluster transfer-leader {follower}"));

    let log = site.text("audit --since 1d --json");
    let records: Vec<Value> = log.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let mut actions: Vec<_> = records.iter().map(|record| record["action"].as_str().unwrap()).collect();
    // On a busy machine the level may be reached only after the bootstrap.
    // The nodes' settings are adopted at any time after that.
    actions.retain(|action| !["cluster.init", "cluster.adopt-settings"].contains(action));
    assert_eq!(
        actions.join(" "),
        "token.issue app.create app.update push.schedule webhook.set webhook.remove push.hold push.resume \
         push.cancel terminal.update terminal.kick terminal.revoke terminal.delete cluster.settings app.delete token.revoke node.remove \
         node.remove.failed leader.transfer"
    );
    let of = |action: &str| records.iter().find(|record| record["action"] == action).unwrap();
    let (created, updated) = (of("app.create"), of("app.update"));
    assert!(
        created["actor"] == "ada" && created["token_id"] == issued["id"] && created["via"] == EDGE,
        "{created}"
    );
    assert!(created["from"].as_str().unwrap().starts_with("127.0.0.7:"), "{created}");
    assert!(
        updated["actor"] == "operator" && updated["certificate"] != "" && updated["via"] == follower,
        "{updated}"
    );
    assert_eq!(updated["what"], "terminals=5");
    let secret = serde_json::from_str::<Value>(&webhook).unwrap()["secret"].as_str().unwrap().to_owned();
    assert!(!log.contains("hush") && !log.contains(&secret) && !log.contains(ada), "{log}");

    assert_ne!(site.listed("ada")["last_used"], 0, "the next leader knows it");
    let admin = site.nodes.steady().admin_token.clone();
    let page = site.curl(EDGE, &admin, &format!("audit?limit=1&after={}", created["no"]), &[]);
    assert_eq!(page["records"][0]["action"], "app.update", "{page}");
    assert_eq!(page["next"], updated["no"].to_string());
}

#[test]
fn the_first_token_lives_a_day_and_says_how_to_get_a_lasting_one() {
    let (runtime, dir) = (Runtime::new().unwrap(), scratch("first-token"));
    let listeners = Listeners { anonymous: false, websocket: false };
    let setup = Setup { binary: find_binary().unwrap(), control: 1, edges: 0, listeners, settings: "" };
    let mut cluster = runtime.block_on(Cluster::prepare(&dir, &setup)).unwrap();
    runtime.block_on(async {
        cluster.heal().unwrap();
        cluster.nodes[0].wait_listening(Duration::from_secs(60)).await.unwrap();
    });
    let (apis, certs) = places(&cluster);
    let init = format!("cluster init --timeout 60s --token-out {}", dir.join("admin.token").display());
    let site = Site { nodes: Nodes::of(runtime, cluster, dir), apis, certs };
    let founded = site.command(1, None, &init).output().unwrap();
    assert!(String::from_utf8_lossy(&founded.stderr).contains("issues a long-lived token"), "{founded:?}");
    eventually("the level is reached", || site.nodes.run(&["key", "list"]).status.success());
    let token = site.listed("admin");
    assert_eq!(token["expires"].as_u64().unwrap() - token["issued"].as_u64().unwrap(), 86_400);
}
