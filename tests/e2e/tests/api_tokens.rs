//! Tests API tokens, signing keys and the audit log with the command line and curl, on three control nodes and an edge.

use std::{
    io::Read as _,
    net::{TcpListener, TcpStream},
    process::{Output, Stdio},
    thread,
    time::UNIX_EPOCH,
};

use harness::{
    client::Client,
    eventually,
    site::{EDGE, Site, dev},
};
use serde_json::Value;

fn start() -> Site {
    let site = Site::with(3, 1).anonymous().start();
    site.wait_for_level();
    site
}

/// Returns the entry of `token list` with this name.
fn listed(site: &Site, name: &str) -> Value {
    let list = site.json("token list");
    list["tokens"].as_array().unwrap().iter().find(|token| token["name"] == name).unwrap().clone()
}

/// Calls the edge from 127.0.0.7, which no node has.
fn curl(site: &Site, token: &str, path: &str, more: &[&str]) -> Value {
    let port = site.api(EDGE).port();
    let mut curl = harness::http::curl();
    curl.args(["--interface", "127.0.0.7", "--oauth2-bearer", token]).args(more);
    curl.args(["--cacert", "certs/ca.pem", "--resolve", &format!("carillon:{port}:127.0.0.1")]);
    let output =
        curl.arg(format!("https://carillon:{port}/v1/{path}")).current_dir(&site.dir).output().unwrap();
    serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"))
}

#[track_caller]
fn assert_denied(output: &Output, reason: &str) {
    assert!(
        output.status.code() == Some(1) && String::from_utf8_lossy(&output.stderr).contains(reason),
        "{output:?}"
    );
}

#[test]
fn a_revoked_token_is_refused_by_every_node_also_by_one_that_was_away() {
    let mut site = start();
    let [leaked, other] =
        ["list", "ops"].map(|name| site.ok(&format!("token {name} --scope admin --all-apps")));
    let leader = site.leader();
    let (away, third) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    assert_eq!(listed(&site, "list")["last_used"], 0);
    eventually("a use that a follower answered is listed", || {
        site.at(away).with_token(&leaked).ok("cluster status --local");
        listed(&site, "list")["last_used"] != 0
    });
    assert_denied(&site.with_token(&leaked).run("token revoke list"), "issue another one");
    // If the cluster was bootstrapped before it reached the level, there may be tokens that no list shows.
    let typo = site.run("token revoke lsit");
    assert!(
        ["TOKEN_NOT_FOUND", "no token named"].iter().any(|says| format!("{typo:?}").contains(says)),
        "{typo:?}"
    );

    let mut stream = site.with_token(&leaked).command("receipts --follow --json");
    let mut stream = stream.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    stream.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
    let file = site.file("leaked", &format!("{}\r\n", leaked.trim()));
    site.kill(away);
    assert_eq!(site.json(&format!("token revoke --file {file}"))["revoked"], 1);
    for node in [leader, third, EDGE] {
        assert_denied(&site.at(node).with_token(&leaked).run("app list"), "TOKEN_REVOKED");
    }
    assert_denied(&stream.wait_with_output().unwrap(), "TOKEN_REVOKED");

    // Without a majority the edge knows by itself, and the status is still to be had.
    site.kill(leader);
    assert_denied(&site.with_token(&leaked).run("app list"), "TOKEN_REVOKED");
    assert_denied(&site.at(third).with_token(&leaked).run("cluster status"), "TOKEN_REVOKED");
    site.at(third).with_token(&other).ok("cluster status --local");
    site.launch(away);
    eventually("the node that was away answers", || {
        let output = site.at(away).with_token(&leaked).run("cluster status --local");
        assert!(!output.status.success(), "it has served a revoked token");
        String::from_utf8_lossy(&output.stderr).contains("TOKEN_REVOKED")
    });
    site.heal();
    assert_eq!(listed(&site, "list")["revoked"], true);
}

#[test]
fn a_rotation_refuses_nobody_and_a_retired_key_voids_what_it_signed() {
    let site = start();
    let key = |token: &Value| token["key"].as_str().unwrap().to_owned();
    let old_key = key(&listed(&site, "admin"));
    let (old, old_token) = (site.login("old"), site.ok("token before --scope read"));
    site.refuses(&format!("key retire {old_key} --confirm"), "KEY_IN_USE");
    thread::scope(|scope| {
        let rotation = scope.spawn(|| site.json("key rotate"));
        let mut is_last = false;
        while !std::mem::replace(&mut is_last, rotation.is_finished()) {
            let (credential, token) = (site.login("tv"), site.ok("token during --scope read"));
            for node in 1..=EDGE {
                for connect in [&credential, &old] {
                    assert_eq!(site.connack(node, connect), 0);
                }
                site.at(node).with_token(&token).ok("app list");
            }
        }
    });
    site.with_token(&old_token).ok("app list");
    let own = site.ok("token after --scope admin --all-apps");
    assert_ne!(key(&listed(&site, "after")), old_key);

    let [mut before, mut after] = [&old, &site.login("new")].map(|connect| site.connect(EDGE, connect));
    site.refuses(&format!("key retire {old_key} --confirm"), "TOKEN_IN_USE");
    assert_denied(&site.with_token(&own).run(&format!("key retire {old_key}")), "every terminal credential");
    site.with_token(&own).ok(&format!("key retire {old_key} --confirm"));
    before.is_thrown_out(&[0x87]);
    after.ping();
    for node in 1..=EDGE {
        assert_denied(&site.at(node).with_token(&old_token).run("app list"), "TOKEN_INVALID");
        eventually("the credential is refused", || site.connack(node, &old) == 0x86);
    }
}

