//! Tests `carillon config export`, `diff` and `apply` against real processes.

use std::{
    fs,
    io::Write as _,
    net::TcpListener,
    ops::Deref,
    process::{Command, Stdio},
};

use harness::{V5, build::Connect, eventually, site::Site};
use serde_json::{Value, json};
use wake_mocks::Mock;

const DIFFERS: i32 = 5;
const BAD_PASSWORD: u8 = 0x86;
const NOT_AUTHORIZED: u8 = 0x87;

const WEBHOOK_SECRET: &str = "whsec_MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=";
const OTHER_WEBHOOK_SECRET: &str = "whsec_ZmVkY2JhOTg3NjU0MzIxMGZlZGNiYTk4NzY1NDMyMTA=";

/// Values are spelled as people write them, not as the cluster returns them.
const EVERYTHING: &str = r#"
[settings]
ttl_default = "120m"
retained_bytes_max = 8388608
strict_apps = true
push.retention = "2160h"
mqtt.publish_rate = 1_000
webhook.allow_hosts = ["PEER"]
wake.ca = { file = "ca.pem" }
wake.fcm_url = "FCM"
wake.apns_url = "APNS"

[apps.default]
rules = ["allow   subscribe news/#"]

[apps.shop]
unknown_ids = "skip"
denied_publish = "drop"
when_full = "wait"
default_time_zone = "Europe/Berlin"
quiet_hours = "22:00-07:00"
quotas = { terminals = 1000, connections = 900, pushes_per_s = 10, pushes_burst = 20, stored_bytes = "1024MB", subscriptions = 30 }
rules = ["allow all devices/{terminal}/#"]
events = { connections = true, topics = ["devices/+/state"] }
fallback = { outage_wait = "120s", budget = { items = 500, period = "24h" } }

[apps.shop.webhooks]
receipts = { url = "http://PEER/receipts", expand = true, states = ["expired", "delivered"], secret = { file = "secrets/apps.shop.webhooks.receipts.secret" } }
events = { url = "http://PEER/events", secret = { file = "secrets/apps.shop.webhooks.events.secret" } }
fallback = { url = "http://PEER/sms", secret = { file = "secrets/apps.shop.webhooks.fallback.secret" } }

[apps.shop.wake]
origins = ["https://Shop.example.org:443/", "https://a.example.org"]
webpush = { subject = "mailto:ops@example.com", private_key = { file = "secrets/apps.shop.wake.webpush.private_key" } }
fcm.service_account = { file = "secrets/apps.shop.wake.fcm.service_account" }
apns = { team_id = "MOCKTEAM12", key_id = "MOCKKEY123", topic = "com.example.app", private_key = { file = "secrets/apps.shop.wake.apns.private_key" } }

[[logins]]
name = "staff"
app = "shop"
method = "passwd"
user_prefix = "staff-"
share_ids = "step"

[[logins]]
name = "tokens"
app_claim = "tenant"
method = "jwt"
secret = { file = "secrets/logins.tokens.secret" }
allow_short_secret = true
issuer = "id"
require."device.model" = "tv"
register = true
relabel = true
alias = "owner"
tags.site = "office"

[[logins]]
name = "hook"
method = "hook"
client_id_prefix = "hook-"
url = "http://PEER/login"
headers.authorization = { file = "secrets/logins.hook.headers.authorization" }
cache = "0s"

[[logins]]
name = "meters"
method = "certificate"
listeners = ["tls"]
trust = { file = "ca.pem" }

[bridges.old]
app = "shop"
url = "mqtts://PEER/"
protocol = "3.1.1"
inward = ["up/b", "up/a"]
outward = ["down/#"]
user = "carillon"
password = { file = "secrets/bridges.old.password" }
identity = { file = "secrets/bridges.old.identity" }
trust = { file = "ca.pem" }
"#;

/// A node, whose directory has the cluster's file and its secrets.
struct Configured {
    node: Site,
    /// Where webhooks, hooks and bridges lead. It never responds.
    peer: TcpListener,
}

