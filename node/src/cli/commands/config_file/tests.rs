//! Tests of reading, writing and comparing files, and of the order of changes.

use std::{collections::HashSet, fs};

use api::{NEW_SECRET, STORED_SECRET};
use cluster_grpc::admin::{self, Configuration, login::Method};

use super::{
    call::{AppCall, Call},
    difference::{self, Difference},
    order::Change,
    plan,
    read::{Contents, Document},
    reference::Surroundings,
    rewritten, settings, write,
};

/// An export with every key except those of the nodes' settings. It is also a seed of the fuzz target.
const EVERYTHING: &str = include_str!("../../../../../tests/fuzz/corpus/config_file/valid-everything");

fn read_over(base: Configuration, text: &str) -> Contents {
    Document::parse(text).unwrap().read(base, Surroundings::Empty)
}

fn read(text: &str) -> Configuration {
    let contents = read_over(Configuration::default(), text);
    assert!(contents.faults.is_empty(), "{:?}", contents.faults);
    contents.wanted
}

fn faults_in(text: &str, around: Surroundings<'_>) -> Vec<String> {
    let mut faults = match Document::parse(text) {
        Ok(document) => document.read(Configuration::default(), around).faults,
        Err(faults) => faults,
    };
    faults.sort_by_key(|fault| fault.line);
    faults.iter().map(|fault| format!("{}: {}: {}", fault.line, fault.key_text(), fault.message)).collect()
}

#[track_caller]
fn assert_begin(faults: &[String], beginnings: &[&str]) {
    assert_eq!(faults.len(), beginnings.len(), "{faults:#?}");
    for (fault, beginning) in faults.iter().zip(beginnings) {
        assert!(fault.starts_with(beginning), "{fault}\ndoes not begin with\n{beginning}");
    }
}

fn calls(old: &Configuration, new: &Configuration) -> Vec<Call> {
    Change { old, new, wanted: new }.calls().unwrap()
}

fn titles(old: &str, new: &str) -> Vec<String> {
    calls(&read(old), &read(new)).iter().map(Call::title).collect()
}

fn shown(old: &Configuration, new: &Contents) -> String {
    let differences = difference::between(&write::tables(old), &write::tables(&new.wanted), &new.hidden);
    differences.iter().map(Difference::text).collect::<Vec<_>>().join("\n")
}

#[test]
fn an_export_is_read_and_written_again_without_a_change() {
    assert_eq!(rewritten(EVERYTHING).unwrap(), EVERYTHING);
    let all = read(EVERYTHING);
    assert!(calls(&all, &all).is_empty());
}

#[test]
fn every_cluster_setting_of_the_nodes_survives_an_export() {
    let defaults = api::SettingRules::defaults(&crate::config::Config::default());
    let values = defaults.into_iter().map(|(key, value)| (key.to_owned(), value)).collect();
    let settings = Some(admin::ClusterSettings { values, ..Default::default() });
    let configuration = Configuration { settings, ..Default::default() };
    assert_eq!(read(&write::text(&write::tables(&configuration))), configuration);
}

#[test]
fn any_text_survives_an_export() {
    let odd = "a\"\"\"\\ \t\r\n\u{0}\u{7f}\u{feff}\u{202e}ü🔔\"";
    let require = [("device.model".to_owned(), odd.to_owned()), (odd.to_owned(), String::new())].into();
    let method = Some(Method::Certificate(admin::CertificateLogin {}));
    let logins = vec![admin::Login { name: "a.b".to_owned(), method, require, ..Default::default() }];
    let text = write::text(&write::tables(&Configuration { logins: logins.clone(), ..Default::default() }));
    assert_eq!(read(&carillon_text::decode(text.as_bytes(), 10_000).unwrap()).logins, logins);
}

