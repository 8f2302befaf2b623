//! `push --enough`: one device of a user settles the others.

use harness::{
    V5,
    build::{self, Connect},
    client::Client,
    eventually, property,
    site::{EDGE, Site},
    unique,
};

fn device(site: &Site, user: &str) -> String {
    let id = unique("device");
    site.ok(&["terminal", "register", &id, "--alias", user]);
    id
}

fn connect(site: &Site, id: &str) -> Client {
    site.connect(EDGE, &Connect::new(V5, id).with(property::user("carillon-metadata", "1")))
}

#[track_caller]
fn assert_dismissed(client: &mut Client, push: &str) {
    let notice = client.message();
    assert_eq!((notice.topic.as_str(), notice.text().as_str()), ("$carillon/recalled", push));
}

#[test]
fn opening_on_one_device_dismisses_or_withdraws_the_push_on_the_others() {
    let site = Site::shared();
    let user = unique("user");
    let ids = [(); 4].map(|()| device(&site, &user));
    let [mut phone, mut web, mut tablet] = [0, 1, 2].map(|n| connect(&site, &ids[n]));
    let to = format!("alias:{user}");
    let push = site.push(&to, &["--topic", "news", "--enough", "opened"]);
    for client in [&mut phone, &mut web, &mut tablet] {
        assert_eq!(client.take().topic, "news");
    }
    eventually("three devices have it", || site.count(push, "delivered") == 3);
    tablet.bye();

    let id = push.to_string();
    assert_eq!(phone.publish("$carillon/opened", &id, 1), 0);
    assert_dismissed(&mut web, &id);
    eventually("the offline device is dropped", || site.count(push, "dropped") == 1);
    let status = site.ok(&["status", &id]);
    assert!(status.contains("other-device") && status.contains("enough: opened"), "{status}");

    let [mut tablet, mut tv] = [2, 3].map(|n| connect(&site, &ids[n]));
    tablet.send(&build::Publish::new("$carillon/shown", &id).bytes(V5));
    assert_dismissed(&mut tablet, &id);
    site.push(&to, &["--topic", "next"]);
    assert_eq!([phone.take().topic, tv.take().topic], ["next", "next"]);
}

#[test]
fn a_device_that_missed_the_dismissed_push_removes_the_earlier_one_with_its_collapse_key() {
    let site = Site::shared();
    let (user, key) = (unique("user"), unique("order"));
    let ids = [(); 2].map(|()| device(&site, &user));
    let [mut phone, mut tablet] = [0, 1].map(|n| connect(&site, &ids[n]));
    let push = |topic: &str| {
        site.push(&format!("alias:{user}"), &["--topic", topic, "--collapse-key", &key, "--enough", "opened"])
    };
    let earlier = push("on-its-way");
    assert_eq!([phone.take().topic, tablet.take().topic], ["on-its-way", "on-its-way"]);
    eventually("both devices have it", || site.count(earlier, "delivered") == 2);
    tablet.bye();

    let newer = push("cancelled");
    assert_eq!(phone.take().topic, "cancelled");
    assert_eq!(phone.publish("$carillon/opened", &newer.to_string(), 1), 0);
    eventually("the tablet is settled", || site.count(newer, "pending") == 0);
    let mut tablet = connect(&site, &ids[1]);
    tablet.send(&build::Publish::new("$carillon/shown", &earlier.to_string()).bytes(V5));
    assert_dismissed(&mut tablet, &earlier.to_string());
}

#[test]
fn the_option_is_refused_where_it_could_have_no_effect() {
    let site = Site::shared();
    for (to, qos, why) in [("topic", "1", "not users"), ("alias:nobody", "0", "QoS 0")] {
        let options = ["--topic", "news", "--payload", "x", "--enough", "delivered"];
        site.refuses(&[&["push", "--to", to, "--qos", qos][..], &options[..]].concat(), why);
    }
}