impl Configured {
    fn new() -> Self {
        let peer = TcpListener::bind("127.0.0.1:0").unwrap();
        let site = Self { node: Site::start_dev(&[]), peer };
        fs::create_dir(site.dir.join("secrets")).unwrap();
        site.wait_for_level();
        site
    }

    fn with_everything(mock: &Mock) -> Self {
        let site = Self::new();
        let read = |path| fs::read_to_string(path).unwrap();
        site.file("ca.pem", &read(mock.ca_file()));
        for (name, secret) in [
            ("apps.shop.webhooks.receipts.secret", WEBHOOK_SECRET),
            ("apps.shop.webhooks.events.secret", WEBHOOK_SECRET),
            ("apps.shop.webhooks.fallback.secret", WEBHOOK_SECRET),
            ("apps.shop.wake.webpush.private_key", &read(mock.apns_key_file())),
            ("apps.shop.wake.fcm.service_account", &read(mock.service_account_file())),
            ("apps.shop.wake.apns.private_key", &read(mock.apns_key_file())),
            ("logins.tokens.secret", "hunter2-jwt\n"),
            ("logins.hook.headers.authorization", "Bearer hunter2-hook\r\n"),
            ("bridges.old.password", "hunter2-bridge"),
            ("bridges.old.identity", &read(mock.server_identity_file())),
        ] {
            site.file(&format!("secrets/{name}"), secret);
        }
        site.describe(&EVERYTHING.replace("FCM", &mock.fcm_url()).replace("APNS", &mock.apns_url()));
        site.ok("config apply cluster.toml");
        site
    }

    /// Writes `cluster.toml`.
    fn describe(&self, text: &str) {
        self.file("cluster.toml", &text.replace("PEER", &self.peer.local_addr().unwrap().to_string()));
    }

    #[track_caller]
    fn report(&self, status: i32, line: &str) -> Value {
        serde_json::from_str(&self.exits(status, &format!("{line} --json")).0).unwrap()
    }

    /// Returns the changes that callers have made.
    fn audit(&self) -> Vec<String> {
        let log = self.ok("audit --json");
        log.lines().filter(|line| !line.contains("cluster.adopt-settings")).map(str::to_owned).collect()
    }
}

impl Deref for Configured {
    type Target = Site;

    fn deref(&self) -> &Site {
        &self.node
    }
}

fn tables(report: &Value) -> Vec<&str> {
    report["differences"].as_array().unwrap().iter().map(|it| it["table"].as_str().unwrap()).collect()
}

#[test]
fn applying_twice_changes_nothing_and_an_export_recreates_the_cluster() {
    let mock = Mock::start();
    let site = Configured::with_everything(&mock);
    let audit = site.audit();
    assert!(audit.iter().any(|record| record.contains("bridge.add")));
    assert_eq!(site.json("config apply cluster.toml --prune")["applied"], json!([]));
    assert_eq!(site.audit(), audit);

    // The other commands see what was applied.
    let app = site.json("app get shop");
    assert_eq!((&app["quotas"]["stored_bytes"], &app["when_full"]), (&json!(1 << 30), &json!("wait")));
    assert_eq!((&app["unknown_ids"], &app["alias_change"]), (&json!("skip"), &json!("logout")));
    assert_eq!(site.json("cluster settings")["settings"]["push.retention"]["value"], "90d");
    assert_eq!(site.json("wake list --app shop")["services"].as_array().unwrap().len(), 3);
    assert_eq!(site.json("login list")["logins"][1]["require"]["device.model"], "tv");

    let export = site.ok("config export");
    for line in
        ["quotas.subscriptions = 30", "period = \"1d\"", "fallback.outage_wait = \"2m\"", "[bridges.old]"]
    {
        assert!(export.contains(line), "{line}: {export}");
    }
    for secret in ["hunter2", "whsec_", "PRIVATE KEY"] {
        assert!(!export.contains(secret) && !audit.concat().contains(secret), "{secret}");
    }
    site.file("cluster.toml", &export);
    assert_eq!(site.ok("config diff cluster.toml --prune"), "");

    // Without the secrets, the export suits this cluster, but no other.
    let other = Configured::new();
    other.file("cluster.toml", &export);
    let elsewhere = format!("config diff {} --prune", other.dir.join("cluster.toml").display());
    assert_eq!(site.ok(&elsewhere), "");
    assert_eq!(other.report(1, "config apply cluster.toml")["faults"].as_array().unwrap().len(), 9);
    other.ok(&format!("config apply {}", site.dir.join("cluster.toml").display()));
    assert_eq!(other.ok("config export"), export);
}

