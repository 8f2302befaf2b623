//! Compares `carillon … --json` and HTTP/JSON with the release: the names and types of all response fields, and exit
//! statuses.

use std::{net::TcpListener, process::Command};

use harness::{V5, build::Connect, eventually, http::Request, site::Site};
use recorded::kept;

use crate::released::{members, told::Transcript};

#[test]
fn every_released_answer_for_programs_has_its_fields_and_its_status() {
    let mut told = Transcript::default();
    // The recorded commands name pushes by id.
    let site = Site::start_dev(&[]);
    let run = |arguments: &[&str]| site.run(arguments);
    for (name, file) in [("pushes", "pushes.jsonl"), ("terminals", "terminals.txt"), ("ids", "ids.txt")] {
        told.place(name, kept::path(file).display());
    }
    told.place("credentials", site.dir.join("credentials").display());
    let date = Command::new("date").args(["-u", "-d", "tomorrow", "+%FT%TZ"]).output().expect("date");
    told.place("tomorrow", String::from_utf8_lossy(&date.stdout).trim());
    // Somebody who takes connections and never says a word.
    let silent = TcpListener::bind("127.0.0.1:0").expect("bind");
    told.place("silent", silent.local_addr().expect("an address"));

    for line in [
        "app create shop --terminals 100",
        "app update shop --pushes-per-s 50",
        "app get shop",
        "app list",
        "token back-end --scope push",
        "terminal register tv-1 --tag os=tv --alias ana",
        "terminal register --from-file {terminals}",
        "terminal register radio",
        "push --to terminal:radio --topic news --qos 0",
    ] {
        told.command(line, run);
    }
    let mut tv = site.connect(1, &Connect::new(V5, "tv-1").lasting());
    tv.subscribe("news/+", 1);
    told.command("push --to terminal:tv-1 --topic news --payload hi", run);
    tv.take();
    eventually("the connection is recorded", || {
        site.ok("terminal get tv-1 --json").contains(r#""last_connection":{"#)
    });
    for line in AFTER_A_DELIVERY {
        told.command(line, run);
    }
    for (method, path, body) in [
        ("POST", "/v1/terminals", r#"{"terminals": [{"id": "tv-2", "tags": {"os": "tv"}}]}"#),
        ("GET", "/v1/terminals/tv-2", ""),
        ("POST", "/v1/pushes", r#"{"audience": {"all": {}}, "topic": "news", "text": "hi"}"#),
        ("POST", "/v1/pushes:batch", r#"{"requests": [{"topic": "news"}]}"#),
        ("GET", "/v1/pushes/1", ""),
        ("GET", "/v1/pushes/1000000", ""),
    ] {
        let response = site.request(1, Request::new(&format!("{method} {path}")).with_body(body));
        told.answer(
            format!("{method} {path} {body}").trim(),
            &response.status().to_string(),
            &response.text(),
        );
    }
    members::ask(&mut told);

    told.facts.retain(|fact| !depends_on_timing(fact));
    kept::compare("json.txt", &told.facts);
}

/// Just after a change of members or leader these fields may still be null. `cluster status` records their types.
fn depends_on_timing(fact: &str) -> bool {
    let is_change = fact.starts_with("carillon cluster ") && !fact.starts_with("carillon cluster status ");
    is_change && [".drains", ".clock_ahead_ms"].iter().any(|field| fact.contains(field))
}

/// Once `tv-1` has taken push 2.
const AFTER_A_DELIVERY: &[&str] = &[
    "status 2 --watch",
    "status 2 --terminals delivered",
    "explain 2 tv-1",
    "explain 2 radio",
    "status 1",
    "explain 1 radio",
    "push --to terminal:radio --topic news",
    "explain 3 radio",
    "cancel 3",
    "push --to all --topic news --at {tomorrow}",
    "status 4",
    "hold 4",
    "resume 4",
    "cancel 4 --wait",
    "push --to all --topic news --dry-run",
    "push --batch {pushes}",
    "receipts",
    "receipts --expand",
    "terminal get tv-1",
    "terminal get radio",
    "terminal list",
    "terminal subscriptions tv-1",
    "terminal update --where tag:os=tv --tag room=1",
    "terminal kick tv-1",
    "terminal credential radio",
    "terminal credential --from-file {ids} --out {credentials}",
    "terminal revoke radio",
    "terminal delete radio",
    "terminal delete --where tag:os=tv",
    "terminal delete --where tag:os=tv --yes",
    "webhook set http://{silent}/",
    "webhook set http://{silent}/ --state dropped",
    "webhook show",
    "webhook remove",
    "app delete shop --confirm shop",
    "cluster status",
    "cluster status --local",
    "cluster settings",
    "cluster settings --retained-max 5",
    // Refused, wrong usage, and an outcome that is not known.
    "status 1000000",
    "push --to all",
    "push --batch {ids}",
    "push --to all --topic news --api {silent} --timeout 1s",
];
