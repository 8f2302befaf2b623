//! Tests changing the log level of running nodes with `carillon log-level`.

use harness::{V5, build::Connect, client::Client, eventually, site::Site, websocket::WebSocket};

use super::start;

/// The filter in force on each node.
fn filters(site: &Site, line: &str) -> Vec<String> {
    let answer = site.json(line);
    let nodes = answer["nodes"].as_array().expect("nodes");
    nodes.iter().map(|node| node["filter"].as_str().expect("a filter").to_owned()).collect()
}

#[test]
fn a_level_is_changed_on_one_node_or_all_and_comes_back_by_itself() {
    let site = start(1, 1);
    let configured = filters(&site, "log-level");
    assert!(site.at(2).exits(1, "log-level verbose").1.contains("\"verbose\" is not a log level"));
    assert!(site.at(2).exits(1, "log-level debug --node 9").1.contains("name one of 1, 2"));
    let too_long = site.at(2).run("log-level debug --for 2d");
    assert!(
        String::from_utf8_lossy(&too_long.stderr).contains("--for <DURATION>': must be at most one day"),
        "{too_long:?}"
    );
    let path = site.dir.join("admin.token");
    assert!(site.at(2).exits(1, &format!("log-level --token {}", path.display())).1.contains("@FILE"));
    let reader = site.issue("token reader --scope read");
    assert!(site.at(2).exits(1, &format!("log-level debug --token {reader}")).1.contains("SCOPE_MISSING"));
    assert_eq!(filters(&site, "log-level"), configured);

    let refusals = |id| {
        site.connack(id, &Connect::new(V5, "tv").login("default", "x"));
        site.log(id).matches("credential refused").count()
    };
    assert_eq!(filters(&site, "log-level info,carillon::edge=debug --node 2"), ["info,carillon::edge=debug"]);
    assert!(site.stdout("audit").contains("node 2: info,carillon::edge=debug for 600 s"));
    assert_eq!([refusals(1), refusals(2)], [0, 1]);
    assert_eq!(filters(&site, "log-level --reset"), configured);
    assert_eq!(refusals(2), 1);

    assert_eq!(filters(&site, "log-level debug --for 2s"), ["debug", "debug"]);
    eventually("the configured level is back", || filters(&site, "log-level") == configured);
    assert_eq!(refusals(2), 1);
}

#[test]
fn the_level_trace_logs_no_token_credential_or_payload() {
    let site = start(1, 1);
    site.at(2).json("log-level trace,tungstenite=trace,h2=trace,rustls=trace");
    let (token, credential) =
        (site.issue("token back-end --scope push"), site.issue("terminal credential tv"));
    let socket = WebSocket::open(site.ws(2));
    let mut tv = Client::over(Box::new(socket), V5);
    assert_eq!(tv.login(&Connect::new(V5, "tv").login("default", &credential)).reason, 0);
    site.at(2).json(&format!("push --to terminal:tv --topic news --payload confidential --token {token}"));
    assert_eq!(tv.take().text(), "confidential");
    tv.publish("answers", "confidential", 1);
    site.at(2).json("log-level --reset");

    let logs = site.log(1) + &site.log(2);
    assert!(logs.contains("TRACE") || logs.contains("DEBUG"), "nothing was logged");
    let signature = |token: &str| token.rsplit('.').next().expect("a signature")[..16].to_owned();
    for secret in
        [signature(&token), signature(&credential), signature(site.token()), "confidential".to_owned()]
    {
        let hex: String = secret.bytes().map(|byte| format!("{byte:02x}")).collect();
        let numbers = format!("{:?}", secret.as_bytes()).trim_matches(['[', ']']).to_owned();
        for form in [secret, hex, numbers] {
            assert_eq!(logs.lines().find(|line| line.contains(&form)), None);
        }
    }
}
