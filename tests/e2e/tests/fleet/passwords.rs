//! Tests login with user names and passwords.

use super::*;

#[test]
fn users_of_a_real_password_file_log_in_are_registered_and_get_pushes() {
    let site = fleet();
    let file = site.file("passwd", "");
    for (method, user) in [("sha512-pbkdf2", "ada"), ("sha512", "bob")] {
        let made = Command::new("mosquitto_passwd")
            .args(["-H", method, "-b", &file, user, "pass word"])
            .output()
            .unwrap();
        assert!(made.status.success(), "{made:?}");
    }
    site.ok("app create shop");
    assert_eq!(site.json(&format!("login passwd import {file} --app shop"))["changed"], 2);
    site.ok("login add passwd --app shop --register --alias mqtt:user");
    let mut ada = site.open(EDGE, &device("tv-1", "ada", "pass word"));
    let mut bob = site.open(CONTROL, &Connect::new(V311, "tv-2").login("bob", "pass word"));
    for (user, client) in [("ada", &mut ada), ("bob", &mut bob)] {
        site.ok(&format!("push --app shop --to alias:{user} --topic news --payload {user}"));
        assert_eq!(client.take().payload, user.as_bytes());
    }
    assert_eq!(site.json(&format!("login passwd import {file} --app shop"))["changed"], 0);
    ada.ping();
    assert_eq!(
        [("ada", "wrong"), ("eve", "pass word")]
            .map(|(user, pw)| site.connack(EDGE, &device("tv-3", user, pw))),
        [BAD_PASSWORD; 2]
    );
    site.refuses("login test --client-id tv-3 --user ada --password wrong", "the password is wrong");
    let told = site.ok("login passwd list --app shop --json") + &site.ok("audit --json");
    assert!(told.contains("pbkdf2") && told.contains("user.set") && !told.contains('$'), "{told}");
}

#[test]
fn a_terminal_leaves_with_its_password_its_user_and_its_step() {
    let site = fleet();
    site.ok("login add passwd");
    let [mut ada, mut bob, mut eve] = ["ada", "bob", "eve"].map(|user| {
        set_user(&site, user, "old", &[]);
        site.open(EDGE, &device(user, user, "old"))
    });
    set_user(&site, "ada", "new", &[]);
    ada.is_thrown_out(&[NOT_AUTHORIZED]);
    assert_eq!(
        ["old", "new"].map(|password| site.connack(EDGE, &device("ada", "ada", password))),
        [BAD_PASSWORD, 0]
    );
    site.ok("login passwd remove bob");
    bob.is_thrown_out(&[NOT_AUTHORIZED]);
    site.refuses("login add passwd", "--replace");
    site.ok("login add passwd --replace --register");
    eve.ping();
    site.ok("login remove passwd");
    eve.is_thrown_out(&[NOT_AUTHORIZED]);
}

#[test]
fn an_edge_that_had_no_link_when_a_user_was_removed_ends_its_connection_afterwards() {
    let mut site = fleet();
    site.ok("login add passwd");
    let [mut ada, mut bob] = ["ada", "bob"].map(|user| {
        set_user(&site, user, "pw", &[]);
        site.open(EDGE, &device(user, user, "pw"))
    });
    site.pause(EDGE);
    site.kill(CONTROL);
    site.launch(CONTROL);
    site.at(CONTROL).ok("login passwd remove ada --timeout 60s");
    site.heal();
    // On a slow machine the edge may have been declared dead meanwhile, and then closes all connections.
    if ada.ends(&[NOT_AUTHORIZED, UNAVAILABLE]) == Some(NOT_AUTHORIZED) {
        bob.ping();
    }
    site.open(EDGE, &device("bob", "bob", "pw"));
}

#[test]
fn a_revoked_terminal_stays_out_with_the_right_password_until_it_is_readmitted() {
    let site = fleet();
    site.ok("login add passwd");
    set_user(&site, "fleet", "pw", &[]);
    let [mut stolen, mut other] = ["tv-1", "tv-2"].map(|id| site.open(EDGE, &device(id, "fleet", "pw")));
    for _ in 0..2 {
        site.ok("terminal revoke tv-1");
        stolen.is_thrown_out(&[NOT_AUTHORIZED]);
        assert_eq!(site.connack(EDGE, &device("tv-1", "fleet", "pw")), NOT_AUTHORIZED);
        site.refuses("login test --client-id tv-1 --user fleet --password pw", "terminal readmit");
        site.ok("terminal readmit tv-1");
        stolen = site.open(EDGE, &device("tv-1", "fleet", "pw"));
    }
    other.ping();
}

#[test]
fn password_guesses_are_throttled_but_a_known_terminal_is_not() {
    let site = fleet();
    site.ok("login add passwd");
    set_user(&site, "ada", "right", &[]);
    site.open(EDGE, &device("tv-1", "ada", "right")).bye();
    let guesses =
        (0..100).take_while(|n| site.connack(EDGE, &device("guest", "ada", &n.to_string())) != BUSY).count();
    assert!((10..100).contains(&guesses), "{guesses}");
    assert_eq!(site.connack(EDGE, &device("tv-1", "ada", "right")), 0);
}

#[test]
fn the_administrator_of_an_app_manages_its_users_and_no_steps() {
    let site = fleet();
    site.ok("app create shop");
    let token = site.issue("token ada --scope admin --app shop");
    set_user(&site, "bob", "pw", &["--app", "shop", "--token", &token]);
    for line in
        ["login add passwd --app shop", "login list", "login passwd list", "login rules clear --app shop"]
    {
        site.refuses(&format!("{line} --token {token}"), "this token is for app");
    }
    let file = site.file("password", "pw");
    let line = ["login", "passwd", "set", "bob", "--password-file", &file, "--rule", "allow all $SYS/#"];
    site.refuses(&[&line[..], &["--app", "shop", "--token", &token]].concat(), "$SYS");
}

#[test]
fn an_id_that_the_edge_made_up_is_not_registered() {
    let site = fleet();
    set_user(&site, "ada", "pw", &[]);
    site.ok("login add passwd --register");
    for id in ["", "tv-1"] {
        site.open(EDGE, &device(id, "ada", "pw")).bye();
    }
    assert_eq!(terminals_in(&site, "all"), "tv-1");
}

#[test]
fn an_import_leaves_users_their_rules() {
    let site = fleet();
    set_user(&site, "ada", "old", &["--rule", "allow all ada/#"]);
    site.ok(&format!("login passwd import {} --hash plain", site.file("users", "ada:new")));
    assert_eq!(site.json("login passwd list")["rules"], json!(["allow all ada/#"]));
}

#[test]
fn a_new_password_leaves_a_user_its_rules() {
    let site = fleet();
    set_user(&site, "eve", "old", &["--rule", "deny all doors/#"]);
    set_user(&site, "eve", "new", &[]);
    assert_eq!(site.json("login passwd list")["rules"], json!(["deny all doors/#"]));
    set_user(&site, "eve", "new", &["--clear-rules"]);
    assert_eq!(site.json("login passwd list")["rules"], json!([]));
}