#[test]
fn a_changed_secret_is_noticed_and_a_stored_one_survives_other_changes() {
    let mock = Mock::start();
    let site = Configured::with_everything(&mock);
    let export = site.ok("config export");

    // The secrets' files are missing beside this copy.
    fs::create_dir(site.dir.join("copy")).unwrap();
    let edits = [("/receipts", "/moved"), ("com.example.app", "com.example.other"), ("ops@", "it@")];
    let more = [
        ("/login\"", "/other\""),
        ("issuer = \"id\"", "issuer = \"idp\""),
        ("user = \"carillon", "user = \"c"),
    ];
    let edited = edits.iter().chain(&more).fold(export, |text, (old, new)| text.replace(old, new));
    site.file("copy/cluster.toml", &edited);
    let report = site.json("config apply copy/cluster.toml");
    assert_eq!((tables(&report).len(), report["not_compared"].as_array().unwrap().len()), (6, 10));
    site.file("cluster.toml", &edited);
    assert_eq!(site.ok("config diff cluster.toml"), "");

    let other = Mock::start();
    let read = |path| fs::read_to_string(path).unwrap();
    let secrets = [
        ("apps.shop.webhooks.events", "secret", OTHER_WEBHOOK_SECRET),
        ("apps.shop.wake.webpush", "private_key", &read(other.apns_key_file())),
        ("apps.shop.wake.fcm", "service_account", &read(other.service_account_file())),
        ("apps.shop.wake.apns", "private_key", &read(other.apns_key_file())),
        ("logins.tokens", "secret", "hunter3"),
        ("logins.hook", "headers.authorization", "hunter3"),
        ("bridges.old", "password", "hunter3"),
    ];
    for (table, key, secret) in secrets {
        site.file(&format!("secrets/{table}.{key}"), secret);
    }
    let (shown, _) = site.exits(DIFFERS, "config diff cluster.toml");
    assert!(
        shown.contains("  - password = (stored)\n  + password = (new)") && !shown.contains("hunter"),
        "{shown}"
    );
    assert!(shown.contains("another key invalidates all subscriptions"), "{shown}");
    assert_eq!(tables(&site.json("config apply cluster.toml")), secrets.map(|(table, ..)| table));
    assert_eq!(site.ok("config diff cluster.toml"), "");

    // Only an administrator of all apps can have a guess compared.
    for options in ["--scope read --all-apps", "--scope admin --app shop"] {
        let token = site.issue(&format!("token guesser {options}"));
        let (_, said) = site.exits(1, &format!("config diff cluster.toml --token {token}"));
        assert!(said.contains("PERMISSION_DENIED"), "{said}");
    }
}

