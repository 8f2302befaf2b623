//! Tests that no user can log in as a terminal that another user owns.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use harness::released;
use rcgen::{KeyPair, SigningKey as _};
use ring::hmac;

use super::{mosquitto::Mosquitto, *};

/// Adds a step for tokens; returns what signs them.
pub(crate) fn issuer(site: &Site, options: &str) -> impl Fn(Value) -> String + use<> {
    let key = KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap();
    site.ok(&format!("login add jwt --public-key {} {options}", site.file("key", &key.public_key_pem())));
    move |claims| token("EdDSA", claims, |message| key.sign(message).unwrap())
}

fn token(algorithm: &str, claims: Value, sign: impl Fn(&[u8]) -> Vec<u8>) -> String {
    let message =
        [json!({ "alg": algorithm }), claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
    format!("{message}.{}", URL_SAFE_NO_PAD.encode(sign(message.as_bytes())))
}

fn with_ann_and_eve(options: &str) -> Site {
    let site = fleet();
    set_user(&site, "ann", "pw", &[]);
    set_user(&site, "eve", "pw", &[]);
    site.ok(&format!("login add passwd {options}"));
    site.open(EDGE, &device("probe", "eve", "pw")).bye();
    site
}

#[test]
fn a_terminal_belongs_to_its_first_user_until_the_operator_says_otherwise() {
    let site = with_ann_and_eve("--register");
    let codes = || ["ann", "eve"].map(|user| site.connack(EDGE, &device("phone", user, "pw")));
    assert_eq!(codes(), [0, NOT_AUTHORIZED]);
    assert_eq!(site.json("terminal get phone")["owner"], "user \"ann\" of passwd");
    assert!(site.output("login test --client-id phone --user eve --password pw").contains("belongs to user"));
    site.ok("terminal owner phone --user eve");
    assert_eq!(codes(), [NOT_AUTHORIZED, 0]);
    site.ok("terminal owner phone --shared");
    assert_eq!(codes(), [0, 0]);
    site.ok("terminal owner phone --release");
    assert_eq!(codes(), [0, NOT_AUTHORIZED]);
    site.ok("terminal delete phone");
    site.ok("terminal readmit phone");
    assert_eq!(site.connack(EDGE, &device("phone", "eve", "pw")), 0);
}

#[test]
fn the_session_of_an_unregistered_id_keeps_its_owner_when_the_step_is_added_again() {
    let site = with_ann_and_eve("");
    site.open(EDGE, &device("phone", "ann", "pw").resume()).bye();
    site.ok("login remove passwd");
    site.ok("login add passwd --name again");
    site.open(EDGE, &device("phone", "ann", "pw").resume()).bye();
    assert_eq!(site.connack(EDGE, &device("phone", "eve", "pw").resume()), NOT_AUTHORIZED);
}

#[test]
fn no_user_takes_a_terminal_that_has_a_credential_or_a_token_unless_the_step_shares_the_app() {
    let site = with_ann_and_eve("--share-ids step");
    let sign = issuer(&site, "--register");
    site.open(EDGE, &device("any", "", &sign(json!({ "sub": "meter" })))).bye();
    site.login("tv");
    site.open(EDGE, &device("phone", "ann", "pw")).bye();
    let codes = || ["phone", "meter", "tv"].map(|id| site.connack(EDGE, &device(id, "eve", "pw")));
    assert_eq!(codes(), [0, NOT_AUTHORIZED, NOT_AUTHORIZED]);
    site.ok("login add passwd --replace --share-ids app");
    eventually("the edge has the new step", || codes() == [0; 3]);
}

#[test]
fn a_credential_displaces_a_user_who_took_the_id_first() {
    let site = with_ann_and_eve("--register");
    site.open(EDGE, &device("tv", "eve", "pw")).bye();
    site.open(EDGE, &site.login("tv")).bye();
    eventually("the user is refused", || site.connack(EDGE, &device("tv", "eve", "pw")) == NOT_AUTHORIZED);
}

#[test]
fn a_user_keeps_its_terminal_when_the_secret_of_its_tokens_is_changed() {
    let site = fleet();
    for name in ["old", "new"] {
        let secret = name.repeat(11);
        site.ok(&format!(
            "login add jwt --name {name} --terminal mqtt:client-id --secret-file {}",
            site.file(name, &secret)
        ));
        let key = hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes());
        let token =
            token("HS256", json!({ "sub": "ann" }), |message| hmac::sign(&key, message).as_ref().to_vec());
        site.open(EDGE, &device("phone", "", &token)).bye();
    }
}