#[test]
fn every_fault_has_its_line_its_key_and_a_remedy() {
    let text = r#"[settings]
push.retension = "1d"
push.retention = 90
push.ttl_default = "1h"
node.id = 4
[apps.shop]
terminals = 5
quotas.connections = -1
when_full = "block"
rules = "allow all #"
[apps.shop.webhook.events]
[apps.shop.webhooks.receipts]
secret = "whsec_visible"
[apps.my.other]
[[logins]]
name = "a"
method = "oauth"
[[logins]]
name = "a"
method = "hook"
calls_max = 0
trust = "ca.pem"
[bridge.old]
"#;
    let faults = faults_in(text, Surroundings::Empty);
    assert_begin(
        &faults,
        &[
            "2: settings.push.retension: unknown key; did you mean `push.retention`?",
            "3: settings.push.retention: must be a number with a unit",
            "4: settings.push.ttl_default: unknown key; did you mean `ttl_default`?",
            "5: settings.node.id: is a setting of each node: move it",
            "7: apps.shop.terminals: unknown key; did you mean `quotas.terminals`?",
            "8: apps.shop.quotas.connections: must be a whole number from 0",
            r#"9: apps.shop.when_full: must be "drop" or "wait""#,
            "10: apps.shop.rules: must be a list",
            "11: apps.shop.webhook: unknown key; did you mean `webhooks`?",
            "13: apps.shop.webhooks.receipts.secret: a secret does not belong in this file",
            "14: apps.my.other: unknown key: remove it, or use one of unknown_ids, ",
            r#"17: logins.a.method: must be "passwd""#,
            "18: logins[1]: each step needs a name of its own",
            "21: logins[1].calls_max: must be more than 0",
            "22: logins[1].trust: must be the PEM text itself",
            "23: bridge: unknown key; did you mean `bridges`?",
        ],
    );
    assert!(!faults.concat().contains("visible"));
}

#[test]
fn each_line_with_a_syntax_error_is_named_without_its_value() {
    let faults = faults_in("[apps.a]\nquiet_hours = hunter2\nrules = []\nrules = []\n", Surroundings::Empty);
    assert_begin(&faults, &["2: quiet_hours: ", "4: rules: duplicate key: keep only one"]);
    assert!(!faults.concat().contains("hunter2"));
}

#[test]
fn an_empty_file_and_the_characters_of_a_word_processor_are_named() {
    for (text, says) in [("# nothing\n", "is empty"), ("a =\u{a0}true", "U+00A0"), ("a = “b”", "U+201C")]
    {
        assert!(faults_in(text, Surroundings::Empty).concat().contains(says), "{text}");
    }
}

#[test]
fn a_fault_of_the_server_is_placed_at_its_key_or_else_at_its_table() {
    let text =
        "[apps.a]\nrules = [\n  'x',\n  'y',\n]\n[[logins]]\nname = 'h'\nmethod = 'hook'\ntimeout = '9s'\n";
    let lines = read_over(Configuration::default(), text).lines;
    for (table, field, line, key) in [
        (["apps", "a"], "rules[1]", 4, "apps.a.rules[1]"),
        (["apps", "a"], "name", 1, "apps.a"),
        (["logins", "h"], "login.hook.timeout_ms", 9, "logins.h.timeout"),
        (["logins", "h"], "login.hook.url", 6, "logins.h.url"),
    ] {
        let (table, field) = (table.map(str::to_owned).into(), field.to_owned());
        let fault = lines.of_server(admin::ConfigurationFault { table, field, message: String::new() });
        assert_eq!((fault.line, fault.key_text().as_str()), (line, key));
    }
}

