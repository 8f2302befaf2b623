//! Tests managing apps and terminals. Calls go to a node that forwards them, and terminals connect to other nodes.

use std::{fs, thread};

use harness::{
    V5,
    answer::{number, text},
    build::{Connect, Will},
    client::Client,
    eventually,
    site::{Cli, EDGE, Site},
    unique,
};

/// Reason codes of MQTT 5.
const NOT_AUTHORIZED: u8 = 0x87;
const QUOTA_EXCEEDED: u8 = 0x97;
const ADMINISTRATIVE_ACTION: u8 = 0x98;

/// Creates an app with these quotas, and returns the command line of a token that may do everything in that app.
fn new_app(site: &Site, quotas: &str) -> Cli {
    let app = site.new_app(quotas);
    app.with_token(&app.issue("token owner --scope admin"))
}

fn login_with(app: &Cli, id: &str, credential: &str) -> Connect {
    Connect::new(V5, id).login(&app.app, credential)
}

/// What an app has, of an answer that also says how much it may have.
fn has(json: &str, name: &str) -> u64 {
    let (before, quotas) = json.split_once("\"quotas\":{").expect("quotas");
    let (_, after) = quotas.split_once('}').expect("the end of the quotas");
    number(&format!("{before}{after}"), name)
}

#[test]
fn nothing_of_an_app_is_visible_to_another_over_mqtt_or_grpc() {
    let site = Site::shared();
    let (a, b) = (new_app(&site, ""), new_app(&site, ""));
    let open = |app: &Cli, id: &str, node| site.connect(node, &app.login(id));
    // The same ids, topics and groups.
    let mut listener = open(&b, "listener", 1);
    listener.subscribe("#", 1);
    let mut member = open(&b, "member", 2);
    member.subscribe("$share/g/news", 1);
    let mut own_member = open(&a, "member", 2);
    own_member.subscribe("$share/g/news", 1);
    let will = Some(Will::new("wills", "will of a").qos(1).retain());
    let dying = Connect { will, ..a.login("dying") };
    let dying = site.connect(EDGE, &dying);
    let mut witness = open(&a, "witness", 1);
    witness.subscribe("wills", 1);
    let mut publisher = open(&a, "listener", 1);
    publisher.retain("news", "of a", 1);
    assert_eq!(own_member.take().text(), "of a");
    dying.hang_up();
    assert_eq!(witness.take().text(), "will of a");
    let push = a.push_news("all", "to all of a");
    assert_eq!(publisher.take().text(), "to all of a");

    // What the other app hears is its own, and only that: also what is retained.
    let mut late = open(&b, "late", EDGE);
    late.subscribe("#", 1);
    open(&b, "publisher", 2).publish("news", "of b", 1);
    for hearing in [&mut listener, &mut member, &mut late] {
        assert_eq!(hearing.take().text(), "of b");
    }

    // And over gRPC: neither by number nor by name.
    let id = push.to_string();
    finds_only_its_own(&b, &id);
    let token = b.issue("token reader --scope admin");
    site.refuses(&["status", &id, "--app", &a.app, "--token", &token], "PERMISSION_DENIED");
    // Nor what tells of all apps together.
    for call in [&["cluster", "status"][..], &["terminal", "credential", "spy", "--subscribe", "$SYS/#"]] {
        b.refuses(call, "APP_NOT_ALLOWED");
    }
    // A credential of one app is none of the other, under whichever name it comes.
    let stolen = Connect { user_name: Some(b.app.into_bytes()), ..a.login("listener") };
    assert_eq!(site.connack(1, &stolen), NOT_AUTHORIZED);
    assert_eq!(number(&a.ok(&format!("status {push} --json")), "audience"), 4);
}