#[test]
fn tokens_without_a_subject_are_told_apart_by_their_user_name() {
    let site = fleet();
    let sign = issuer(&site, "--terminal mqtt:client-id");
    let login = |user| device("phone", "", &sign(json!({ "username": user })));
    site.open(EDGE, &login("ann")).bye();
    assert_eq!(site.connack(EDGE, &login("eve")), NOT_AUTHORIZED);
}

#[test]
fn a_revoked_credential_does_not_displace_a_user() {
    let site = with_ann_and_eve("");
    let revoked = site.login("tv");
    for line in ["terminal revoke tv", "terminal readmit tv", "terminal owner tv --user ann"] {
        site.ok(line);
    }
    let ann = device("tv", "ann", "pw");
    site.open(EDGE, &ann).bye();
    assert_eq!([&revoked, &ann].map(|connect| site.connack(EDGE, connect)), [NOT_AUTHORIZED, 0]);
    assert_eq!(site.json("terminal get tv")["owner"], "user \"ann\" of passwd");
}

#[test]
fn an_anonymous_client_cannot_take_the_session_of_a_user() {
    let site = start(Site::with(1, 1).anonymous(), "");
    set_user(&site, "ann", "pw", &[]);
    site.ok("login add passwd");
    let mut ann = site.open(EDGE, &device("phone", "ann", "pw").resume());
    assert_eq!(
        ["phone", "other"].map(|id| site.connack(EDGE, &Connect::new(V5, id).resume())),
        [NOT_AUTHORIZED, 0]
    );
    ann.ping();
}

#[test]
fn an_edge_of_the_second_release_fails_a_step_with_options_that_it_cannot_check() {
    let Some(old) = released::second().unwrap() else { return };
    let mut site = with_ann_and_eve("");
    site.restart_with(EDGE, &old);
    site.heal();
    let ann = device("phone", "ann", "pw");
    for option in ["--user-prefix ev", "--require mqtt:user=eve"] {
        site.ok("login add passwd --replace");
        site.open(EDGE, &ann).bye();
        site.ok(&format!("login add passwd --replace {option}"));
        eventually("the step fails", || site.connack(EDGE, &ann) == UNAVAILABLE);
    }
}

#[test]
fn a_required_claim_binds_a_token_to_its_client_and_its_user_name() {
    let site = fleet();
    site.refuses("login add certificate --require cn={client}", "unknown placeholder");
    let required = "--require clientid=${clientid} --require name={mqtt:user} --require groups=tvs";
    let sign = issuer(&site, &format!("--terminal mqtt:client-id {required}"));
    let token = |group| {
        sign(
            json!({ "clientid": "tv-1", "name": "ann", "groups": ["all", group], "acl": { "pub": ["up/${username}"] } }),
        )
    };
    let mut client = site.open(EDGE, &device("tv-1", "ann", &token("tvs")));
    assert!(client.publish("up/ann", "on", 1) < 0x80);
    let others = [("tv-2", "ann", "tvs"), ("tv-1", "eve", "tvs"), ("tv-1", "ann", "radios")];
    assert_eq!(
        others.map(|(id, user, group)| site.connack(EDGE, &device(id, user, &token(group)))),
        [NOT_AUTHORIZED; 3]
    );
}

#[test]
fn a_step_is_asked_only_about_user_names_with_its_prefix() {
    let site = with_ann_and_eve("--user-prefix ev");
    assert_eq!(site.connack(EDGE, &device("phone", "ann", "pw")), BAD_PASSWORD);
}

/// `phone` of the user `fleet` is offline at mosquitto, with two messages in its queue.
fn with_a_queue(site: &Site) -> Mosquitto {
    let old = Mosquitto::start(site);
    let mut phone = old.open(&Connect::new(V311, "phone").login("fleet", "pw").resume());
    assert_eq!(["devices/phone/down", "news"].map(|filter| phone.subscribe(filter, 1)), [1, 1]);
    phone.bye();
    let mut office = old.open(&device("editor", "office", "pw"));
    office.publish("devices/phone/down", "private", 1);
    office.publish("news", "public", 1);
    site.ok(&format!("import {}", old.file("passwd")));
    site.ok("login add passwd");
    site.open(EDGE, &device("probe", "office", "pw")).bye();
    old
}

