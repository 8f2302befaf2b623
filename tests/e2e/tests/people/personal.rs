//! Records, templates, caps, variants and fallbacks per user, from the command line to terminals and a receiver.

use std::fs;

use harness::{client::Client, cluster::find_binary, eventually, released, site::Site};
use serde_json::{Value, json};

use crate::{
    backup::operator::{new_site, site_of},
    receiver::Receiver,
};

/// Ada has a phone and a tablet, and Bob has a TV.
pub(super) fn start(control: u64) -> Site {
    let site = new_site(control, 0);
    eventually("the cluster has level 9", || site.succeeds("user set ada --tag name=Ada&\"Co\""));
    for (terminal, user) in [("phone", "ada"), ("tablet", "ada"), ("tv", "bob")] {
        site.ok(&format!("terminal register {terminal} --alias {user}"));
    }
    site
}

fn notification(client: &mut Client) -> Value {
    serde_json::from_slice(&client.take().payload).unwrap()
}

#[test]
fn each_terminal_gets_a_template_with_its_own_values_and_in_order() {
    let site = start(1);
    let [mut phone, mut tv] = ["phone", "tv"].map(|id| site.open(1, &site.login(id).resume()));
    site.ok("push --to all --template --title Hi-{{name|you}} --link https://shop.example/?n={{name|}}");
    site.ok("push --to all --title {{name}}");
    let mut tablet = site.open(1, &site.login("tablet").resume());
    let of_ada = json!({ "title": "Hi-Ada&\"Co\"", "link": "https://shop.example/?n=Ada%26%22Co%22" });
    let of_bob = json!({ "title": "Hi-you", "link": "https://shop.example/?n=" });
    for (client, expected) in [(&mut phone, &of_ada), (&mut tablet, &of_ada), (&mut tv, &of_bob)] {
        assert_eq!(
            [notification(client), notification(client)],
            [expected.clone(), json!({ "title": "{{name}}" })]
        );
    }
    site.refuses("push --to all --template --title Hi-{{name}}", "1 of 3 terminals lack the tag \"name\"");
    site.refuses("push --to all --template --title Hi-{{name", "at character 4 of \"title\"");
    site.refuses("push --to topic --template --title Hi", "subscribers");
    site.refuses("push --to user:eva --wait-for-device --template --title Hi-{{name}}", "without a device");
    let line =
        "push --to all --template --title Hi --wake --wake-override fcm={\"data\":{\"a\":\"{{name}}\"}}";
    site.refuses(line, "remove its variables");
    site.refuses("push --to user:ada --template --title {{name|}}", "a title would be empty");
    site.refuses("push --to user:ada --template --title T --action a={{name|}}", "a title would be empty");
    site.refuses("push --to all --template --title Hi-{{name}} --dry-run", "1 of 3 terminals lack");
    site.refuses("push --to all --template --title Hi-{{name --dry-run", "at character 4");
    assert_eq!(site.json("push --to user:ada --template --title Hi-{{name}} --dry-run")["audience"], 2);
    site.ok("push --to user:ada --template --title Hi-{{name}}");
}

#[test]
fn caps_and_categories_are_shown_and_enforced() {
    let site = start(1);
    site.ok("app update default --categories news,orders --require-category on --caps news=1/1d");
    site.refuses("push --to all --title T", "news,orders");
    site.refuses("push --to all --title T --category nwes", "has not declared");
    site.ok("push --to user:ada --title T --category news");
    assert_eq!(site.json("push --to all --title T --category news --dry-run")["capped"], 2);
    let push = site.json("push --to all --title T --category news")["push"].as_u64().unwrap();
    assert_eq!(site.json(&format!("status {push}"))["dropped_by_reason"], json!({ "capped": 2 }));
    assert!(site.ok(&format!("explain {push} phone")).contains("news=1/1d"));
}

