//! Runs the command line against a site.

use std::{
    collections::BTreeSet,
    fs,
    path::{self, Path, PathBuf},
    process::{Command, Output},
};

use serde_json::Value;

use crate::{
    V5,
    answer::{number, texts},
    build::Connect,
    cluster::find_binary,
    eventually, unique,
};

/// The arguments of a command: a line that is split at spaces, or a list, whose items may contain spaces.
pub trait Arguments {
    /// Returns the single arguments.
    fn words(&self) -> Vec<&str>;
}

impl Arguments for &str {
    fn words(&self) -> Vec<&str> {
        self.split(' ').filter(|word| !word.is_empty()).collect()
    }
}

impl Arguments for &String {
    fn words(&self) -> Vec<&str> {
        self.split(' ').filter(|word| !word.is_empty()).collect()
    }
}

impl Arguments for &[&str] {
    fn words(&self) -> Vec<&str> {
        self.to_vec()
    }
}

impl<const N: usize> Arguments for &[&str; N] {
    fn words(&self) -> Vec<&str> {
        self.to_vec()
    }
}

impl Arguments for &Vec<&str> {
    fn words(&self) -> Vec<&str> {
        self.to_vec()
    }
}

/// The command line of one caller, at one node or at several.
#[derive(Clone, Debug)]
pub struct Cli {
    /// The site's directory, in which commands run.
    pub dir: PathBuf,
    /// The app that commands concern.
    pub app: String,
    pub(super) api: String,
    pub(super) environment: Vec<(&'static str, String)>,
    /// These follow the arguments of every command.
    pub(super) options: Vec<String>,
}

impl Cli {
    pub(super) fn of_cluster(dir: &Path) -> Self {
        let ca = dir.join("certs/ca.pem").display().to_string();
        let token = format!("@{}", dir.join("admin.token").display());
        Self::new(dir, vec![("CARILLON_CA", ca), ("CARILLON_TOKEN", token)])
    }

    /// Commands find the administrator's token in the data directory of `carillon dev`.
    pub(super) fn of_dev(dir: &Path, data_dir: &Path) -> Self {
        Self::new(dir, vec![("CARILLON_DATA_DIR", data_dir.display().to_string())])
    }

    fn new(dir: &Path, environment: Vec<(&'static str, String)>) -> Self {
        Self {
            dir: dir.to_owned(),
            app: "default".to_owned(),
            api: String::new(),
            environment,
            options: Vec::new(),
        }
    }

    /// Returns a command line that calls with this token.
    pub fn with_token(&self, token: &str) -> Self {
        self.with_options(&["--token", token.trim()])
    }

    /// Returns a command line that calls with the operator's certificate, and without a token.
    pub fn as_operator(&self) -> Self {
        let mut cli = self.with_options(&["--cert", "certs/operator.pem", "--key", "certs/operator.key"]);
        cli.environment.retain(|(name, _)| *name != "CARILLON_TOKEN");
        cli
    }

    /// Creates an app with a unique name and these options, and returns a command line for that app.
    pub fn new_app(&self, options: &str) -> Self {
        let app = unique("app");
        self.ok(&format!("app create {app} {options}"));
        let cli = self.with_options(&["--app", &app]);
        Self { app, ..cli }
    }

    fn with_options(&self, options: &[&str]) -> Self {
        let mut cli = self.clone();
        cli.options.extend(options.iter().map(|option| (*option).to_owned()));
        cli
    }

    /// Returns `carillon ARGUMENTS`, with contexts of the site's own.
    pub fn command(&self, arguments: impl Arguments) -> Command {
        let mut command = Command::new(path::absolute(find_binary().expect("the product")).expect("a path"));
        command.args(arguments.words()).args(&self.options).current_dir(&self.dir);
        command.env_remove("CARILLON_TOKEN").envs(self.environment.iter().cloned());
        command.env("CARILLON_API", &self.api).env("CARILLON_CONTEXTS", self.dir.join("contexts.toml"));
        command
    }

    /// Runs a command, whatever its exit status.
    pub fn run(&self, arguments: impl Arguments) -> Output {
        self.command(arguments).output().expect("the product")
    }

    /// Runs a command, and returns whether it has succeeded.
    pub fn succeeds(&self, arguments: impl Arguments) -> bool {
        self.run(arguments).status.success()
    }

    /// Returns the standard output of a command, whatever its exit status.
    pub fn stdout(&self, arguments: impl Arguments) -> String {
        String::from_utf8_lossy(&self.run(arguments).stdout).into_owned()
    }

    /// Returns the standard output and then the standard error of a command, whatever its exit status.
    pub fn output(&self, arguments: impl Arguments) -> String {
        let output = self.run(arguments);
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
    }

    /// Asserts that a command succeeds, and returns its standard output.
    #[track_caller]
    pub fn ok(&self, arguments: impl Arguments) -> String {
        self.exits(0, arguments).0
    }

    /// Like [`Self::ok`], with `--json`.
    #[track_caller]
    pub fn json(&self, arguments: impl Arguments) -> Value {
        serde_json::from_str(&self.ok(&[&arguments.words()[..], &["--json"]].concat())).expect("JSON")
    }

    /// Like [`Self::json`], for a command that prints one document a line.
    #[track_caller]
    pub fn json_lines(&self, arguments: impl Arguments) -> Vec<Value> {
        let lines = self.ok(&[&arguments.words()[..], &["--json"]].concat());
        lines.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect()
    }

    /// Asserts the exit status of a command, and returns its standard output and its standard error.
    #[track_caller]
    pub fn exits(&self, status: i32, arguments: impl Arguments) -> (String, String) {
        let words = arguments.words();
        let output = self.run(&words);
        let [out, error] =
            [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).expect("UTF-8"));
        assert_eq!(output.status.code(), Some(status), "carillon {:.1000}: {out}{error}", words.join(" "));
        (out, error)
    }