/// `id` is a push of another app, and `witness` a terminal of it.
fn finds_only_its_own(b: &Cli, id: &str) {
    for call in [
        &["status", id][..],
        &["status", id, "--terminals", "pending"],
        &["cancel", id],
        &["explain", id, "listener"],
        &["push", "--topic", "x", "--payload", "x", "--to", &format!("all and not delivered:{id}")],
        &["terminal", "get", "witness"],
        &["terminal", "subscriptions", "witness"],
        &["terminal", "delete", "witness"],
        &["push", "--topic", "x", "--payload", "x", "--to", "terminal:witness"],
    ] {
        b.refuses(call, "NOT_FOUND");
    }
    let listed = b.ok("terminal list --limit 0 --json");
    assert!(listed.contains("late") && !listed.contains("witness"), "{listed}");
    let meant = b.ok(&["terminal", "list", "--where", "all or online", "--json"]);
    assert!(meant.contains("late") && !meant.contains("witness"), "{meant}");
    assert_eq!(b.ok("app list --json").matches("\"name\"").count(), 1);
}

#[test]
fn an_app_has_no_more_than_its_quotas_allow() {
    let site = Site::shared();
    let app = new_app(&site, "--terminals 3 --connections 2");
    let credentials = ["one", "two", "three"].map(|id| app.credential(id));
    let said = app.fails("terminal register four");
    assert!(said.contains("RESOURCE_EXHAUSTED") && said.contains("3 registered"), "{said}");
    app.refuses("terminal credential four", "RESOURCE_EXHAUSTED");
    let get = || site.ok(&["app", "get", &app.app, "--json"]);
    assert_eq!(has(&get(), "terminals"), 3);

    // Wherever they are.
    let connect = |n: usize, id: &str| login_with(&app, id, &credentials[n]);
    let mut one = site.connect(1, &connect(0, "one"));
    let _two = site.connect(EDGE, &connect(1, "two"));
    assert_eq!(site.connack(2, &connect(2, "three")), QUOTA_EXCEEDED);
    assert_eq!(has(&get(), "connections"), 2);
    site.ok(&["app", "update", &app.app, "--connections", "3"]);
    let mut three = site.connect(2, &connect(2, "three"));

    // Messages count until they are purged, and retained ones as long as they are.
    site.ok(&["app", "update", &app.app, "--stored-bytes", "1000"]);
    let large = "x".repeat(600);
    app.push_news("all", &large);
    let said = app.fails(&["push", "--to", "all", "--topic", "news", "--payload", &large]);
    assert!(said.contains("RESOURCE_EXHAUSTED") && said.contains("1000 bytes"), "{said}");
    assert_eq!(one.take().text(), large);
    assert_eq!(one.retain("news", &large, 1), QUOTA_EXCEEDED);
    site.ok(&["app", "update", &app.app, "--stored-bytes", "0"]);
    assert_eq!(one.retain("news", &large, 1) & 0x80, 0);

    // However they are pushed.
    site.ok(&["app", "update", &app.app, "--pushes-per-s", "1", "--pushes-burst", "5"]);
    assert_eq!(three.take().text(), large);
    let reasons: Vec<u8> = (0..12).map(|_| three.publish("news", "fast", 1)).collect();
    let accepted = reasons.iter().filter(|reason| **reason & 0x80 == 0).count();
    assert!((5..9).contains(&accepted) && reasons.contains(&QUOTA_EXCEEDED), "{reasons:?}");
    // While a process starts, a push may become free: so many at once do not all get one.
    let push = "push --to all --topic news --payload x";
    let outputs: Vec<_> = thread::scope(|scope| {
        let pushes: Vec<_> = (0..8).map(|_| scope.spawn(|| app.run(push))).collect();
        pushes.into_iter().map(|push| push.join().expect("a push")).collect()
    });
    let refused = outputs.iter().find(|output| !output.status.success()).expect("one is refused");
    let said = String::from_utf8_lossy(&refused.stderr);
    assert!(said.contains("RESOURCE_EXHAUSTED") && said.contains("try again in"), "{said}");
}

