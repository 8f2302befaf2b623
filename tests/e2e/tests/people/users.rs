//! Audiences and counts by user, the list of users, and selection by tag key, language and zone.

use harness::{
    V5,
    build::Connect,
    client::Client,
    eventually,
    nodes::{EDGE, Nodes, nodes},
    unique,
};
use serde_json::{Value, json};

fn device(nodes: &Nodes, options: &[&str]) -> String {
    let id = unique("device");
    nodes.command(&[&["terminal", "register", &id], options].concat());
    id
}

fn output(nodes: &Nodes, command: &[&str]) -> Value {
    serde_json::from_str(&nodes.command(&[command, &["--json"]].concat())).unwrap()
}

fn dry_run(nodes: &Nodes, to: &str) -> Value {
    output(nodes, &["push", "--topic", "news", "--dry-run", "--to", to])
}

#[test]
fn a_user_who_opened_on_one_device_is_counted_once_and_not_reminded_on_another() {
    let nodes = nodes();
    let _steady = nodes.steady();
    let (reader, other, label) = (unique("user"), unique("user"), format!("campaign={}", unique("sale")));
    let ids = [&reader, &reader, &other].map(|user| device(&nodes, &["--alias", user]));
    let mut clients = ids.each_ref().map(|id| Client::open_with(nodes.mqtt(EDGE), &Connect::new(V5, id)).0);
    let push = nodes.push(&format!("alias:{reader},{other}"), &["--topic", "news", "--label", &label]);
    for client in &mut clients {
        assert_eq!(client.take().topic, "news");
    }
    assert_eq!(clients[0].publish("$carillon/opened", &push.to_string(), 1), 0);
    let first_row = |by: &str| {
        let row = output(&nodes, &["status", "--label", &label, "--by", by])["rows"][0].take();
        json!([row["name"], row["audience"], row["delivered"], row["opened"]])
    };
    eventually("all receipts count", || first_row("terminal") == json!(["total", 3, 3, 1]));
    assert_eq!(first_row("user"), json!(["total", 2, 2, 1]));
    assert_eq!(first_row("channel"), json!(["mqtt", 3, 3, 1]));
    assert_eq!(first_row("language"), json!(["default", 3, 3, 1]));
    assert!(nodes.command(&["status", &push.to_string(), "--by", "user"]).contains("50.0 %"));

    let reminder = dry_run(&nodes, &format!("delivered:{label} and not users(opened:{label})"));
    assert_eq!(reminder["sample"], json!([ids[2]]));
}

#[test]
fn users_are_listed_by_prefix_with_their_device_counts() {
    let nodes = nodes();
    let _steady = nodes.steady();
    let prefix = format!("{}/", unique("team"));
    let [first, second] = ["aa", "b"].map(|name| format!("{prefix}{name}"));
    for user in [&second, &first, &first] {
        device(&nodes, &["--alias", user]);
    }
    let list = |option: &str, value: &str| {
        output(&nodes, &["users", "--prefix", &prefix, option, value])["users"].take()
    };
    assert_eq!(list("--limit", "1"), json!([{ "alias": first, "devices": 2 }]));
    assert_eq!(list("--after", &first), json!([{ "alias": second, "devices": 1 }]));
}

#[test]
fn terminals_are_selected_by_tag_key_several_values_language_and_zone() {
    let nodes = nodes();
    let _steady = nodes.steady();
    let key = unique("key");
    for (value, language, zone) in
        [("a", "pt-BR", "America/Bahia"), ("b", "pt", "Europe/Lisbon"), ("c", "es", "UTC")]
    {
        device(&nodes, &["--tag", &format!("{key}={value}"), "--language", language, "--time-zone", zone]);
    }
    assert_eq!(dry_run(&nodes, &format!("tag:{key}=a,c"))["audience"], 2);
    for (filter, count) in
        [("all", 3), ("language:pt", 2), ("language:pt_br,es", 2), ("zone:europe/lisbon", 1)]
    {
        assert_eq!(dry_run(&nodes, &format!("has:{key} and {filter}"))["audience"], count, "{filter}");
    }
}

#[test]
fn a_dry_run_warns_of_a_tag_key_that_no_terminal_has_even_in_a_saved_audience() {
    let nodes = nodes();
    let _steady = nodes.steady();
    let (key, name) = (unique("key"), unique("saved"));
    nodes.command(&["audience", "save", &name, &format!("not tag:{key}=es")]);
    let warns = || {
        let run = nodes.run(&["push", "--topic", "news", "--dry-run", "--to", &format!("saved:{name}")]);
        assert!(run.status.success(), "{run:?}");
        String::from_utf8_lossy(&run.stderr).contains(&key)
    };
    assert!(warns());
    device(&nodes, &["--tag", &format!("{key}=fr")]);
    assert!(!warns());
    nodes.command(&["audience", "remove", &name]);
}