    /// Asserts that a command fails, and returns its standard error.
    #[track_caller]
    pub fn fails(&self, arguments: impl Arguments) -> String {
        let words = arguments.words();
        let output = self.run(&words);
        assert!(!output.status.success(), "carillon {words:?} has not failed: {output:?}");
        String::from_utf8_lossy(&output.stderr).into_owned()
    }

    /// See [`assert_refused`].
    #[track_caller]
    pub fn refuses(&self, arguments: impl Arguments, why: &str) {
        assert_refused(self.run(arguments), why);
    }

    /// Writes a file into the site's directory, and returns its path.
    pub fn file(&self, name: &str, contents: &str) -> String {
        let path = self.dir.join(name);
        fs::write(&path, contents).expect("write");
        path.display().to_string()
    }

    /// Returns the id of the leader.
    #[track_caller]
    pub fn leader(&self) -> u64 {
        self.json("cluster status")["leader"].as_u64().expect("a leader")
    }

    /// Transfers the leadership to node `id`, and retries until that node leads.
    pub fn make_leader(&self, id: u64) {
        eventually("the node leads", || {
            self.succeeds(&format!("cluster transfer-leader {id}"))
                && self.json("cluster status")["leader"] == id
        });
    }

    /// Runs a command that prints an API token or a credential, and returns that.
    #[track_caller]
    pub fn issue(&self, arguments: impl Arguments) -> String {
        self.json(arguments)["token"].as_str().expect("a token").to_owned()
    }

    /// Registers a terminal with a unique id, and returns the id.
    pub fn registered(&self, kind: &str) -> String {
        let id = unique(kind);
        self.ok(&["terminal", "register", &id]);
        id
    }

    /// Registers a terminal, and returns a new credential for it.
    #[track_caller]
    pub fn credential(&self, terminal: &str) -> String {
        self.issue(&["terminal", "credential", terminal])
    }

    /// Returns a CONNECT of MQTT 5 with a clean session and a new [`Self::credential`].
    #[track_caller]
    pub fn login(&self, terminal: &str) -> Connect {
        Connect::new(V5, terminal).login(&self.app, &self.credential(terminal))
    }

    /// Pushes to an audience with these options of `carillon push`, and returns the push id.
    #[track_caller]
    pub fn push(&self, to: &str, options: impl Arguments) -> u64 {
        number(&self.ok(&[&["push", "--json", "--to", to][..], &options.words()].concat()), "push")
    }

    /// Pushes a text with the topic `news`, and returns the push id.
    #[track_caller]
    pub fn push_news(&self, to: &str, payload: &str) -> u64 {
        self.push(to, &["--topic", "news", "--payload", payload])
    }

    /// Sends a batch of pushes, one per line of JSON, and returns their ids.
    #[track_caller]
    pub fn push_all(&self, lines: &str) -> Vec<u64> {
        let responses = self.ok(&["push", "--json", "--batch", &self.file(&unique("pushes"), lines)]);
        responses.lines().map(|line| number(line, "push")).collect()
    }

    /// Returns the number of terminals for which a push is in `state`.
    #[track_caller]
    pub fn count(&self, push: u64, state: &str) -> u64 {
        self.json(&format!("status {push}"))[state].as_u64().expect("a count")
    }

    /// Returns the terminals for which a push is in `state`.
    #[track_caller]
    pub fn listed(&self, push: u64, state: &str) -> BTreeSet<String> {
        texts(&self.ok(&format!("status {push} --json --terminals {state}")), "terminals")
            .into_iter()
            .collect()
    }
}

/// Asserts that a command has succeeded, and returns its standard output.
#[track_caller]
pub fn printed(output: Output) -> String {
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).expect("UTF-8")
}

/// Asserts that a command was refused (status 1) or misused (status 2), and that its error contains `why`.
#[track_caller]
pub fn assert_refused(output: Output, why: &str) {
    let error = String::from_utf8_lossy(&output.stderr);
    let is_refused = matches!(output.status.code(), Some(1 | 2));
    assert!(is_refused && error.contains(why), "expected {why:?}: {}, {error:.1000}", output.status);
}
