//! Tests the ACL rules that `carillon import` reads from an ACL file.

use super::*;

fn rules(site: &Site) -> [Value; 2] {
    ["login passwd list", "login rules show"].map(|line| site.json(line)["rules"].take())
}

#[test]
fn a_deny_reaches_a_user_that_exists_and_refuses_the_import_otherwise() {
    let site = fleet();
    let import =
        format!("import {}", site.file("acl", "user guest\ntopic deny doors/#\npattern readwrite #\n"));
    site.refuses(&import, "guest");
    assert_eq!(site.json("login rules show")["rules"], json!([]));

    set_user(&site, "guest", "pw", &[]);
    site.ok("login add passwd");
    site.ok(&import);
    let mut guest = site.open(EDGE, &device("tv-1", "guest", "pw"));
    assert_eq!(guest.publish("doors/open", "", 1), NOT_AUTHORIZED);
}

#[test]
fn a_second_import_removes_the_rules_that_the_file_has_lost() {
    let site = fleet();
    let passwd = site.file("passwd", "ada:pw");
    let import =
        |acl, more| site.ok(&format!("import {passwd} {} --hash plain{more}", site.file("acl", acl)));
    import("pattern read old\nuser ada\ntopic readwrite #\n", "");
    let before = rules(&site);
    assert_eq!(before, [json!(["allow all #"]), json!(["allow subscribe old", "deny all #"])]);
    import("pattern read new\n", " --keep-rules");
    site.ok(&format!("import {passwd} --hash plain"));
    assert_eq!(rules(&site), before);
    import("pattern read new\n", "");
    assert_eq!(rules(&site), [json!([]), json!(["allow subscribe new", "deny all #"])]);
    import("user ada\ntopic deny a\n", "");
    assert!(import("pattern read new\n", " --only rules").contains("lose a deny"));
    assert_eq!(rules(&site)[0], json!([]));
}

#[test]
fn a_file_with_rules_of_users_only_leaves_the_app_its_rules() {
    let site = fleet();
    set_user(&site, "ada", "pw", &[]);
    site.ok(&["login", "rules", "set", "allow all news"]);
    let answer =
        json!({ "username": "ada", "rules": [{ "permission": "deny", "action": "all", "topic": "a" }] });
    site.ok(&format!("import {}", site.file("users.json", &answer.to_string())));
    assert_eq!(rules(&site), [json!(["deny all a"]), json!(["allow all news"])]);
}

#[test]
fn a_second_import_from_emqx_removes_the_last_rule_for_all_users() {
    let site = fleet();
    let import =
        |rules| site.ok(&format!("import {}", site.file("all.json", &json!({ "rules": rules }).to_string())));
    import(json!([{ "permission": "allow", "action": "all", "topic": "a" }]));
    import(json!([]));
    assert_eq!(site.json("login rules show")["rules"], json!(["deny subscribe $SYS/#"]));
}