#[test]
fn an_imported_session_belongs_to_its_user_and_its_queue_obeys_the_rules() {
    let site = fleet();
    let old = with_a_queue(&site);
    site.ok(&format!("import {}", old.save()));
    assert_eq!(site.connack(EDGE, &device("phone", "office", "pw").resume()), NOT_AUTHORIZED);
    site.ok(&["login", "rules", "set", "allow subscribe news"]);
    eventually("the edge has the rules", || {
        site.open(EDGE, &device("probe", "office", "pw")).subscribe("other", 0) == NOT_AUTHORIZED
    });
    assert_eq!(site.open(EDGE, &device("phone", "fleet", "pw").resume()).take().text(), "public");
}

#[test]
fn a_session_is_not_imported_to_a_terminal_that_another_user_owns() {
    let site = fleet();
    let old = with_a_queue(&site);
    site.open(EDGE, &device("phone", "office", "pw")).bye();
    let told = site.json(&format!("import {}", old.save()));
    assert_eq!((&told["sessions"]["taken"], &told["queued"]["taken"]), (&json!(0), &json!(0)));
    assert!(told["left_out"].to_string().contains("another user owns"), "{told}");
    site.ok("terminal owner phone --release");
    assert_eq!(site.json(&format!("import {}", old.save()))["queued"]["taken"], 2);
}

#[test]
fn a_terminal_that_another_user_has_a_session_for_is_not_reported_as_moved() {
    let site = fleet();
    let old = with_a_queue(&site);
    site.open(EDGE, &device("phone", "office", "pw").resume()).bye();
    let told = site.json(&format!("import {}", old.save()))["left_out"].to_string();
    assert!(told.contains("another user owns") && !told.contains("have already moved here"), "{told}");
}

#[test]
fn resubscribe_hides_the_session_from_the_first_connect_and_keeps_its_queue() {
    let site = fleet();
    let old = with_a_queue(&site);
    site.ok(&format!("import {} --resubscribe", old.save()));
    let open = || Client::open_with(site.mqtt(EDGE), &device("phone", "fleet", "pw").resume());
    let (mut phone, first) = open();
    assert_eq!([phone.take().text(), phone.take().text()], ["private", "public"]);
    phone.bye();
    assert_eq!((first.session_present, open().1.session_present), (false, true));
}

#[test]
fn an_import_gives_no_owner_to_a_terminal_that_has_moved_or_when_told_not_to() {
    let site = fleet();
    let old = with_a_queue(&site);
    site.ok(&format!("import {} --no-owners", old.save()));
    let mut phone = site.open(EDGE, &device("phone", "office", "pw").resume());
    assert_eq!([(); 2].map(|()| phone.take().text()), ["private", "public"]);
    phone.bye();
    site.ok("terminal owner phone --release");
    site.ok(&format!("import {}", old.save()));
    assert_eq!(site.json("terminal get phone")["owner"], Value::Null);
}

#[test]
fn an_import_reports_a_terminal_that_its_credential_closes_to_the_old_user() {
    let site = fleet();
    let old = with_a_queue(&site);
    site.login("phone");
    let told = site.json(&format!("import {}", old.save()));
    assert!(told["left_out"].to_string().contains("refuse their old user: 1"), "{told}");
}

#[test]
fn an_owner_that_is_set_by_name_is_not_shared_with_its_namesake_in_another_step() {
    let site = with_ann_and_eve("");
    let sign = issuer(&site, "--terminal mqtt:client-id");
    let by_token = |id, user| device(id, "", &sign(json!({ "sub": user })));
    site.open(EDGE, &by_token("other", "ann")).bye();
    for (id, user) in [("tv", "ann"), ("box", "anna")] {
        site.ok(&format!("terminal register {id}"));
        site.ok(&format!("terminal owner {id} --user {user}"));
    }
    assert_eq!(
        [by_token("tv", "ann"), device("tv", "ann", "pw")].map(|it| site.connack(EDGE, &it)),
        [NOT_AUTHORIZED, 0]
    );
    set_user(&site, "anna", "pw", &[]);
    assert_eq!(
        [by_token("box", "anna"), device("box", "anna", "pw")].map(|it| site.connack(EDGE, &it)),
        [0, NOT_AUTHORIZED]
    );
}
