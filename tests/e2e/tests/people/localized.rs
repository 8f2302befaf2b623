//! `push --texts` and `push --at-local`: each terminal's language and time.

use harness::{
    V5,
    build::Connect,
    eventually,
    site::{EDGE, Site},
    unique,
};
use jiff::{SignedDuration, Timestamp};

fn device(site: &Site, user: &str, option: &str, value: &str) -> String {
    let id = unique("device");
    site.ok(&["terminal", "register", &id, "--alias", user, option, value]);
    id
}

#[test]
fn connected_and_returning_terminals_get_one_text_each_in_order() {
    let site = Site::shared();
    let user = unique("user");
    let ids = ["pt_BR", "es-MX", "fi"].map(|language| device(&site, &user, "--language", language));
    let connected = site.connect(EDGE, &Connect::new(V5, &ids[0]));
    let to = format!("alias:{user}");
    let texts = r#"{"PT-br": {"title": "Oferta"}, "pt": {"title": "Saldos"}, "es": {"title": "Rebajas"}}"#;
    site.ok(&["push", "--to", &to, "--title", "Sale", "--texts", texts]);
    site.push(&to, &["--topic", "next"]);
    let clients = [
        connected,
        site.connect(EDGE, &Connect::new(V5, &ids[1])),
        site.connect(EDGE, &Connect::new(V5, &ids[2])),
    ];
    for (mut client, title) in clients.into_iter().zip(["Oferta", "Rebajas", "Sale"]) {
        assert_eq!(client.take().text(), format!(r#"{{"title":"{title}"}}"#));
        assert_eq!(client.take().topic, "next");
    }
}

#[test]
fn one_local_time_is_over_in_the_east_and_still_to_come_in_the_west() {
    let site = Site::shared();
    let user = unique("user");
    let ids = ["Asia/Tokyo", "UTC", "america/lima"].map(|zone| device(&site, &user, "--time-zone", zone));
    let time = (Timestamp::now() - SignedDuration::from_mins(10)).strftime("%Y-%m-%dT%H:%M").to_string();
    let options = [
        "--topic",
        "news",
        "--payload",
        "hello",
        "--ttl",
        "1h",
        "--at-local",
        &time,
        "--texts",
        r#"{"es": "hola"}"#,
    ];
    let push = site.push(&format!("alias:{user}"), &options);
    let mut client = site.connect(EDGE, &Connect::new(V5, &ids[1]));
    assert_eq!(client.take().topic, "news");
    eventually("each zone has its state", || {
        ["expired", "delivered", "pending"].into_iter().all(|state| site.count(push, state) == 1)
    });
    let words = site.ok(&["explain", &push.to_string(), &ids[2]]);
    assert!(words.contains(&format!("{time} in America/Lima; text: default")), "{words}");
}

#[test]
fn a_wrong_language_or_time_is_refused_with_what_to_do() {
    let site = Site::shared();
    for (option, value, why) in [
        ("--texts", r#"{"not a tag": "x"}"#, "pt-BR"),
        ("--texts", r#"{"es": {"title": "Hola"}}"#, "texts.es"),
        ("--at-local", "9am", "2027-01-02T09:00"),
        ("--at-local", "2020-01-02T09:00", "correct the date"),
    ] {
        site.refuses(
            &["push", "--to", "alias:nobody", "--topic", "news", "--payload", "x", option, value],
            why,
        );
    }
}
