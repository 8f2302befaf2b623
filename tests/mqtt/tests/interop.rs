//! Tests with third-party clients that must be installed first (`scripts/setup.sh --interop`). `make interop` runs them.

use harness::{
    programs::{installed, passes, script},
    site::{Site, dev},
};

const PLAIN: [&str; 4] = ["qos_both_ways", "retained", "will", "session"];
const V5: [&str; 6] = ["qos_both_ways", "retained", "will", "session", "shared", "properties"];
const GENERATED: [&str; 10] = [
    "generated",
    "register",
    "unknown",
    "terminals",
    "terminals_by_expression",
    "targets",
    "receipts",
    "credentials",
    "error_field",
    "retry_after",
];

/// Three nodes that take terminals over TCP and WebSocket.
fn cluster() -> Site {
    Site::with(3, 1).anonymous().websocket().start()
}

fn arguments(script_name: &str, options: &[&str], site: &Site, ws: bool) -> Vec<String> {
    let mut arguments = vec![script(script_name).display().to_string()];
    arguments.extend(options.iter().map(|option| (*option).to_owned()));
    arguments.extend((1..=3).map(|id| if ws { site.ws(id) } else { site.mqtt(id) }.to_string()));
    arguments
}

#[test]
fn paho_mqtt_works() {
    let site = cluster();
    let python = installed().join("venv/bin/python");
    for (transport, ws) in [("tcp", false), ("websockets", true)] {
        passes(&python, &arguments("paho_checks.py", &["3.1.1", transport], &site, ws), &PLAIN);
        passes(&python, &arguments("paho_checks.py", &["5", transport], &site, ws), &V5);
    }
    passes(&python, &arguments("paho_checks.py", &["3.1", "tcp"], &site, false), &PLAIN);
}

#[test]
fn gmqtt_works() {
    let site = cluster();
    let python = installed().join("venv/bin/python");
    passes(&python, &arguments("gmqtt_checks.py", &[], &site, false), &V5[..5]);
}

#[test]
fn mqtt_js_works() {
    let site = cluster();
    // Started through env, which finds node and tells it where its packages are.
    let env = std::path::Path::new("/usr/bin/env");
    let packages = installed().join("node/node_modules");
    assert!(packages.join("mqtt").is_dir(), "MQTT.js is not installed: run scripts/setup.sh --interop");
    for (transport, ws) in [("tcp", false), ("ws", true)] {
        for (version, checks) in [("3.1.1", &PLAIN[..]), ("5", &V5[..])] {
            let mut all = vec![format!("NODE_PATH={}", packages.display()), "node".to_owned()];
            all.extend(arguments("mqttjs_checks.js", &[version, transport], &site, ws));
            passes(env, &all, checks);
        }
    }
}

#[test]
fn node_red_gets_each_message_once_at_each_overlapping_subscription() {
    let site = Site::start_dev(&[("CARILLON_MQTT__COPY_PER_SUBSCRIPTION", "true")]);
    let packages = installed().join("node-red");
    assert!(packages.join("node_modules").is_dir(), "no Node-RED: run scripts/setup.sh --interop");
    let arguments = [
        "node".to_owned(),
        script("node_red_checks.mjs").display().to_string(),
        packages.display().to_string(),
        site.mqtt(1).to_string(),
    ];
    passes(std::path::Path::new("/usr/bin/env"), &arguments, &["retained", "qos_0", "qos_1", "qos_2"]);
}

/// A script, and where and with what token it calls the API.
fn api_arguments(script_name: &str) -> Vec<String> {
    vec![script(script_name).display().to_string(), dev().api(1).to_string(), dev().token().to_owned()]
}

#[test]
fn openapi_python_client_works() {
    passes(&installed().join("venv/bin/python"), &api_arguments("openapi_python_checks.py"), &GENERATED);
}

#[test]
fn openapi_fetch_works() {
    let packages = installed().join("node/node_modules");
    assert!(packages.join("openapi-fetch").is_dir(), "no openapi-fetch: run scripts/setup.sh --interop");
    let mut all = vec![format!("NODE_PATH={}", packages.display()), "node".to_owned()];
    all.extend(api_arguments("openapi_fetch_checks.js"));
    passes(std::path::Path::new("/usr/bin/env"), &all, &GENERATED);
}
