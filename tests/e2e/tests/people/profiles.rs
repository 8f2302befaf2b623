//! Languages, time zones, quiet hours and categories, as the command line and terminals set them.

use harness::{
    V5, V311,
    build::Connect,
    site::{Cli, EDGE, Site},
};
use serde_json::{Value, json};

fn profile(shop: &Cli, id: &str) -> Value {
    let terminal = shop.json(&format!("terminal get {id}"));
    json!([terminal["language"], terminal["time_zone"], terminal["quiet_hours"]])
}

#[test]
fn values_are_stored_in_one_spelling_and_kept_until_they_are_emptied() {
    let site = Site::shared();
    let shop = site.new_app("");
    shop.json("terminal register tv --language PT_br --time-zone europe/berlin --quiet-hours 22:00-7:00");
    shop.json("terminal register tv --tag os=tv");
    assert_eq!(profile(&shop, "tv"), json!(["pt-BR", "Europe/Berlin", "22:00-07:00"]));
    assert_eq!(
        shop.json("terminal update --where all --language= --quiet-hours off --tag a=b")["changed"],
        1
    );
    assert_eq!(profile(&shop, "tv"), json!([null, "Europe/Berlin", "off"]));

    let update = |option| site.ok(&["app", "update", &shop.app, option]);
    assert!(update("--quiet-hours=23:00-06:00").contains("time zone: UTC"));
    assert!(update("--time-zone=asia/saigon").contains("Asia/Ho_Chi_Minh\nquiet hours: 23:00-06:00"));
}

#[test]
fn a_bad_value_is_refused_with_its_field_and_an_example() {
    let site = Site::shared();
    let shop = site.new_app("");
    for (line, field, example) in [
        ("terminal register tv --language english", "terminals[0].language", "pt-BR"),
        ("terminal update --where all --time-zone Berlin", "time_zone", "Europe/Berlin"),
        ("terminal update --where all --quiet-hours 10-7", "quiet_hours", "22:00-07:00"),
        ("opt-out add tv --category a,b", "category", "order-updates"),
        ("push --to topic --topic news --category sales", "category", "id, alias or tag"),
    ] {
        let error = shop.fails(line);
        assert!(error.contains(field) && error.contains(example), "{error}");
    }
}

#[test]
fn a_file_sets_profiles_and_merges_tags_but_not_those_of_the_previous_user() {
    let site = Site::shared();
    let shop = site.new_app("");
    shop.json("terminal register tv --tag os=tv");
    shop.json("terminal sign-in tv --user ada --tag plan=plus");
    let file = shop.file(&shop.app, "id,alias,floor,language,quiet_hours\ntv,bob,2,de_AT,21:00-06:00\n");
    shop.json(&format!("terminal register --from-file {file} --profile-columns --merge-tags"));
    assert_eq!(profile(&shop, "tv"), json!(["de-AT", null, "21:00-06:00"]));
    assert_eq!(shop.json("terminal get tv")["tags"], json!({ "os": "tv", "floor": "2" }));
}

#[test]
fn what_a_terminal_reports_is_stored_before_its_puback() {
    let site = Site::shared();
    let shop = site.new_app("");
    for (version, id) in [(V5, "new"), (V311, "old")] {
        let connect = Connect::new(version, id).login(&shop.app, &shop.credential(id));
        let mut client = site.connect(EDGE, &connect);
        assert_eq!(client.publish("$carillon/language", "zh-hant-tw-u-ca-roc", 1), 0);
        assert_eq!(client.publish("$carillon/time-zone", "Asia/Taipei", 1), 0);
        assert_eq!(profile(&shop, id), json!(["zh-Hant-TW", "Asia/Taipei", null]));
    }
}

#[test]
fn leaving_marketing_keeps_order_notices() {
    let site = Site::shared();
    let shop = site.new_app("");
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
    let site = Site::shared();
    let id = site.registered("tv");
    site.ok(&["opt-out", "add", &id, "--category", "marketing"]);
    let lines = ["marketing", "marketing", "", "orders", "marketing"]
        .map(|name| json!({ "to": format!("terminal:{id}"), "topic": "news", "category": name }).to_string());
    let pushes = site.push_all(&lines.join("\n"));
    assert_eq!(pushes.iter().map(|push| site.count(*push, "dropped")).collect::<Vec<_>>(), [1, 1, 0, 0, 1]);
}
