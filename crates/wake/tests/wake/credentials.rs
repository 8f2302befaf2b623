//! Key files as users have them, and keys at rest.

use std::{fs, process::Command};

use base64::prelude::*;
use cluster_proto::{
    AppId,
    wake::{Service, ServiceRow},
};
use wake::{Client, Credentials, Invalid, Options};
use wake_mocks::Mock;

use crate::fixture::{APP, client, rfc, vapid};

fn set(credentials: Credentials) -> Result<ServiceRow, Invalid> {
    client(Options::default()).service_row(APP, credentials, None)
}

fn public_key(file: impl AsRef<[u8]>) -> Result<String, Invalid> {
    Ok(set(vapid(Some(file.as_ref())))?.details.remove(1).1)
}

fn openssl(arguments: &str) -> Vec<u8> {
    let output = Command::new("openssl").args(arguments.split(' ')).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    output.stdout
}

#[test]
fn a_key_is_read_in_every_usual_form() {
    assert_eq!(public_key(format!("\u{feff}{}=\r\n", rfc::PRIVATE)).unwrap(), rfc::PUBLIC);
    assert_eq!(public_key(format!(r#"{{"privateKey":"{}"}}"#, rfc::PRIVATE)).unwrap(), rfc::PUBLIC);
    public_key(openssl("ecparam -name prime256v1 -genkey")).unwrap();

    let mock = Mock::start();
    let (path, pem) = (mock.apns_key_file(), fs::read_to_string(mock.apns_key_file()).unwrap());
    let windows = format!("\u{feff}{}", pem.replace('\n', "\r\n"));
    for file in [
        windows.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        windows.into(),
        pem.replace('\n', "\\n").into(),
        openssl(&format!("ec -in {}", path.display())),
        openssl(&format!("ec -no_public -in {}", path.display())),
    ] {
        assert_eq!(public_key(file).unwrap(), public_key(&pem).unwrap());
    }
}

#[test]
fn a_wrong_file_is_refused_with_the_cause() {
    let mock = Mock::start();
    for (file, cause) in [
        (rfc::PUBLIC.into(), "the public key"),
        (vec![], "not a P-256"),
        (vec![b'A'; 43], "not a P-256"),
        (fs::read(mock.ca_file()).unwrap(), "certificate"),
        (fs::read(mock.apns_key_file()).unwrap()[..100].into(), "truncated"),
        (openssl("ecparam -name secp256k1 -genkey"), "wrong type"),
        (openssl("genpkey -algorithm ed25519 -aes128 -pass pass:abcd"), "passphrase"),
    ] {
        let why = public_key(file).unwrap_err().why;
        assert!(why.contains(cause), "{cause}: {why}");
    }
    let account = fs::read_to_string(mock.service_account_file()).unwrap();
    for (file, cause) in [
        (r#"{"project_info":{}}"#, "google-services.json"),
        ("[]", "not the key of a service account"),
        (&account[..200], "not valid JSON"),
        (&account.replace("mock-project", "a/b"), "project_id"),
    ] {
        let why = set(Credentials::Fcm { service_account: file.into() }).unwrap_err().why;
        assert!(why.contains(cause), "{cause}: {why}");
    }
}

#[test]
fn a_subject_that_apple_would_refuse_is_refused() {
    let with = |subject: &str| set(Credentials::WebPush { subject: subject.into(), private_key: None });
    for subject in
        ["", "ops@example.com", "mailto: ops@example.com", "mailto:a@localhost", "https://localhost:3000"]
    {
        assert_eq!(with(subject).unwrap_err().field, "subject");
    }
    with("https://example.com/contact").unwrap();
}

#[test]
fn stored_keys_open_only_with_their_key_file_app_and_service() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let with_key = |key: &str| {
        fs::write(&file, key).unwrap();
        Client::new(Options { key_file: Some(file.path().into()), ..Options::default() })
    };
    assert!(with_key("short").unwrap_err().to_string().contains("openssl rand"));
    let (key, plain) = ("k".repeat(44), set(vapid(Some(rfc::PRIVATE.as_bytes()))).unwrap());
    let row = with_key(&key).unwrap().service_row(APP, vapid(None), Some(&plain)).unwrap();
    assert_eq!(row.details, plain.details, "setting Web Push again keeps its key");
    let shows_key = |row: &ServiceRow| String::from_utf8_lossy(&row.credentials.0).contains(rfc::PRIVATE);
    assert!(shows_key(&plain) && !shows_key(&row));

    let same = with_key(&format!("\u{feff}{key}\r\n")).unwrap();
    same.account(APP, &row).unwrap();
    same.account(AppId(2), &row).unwrap_err();
    same.account(APP, &ServiceRow { service: Service::Apns, ..row.clone() }).unwrap_err();
    for other in [with_key(&"x".repeat(44)).unwrap(), client(Options::default())] {
        assert!(other.account(APP, &row).unwrap_err().why.contains("wake.key_file"));
        other.service_row(APP, vapid(None), Some(&row)).expect_err("a new key would void all subscriptions");
    }
}

#[test]
fn a_key_may_lack_its_leading_zero() {
    let mut scalar = [7; 32];
    scalar[0] = 0;
    let from = |start: usize| public_key(BASE64_URL_SAFE_NO_PAD.encode(&scalar[start..]));
    assert_eq!(from(1).unwrap(), from(0).unwrap());
    from(2).unwrap_err();
}

#[test]
fn a_key_may_lack_its_pem_lines() {
    let mock = Mock::start();
    let path = mock.apns_key_file();
    let sec1 = String::from_utf8(openssl(&format!("ec -in {}", path.display()))).unwrap();
    for pem in [fs::read_to_string(path).unwrap(), sec1] {
        let lines: Vec<_> = pem.lines().filter(|line| !line.starts_with("-----")).collect();
        for separator in ["", "\r\n", "\\n"] {
            assert_eq!(public_key(lines.join(separator)).unwrap(), public_key(&pem).unwrap());
        }
        public_key(lines[0]).unwrap_err();
    }
    let other = BASE64_STANDARD.encode(openssl("ecparam -name secp256k1 -genkey -noout -outform DER"));
    assert!(public_key(other).unwrap_err().why.contains("wrong type"));
}
