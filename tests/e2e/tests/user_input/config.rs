//! Tests configuration files, environment variables and certificate files.

use std::{
    ffi::OsStr,
    fs,
    os::unix::{ffi::OsStrExt as _, fs::PermissionsExt as _},
    process::Stdio,
    time::Duration,
};

use harness::{
    cluster::Ports,
    eventually,
    process::Process,
    site::{assert_refused, printed},
};
use tempfile::TempDir;

use super::{certificates::sign, *};

const CONFIG: &str =
    "# Küche\n[node]\nid = 1\n[tls]\nca = \"ca.pem\"\ncert = \"node.pem\"\nkey = \"node.key\"\n";

/// A directory with all that node 1 needs; with node 2 in `two`, and another cluster in `other`.
struct Files(TempDir);

impl Files {
    fn new() -> Self {
        let files = Self(TempDir::new().unwrap());
        for line in [
            "authority --out .",
            "node --ca . --id 1 --out .",
            "node --ca . --id 2 --out two",
            "authority --out other",
        ] {
            printed(carillon(&format!("certs {line}")).current_dir(&files.0).output().unwrap());
        }
        fs::write(files.0.path().join("carillon.toml"), CONFIG).unwrap();
        files
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.0.path().join(name)).unwrap()
    }

    fn openssl(&self, line: &str) -> Vec<u8> {
        let output = Command::new("openssl").args(line.split(' ')).current_dir(&self.0).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        output.stdout
    }

    fn check(&self) -> Command {
        let mut check = carillon("config check --config carillon.toml");
        check.current_dir(&self.0).envs(
            ["LINK", "API", "MQTT"].map(|of| (format!("CARILLON_CLUSTER__ADVERTISE_{of}"), "127.0.0.1:1")),
        );
        check
    }

    /// While these files hold something else.
    fn check_with(&self, replaced: &[(&str, &[u8])]) -> Output {
        let before: Vec<_> = replaced.iter().map(|(name, _)| (name, self.read(name))).collect();
        replaced.iter().for_each(|(name, bytes)| fs::write(self.0.path().join(name), bytes).unwrap());
        let output = self.check().output().unwrap();
        before.iter().for_each(|(name, text)| fs::write(self.0.path().join(name), text).unwrap());
        output
    }
}

#[test]
fn configs_and_certificates_are_read_however_they_were_saved() {
    let files = Files::new();
    for name in ["carillon.toml", "ca.pem", "node.pem", "node.key"] {
        for bytes in saved(&files.read(name)) {
            printed(files.check_with(&[(name, &bytes)]));
        }
    }
    let (own, other) = (files.read("ca.pem"), files.read("other/ca.pem"));
    let indented = own.replace('\n', "\n  ");
    for bundle in [
        format!("\u{feff}{own}{other}"),
        format!("{}\u{feff}{own}", other.trim()),
        format!("{other}  {indented}"),
    ] {
        printed(files.check_with(&[("ca.pem", bundle.as_bytes())]));
    }
}

#[test]
fn a_check_names_the_cause_why_a_certificate_is_of_no_use() {
    let files = Files::new();
    let (ca, cert) = (files.read("ca.pem"), files.read("node.pem"));
    for (name, bytes, why) in [
        ("node.key", files.read("two/node.key").into_bytes(), "node.key: the key does not match"),
        ("node.key", files.openssl("pkey -in node.key -aes256 -passout pass:secret"), "has a passphrase"),
        ("node.key", files.openssl("ec -in node.key -aes256 -passout pass:secret"), "has a passphrase"),
        ("node.key", files.openssl("ecparam -genkey -name secp521r1"), "the curve, type or length"),
        ("node.key", cert.clone().into(), "no private key for TLS; found a block \"CERTIFICATE\""),
        ("node.pem", format!("{ca}{cert}").into(), "the chain is in the wrong order"),
        ("node.pem", files.openssl("x509 -in node.pem -outform der"), "the file is DER"),
        ("ca.pem", format!("{ca}{}", &cert[..200]).into(), "only 1 of the file's 2 certificates"),
        ("ca.pem", files.read("other/ca.pem").into(), "node.pem cannot be verified with the CA in ca.pem"),
    ] {
        assert_refused(files.check_with(&[(name, &bytes)]), why);
    }
    let of_another = (files.read("two/node.pem"), files.read("two/node.key"));
    let ended = sign(files.0.path(), "carillon://node/1?roles=control,edge", Duration::ZERO);
    for ((cert, key), why) in [(of_another, "belongs to node 2"), (ended, "has expired")] {
        assert_refused(files.check_with(&[("node.pem", cert.as_bytes()), ("node.key", key.as_bytes())]), why);
    }
}

#[test]
fn a_key_that_everybody_may_read_is_told() {
    let files = Files::new();
    for (mode, is_told) in [(0o640, false), (0o644, true)] {
        fs::set_permissions(files.0.path().join("node.key"), fs::Permissions::from_mode(mode)).unwrap();
        let said = files.check().output().unwrap().stderr;
        assert_eq!(String::from_utf8_lossy(&said).contains("node.key is readable by others"), is_told);
    }
}

#[test]
fn a_variable_that_is_not_utf_8_matters_only_if_it_is_a_setting() {
    let (files, latin) = (Files::new(), OsStr::from_bytes(b"K\xfcche"));
    printed(files.check().env("ROOM", latin).env(latin, "1").output().unwrap());
    assert_refused(
        files.check().env("CARILLON_CLUSTER__NAME", latin).output().unwrap(),
        "CARILLON_CLUSTER__NAME is not UTF-8",
    );
}

#[test]
fn dev_obeys_a_variable_or_refuses_it() {
    let (dir, Ports { mqtt, api, http, link, .. }) = (TempDir::new().unwrap(), Ports::allocate().unwrap());
    let dev = |name: &str, value: &str| {
        let mut dev = carillon(&format!(
            "dev --mqtt 127.0.0.1:{mqtt} --api 127.0.0.1:{api} --http 127.0.0.1:{http} --link 127.0.0.1:{link}"
        ));
        dev.current_dir(&dir).env(name, value);
        dev
    };
    let call =
        |line: &str| carillon(&format!("{line} --api 127.0.0.1:{api}")).current_dir(&dir).output().unwrap();
    let running =
        Process::spawn(dev("CARILLON_PUSH__RETENTION", "1s").stdout(Stdio::null()).stderr(Stdio::null()));
    eventually("a push is accepted", || call("push --to all --topic a").status.success());
    eventually("it is purged", || {
        String::from_utf8_lossy(&call("status 1").stderr).contains("PUSH_NOT_FOUND")
    });
    drop(running);
    for (name, value) in [
        ("CARILLON_NODE__ID", "2"),
        ("CARILLON_API__ADDRESS", "127.0.0.1:1"),
        ("CARILLON_PUSH__RETENTON", "1s"),
    ] {
        assert_refused(dev(name, value).output().unwrap(), name);
    }
}
