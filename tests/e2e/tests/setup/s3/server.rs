//! Runs SeaweedFS on the loopback interface, with one bucket and one access key.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::Output,
};

use harness::{
    back_end::until,
    cluster::{Node, Ports},
    programs::installed,
};
use serde_json::json;
use tokio::process::{Child, Command};

pub(super) const KEY_ID: &str = "test-key-id";
pub(super) const SECRET: &str = "test/secret+key";
const PARTS: [&str; 4] = ["master", "volume", "filer", "s3"];

pub(super) struct S3 {
    dir: PathBuf,
    /// The HTTP and gRPC port of each of the [`PARTS`].
    ports: [(u16, u16); 4],
    tls_port: u16,
    process: Option<Child>,
}

impl S3 {
    /// Returns `None` if the server is not installed.
    pub(super) async fn start(root: &Path) -> Option<Self> {
        if !program().exists() {
            return None;
        }
        let dir = root.join("seaweedfs");
        fs::create_dir(&dir).unwrap();
        let credentials = json!([{ "accessKey": KEY_ID, "secretKey": SECRET }]);
        let config =
            json!({ "identities": [{ "name": "test", "credentials": credentials, "actions": ["Admin"] }] });
        fs::write(dir.join("s3.json"), config.to_string()).unwrap();
        let identity = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
        fs::write(dir.join("cert.pem"), identity.cert.pem()).unwrap();
        fs::write(dir.join("key.pem"), identity.signing_key.serialize_pem()).unwrap();

        let [a, b] = [(); 2].map(|()| Ports::allocate().unwrap());
        let ports = [(a.api, a.link), (a.mqtt, a.ws), (b.api, b.link), (b.mqtt, b.ws)];
        let mut server = Self { dir, ports, tls_port: a.http, process: None };
        server.launch();
        for (path, body) in [("", ""), ("/ready", "x")] {
            until("the S3 server accepts writes", async || {
                server.curl("PUT", path, body).await.status.success()
            })
            .await;
        }
        Some(server)
    }

    pub(super) fn launch(&mut self) {
        let log = File::options().create(true).append(true).open(self.dir.join("log")).unwrap();
        let mut command = Command::new(program());
        command.env_clear().env("HOME", &self.dir).current_dir(&self.dir).arg("server");
        command.args([
            "-ip=127.0.0.1",
            "-ip.bind=127.0.0.1",
            "-master.telemetry=false",
            "-master.peers=none",
        ]);
        command.args(["-dir=.", "-master.volumeSizeLimitMB=256", "-volume.max=20", "-volume.minFreeSpace=0"]);
        command.args(["-s3", "-s3.config=s3.json", "-s3.cert.file=cert.pem", "-s3.key.file=key.pem"]);
        command.args(["-s3.port.iceberg=0", "-s3.localSocket=s3.sock", "-filer.localSocket=filer.sock"]);
        command.arg(format!("-s3.port.https={}", self.tls_port));
        for (part, (http, grpc)) in PARTS.iter().zip(self.ports) {
            command.arg(format!("-{part}.port={http}")).arg(format!("-{part}.port.grpc={grpc}"));
        }
        command.stdout(log.try_clone().unwrap()).stderr(log).kill_on_drop(true);
        self.process = Some(command.spawn().unwrap());
    }

    pub(super) async fn kill(&mut self) {
        self.process.take().unwrap().kill().await.unwrap();
    }

    pub(super) fn endpoint(&self) -> String {
        format!("https://{}", Node::address(self.tls_port))
    }

    /// The file with the certificate of [`Self::endpoint`].
    pub(super) fn ca(&self) -> String {
        self.dir.join("cert.pem").display().to_string()
    }

    /// Sends a request for a path below the bucket `backups`, and returns the response's body.
    pub(super) async fn request(&self, method: &str, path: &str, body: &str) -> String {
        let output = self.curl(method, path, body).await;
        assert!(output.status.success(), "{method} {path}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    async fn curl(&self, method: &str, path: &str, body: &str) -> Output {
        let mut command = Command::new("curl");
        command.args(["-sSf", "--max-time", "20", "--noproxy", "*", "--aws-sigv4", "aws:amz:us-east-1:s3"]);
        command.args(["-u", &format!("{KEY_ID}:{SECRET}"), "-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]);
        if !body.is_empty() {
            command.args(["-H", "content-type: application/octet-stream", "--data-binary", body]);
        }
        let url = format!("http://{}/backups{path}", Node::address(self.ports[3].0));
        command.args(["-X", method, &url]).output().await.unwrap()
    }
}

impl Drop for S3 {
    /// The server has no option for the place of these sockets.
    fn drop(&mut self) {
        for (part, (_, grpc)) in PARTS.iter().zip(self.ports) {
            let _ = fs::remove_file(format!("/tmp/seaweedfs-{part}-grpc-{grpc}.sock"));
        }
    }
}

fn program() -> PathBuf {
    installed().join("seaweedfs/bin/weed")
}
