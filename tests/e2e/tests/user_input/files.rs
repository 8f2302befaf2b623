//! Tests input files: lists of terminals, batches and tokens.

use std::{fs, io::Read as _, os::unix::fs::PermissionsExt as _, process::Stdio};

use harness::site::{assert_refused, printed};
use serde_json::json;

use super::*;

fn register(app: &Cli, list: impl AsRef<[u8]>) -> Output {
    in_file(list, |path| app.run(&format!("terminal register --from-file {path}")))
}

#[test]
fn a_list_registers_the_same_however_it_was_saved() {
    let lists = [
        "meter-1 room=Küche\n",
        "ID;room\n\"meter-1\";Küche\n;\n",
        r#"[{"id": "meter-1", "tags": {"room": "Küche"}}]"#,
    ];
    for list in lists.into_iter().flat_map(saved) {
        let app = new_app();
        printed(register(&app, list));
        let listed = app.json("terminal list");
        let [terminal] = &listed["terminals"].as_array().unwrap()[..] else { panic!("{listed}") };
        assert_eq!((&terminal["id"], &terminal["tags"]), (&json!("meter-1"), &json!({"room": "Küche"})));
    }
}

#[test]
fn ids_that_look_like_a_table_are_registered_once_the_format_is_named() {
    let app = new_app();
    in_file("device\nCN=a,O=b os=tv\n", |path| {
        for command in ["register".to_owned(), format!("credential --out {path}.out")] {
            let line = format!("terminal {command} --from-file {path}");
            app.refuses(&line, "--format lines");
            app.json(&format!("{line} --format lines"));
        }
        fs::remove_file(format!("{path}.out")).unwrap();
    });
    assert_eq!(app.json("terminal get CN=a,O=b")["tags"]["os"], "tv");
    assert_eq!(app.json("terminal get device")["id"], "device");
}

#[test]
fn nothing_of_a_refused_list_is_registered() {
    let (app, good) = (new_app(), (0..6_000).map(|n| format!("t{n}\n")).collect::<String>());
    for (last, why) in [
        (b"meter-1;Kitchen".to_vec(), "line 6001: is \"meter-1;Kitchen\" an id"),
        (b"K\xfcche".to_vec(), "line 6001 is not UTF-8"),
        (vec![b'a'; 257], "line 6001: "),
        (vec![b'a'; 50_000_000], "line 6001 is longer than"),
    ] {
        assert_refused(register(&app, [good.as_bytes(), &last].concat()), why);
    }
    assert_eq!(app.json("terminal list"), json!({"terminals": []}));
}

#[test]
fn a_batch_pushes_the_same_however_it_was_saved_and_spelt() {
    let app = new_app();
    let lines = [
        r#"{"to": "all", "topic": "a", "payload": "ü", "idempotency-key": "k"}"#,
        "[\n  {\n    \"to\": \"all\", \"topic\": \"a\",\n    \"text\": \"ü\", \"idempotency_key\": \"k\"\n  }\n]\n",
        r#"{"audience": {"expression": "all"}, "topic": "a", "text": "ü", "idempotencyKey": "k", "properties": {}}"#,
    ];
    for (n, batch) in lines.into_iter().flat_map(saved).enumerate() {
        assert_eq!(in_file(batch, |path| app.json(&format!("push --batch {path}")))["repeated"], n > 0);
    }
    let wrong = r#"{"to": "all", "topic": "a", "qos": "one"}"#;
    assert_refused(
        in_file(wrong, |path| app.run(&format!("push --batch {path}"))),
        "line 1: qos: invalid type",
    );
}

#[test]
fn a_token_is_read_however_it_was_saved() {
    for token in saved(&format!("{}\n", dev().token())) {
        in_file(token, |path| dev().ok(&["app", "get", "default", "--token", &format!("@{path}")]));
    }
}

#[test]
fn a_credential_that_is_asked_into_a_file_is_there_and_nowhere_else() {
    let app = new_app();
    in_file("", |path| {
        let said = app.ok(&format!("terminal credential tv --out {path}"));
        let line = fs::read_to_string(path).unwrap();
        let token = line.strip_prefix(&format!("tv {} ", app.app)).expect(&line);
        assert!(!said.contains(token.trim()));
        assert_eq!(fs::metadata(path).unwrap().permissions().mode() & 0o777, 0o600);
    });
}

#[test]
fn a_list_goes_on_after_a_terminal_that_was_deleted_meanwhile() {
    let app = new_app();
    printed(register(&app, "c\nb\na"));
    let push = &app.json("push --to all --topic a")["push"];
    app.json("terminal delete b");
    assert_eq!(app.json("terminal list --where all --after b")["terminals"][0]["id"], "a");
    assert_eq!(app.json(&format!("status {push} --terminals pending --after b"))["terminals"], json!(["a"]));
}

/// Shown by what has not been read yet when the first is printed.
#[test]
fn a_long_list_is_printed_as_it_comes() {
    let app = new_app();
    let tags: String = (0..16).map(|n| format!(" k{n}={}", "v".repeat(250))).collect();
    printed(register(&app, (0..4_000).map(|n| format!("t{n:04}{tags}\n")).collect::<String>()));
    let mut list = app.command("terminal list --limit 0 --json").stdout(Stdio::piped()).spawn().unwrap();
    let mut begin = [0; 100];
    list.stdout.as_mut().unwrap().read_exact(&mut begin).unwrap();
    app.json("terminal register u");
    let all: Value =
        serde_json::from_slice(&[&begin[..], &list.wait_with_output().unwrap().stdout].concat()).unwrap();
    assert_eq!(all["terminals"][4_000]["id"], "u");
}
