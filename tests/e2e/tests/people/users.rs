//! Audiences and counts by user, the list of users, and selection by tag key, language and zone.

use harness::{
    V5,
    build::Connect,
    eventually,
    site::{EDGE, Site},
    unique,
};
use serde_json::{Value, json};

fn device(site: &Site, options: &[&str]) -> String {
    let id = unique("device");
    site.ok(&[&["terminal", "register", &id], options].concat());
    id
}

fn dry_run(site: &Site, to: &str) -> Value {
    site.json(&["push", "--topic", "news", "--dry-run", "--to", to])
}

#[test]
fn a_user_who_opened_on_one_device_is_counted_once_and_not_reminded_on_another() {
    let site = Site::shared();
    let (reader, other, label) = (unique("user"), unique("user"), format!("campaign={}", unique("sale")));
    let ids = [&reader, &reader, &other].map(|user| device(&site, &["--alias", user]));
    let mut clients = ids.each_ref().map(|id| site.connect(EDGE, &Connect::new(V5, id)));
    let push = site.push(&format!("alias:{reader},{other}"), &["--topic", "news", "--label", &label]);
    for client in &mut clients {
        assert_eq!(client.take().topic, "news");
    }
    assert_eq!(clients[0].publish("$carillon/opened", &push.to_string(), 1), 0);
    let first_row = |by: &str| {
        let row = site.json(&["status", "--label", &label, "--by", by])["rows"][0].take();
        json!([row["name"], row["audience"], row["delivered"], row["opened"]])
    };
    eventually("all receipts count", || first_row("terminal") == json!(["total", 3, 3, 1]));
    assert_eq!(first_row("user"), json!(["total", 2, 2, 1]));
    assert_eq!(first_row("channel"), json!(["mqtt", 3, 3, 1]));
    assert_eq!(first_row("language"), json!(["default", 3, 3, 1]));
    assert!(site.ok(&["status", &push.to_string(), "--by", "user"]).contains("50.0 %"));

    let reminder = dry_run(&site, &format!("delivered:{label} and not users(opened:{label})"));
    assert_eq!(reminder["sample"], json!([ids[2]]));
}

#[test]
fn users_are_listed_by_prefix_with_their_device_counts() {
    let site = Site::shared();
    let prefix = format!("{}/", unique("team"));
    let [first, second] = ["aa", "b"].map(|name| format!("{prefix}{name}"));
    for user in [&second, &first, &first] {
        device(&site, &["--alias", user]);
    }
    let list =
        |option: &str, value: &str| site.json(&["users", "--prefix", &prefix, option, value])["users"].take();
    assert_eq!(list("--limit", "1"), json!([{ "alias": first, "devices": 2 }]));
    assert_eq!(list("--after", &first), json!([{ "alias": second, "devices": 1 }]));
}

#[test]
fn terminals_are_selected_by_tag_key_several_values_language_and_zone() {
    let site = Site::shared();
    let key = unique("key");
    for (value, language, zone) in
        [("a", "pt-BR", "America/Bahia"), ("b", "pt", "Europe/Lisbon"), ("c", "es", "UTC")]
    {
        device(&site, &["--tag", &format!("{key}={value}"), "--language", language, "--time-zone", zone]);
    }
    assert_eq!(dry_run(&site, &format!("tag:{key}=a,c"))["audience"], 2);
    for (filter, count) in
        [("all", 3), ("language:pt", 2), ("language:pt_br,es", 2), ("zone:europe/lisbon", 1)]
    {
        assert_eq!(dry_run(&site, &format!("has:{key} and {filter}"))["audience"], count, "{filter}");
    }
}

#[test]
fn a_dry_run_warns_of_a_tag_key_that_no_terminal_has_even_in_a_saved_audience() {
    let site = Site::shared();
    let (key, name) = (unique("key"), unique("saved"));
    site.ok(&["audience", "save", &name, &format!("not tag:{key}=es")]);
    let warns = || {
        let run = site.run(&["push", "--topic", "news", "--dry-run", "--to", &format!("saved:{name}")]);
        assert!(run.status.success(), "{run:?}");
        String::from_utf8_lossy(&run.stderr).contains(&key)
    };
    assert!(warns());
    device(&site, &["--tag", &format!("{key}=fr")]);
    assert!(!warns());
    site.ok(&["audience", "remove", &name]);
}