#[test]
fn only_a_missing_source_stands_for_the_stored_secret_and_only_if_the_file_says_so() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("password"), "\u{feff} a b \r\n").unwrap();
    fs::write(dir.path().join("empty"), "\n").unwrap();
    std::os::unix::fs::symlink("nowhere", dir.path().join("broken")).unwrap();
    let password = |reference: &str| {
        let text = format!("bridges.b.password = {reference}");
        let mut contents = Document::parse(&text)
            .unwrap()
            .read(Configuration::default(), Surroundings::Directory(dir.path()));
        contents
            .faults
            .pop()
            .map_or_else(|| Ok(contents.wanted.bridges.remove(0).password), |it| Err(it.message))
    };
    assert_eq!(password("{ file = 'password', or_stored = true }").unwrap(), " a b ");
    assert_eq!(password("{ file = 'none', or_stored = true }").unwrap(), STORED_SECRET);
    assert_eq!(password("{ env = 'NO_SUCH_VARIABLE', or_stored = true }").unwrap(), STORED_SECRET);
    for (reference, says) in [
        ("{ file = 'none' }", "does not exist"),
        ("{ env = 'NO_SUCH_VARIABLE' }", "is not set"),
        ("{ file = 'empty', or_stored = true }", "exactly one line"),
        ("{ file = 'broken', or_stored = true }", "broken"),
        ("{ file = 'password', env = 'A' }", "one source"),
        ("{ path = 'password' }", "use file, env, or_stored"),
    ] {
        assert!(password(reference).unwrap_err().contains(says), "{reference}");
    }
}

#[test]
fn a_url_from_a_reference_is_not_shown() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("url"), "https://a.example/new-token\n").unwrap();
    let old = read("apps.a.webhooks.events.url = 'https://a.example/old-token'");
    let document = Document::parse("apps.a.webhooks.events.url = { file = 'url' }").unwrap();
    let new = document.read(old.clone(), Surroundings::Directory(dir.path()));
    assert_eq!(shown(&old, &new), "~ apps.a.webhooks.events\n  - url = (hidden)\n  + url = (new)");
}

