//! Tests loading and printing the configuration.

use std::{io::Write, time::Duration};

use super::*;

fn load(text: &str, variables: &[(&str, &str)]) -> Result<Config, String> {
    let mut file = tempfile::Builder::new().suffix(".toml").tempfile().expect("file");
    file.write_all(text.as_bytes()).expect("write");
    let variables = variables.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned()));
    let name = file.path().display().to_string();
    Config::load(Some(file.path()), variables, Purpose::Print)
        .map_err(|error| error.to_string().replace(&name, "carillon.toml"))
}

#[test]
fn an_unknown_key_names_its_line_and_the_nearest_known_key() {
    let text = "[node]\nid = 1\n\n# terminals\n\n[mqtt]\nadress = \"0.0.0.0:1883\"\n";
    assert_eq!(
        load(text, &[]).expect_err("unknown"),
        "unknown key `mqtt.adress` at carillon.toml:7; did you mean `mqtt.address`?"
    );
}

#[test]
fn the_level_is_held_by_a_variable_that_older_versions_ignore() {
    assert!(load("", &[("CARILLON_HOLD_LEVEL", "true")]).expect("valid").cluster.hold_level);
    let error = load("", &[("CARILLON_HOLD_LEVEL", "8")]).expect_err("no boolean");
    assert!(error.contains("CARILLON_HOLD_LEVEL must be true or false"), "{error}");
}

#[test]
fn a_dotted_key_at_the_top_is_found_too() {
    assert_eq!(
        load("mqtt.adress = 1", &[]).expect_err("unknown"),
        "unknown key `mqtt.adress` at carillon.toml:1; did you mean `mqtt.address`?"
    );
}

#[test]
fn all_problems_are_told_at_once() {
    let error = load("[mqtt]\nadress = 1\nanonymous = \"maybe\"\n[flux]\ncapacitor_of_time = 1", &[]);
    let error = error.expect_err("three problems");
    assert_eq!(error.lines().count(), 3, "{error}");
    assert!(error.contains("`mqtt.anonymous` at carillon.toml:3 must be true or false"), "{error}");
}

#[test]
fn a_syntax_error_names_its_line() {
    let error = load("[node]\nid = \n", &[]).expect_err("syntax");
    assert!(error.contains("carillon.toml:2"), "{error}");
}

#[test]
fn the_environment_overrides_the_file() {
    let text = "[node]\nid = 1\nroles = [\"control\"]\n[raft]\nheartbeat = \"80ms\"\n";
    let variables = [
        ("CARILLON_NODE__ID", "7"),
        ("CARILLON_CLUSTER__SEEDS", "a:1, b:2"),
        ("CARILLON_API", "not a setting"),
        ("HOME", "/root"),
    ];
    let config = load(text, &variables).expect("config");
    assert_eq!(config.node_id(), NodeId(7));
    assert_eq!(config.cluster.seeds, ["a:1", "b:2"]);
    assert_eq!(config.raft.heartbeat, Duration::from_millis(80));
    assert!(!config.node.roles.edge);
}

#[test]
fn an_unknown_variable_names_the_nearest_one() {
    assert_eq!(
        load("", &[("CARILLON_MQTT__ADRESS", "x")]).expect_err("unknown"),
        "unknown variable CARILLON_MQTT__ADRESS; did you mean CARILLON_MQTT__ADDRESS?"
    );
}

#[test]
fn a_missing_file_says_what_to_do() {
    let error = Config::load(Some(Path::new("/nowhere/c.toml")), std::iter::empty(), Purpose::Print);
    assert!(error.expect_err("missing").to_string().contains("carillon config example"));
}

#[test]
fn what_is_printed_reads_back_as_the_same_config() {
    let mut config = Config::dev(&DevOptions { anonymous: true, ..DevOptions::default() });
    config.cluster.seeds = vec!["a:1".to_owned()];
    config.tls.ca = Some("/a \"b\"/ca.pem".into());
    assert_eq!(load(&print(&config), &[]).expect("config"), config);
}

#[test]
fn the_example_is_the_defaults() {
    let text = example();
    // With every setting uncommented it is valid and changes nothing but what is required.
    let active: String = text
        .lines()
        .map(|line| {
            line.strip_prefix("#")
                .filter(|l| l.contains(" = ") && !l.starts_with(' '))
                .unwrap_or(line)
                .to_owned()
                + "\n"
        })
        .collect();
    let config = load(&active, &[]).expect("example");
    let mut expected = Config::default();
    expected.node.id = 1;
    assert_eq!(config, expected);
}