#[test]
fn a_node_that_was_away_while_a_key_was_replaced_takes_nothing_of_the_old_one() {
    let mut site = start();
    let (old, old_token) = (site.login("old"), site.ok("token before --scope read"));
    let old_key = listed(&site, "before")["key"].as_str().unwrap().to_owned();
    let leader = site.leader();
    let away = leader % 3 + 1;
    site.kill(away);
    site.ok("key rotate");
    let (new, new_token) = (site.login("new"), site.ok("token after --scope admin --all-apps"));
    site.at(leader).with_token(&new_token).ok(&format!("key retire {old_key} --confirm"));
    site.launch(away);
    eventually("it takes the new token", || {
        assert!(!site.at(away).with_token(&old_token).succeeds("cluster status --local"), "it took the old");
        site.at(away).with_token(&new_token).succeeds("cluster status --local")
    });
    eventually("it takes the new credential", || {
        let mqtt = site.mqtt(away);
        TcpStream::connect(mqtt).is_ok() && {
            assert_ne!(Client::ask(mqtt, &old).1.reason, 0, "it took the old");
            Client::ask(mqtt, &new).1.reason == 0
        }
    });
    site.heal();
}

#[test]
fn the_admin_token_of_carillon_dev_outlives_a_day() {
    let list = dev().json("token list");
    let in_a_month = UNIX_EPOCH.elapsed().unwrap().as_secs() + 30 * 86_400;
    assert!(list["tokens"][0]["expires"].as_u64().unwrap() > in_a_month, "{list}");
}

/// Answers what `webhook set` has printed.
fn change_one_of_each_kind(site: &Site) -> String {
    site.ok("terminal register tv-1");
    let push = site.json("push --to all --topic news --stages 50%/10m/90%,100%")["push"].clone();
    let receiver = TcpListener::bind("127.0.0.1:0").unwrap();
    let webhook =
        site.ok(&format!("webhook set http://{}/hush?key=hush --json", receiver.local_addr().unwrap()));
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
        site.ok(&line);
    }
    webhook
}

#[test]
fn the_audit_log_says_who_changed_what_from_where() {
    let site = start();
    let issued = site.json("token ada --scope admin --all-apps");
    let (ada, leader) = (issued["token"].as_str().unwrap(), site.leader());
    let follower = leader % 3 + 1;
    curl(&site, ada, "apps", &["--json", r#"{"name":"shop"}"#]);
    site.at(follower).as_operator().ok("app update shop --terminals 5");
    let webhook = change_one_of_each_kind(&site);
    site.fails("cluster remove 9");
    site.ok(&format!("cluster transfer-leader {follower}"));

    let log = site.ok("audit --since 1d --json");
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

    assert_ne!(listed(&site, "ada")["last_used"], 0, "the next leader knows it");
    let page = curl(&site, site.token(), &format!("audit?limit=1&after={}", created["no"]), &[]);
    assert_eq!(page["records"][0]["action"], "app.update", "{page}");
    assert_eq!(page["next"], updated["no"].to_string());
}

#[test]
fn the_first_token_lives_a_day_and_says_how_to_get_a_lasting_one() {
    let mut site = Site::with(1, 0).prepare();
    site.launch(1);
    site.wait_live(1);
    let (_, advice) = site.as_operator().exits(0, "cluster init --timeout 60s --token-out admin.token");
    assert!(advice.contains("issues a long-lived token"), "{advice}");
    site.wait_for_level();
    let token = listed(&site, "admin");
    assert_eq!(token["expires"].as_u64().unwrap() - token["issued"].as_u64().unwrap(), 86_400);
}

#[test]
fn the_admin_token_of_a_restarted_dev_node_has_an_audit_record() {
    let mut site = Site::start_dev(&[]);
    site.restart(1);
    let audit = site.ok("audit --json");
    assert!(audit.contains("token.issue") && audit.contains(" of admin, admin, for "), "{audit}");
}