#[test]
fn a_deleted_app_is_gone_at_once_and_its_name_is_free_when_everything_of_it_is_removed() {
    let site = Site::shared();
    let app = new_app(&site, "");
    let other = new_app(&site, "");
    let credential = app.credential("tv");
    let mut tv = site.connect(EDGE, &login_with(&app, "tv", &credential).resume());
    tv.subscribe("news", 1);
    let mut stays = site.connect(EDGE, &other.login("tv"));
    app.push_news("all", "hello");
    assert_eq!(tv.take().text(), "hello");
    tv.retain("kept", "message", 1);
    let before = number(&site.ok(&["app", "get", &app.app, "--json"]), "id");
    site.refuses(&["app", "delete", &app.app, "--confirm", "something"], "INVALID_ARGUMENT");
    site.refuses("app delete default --confirm default", "FAILED_PRECONDITION");
    app.refuses(&["app", "delete", &app.app, "--confirm", &app.app], "PERMISSION_DENIED");

    site.ok(&["app", "delete", &app.app, "--confirm", &app.app]);
    site.refuses(&["app", "get", &app.app], "NOT_FOUND");
    app.refuses("terminal list", "UNAUTHENTICATED");
    let push = ["push", "--to", "all", "--topic", "x", "--payload", "x", "--app", &app.app];
    site.refuses(&push, "NOT_FOUND");
    tv.is_thrown_out(&[NOT_AUTHORIZED, ADMINISTRATIVE_ACTION]);
    let again = Client::ask(site.mqtt(1), &login_with(&app, "tv", &credential)).1;
    assert_eq!(again.reason, NOT_AUTHORIZED);
    stays.ping();

    eventually("the name is free", || {
        let answer = site.run(&["app", "create", &app.app, "--json"]);
        assert!(
            answer.status.success()
                || String::from_utf8_lossy(&answer.stderr).contains("FAILED_PRECONDITION")
        );
        answer.status.success()
    });
    let after = site.ok(&["app", "get", &app.app, "--json"]);
    assert!(number(&after, "id") > before, "{after}");
    assert_eq!((has(&after, "terminals"), has(&after, "stored_bytes")), (0, 0));
    assert!(app.fails("terminal list").contains("UNAUTHENTICATED"), "a token of the app before it");
    let again = Client::ask(site.mqtt(1), &login_with(&app, "tv", &credential)).1;
    assert_eq!(again.reason, NOT_AUTHORIZED);
}

#[test]
fn terminals_come_by_the_thousand_and_are_changed_listed_and_deleted_by_expression() {
    let site = Site::shared();
    let app = new_app(&site, "--terminals 12001");
    register_twelve_thousand(&app);
    update_and_list(&app);

    // One is connected and has a push in flight, one is not.
    let credential = app.credential("t00000");
    let mut tv = site.connect(EDGE, &login_with(&app, "t00000", &credential).resume());
    let small = app.push_news("terminal:t00000,t00001,t00002", "few");
    let broad = app.push_news("seen:1d and not tag:os=phone", "many");
    assert_eq!((tv.message().text(), tv.message().text()), ("few".to_owned(), "many".to_owned()));
    let seen = app.ok("terminal get t00000 --json");
    let before = number(&seen, "no");
    assert_eq!(text(&seen, "last_seen").len(), "2026-11-25".len());
    app.refuses("terminal delete t00000 nobody", "NOT_FOUND");
    let preview = app.ok("terminal delete --where tag:os=tv --json");
    assert_eq!(number(&preview, "meant"), 6_000);
    let answer = app.ok(&["terminal", "delete", "--where", "tag:os=tv and seen:1d", "--yes", "--json"]);
    assert_eq!(number(&answer, "deleted"), 6_000);
    let answer = app.ok("terminal delete --where tag:os=tv --yes --json");
    assert_eq!(number(&answer, "deleted"), 0, "nobody is no error");
    tv.ends(&[ADMINISTRATIVE_ACTION]);
    let said = app.ok(&format!("status {small} --json"));
    assert_eq!((number(&said, "sent"), number(&said, "dropped"), number(&said, "pending")), (1, 1, 1));
    let said = app.ok(&format!("status {broad} --json"));
    assert_eq!((number(&said, "terminal-deleted"), number(&said, "sent")), (5_999, 1));
    let answer = app.ok("terminal list --limit 0 --json");
    assert_eq!(answer.matches("\"id\"").count(), 6_000);

    // The id may come back; its number and its credential do not.
    app.ok("terminal register t00000");
    let after = number(&app.ok("terminal get t00000 --json"), "no");
    assert!(after > before);
    let old = Client::ask(site.mqtt(1), &login_with(&app, "t00000", &credential)).1;
    assert_eq!(old.reason, NOT_AUTHORIZED);
    let fresh = Client::ask(site.mqtt(1), &app.login("t00000").resume()).1;
    assert_eq!((fresh.reason, fresh.session_present), (0, false));
    assert_eq!(has(&site.ok(&["app", "get", &app.app, "--json"]), "terminals"), 6_001);
}