#[test]
fn a_file_with_faults_changes_nothing_and_names_each_line_key_and_remedy() {
    let site = Configured::new();
    let (export, audit) = (site.ok("config export"), site.audit());
    site.file("secret", WEBHOOK_SECRET);
    site.describe(
        r#"[settings]
push.retention = "0s"
owed_per_terminal_max = 0
[apps.fine]
[apps.shop]
quiet_hours = "late"
quotas.terminal = 5
rules = [
  "permit all #",
  "allow all ok",
  "allow all a/#/b",
]
[apps.shop.webhooks.events]
url = "ftp://PEER/"
secret = { file = "secret" }
[apps.shop.webhooks.receipts]
url = "http://PEER/"
secret = { env = "NO_SUCH_VARIABLE" }
[apps.Upper]
[[logins]]
name = "staff"
method = "passwd"
app = "shpo"
[bridges.one]
url = "mqtt://PEER"
inward = ["a/#"]
[bridges.two]
url = "mqtt://PEER"
inward = ["a/b"]
"#,
    );
    let (_, said) = site.exits(1, "config apply cluster.toml");
    let expected = [
        "2: settings.push.retention: `push.retention` must be at least 1s",
        "3: settings.owed_per_terminal_max: must be 1 to 10000",
        "6: apps.shop.quiet_hours: \"late\" is not",
        "7: apps.shop.quotas.terminal: unknown key; did you mean `quotas.terminals`?",
        "9: apps.shop.rules[0]: \"permit all #\"",
        "11: apps.shop.rules[2]: \"allow all a/#/b\"",
        "14: apps.shop.webhooks.events.url: must begin with https://",
        "18: apps.shop.webhooks.receipts.secret: the variable NO_SUCH_VARIABLE is not set",
        "19: apps.Upper: an app name must have",
        "23: logins.staff.app: there is no app \"shpo\": add the app",
        "27: bridges.two: the bridge \"one\" already connects",
    ];
    assert_eq!(said.lines().count(), 1 + expected.len(), "{said}");
    for (line, beginning) in said.lines().skip(1).zip(expected) {
        assert!(line.starts_with(&format!("cluster.toml:{beginning}")), "{beginning}: {said}");
    }
    let fault = &site.report(1, "config diff cluster.toml")["faults"][4];
    assert_eq!((&fault["line"], &fault["key"]), (&json!(9), &json!("apps.shop.rules[0]")));
    assert_eq!((site.ok("config export"), site.audit()), (export, audit));
}

#[test]
fn a_webhook_is_checked_against_the_settings_of_the_same_file() {
    let site = Configured::new();
    site.ok("cluster settings --webhook-allow-hosts localhost");
    let webhook = "[apps.default.webhooks.events]\nurl = 'http://PEER/'\nsecret = { env = 'HOOK' }\n";
    let apply = || site.command("config apply cluster.toml").env("HOOK", WEBHOOK_SECRET).output().unwrap();
    site.describe(webhook);
    assert!(
        String::from_utf8(apply().stderr)
            .unwrap()
            .contains("cluster.toml:2: apps.default.webhooks.events.url")
    );
    site.describe(&format!("settings.webhook.allow_hosts = ['PEER']\n{webhook}"));
    let output = apply();
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn nothing_is_deleted_unasked() {
    let mock = Mock::start();
    let site = Configured::with_everything(&mock);
    site.ok("app create test");
    let export = site.ok("config export");

    site.describe("[apps.shop]");
    let report = site.json("config apply cluster.toml");
    for kept in ["settings.push.retention", "apps.default.rules", "apps.test", "logins.hook", "bridges.old"] {
        assert!(report["kept"].as_array().unwrap().contains(&json!(kept)), "{kept}: {report}");
    }
    assert!(
        site.exits(1, "config apply cluster.toml --prune")
            .1
            .contains("apps.default: --prune needs a complete")
    );
    site.describe("[apps.default]\n[apps.shop]");
    assert!(site.exits(DIFFERS, "config diff cluster.toml --prune").0.contains("- apps.test\n"));
    assert!(site.exits(1, "config apply cluster.toml --prune").1.contains("--delete-app test"));
    site.exits(1, "config apply cluster.toml --prune --delete-app test --delete-app shop");
    site.exits(2, "config apply cluster.toml --delete-app test");
    site.file("bridge.toml", &export.replace("down/#", "other/#"));
    assert!(site.exits(1, "config apply bridge.toml").1.contains("allow that with --prune"));
    assert_eq!(site.ok("config export"), export);

    assert_eq!(
        site.json("config apply bridge.toml --prune")["applied"],
        json!(["remove bridges.old", "add bridges.old"])
    );
    site.ok("config apply cluster.toml --prune --delete-app test");
    assert_eq!(site.json("config apply cluster.toml --prune --delete-app test")["applied"], json!([]));
    let export = site.ok("config export");
    assert!(export.ends_with("[apps.shop]\nunknown_ids = \"skip\"\nalias_change = \"logout\"\n"), "{export}");
    assert!(!export.contains("rules") && !export.contains("push.retention"), "{export}");
}

#[test]
fn a_concurrent_change_stops_apply_which_says_how_far_it_got_and_a_repeat_finishes() {
    let site = Configured::new();
    site.ok("app create b");
    site.describe(
        "apps.a = {}\napps.b.quotas.terminals = 1\n\
         apps.c.webhooks.events = { url = 'http://PEER/', secret = { file = 'secret' } }",
    );
    assert!(Command::new("mkfifo").arg(site.dir.join("secret")).status().unwrap().success());
    let apply = site
        .command("config apply cluster.toml --json")
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn();
    // The command opens the secret after it has read the cluster.
    let mut secret = fs::OpenOptions::new().write(true).open(site.dir.join("secret")).unwrap();
    site.ok("app update b --terminals 2");
    secret.write_all(WEBHOOK_SECRET.as_bytes()).unwrap();
    drop(secret);

    let output = apply.unwrap().wait_with_output().unwrap();
    let said = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.code() == Some(1) && said.contains("1 of 4 changes were applied"), "{said}");
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!((&report["applied"], &report["failed"]), (&json!(["add apps.a"]), &json!("change apps.b")));
    assert_eq!(report["not_attempted"], json!(["add apps.c", "set apps.c.webhooks.events"]));
    assert_eq!(site.json("app get b")["quotas"]["terminals"], 2);

    fs::remove_file(site.dir.join("secret")).unwrap();
    site.file("secret", WEBHOOK_SECRET);
    assert_eq!(site.json("config apply cluster.toml")["applied"].as_array().unwrap().len(), 3);
    site.ok("config diff cluster.toml");
}

