//! Languages, time zones, quiet hours and categories, as the command line and terminals set them.

use std::{fs, sync::Arc};

use harness::{
    V5, V311,
    build::Connect,
    client::Client,
    nodes::{EDGE, Nodes, nodes},
    server::scratch,
    unique,
};
use serde_json::{Value, json};

/// An app of its own on the shared cluster.
struct Shop {
    nodes: Arc<Nodes>,
    app: String,
}

impl Shop {
    fn new(nodes: &Arc<Nodes>) -> Self {
        let app = unique("shop");
        nodes.command(&["app", "create", &app]);
        Self { nodes: Arc::clone(nodes), app }
    }

    fn arguments<'a>(&'a self, line: &'a str) -> Vec<&'a str> {
        line.split(' ').chain(["--app", self.app.as_str()]).collect()
    }

    fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.nodes.command(&self.arguments(&format!("{line} --json")))).unwrap()
    }

    fn profile(&self, id: &str) -> Value {
        let terminal = self.json(&format!("terminal get {id}"));
        json!([terminal["language"], terminal["time_zone"], terminal["quiet_hours"]])
    }

    /// Returns the file's path.
    fn file(&self, text: &str) -> String {
        let directory = scratch(&self.app);
        fs::create_dir_all(&directory).unwrap();
        fs::write(directory.join("input"), text).unwrap();
        directory.join("input").display().to_string()
    }
}

#[test]
fn values_are_stored_in_one_spelling_and_kept_until_they_are_emptied() {
    let nodes = nodes();
    let _steady = nodes.steady();
    let shop = Shop::new(&nodes);
    shop.json("terminal register tv --language PT_br --time-zone europe/berlin --quiet-hours 22:00-7:00");
    shop.json("terminal register tv --tag os=tv");
    assert_eq!(shop.profile("tv"), json!(["pt-BR", "Europe/Berlin", "22:00-07:00"]));
    assert_eq!(
        shop.json("terminal update --where all --language= --quiet-hours off --tag a=b")["changed"],
        1
    );
    assert_eq!(shop.profile("tv"), json!([null, "Europe/Berlin", "off"]));

    let update = |option| nodes.command(&["app", "update", &shop.app, option]);
    assert!(update("--quiet-hours=23:00-06:00").contains("time zone: UTC"));
    assert!(update("--time-zone=asia/saigon").contains("Asia/Ho_Chi_Minh\nquiet hours: 23:00-06:00"));
}

#[test]
fn a_bad_value_is_refused_with_its_field_and_an_example() {
    let nodes = nodes();
    let _steady = nodes.steady();
    let shop = Shop::new(&nodes);
    for (line, field, example) in [
        ("terminal register tv --language english", "terminals[0].language", "pt-BR"),
        ("terminal update --where all --time-zone Berlin", "time_zone", "Europe/Berlin"),
        ("terminal update --where all --quiet-hours 10-7", "quiet_hours", "22:00-07:00"),
        ("opt-out add tv --category a,b", "category", "order-updates"),
        ("push --to topic --topic news --category sales", "category", "id, alias or tag"),
    ] {
        let error = nodes.refused(&shop.arguments(line));
        assert!(error.contains(field) && error.contains(example), "{error}");
    }
}

#[test]
fn a_file_sets_profiles_and_merges_tags_but_not_those_of_the_previous_user() {
    let nodes = nodes();
    let _steady = nodes.steady();
    let shop = Shop::new(&nodes);
    shop.json("terminal register tv --tag os=tv");
    shop.json("terminal sign-in tv --user ada --tag plan=plus");
    let file = shop.file("id,alias,floor,language,quiet_hours\ntv,bob,2,de_AT,21:00-06:00\n");
    shop.json(&format!("terminal register --from-file {file} --profile-columns --merge-tags"));
    assert_eq!(shop.profile("tv"), json!(["de-AT", null, "21:00-06:00"]));
    assert_eq!(shop.json("terminal get tv")["tags"], json!({ "os": "tv", "floor": "2" }));
}

#[test]
fn what_a_terminal_reports_is_stored_before_its_puback() {
    let nodes = nodes();
    let _steady = nodes.steady();
    let shop = Shop::new(&nodes);
    for (version, id) in [(V5, "new"), (V311, "old")] {
        let credential = shop.json(&format!("terminal credential {id}"));
        let connect = Connect::new(version, id).login(&shop.app, credential["token"].as_str().unwrap());
        let (mut client, _) = Client::open_with(nodes.mqtt(EDGE), &connect);
        assert_eq!(client.publish("$carillon/language", "zh-hant-tw-u-ca-roc", 1), 0);
        assert_eq!(client.publish("$carillon/time-zone", "Asia/Taipei", 1), 0);
        assert_eq!(shop.profile(id), json!(["zh-Hant-TW", "Asia/Taipei", null]));
    }
}

#[test]
fn leaving_marketing_keeps_order_notices() {
    let nodes = nodes();
    let _steady = nodes.steady();
    let shop = Shop::new(&nodes);
    shop.json("opt-out add --user ada --category Marketing");
    shop.json("terminal register tv --alias ada");
    assert_eq!(shop.json("terminal get tv")["opted_out_categories"], json!(["marketing"]));
    assert_eq!(shop.json("opt-out list --category marketing")["aliases"], json!(["ada"]));
    assert_eq!(
        shop.json("opt-out list"),
        json!({ "ids": [], "aliases": [], "categories": { "marketing": 1 } })
    );
    let opted_out =
        || shop.json("push --to all --topic news --dry-run --category marketing")["opted_out"].clone();
    assert_eq!(opted_out(), 1);
    for (category, dropped) in [("marketing", 1), ("orders", 0)] {
        let accepted = shop.json(&format!("push --to alias:ada --title Hello --category {category}"));
        let status = shop.json(&format!("status {}", accepted["push"]));
        assert_eq!(json!([status["category"], status["dropped"]]), json!([category, dropped]));
    }
    shop.json("opt-out remove --user ada --category marketing");
    assert_eq!(opted_out(), 0);
}

#[test]
fn each_push_of_a_batch_has_its_own_category() {
    let nodes = nodes();
    let _steady = nodes.steady();
    let id = nodes.registered("tv");
    nodes.command(&["opt-out", "add", &id, "--category", "marketing"]);
    let lines = ["marketing", "marketing", "", "orders", "marketing"]
        .map(|name| json!({ "to": format!("terminal:{id}"), "topic": "news", "category": name }).to_string());
    let pushes = nodes.push_all(&lines.join("\n"));
    assert_eq!(pushes.iter().map(|push| nodes.count(*push, "dropped")).collect::<Vec<_>>(), [1, 1, 0, 0, 1]);
}
