//! Tests audience features that users of other push services expect.

use super::*;

#[test]
fn unknown_ids_of_a_list_are_told_and_refuse_it_only_when_asked_to() {
    let site = fleet();
    let ids: Vec<_> = (0..3_000).map(|n| format!("tv-{n}")).collect();
    site.ok(&format!("terminal register --from-file {}", site.file("ids", &ids[20..].join("\n"))));
    let push = format!("push --topic news --idempotency-key k --to terminal:{}", ids.join(","));
    let (first, mut unknown) = (site.json(&push), ids[..20].to_vec());
    unknown.sort();
    assert_eq!((&first["audience"], &first["unknown"]), (&json!(2_980), &json!(unknown)));
    assert_eq!(site.json(&format!("{push} --dry-run"))["unknown"], first["unknown"]);
    site.ok("terminal register tv-0");
    assert_eq!(site.json(&push)["unknown"], first["unknown"], "a repetition answers what the first call did");
    for refused in [
        &["terminal:tv-1,tv-20", "--refuse-unknown"][..],
        &["terminal:tv-1,tv-2"],
        &["terminal:tv-1"],
        &["all and not terminal:tv-1,tv-20"],
    ] {
        let said = site.fails(&[&["push", "--topic", "news", "--to"], refused].concat());
        assert!(said.contains("not registered: tv-1"), "{refused:?}: {said}");
    }
}

#[test]
fn the_app_decides_about_unknown_ids_unless_the_request_does() {
    let site = fleet();
    site.ok("terminal register tv-1");
    assert_eq!(site.json("app get default")["unknown_ids"], "skip");
    assert_eq!(site.json("app create strict --unknown-ids refuse")["unknown_ids"], "refuse");
    for (setting, option, is_accepted) in [
        ("refuse", None, false),
        ("refuse", Some("skip-unknown"), true),
        ("skip", None, true),
        ("skip", Some("refuse-unknown"), false),
    ] {
        assert_eq!(site.json(&format!("app update default --unknown-ids {setting}"))["unknown_ids"], setting);
        let flag = option.map(|option| format!(" --{option}")).unwrap_or_default();
        let push = format!("push --to terminal:tv-1,nobody --topic news{flag}");
        let mut line = json!({ "to": "terminal:tv-1,nobody", "topic": "news" });
        option.into_iter().for_each(|option| line[option] = true.into());
        let batch = format!("push --batch {}", site.file("batch", &line.to_string()));
        for command in [format!("{push} --dry-run"), push, batch] {
            let output = site.run(&command);
            let said = String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned();
            let expected = if is_accepted { "left out: nobody" } else { "TERMINAL_NOT_FOUND" };
            assert!(output.status.success() == is_accepted && said.contains(expected), "{command}: {said}");
        }
    }
    let both = r#"{"to": "all", "topic": "news", "skip-unknown": true, "refuse-unknown": true}"#;
    let output = site.run(&["push", "--batch", &site.file("batch", both)]);
    assert!(String::from_utf8_lossy(&output.stdout).contains("FIELDS_CONFLICT"), "{output:?}");
}

#[test]
fn tags_are_compared_and_have_several_values() {
    let site = fleet();
    for (id, tags) in [
        ("a", "fw=2.2.9 --tag t=-4"),
        ("b", "fw=2.3 --tag t=0.25"),
        ("c", "fw=2.10 --tag t=0.5"),
        ("d", "fw=new"),
    ] {
        site.ok(&format!("terminal register {id} --tag {tags} --list-tag likes=news --list-tag likes={id}"));
    }
    let compared = ["tag:fw<2.3", "tag:fw<=2.3", "tag:fw>2.9", "tag:t<+0.3", "not tag:fw>=0"];
    assert_eq!(compared.map(|it| terminals_in(&site, it)), ["a", "a b", "c", "a b", "d"]);
    site.ok("terminal update --where terminal:a,b --add-tag likes=c --drop-tag likes=news");
    site.ok("terminal update --where terminal:d --tag likes=tea --add-tag fw=1.0");
    let valued = ["tag:likes=news", "tag:likes=c", "tag:likes=d", "tag:fw<2"];
    assert_eq!(valued.map(|it| terminals_in(&site, it)), ["c", "a b c", "", "d"]);
    let known = site.json("terminal get d");
    assert_eq!(
        (&known["tags"], &known["tag_lists"]),
        (&json!({ "likes": "tea" }), &json!({ "fw": ["1.0", "new"] }))
    );
    site.ok("terminal register e --tag fw<=2.3");
    assert_eq!(terminals_in(&site, "tag:fw<=2.3"), "e", "a key that ends with < is written as ever");
}

#[test]
fn a_saved_audience_is_evaluated_by_each_push_and_outlives_its_terminals() {
    let site = fleet();
    ["a --tag beta=1", "b", "c"].iter().for_each(|new| drop(site.ok(&format!("terminal register {new}"))));
    site.ok(&["audience", "save", "beta", "tag:beta=1 or terminal:b"]);
    assert_eq!(terminals_in(&site, "saved:beta"), "a b");
    site.ok("terminal delete b");
    site.ok("terminal register c --tag beta=1");
    let push = site.push_news("saved:beta and not terminal:a", "");
    assert_eq!(site.listed(push, "pending"), ["c".to_owned()].into());
    assert_eq!(site.json("audience list")["audiences"][0]["expression"], "tag:beta=1 or terminal:b");
    site.refuses("audience save deep saved:beta", "AUDIENCE_INVALID");
    site.ok("audience remove beta");
    site.refuses("push --topic news --to saved:beta", "AUDIENCE_NOT_FOUND");
}

#[test]
fn the_terminals_that_displayed_or_opened_a_push_are_an_audience() {
    let site = fleet();
    let mut clients = ["a", "b", "c"].map(|id| site.open(EDGE, &site.login(id)));
    let small = site.push_news("all", "");
    let more: Vec<_> = (0..100).map(|n| format!("tv-{n}")).collect();
    site.ok(&format!("terminal register --from-file {}", site.file("ids", &more.join("\n"))));
    let broad = site.push_news("all", "end");
    clients.iter_mut().for_each(|client| drop(client.until("end")));
    for push in [small, broad] {
        for (client, what) in [(0, "displayed"), (1, "displayed"), (1, "opened")] {
            assert_eq!(clients[client].publish(&format!("$carillon/{what}"), &push.to_string(), 1), 0);
        }
        assert_eq!(terminals_in(&site, &format!("opened:{push}")), "b");
        assert_eq!(terminals_in(&site, &format!("displayed:{push} and not opened:{push}")), "a");
    }
}