#[test]
fn applied_steps_and_rules_decide_what_terminals_may_do() {
    let site = Configured::new();
    let step = |name: &str| format!("[[logins]]\nname = '{name}'\nmethod = 'passwd'\napp = 'shop'\n");
    let file = |topic: &str, steps: &str| {
        site.describe(&format!("[apps.default]\n[apps.shop]\nrules = ['allow all {topic}']\n{steps}"))
    };
    file("a", &step("kept"));
    site.ok("config apply cluster.toml");
    site.file("password", "pw");
    site.ok("login passwd set ada --app shop --password-file password");
    let connect = Connect::new(V5, "tv-1").login("ada", "pw");
    eventually("the step applies", || site.connack(1, &connect) == 0);
    let mut client = site.connect(1, &connect);
    assert_eq!(["a", "b"].map(|filter| client.subscribe(filter, 0)), [0, NOT_AUTHORIZED]);

    file("b", &(step("first") + "user_prefix = 'x'\n" + &step("kept")));
    site.ok("config apply cluster.toml");
    eventually("the new rules apply to the same connection", || client.subscribe("b", 0) == 0);
    assert_eq!(client.subscribe("a", 0), NOT_AUTHORIZED);

    file("b", &(step("first") + "user_prefix = 'x'\n"));
    site.ok("config apply cluster.toml --prune");
    client.is_thrown_out(&[NOT_AUTHORIZED]);
    assert_eq!(site.connack(1, &connect), BAD_PASSWORD);
}

#[test]
fn a_thousand_apps_are_applied_and_exported() {
    let site = Configured::new();
    let file = |topic: &str| {
        let app = |n| format!("[apps.app-{n}]\nquotas.terminals = {n}\nrules = ['allow all {topic}/{n}']\n");
        site.describe(&(1..=1_000).map(app).collect::<String>());
    };
    file("a");
    assert_eq!(site.json("config apply cluster.toml")["applied"].as_array().unwrap().len(), 1_000);
    file("b");
    assert_eq!(
        site.json("config apply cluster.toml")["applied"],
        json!(["change login steps and ACL rules"])
    );
    let export = site.ok("config export");
    assert_eq!(export.matches("allow all b/").count(), 1_000);
    site.file("cluster.toml", &export);
    assert_eq!(site.ok("config diff cluster.toml --prune"), "");
}
