//! One `carillon dev --anonymous` for all tests of a binary.

use std::{
    fs,
    net::{SocketAddr, TcpStream},
    path::PathBuf,
    process::{Child, ChildStdin, Command, Output, Stdio},
    sync::OnceLock,
    time::{Duration, Instant},
};

use crate::cluster::{Ports, find_binary};

const START_LIMIT: Duration = Duration::from_secs(60);

/// Kills the server when the test binary exits in any way and so closes the pipe. Destructors of statics do not run.
const GUARD: &str = r#"
trap "" INT
dir=$1; shift
"$@" >"$dir/log" 2>&1 &
child=$!
cat >/dev/null
kill -KILL "$child" 2>/dev/null
wait "$child" 2>/dev/null
[ -n "${CONFORMANCE_KEEP:-}" ] || rm -rf "$dir"
"#;

/// A running server.
#[derive(Debug)]
pub struct Server {
    /// MQTT over TCP.
    pub mqtt: SocketAddr,
    /// MQTT over WebSocket.
    pub ws: SocketAddr,
    /// gRPC and HTTP/JSON, without TLS.
    pub api: SocketAddr,
    /// Health and metrics.
    pub http: SocketAddr,
    binary: PathBuf,
    dir: PathBuf,
    _guard: (Child, ChildStdin),
}

/// Returns the shared server of this test binary, and starts it on the first call.
pub fn server() -> &'static Server {
    static SERVER: OnceLock<Server> = OnceLock::new();
    SERVER.get_or_init(Server::start)
}

/// Returns the MQTT address of the shared server.
pub fn mqtt() -> SocketAddr {
    server().mqtt
}

impl Drop for Server {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("the server's log:\n{}", self.log());
        }
    }
}

impl Server {
    /// Starts a server for one test that needs an empty one. Dropping it stops it.
    pub fn start() -> Self {
        Self::start_with(&[])
    }

    /// Like [`Self::start`], with settings as environment variables.
    pub fn start_with(variables: &[(&str, &str)]) -> Self {
        let binary = find_binary().expect("the product");
        let dir = scratch(&crate::unique("dev"));
        let ports = Ports::allocate().expect("ports");
        let here = |port| SocketAddr::from(([127, 0, 0, 1], port));
        let mqtt = here(ports.mqtt);
        let ws = here(ports.ws);
        let api = here(ports.api);
        let http = here(ports.http);
        let mut guard = Command::new("sh")
            .args(["-c", GUARD, "sh"])
            .arg(&dir)
            .arg(&binary)
            .args(["dev", "--anonymous", "--log-level", "info"])
            .arg("--data-dir")
            .arg(dir.join("data"))
            .args(["--mqtt", &mqtt.to_string(), "--ws", &ws.to_string()])
            .args(["--api", &api.to_string(), "--http", &http.to_string()])
            .args(["--link", &here(ports.link).to_string()])
            .envs(variables.iter().copied())
            .stdin(Stdio::piped())
            .spawn()
            .expect("sh");
        let pipe = guard.stdin.take().expect("a pipe");
        let server = Self { mqtt, ws, api, http, binary, dir, _guard: (guard, pipe) };
        server.wait();
        server
    }

    /// Waits until the server accepts a CONNECT and has written the administrator's token.
    fn wait(&self) {
        let deadline = Instant::now() + START_LIMIT;
        while TcpStream::connect(self.mqtt).is_err() {
            assert!(Instant::now() < deadline, "the server did not start within {START_LIMIT:?}");
            std::thread::sleep(Duration::from_millis(50));
        }
        loop {
            let connect = crate::build::Connect::new(crate::V311, &crate::unique("wait"));
            let (_, answer) = crate::client::Client::ask(self.mqtt, &connect);
            if answer.reason == 0 && self.dir.join("data/admin.token").exists() {
                return;
            }
            assert!(Instant::now() < deadline, "no leader after {START_LIMIT:?}");
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    /// Returns everything that the server has printed.
    pub fn log(&self) -> String {
        fs::read_to_string(self.dir.join("log")).unwrap_or_default()
    }

    /// Runs `carillon ARGUMENTS` as the administrator, asserts success, and returns the standard output.
    pub fn command(&self, arguments: &[&str]) -> String {
        let output = self.run(arguments);
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "carillon {arguments:?}: {error}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    /// Runs `carillon ARGUMENTS`, which finds the administrator's token in the data directory of `carillon dev`.
    pub fn run(&self, arguments: &[&str]) -> Output {
        let mut command = Command::new(&self.binary);
        command.env("CARILLON_API", self.api.to_string()).env("CARILLON_DATA_DIR", self.dir.join("data"));
        command.args(arguments).env_remove("CARILLON_TOKEN").output().expect("the product")
    }

    /// The administrator's token.
    pub fn token(&self) -> String {
        fs::read_to_string(self.dir.join("data/admin.token")).expect("a token").trim().to_owned()
    }
}

/// Issues a credential, which the terminal sends as its password. Its user name is the app, `default`.
pub fn credential(terminal: &str) -> String {
    credential_with(terminal, &[])
}

/// Like `credential`, with options of `carillon terminal credential`.
pub fn credential_with(terminal: &str, options: &[&str]) -> String {
    let answer = server().command(&[&["terminal", "credential", terminal, "--json"], options].concat());
    let (_, token) = answer.split_once("\"token\":").expect("the response contains a token");
    token.split('"').nth(1).expect("a string").to_owned()
}

/// Creates a fresh temporary directory for this process, with an empty `data` directory in it.
pub fn scratch(name: &str) -> PathBuf {
    let dir = std::env::temp_dir().join(format!("carillon-conformance-{name}-{}", std::process::id()));
    // An earlier process with the same id may have left the directory behind.
    let _ = fs::remove_dir_all(&dir);
    fs::create_dir_all(dir.join("data")).expect("a directory");
    dir
}
