//! Bridges that speak MQTT 3.1.1.

use std::{
    io::{Read as _, Write as _},
    net::TcpListener,
    thread,
};

use super::*;

#[test]
fn a_bridge_of_mqtt_311_passes_each_message_once_with_its_retain_flag() {
    let site = fleet();
    let mut old = Mosquitto::start(&site);
    old.bridge(&site, "--both # --protocol 3.1.1");
    let mut here = subscriber(site.open(EDGE, &site.login("a")));
    let mut there = subscriber(old.open(&office("a")));
    site.open(EDGE, &site.login("b")).retain("out", "outward", 1);
    assert_eq!(there.take().text(), "outward");
    old.open(&office("b")).retain("in", "inward", 1);
    assert_eq!(here.texts_until("inward"), ["outward"]);
    for mut late in [old.open(&office("late")), site.open(EDGE, &site.login("late"))].map(subscriber) {
        assert!(late.take().retain && late.take().retain);
    }
    old.stop();
    old.start_again();
    old.open(&office("b")).publish("in", "later", 1);
    assert_eq!(here.take().text(), "later");
    old.open(&office("b")).publish("in", "end", 1);
    let again = here.texts_until("end");
    assert!(!again.contains(&"outward".to_owned()), "retained messages do not come again: {again:?}");
    let bridge = site.json("bridge list")["bridges"][0].take();
    assert_eq!((&bridge["protocol"], &bridge["losses"]), (&json!("3.1.1"), &json!([])));
    site.ok("bridge remove old");
    let session = format!("{}#", bridge["client_id"].as_str().unwrap());
    eventually("its session there has ended", || {
        !String::from_utf8_lossy(&fs::read(old.save()).unwrap()).contains(&session)
    });
}

#[test]
fn without_the_bridge_bit_each_topic_crosses_in_one_direction_only() {
    let site = fleet();
    let old = Mosquitto::start(&site);
    let both = format!("bridge add old mqtt://{} --in a/# --out +/b --protocol 3.1.1-plain", old.address);
    site.refuses(&both, "one direction only");
    old.bridge(&site, "--in up --out down --protocol 3.1.1-plain");
    let mut here = subscriber(site.open(EDGE, &site.login("a")));
    let mut there = subscriber(old.open(&office("a")));
    site.open(EDGE, &site.login("b")).publish("down", "outward", 1);
    assert_eq!(there.take().text(), "outward");
    old.open(&office("b")).publish("up", "inward", 1);
    assert_eq!(here.texts_until("inward"), ["outward"]);
}

#[test]
fn a_broker_that_refuses_the_protocol_is_reported_with_the_option_to_use() {
    let site = fleet();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let _ = stream.read(&mut [0; 1_024]).and_then(|_| stream.write_all(&[0x20, 2, 0, 1]));
        }
    });
    for (asked, advised) in [("5", "--protocol 3.1.1"), ("3.1.1", "--protocol 3.1.1-plain")] {
        site.ok(&format!("bridge add old mqtt://{address} --in a --protocol {asked}"));
        eventually(advised, || {
            site.json("bridge list")["bridges"][0]["trouble"].as_str().unwrap().ends_with(advised)
        });
        site.ok("bridge remove old");
    }
}
