//! Other vendors' clients against the mocks, and this crate against ntfy. `scripts/setup.sh --interop` installs them.

use std::{
    env,
    io::{BufRead as _, BufReader},
    net::TcpListener,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

use base64::prelude::*;
use cluster_proto::wake::{NativeApp, Target};
use serde_json::{Value, json};
use wake::Verdict;
use wake_mocks::{Kind, Mock, Script};

use crate::fixture::Fixture;

fn installed(path: &str) -> PathBuf {
    let default = || env::home_dir().unwrap().join(".cache/carillon");
    env::var_os("CARILLON_CACHE").map_or_else(default, PathBuf::from).join("interop").join(path)
}

fn run(command: &mut Command) -> Vec<u8> {
    let output = command.output().expect("run scripts/setup.sh --interop");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    output.stdout
}

/// The environment is empty, so that the client finds no proxy and no credentials.
fn python(script: &str, mock: &Mock, arguments: &Value) {
    run(Command::new(installed("wake/bin/python"))
        .env_clear()
        .envs(["REQUESTS_CA_BUNDLE", "SSL_CERT_FILE"].map(|name| (name, mock.ca_file())))
        .arg("-B")
        .arg(Path::new("tests/interop").join(script))
        .arg(arguments.to_string()));
}

#[test]
fn firebase_admin_agrees_with_the_fcm_mock() {
    let mock = Mock::start();
    let [token, fid, failing] = [Kind::Fcm, Kind::FcmInstallation, Kind::Fcm].map(|kind| mock.device(kind));
    let errors = [(403, "SENDER_ID_MISMATCH"), (429, "QUOTA_EXCEEDED"), (401, "THIRD_PARTY_AUTH_ERROR")];
    let [mismatch, quota, third_party] = errors.map(|(status, code)| Script::Error(status, code));
    failing.script([Script::Gone, mismatch, quota]);
    failing.always(third_party);
    let arguments = json!({
        "url": mock.fcm_url(), "account": mock.service_account_file(),
        "token": token.token(), "fid": fid.token(), "failing": failing.token(),
    });
    python("firebase_admin_checks.py", &mock, &arguments);
    assert_eq!((token.received().len(), fid.received().len()), (1, 21));
    let android = json!({ "priority": "high", "ttl": "60s", "collapse_key": "k" });
    assert_eq!(token.received()[0].request["message"]["android"], android);
    assert_eq!(fid.received().iter().position(|wake| wake.is_throttled), Some(20));
}

#[tokio::test]
async fn a_native_request_is_what_firebase_admin_builds_for_the_same_notification() {
    let f = Fixture::native(Kind::Fcm, NativeApp::Platform);
    let ours = f.deliver().await.request;
    let arguments = json!({
        "url": f.mock.fcm_url(), "account": f.mock.service_account_file(), "token": f.device.token(),
        "tag": f.envelope.to_json()["tag"], "expiration": (f.now_ms / 1000 + 60).to_string(),
    });
    python("firebase_admin_notification.py", &f.mock, &arguments);
    assert_eq!(ours, f.device.received()[1].request);
}

#[test]
fn aioapns_agrees_with_the_apns_mock() {
    let mock = Mock::start();
    let [token, sandbox, gone] = [Kind::Apns, Kind::ApnsSandbox, Kind::Apns].map(|kind| mock.device(kind));
    gone.always(Script::Gone);
    let arguments = json!({
        "url": mock.apns_url(), "key": mock.apns_key_file(), "key_id": wake_mocks::APNS_KEY_ID,
        "team_id": wake_mocks::APNS_TEAM_ID, "topic": wake_mocks::APNS_TOPIC,
        "token": token.token(), "sandbox": sandbox.token(), "gone": gone.token(),
    });
    python("aioapns_checks.py", &mock, &arguments);
    assert_eq!(token.received().len(), 22);
}

struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

#[tokio::test]
async fn ntfy_takes_a_unified_push_message() {
    let program = installed("ntfy/bin/ntfy");
    if !program.exists() {
        return eprintln!("skipped: scripts/setup.sh --interop installs ntfy only with micromamba");
    }
    let mut f = Fixture::new(Kind::UnifiedPush);
    let at = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let identity = f.mock.server_identity_file();
    let config = identity.with_file_name("ntfy.yml");
    let settings = json!({
        "listen-http": "127.0.0.1:0", "listen-https": at.to_string(), "cert-file": identity, "key-file": identity,
    });
    std::fs::write(&config, settings.to_string()).unwrap();
    let mut command = Command::new(program);
    let mut ntfy = Running(
        command.env_clear().args(["serve", "--config"]).arg(config).stderr(Stdio::piped()).spawn().unwrap(),
    );
    let mut log = BufReader::new(ntfy.0.stderr.take().unwrap()).lines();
    assert!(log.any(|line| line.unwrap().contains("Listening")));
    // ntfy writes that line just before it listens.
    let get = |path: &str| {
        run(Command::new("curl")
            .args(["-qfsS", "--noproxy", "*", "--retry", "5", "--retry-connrefused", "--cacert"])
            .arg(f.mock.ca_file())
            .arg(format!("https://{at}/{path}")))
    };
    get("v1/health");

    f.to.address.target = Target::WebPush(format!("https://localhost:{}/upCarillonTest?up=1", at.port()));
    let response = f.send().await;
    assert_eq!(response.verdict, Verdict::Accepted, "{response:?}");
    let stored: Value = serde_json::from_slice(&get("upCarillonTest/json?poll=1")).unwrap();
    let text =
        f.device.decrypt(&BASE64_STANDARD.decode(stored["message"].as_str().unwrap()).unwrap()).unwrap();
    assert_eq!(serde_json::from_slice::<Value>(&text).unwrap(), f.envelope.to_json());
}
