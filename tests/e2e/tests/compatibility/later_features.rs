//! What a node stores with the features of 0.2.0 and later, and the queries that show it.

use harness::{V5, build::Connect, site::Site};

/// Commands whose results must be the same in every later release.
pub(crate) const QUERIES: [&str; 12] = [
    "cluster settings",
    "audience list",
    "opt-out list",
    "status --label campaign=sale",
    "pushes --label campaign=sale",
    "terminal list --where saved:ground-floor",
    "events chosen",
    "events",
    "login rules show --app fleet",
    "login passwd list --app fleet",
    "key list",
    "audit",
];

const COMMANDS: [&str; 10] = [
    "cluster settings --ttl-default 2d",
    "audience save ground-floor tag:floor=0",
    "opt-out add tv-6",
    "push --to saved:ground-floor --topic sale --payload all --label campaign=sale",
    "push --to alias:user-7 --topic sale --payload one --label campaign=sale",
    "events choose --topic alarms",
    "app create fleet",
    "token leaked --scope read",
    "token revoke leaked",
    "key rotate",
];

pub(crate) fn store(site: &Site) {
    for line in COMMANDS {
        site.ok(line);
    }
    site.ok(&["login", "rules", "set", "--app", "fleet", "allow all devices/{terminal}/#"]);
    let file = site.file("password", "secret");
    site.ok(&["login", "passwd", "set", "ada", "--app", "fleet", "--password-file", &file]);
    let mut sensor = site.connect(1, &Connect::new(V5, "sensor"));
    sensor.publish("alarms", "smoke", 1);
    sensor.bye();
}