#[test]
fn what_a_file_omits_is_kept_and_named_and_pruning_removes_it() {
    let all = read(EVERYTHING);
    let text = "[apps.default]\n[apps.shop]\nquotas.terminals = 1000\n[bridges.old]";
    let kept = read_over(all.clone(), text);
    assert_eq!((&kept.wanted.apps, &kept.wanted.logins), (&all.apps, &all.logins));
    let named: HashSet<_> = plan::unmentioned(&all, &kept.lines).iter().map(ToString::to_string).collect();
    for key in
        ["settings.push.retention", "apps.shop.rules", "apps.shop.wake.fcm", "logins.staff", r#"apps."a.b""#]
    {
        assert!(named.contains(key), "{key}: {named:?}");
    }
    for key in ["settings.ttl_default", "apps.shop.unknown_ids", "apps.shop.quotas.terminals", "bridges.old"]
    {
        assert!(!named.contains(key), "{key}");
    }

    let pruned = read_over(plan::without_optional(&all), text).wanted;
    let shop = pruned.apps.last().unwrap();
    assert!(shop.rules.is_empty() && shop.fcm.is_none() && pruned.logins.is_empty());
    assert_eq!(shop.settings.as_ref().unwrap().unknown_ids(), admin::UnknownIds::Refuse);
}

#[test]
fn pruning_keeps_a_setting_that_was_adopted_from_the_nodes() {
    let mut current = read("settings.push.retention = '1d'\nsettings.webhook.timeout = '1s'");
    let adopted = admin::SettingState {
        key: "push.retention".to_owned(),
        source: "adopted".to_owned(),
        ..Default::default()
    };
    current.settings.as_mut().unwrap().settings.push(adopted);
    let [old, new] = [current.clone(), plan::without_optional(&current)].map(|it| it.settings.unwrap());
    assert_eq!(settings::change(&old, &new).reset, ["webhook.timeout"]);
}

fn steps(names: &str) -> String {
    names.chars().map(|name| format!("[[logins]]\nname = '{name}'\nmethod = 'passwd'\n")).collect()
}

#[test]
fn a_step_that_the_file_omits_stays_behind_its_predecessor_and_a_second_reading_moves_nothing() {
    let names = |it: &Configuration| it.logins.iter().map(|step| step.name.as_str()).collect::<String>();
    let once = read_over(read(&steps("xaybz")), &steps("bna")).wanted;
    assert_eq!(names(&once), "xbznay");
    assert_eq!(read_over(once.clone(), &steps("bna")).wanted, once);
}

#[test]
fn a_new_order_of_steps_and_the_changed_lines_of_a_list_are_shown() {
    let old = read(&format!("apps.a.rules = ['allow all a', 'allow all b']\n{}", steps("ab")));
    let new =
        read_over(old.clone(), &format!("apps.a.rules = ['allow all a', 'deny all c']\n{}", steps("ba")));
    let expected = r#"~ apps.a
    rules = [
      "allow all a",
  -   "allow all b",
  +   "deny all c",
    ]
~ logins
  - order = ["a", "b"]
  + order = ["b", "a"]"#;
    assert_eq!(shown(&old, &new), expected);
}

#[test]
fn removals_come_first_and_steps_and_rules_change_in_one_call() {
    let old = "apps.gone = {}\napps.kept = { rules = ['a'], webhooks.events.url = 'u' }\nbridges.b.inward = ['a']\n";
    let new = "settings.push.retention = '1d'\napps.kept = { rules = ['b'], events.connections = true }\n\
               apps.new = { rules = ['c'], webhooks.receipts.url = 'u' }\nbridges.b.inward = ['b']\n";
    let new = new.to_owned() + &steps("a");
    assert_eq!(
        titles(old, &new),
        [
            "remove bridges.b",
            "remove apps.gone",
            "remove apps.kept.webhooks.events",
            "change settings",
            "add apps.new",
            "change login steps and ACL rules",
            "set apps.kept.events",
            "set apps.new.webhooks.receipts",
            "add bridges.b",
        ]
    );
    let calls = calls(&read(old), &read(&new));
    assert!(matches!(&calls[4], Call::App(_, AppCall::Create(request)) if request.rules == ["c"]));
}

#[test]
fn only_a_secret_that_differs_is_sent() {
    let with = |secret: &str, url: &str| {
        let webhook =
            admin::SetWebhookRequest { url: url.to_owned(), secret: secret.to_owned(), ..Default::default() };
        let app = admin::AppConfiguration { events_webhook: Some(webhook), ..Default::default() };
        Configuration { apps: vec![app], ..Default::default() }
    };
    for (mark, sent) in [(STORED_SECRET, ""), (NEW_SECRET, "whsec_a")] {
        let (old, new, wanted) = (with(STORED_SECRET, "old"), with(mark, "new"), with("whsec_a", "new"));
        let calls = Change { old: &old, new: &new, wanted: &wanted }.calls().unwrap();
        assert!(
            matches!(&calls[..], [Call::App(_, AppCall::Webhook(_, Some(request)))] if request.secret == sent)
        );
    }
}

#[test]
fn guards_are_tightened_before_the_logins_change_and_loosened_afterwards() {
    // The CAs, and further values of `mqtt.tls_client_…`.
    let with = |authorities: &str, more: &[(&str, &str)], step: &str| {
        let mut configuration = read(&steps(step));
        let pem: String = authorities.chars().map(|name| format!("-----BEGIN {name}\n")).collect();
        let pairs = more.iter().copied().chain([("ca", pem.as_str())]).filter(|(_, value)| !value.is_empty());
        let values = pairs.map(|(key, value)| (format!("mqtt.tls_client_{key}"), value.to_owned()));
        configuration.settings.as_mut().unwrap().values.extend(values);
        configuration
    };
    let (optional, by_name) = ([("auth", "optional")], [("identity", "common-name")]);
    for (old, new, expected) in [
        (with("", &[], "a"), with("x", &[], "b"), Some("SL")),
        (with("x", &[], "a"), with("", &[], "b"), Some("LS")),
        (with("", &[], "a"), with("x", &by_name, "b"), Some("SLS")),
        (with("x", &by_name, "a"), with("x", &optional, "b"), Some("SLS")),
        (with("", &[], "a"), with("x", &optional, "b"), Some("LS")),
        (with("x", &[], "a"), with("xy", &[], "b"), Some("LS")),
        (with("xy", &[], "a"), with("x", &[], "b"), Some("SL")),
        (with("x", &[], "a"), with("y", &[], "a"), Some("S")),
        (with("x", &[], "a"), with("y", &[], "b"), None),
    ] {
        let letter = |call: &Call| if matches!(call, Call::Settings(_)) { 'S' } else { 'L' };
        let calls = Change { old: &old, new: &new, wanted: &new }.calls();
        let order = calls.map(|calls| calls.iter().map(letter).collect::<String>());
        assert_eq!(order.as_deref(), expected, "{:?} to {:?}", old.settings, new.settings);
    }
}

#[test]
fn a_new_ttl_default_does_not_move_the_publish_ttl() {
    let [old, new] =
        ["1h", "2h"].map(|ttl| read(&format!("[settings]\nttl_default = '{ttl}'\npublish_ttl = 'session'")));
    assert_eq!(settings::change(&old.settings.unwrap(), &new.settings.unwrap()).publish_ttl_ms, Some(0));
}

#[test]
fn a_call_is_refused_only_if_somebody_else_has_changed_its_own_subject() {
    let then = read("apps.a = { quiet_hours = 'x', rules = ['x'] }\nsettings.push.retention = '1d'");
    let wanted = "apps.a = { quiet_hours = 'y', rules = ['y'] }\nsettings.push.retention = '2d'\napps.b = {}";
    let calls = calls(&then, &read(wanted));
    for (meanwhile, refused) in [
        ("apps.c = {}\nsettings.webhook.timeout = '1s'\napps.a.events.connections = true", None),
        ("settings.push.retention = '3d'", Some("change settings")),
        ("apps.a.quotas.terminals = 1", Some("change apps.a")),
        ("apps.b = {}", Some("add apps.b")),
        ("apps.a.rules = ['z']", Some("change login steps and ACL rules")),
        (&steps("z"), Some("change login steps and ACL rules")),
    ] {
        let now = read_over(then.clone(), meanwhile).wanted;
        let outdated: Vec<_> =
            calls.iter().filter(|call| !call.is_still_right(&then, &now)).map(Call::title).collect();
        assert_eq!(outdated, Vec::from_iter(refused), "{meanwhile}");
    }
}

#[test]
fn an_adopted_value_that_the_file_names_is_stored_unless_it_concerns_certificates() {
    let found = |source: &str| {
        let keys = ["push.retention", "webhook.timeout", settings::CLIENT_CA];
        let state = |key: &str| admin::SettingState {
            key: key.to_owned(),
            source: source.to_owned(),
            ..Default::default()
        };
        let values = keys.map(|key| (key.to_owned(), "x".to_owned())).into();
        let old = admin::ClusterSettings { values, settings: keys.map(state).into(), ..Default::default() };
        let (stored, left) = settings::only_adopted(&old, &old, |key| key != "webhook.timeout");
        [stored.join(","), left.join(",")]
    };
    assert_eq!(found("adopted"), ["push.retention", settings::CLIENT_CA]);
    assert_eq!(found("set"), ["", ""]);
}

#[test]
fn a_shorter_retention_is_warned_of_also_if_it_is_the_default() {
    let losses = |new: &str| {
        let [old, new] = ["push.retention = '90d'", new]
            .map(|line| read(&format!("[settings]\n{line}")).settings.unwrap());
        settings::losses(&old, &new).len()
    };
    // Publishes are kept as long as pushes, unless they have their own retention.
    assert_eq!(["", "push.retention = '1d'", "push.retention = '91d'"].map(losses), [2, 2, 0]);
    assert_eq!(losses("push.retention = '90d'\npush.publish_retention = '1h'"), 1);
}