fn register_twelve_thousand(app: &Cli) {
    let file = std::env::temp_dir().join(unique("terminals"));
    let line = |n: u32| match n % 2 {
        0 => format!("t{n:05} os=tv floor={}\n", n % 10),
        _ => format!(
            "{{\"id\": \"t{n:05}\", \"tags\": {{\"os\": \"phone\"}}, \"alias\": \"user {}\"}}\n",
            n % 7
        ),
    };
    fs::write(&file, (0..12_000).map(line).collect::<String>()).expect("a file");
    let from_file = ["terminal", "register", "--from-file", &file.to_string_lossy(), "--json"];
    let answer = app.ok(&from_file);
    assert_eq!((number(&answer, "registered"), number(&answer, "updated")), (12_000, 0));
    // More than the quota: all of it that fits in whole commands, and where it stopped.
    fs::write(&file, (0..20_000).map(line).collect::<String>()).expect("a file");
    let said = app.fails(&from_file);
    assert!(
        said.contains("stopped at terminal 12001 of 20000") && said.contains("RESOURCE_EXHAUSTED"),
        "{said}"
    );
    fs::write(&file, (10_000..12_005).map(|n| format!("t{n:05}\n")).collect::<String>()).expect("a file");
    let [list, out] = [file.clone(), file.with_extension("out")].map(|path| path.display().to_string());
    app.refuses(
        &["terminal", "credential", "--from-file", &list, "--out", &out],
        "the first 2000 of 2005 terminals are registered",
    );
    fs::write(&file, "t1\nt 2\n").expect("a file");
    app.refuses(&from_file, "line 2");
    fs::remove_file(&file).expect("a file");
}

fn update_and_list(app: &Cli) {
    let update = |meant: &str, change: &[&str]| {
        let answer = app.ok(&[&["terminal", "update", "--where", meant, "--json"], change].concat());
        number(&answer, "changed")
    };
    assert_eq!(
        update("tag:os=tv and not tag:floor=0", &["--tag", "lobby=no", "--remove-tag", "floor"]),
        4_800
    );
    assert_eq!(update("tag:os=tv and not tag:floor=0", &["--tag", "lobby=no", "--remove-tag", "floor"]), 0);
    assert_eq!(update("alias:\"user 3\"", &["--alias", ""]), 857);
    let list = |meant: &str, more: &[&str]| {
        app.ok(&[&["terminal", "list", "--where", meant, "--json"], more].concat())
    };
    assert_eq!(list("tag:lobby=no", &["--limit", "0"]).matches("\"id\"").count(), 4_800);
    let page = list("tag:lobby=no", &["--limit", "2", "--after", "t00002"]);
    assert!(
        page.contains("t00004") && page.contains("t00006") && page.matches("\"id\"").count() == 2,
        "{page}"
    );
    app.refuses("terminal list --where topic", "INVALID_ARGUMENT");
    assert_eq!(list("not seen:90d", &[]).matches("\"id\"").count(), 0, "all were registered today");
}
