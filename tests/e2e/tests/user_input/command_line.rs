//! Tests the command line as a client: which address it calls, what it sends, and how it exits.

use std::{
    fs,
    io::{self, Read as _},
    net::{Shutdown, SocketAddr, TcpListener, TcpStream},
    os::unix::fs::PermissionsExt as _,
    thread,
};

use harness::{cluster::Ports, site::printed};

use super::*;

/// An app with one terminal, which is not connected.
fn with_terminal() -> Cli {
    let app = new_app();
    app.json("terminal register tv-1 --tag os=tv --alias user-7");
    app
}

/// How many pushes were accepted for that terminal.
fn owed(app: &Cli) -> u64 {
    app.json("terminal get tv-1")["owed"].as_u64().unwrap()
}

/// An address at which nobody listens.
fn closed() -> String {
    format!("127.0.0.1:{}", Ports::allocate().unwrap().api)
}

/// What a command says that ends with this status.
#[track_caller]
fn ended(output: Output, status: i32) -> String {
    assert_eq!(output.status.code(), Some(status), "{output:?}");
    String::from_utf8(output.stderr).unwrap()
}

/// Stands before the server for one connection, and dies when the caller has said this word.
fn dies_at(word: &'static str) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (address, mut node) = (listener.local_addr().unwrap(), TcpStream::connect(dev().api(1)).unwrap());
    thread::spawn(move || {
        let (mut caller, _) = listener.accept().unwrap();
        drop(listener);
        let (mut from, mut to) = (node.try_clone().unwrap(), caller.try_clone().unwrap());
        thread::spawn(move || io::copy(&mut from, &mut to));
        let (mut said, mut byte) = (Vec::new(), [0]);
        while caller.read_exact(&mut byte).is_ok() {
            said.extend(byte);
            if said.ends_with(word.as_bytes()) {
                break;
            }
            node.write_all(&byte).unwrap();
        }
        caller.shutdown(Shutdown::Both).and(node.shutdown(Shutdown::Both))
    });
    address
}

#[test]
fn an_address_that_does_not_answer_is_passed_over() {
    let (app, api) = (with_terminal(), format!("--api {},{}", closed(), dev().api(1)));
    let push = &app.json(&format!("push --to all --topic news {api}"))["push"];
    assert_eq!(owed(&app), 1);
    app.json(&format!("cancel {push}"));
    app.ok(&format!("status {push} --watch {api}"));
}

#[test]
fn what_must_not_be_done_twice_is_not_asked_of_an_address_that_takes_connections_and_says_nothing() {
    let (app, silent) = (new_app(), TcpListener::bind("127.0.0.1:0").unwrap());
    let api = format!("--api {},{}", silent.local_addr().unwrap(), dev().api(1));
    for command in ["register", "delete"] {
        app.ok(&format!("terminal {command} tv-1 {api}"));
    }
}

#[test]
fn a_dry_run_pushes_nothing() {
    let app = with_terminal();
    for (option, pushes) in [(" --dry-run", 0), ("", 1)] {
        app.ok(&format!("push --to terminal:tv-1 --topic news{option}"));
        assert_eq!(owed(&app), pushes);
    }
}

#[test]
fn a_refusal_ends_with_status_1_and_its_reason() {
    let (app, nobody) = (new_app(), closed());
    let why = ended(app.run("status 9"), 1);
    assert!(why.contains("no push 9") && why.ends_with(" (NOT_FOUND, PUSH_NOT_FOUND)\n"), "{why}");
    let why = ended(app.run(&format!("status 9 --api {nobody} --timeout 0s")), 1);
    assert!(why.contains(&nobody), "{why}");
}

#[test]
fn a_push_whose_answer_is_lost_ends_with_status_3_and_its_key() {
    let (app, api) = (new_app(), dies_at("order-1"));
    let line = format!("push --to all --topic news --api {api} --timeout 1s --idempotency-key order-1");
    let why = ended(app.run(&line), 3);
    assert!(why.contains("--idempotency-key order-1"), "{why}");
}

#[test]
fn credentials_of_a_file_are_one_line_each_and_their_owners_alone() {
    let (app, dir) = (new_app(), tempfile::tempdir().unwrap());
    let out = dir.path().join("credentials");
    let ids: String = (0..1_500).map(|n| format!("tv-{n}\n")).collect();
    in_file(ids, |ids| app.json(&format!("terminal credential --from-file {ids} --out {}", out.display())));
    let text = fs::read_to_string(&out).unwrap();
    assert_eq!(text.lines().count(), 1_500);
    assert!(text.lines().all(|line| line.split(' ').count() == 3));
    assert!(text.starts_with(&format!("tv-0 {} eyJ", app.app)), "{text:.60}");
    assert_eq!(out.metadata().unwrap().permissions().mode() & 0o777, 0o600);
}

#[test]
fn the_command_line_pushes_a_file_and_tells_what_was_refused() {
    let app = with_terminal();
    app.json("push --to all --topic a --payload ordinary");
    let line = |topic| format!("{{\"to\": \"all\", \"topic\": \"{topic}\", \"urgent\": true}}\n");
    let push = |lines: String| in_file(lines, |path| app.run(&format!("push --batch {path} --json")));
    printed(push(line("a").repeat(1_200)));
    assert_eq!(owed(&app), 1 + 1_200);
    let why = ended(push([line("a"), line("a/#"), line("b")].concat()), 1);
    assert!(why.contains("2 accepted, 1 refused"), "{why}");
    let why = ended(push(line("a") + "{}"), 2);
    assert!(why.contains("line 2"), "{why}");
    assert_eq!(owed(&app), 1 + 1_203);
    let mut terminal = dev().connect(1, &app.login("tv-1"));
    assert_eq!(terminal.take().text(), "", "they are urgent, and go ahead");
}