#[test]
fn an_unreached_user_gives_one_item_with_their_variant_language_and_values() {
    let (site, receiver) = (start(1), Receiver::new(usize::MAX));
    site.ok(&format!("webhook set --fallback {}", receiver.url));
    site.ok("app update default --fallback-per user");
    site.ok("user set eva --tag name=Eva --language es");
    let variant = |name| json!({ "name": name, "text": { "title": format!("{name} {{{{name|}}}}") }, "texts": { "es": { "title": format!("{name} hola {{{{name|}}}}") } } });
    fs::write(site.dir.join("variants.json"), json!([variant("a"), variant("b")]).to_string()).unwrap();
    let mut tv = site.open(1, &site.login("tv").resume());
    let line = "push --to user:ada,bob,eva --title T --template --variants variants.json --fallback-after 3s --label campaign=sale";
    let push = site.json(line)["push"].as_u64().unwrap();
    tv.take();
    eventually("two items are posted", || receiver.entries("items").len() == 2);
    let mut items = receiver.entries("items");
    items.sort_by_key(|item| item["key"].to_string());
    for (item, (user, reason, text)) in
        items.iter().zip([("ada", "pending", "Ada&\"Co\""), ("eva", "no-device", "hola Eva")])
    {
        let title = format!("{} {text}", item["variant"].as_str().unwrap());
        assert_eq!(
            json!([item["key"], item["reason"], item["notification"]["title"]]),
            json!([format!("{push}:{user}"), reason, title])
        );
    }
    assert_eq!(site.json(&format!("status {push}"))["fallback"]["handed_over"], 2);
    let rows = site.json("status --label campaign=sale --by variant")["rows"].take();
    assert_eq!(rows.as_array().unwrap().last().unwrap()["audience"], 3);
}

#[test]
fn lists_and_funnels_leave_nobody_out() {
    let site = start(1);
    site.ok("user set eva --language es");
    let listed = |flag: &str| site.json(&format!("users{flag}"))["users"].as_array().unwrap().len();
    assert_eq!(["", " --with-records"].map(listed), [2, 3]);

    let unfilled = site.run(r#"push --to user:bob --title T --texts {"es":{"title":"{{name}}"}}"#);
    assert!(String::from_utf8_lossy(&unfilled.stderr).contains("sent as written"), "{unfilled:?}");
    site.ok("opt-out add --alias bob");
    site.refuses("push --to all --title T --variants []", "variants");
    let push = site.json(r#"push --to all --title T --variants [{"name":"a"},{"name":"b"}]"#)["push"].take();
    let rows = site.json(&format!("status {push} --by variant"))["rows"].take();
    assert!(
        rows.as_array().unwrap().iter().any(|row| row["name"] == "(unassigned)" && row["audience"] == 1),
        "{rows}"
    );

    let table = site.ok("pushes --user ada");
    let [header, row] = [0, 1].map(|at| table.lines().nth(at).unwrap());
    assert!(row[header.find("TERMINAL").unwrap()..].starts_with("pending"), "{table}");
}

#[test]
fn a_reminder_warns_that_pushes_of_its_campaign_are_purged() {
    let site = start(1);
    site.ok("cluster settings --retention 1s");
    site.ok("push --to user:bob --title T --label campaign=sale --ttl 1s");
    site.ok("push --to user:ada --title T --label campaign=sale");
    eventually("a push is purged", || site.json("status --label campaign=sale")["purged_pushes"] == 1);
    for flag in ["", " --dry-run"] {
        let output = site.run(&format!("push --to pending:campaign=sale --title T{flag}"));
        assert!(String::from_utf8_lossy(&output.stderr).contains("no longer stored"), "{output:?}");
    }
}

#[test]
fn an_older_edge_never_serves_a_cluster_with_templates() {
    let Some(old) = released::all().unwrap().pop() else { return };
    let mut site = site_of(old, 1, 1);
    let new = find_binary().unwrap();
    site.restart_with(1, &new);
    site.call(1);
    let (login, line) = (site.login("tv").resume(), "push --to all --template --title Hi-{{name|you}}");
    eventually("the edge is named", || String::from_utf8_lossy(&site.run(line).stderr).contains("unfilled"));
    site.stop(2);
    eventually("the template is accepted", || site.succeeds(line));
    site.launch(2);
    eventually("the edge is refused", || site.log(2).contains("templates unfilled"));
    site.restart_with(2, &new);
    assert_eq!(notification(&mut site.open(2, &login))["title"], "Hi-you");
}
