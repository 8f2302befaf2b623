//! Tests login by client certificate, with mosquitto's clients.

use std::process::Stdio;

use harness::process::Process;
use rcgen::{
    CertificateParams, CertificateRevocationListParams, DnType, Issuer, KeyIdMethod, KeyPair,
    RevokedCertParams, date_time_ymd,
};

use super::*;

fn authority(site: &Site) -> Issuer<'static, KeyPair> {
    let read = |file| fs::read_to_string(site.dir.join("certs").join(file)).unwrap();
    Issuer::from_ca_cert_pem(&read("ca.pem"), KeyPair::from_pem(&read("ca.key")).unwrap()).unwrap()
}

/// Its alternative name is `tv-SERIAL`.
fn client(site: &Site, program: &str, serial: u64) -> Command {
    let (mut params, key) =
        (CertificateParams::new([format!("tv-{serial}")]).unwrap(), KeyPair::generate().unwrap());
    params.serial_number = Some(serial.into());
    let pem = params.signed_by(&key, &authority(site)).unwrap().pem() + &key.serialize_pem();
    let (own, mut command) = (site.file(&unique("own"), &pem), Command::new(program));
    command.args(format!("-V 5 -h localhost -p {} -t a -q 1", site.ws(EDGE).port()).split(' '));
    command
        .args(["--cert", &own, "--key", &own, "--cafile"])
        .arg(site.dir.join("certs/ca.pem"))
        .stderr(Stdio::null());
    command
}

fn lets_in(site: &Site, serial: u64) -> bool {
    client(site, "mosquitto_pub", serial).arg("-n").status().unwrap().success()
}

fn revocation_list(site: &Site, year: i32, serial: u64) -> String {
    let time = date_time_ymd(year, 1, 1);
    let revoked = RevokedCertParams {
        serial_number: serial.into(),
        revocation_time: time,
        reason_code: None,
        invalidity_date: None,
    };
    let list = CertificateRevocationListParams {
        this_update: time,
        next_update: date_time_ymd(year + 1, 1, 1),
        crl_number: 1.into(),
        issuing_distribution_point: None,
        revoked_certs: vec![revoked],
        key_identifier_method: KeyIdMethod::Sha256,
    };
    site.file("crl.pem", &list.signed_by(&authority(site)).unwrap().pem().unwrap())
}

#[test]
fn a_certificate_lets_a_terminal_into_any_app_until_a_list_revokes_it() {
    let site = fleet();
    site.ok("app create shop");
    assert!(!lets_in(&site, 1));
    site.refuses("login add certificate --terminal san", "there are mqtt:client-id, mqtt:user, cn");
    site.ok("login add certificate --app shop --terminal dns --register");
    eventually("the edge has the step", || lets_in(&site, 1));
    let _listening = Process::spawn(client(&site, "mosquitto_sub", 2).args(["-W", "120"]));
    let is_online = || site.ok("terminal list --app shop --json").matches("\"online\":true").count() == 1;
    eventually("it is connected", || site.ok("terminal list --app shop").contains("tv-2") && is_online());
    assert_eq!(
        site.json(&format!("login crl {}", revocation_list(&site, 2026, 2)))["revoked"][0]["count"],
        1
    );
    eventually("it is disconnected", || !is_online());
    assert!(!lets_in(&site, 2) && lets_in(&site, 1));
    site.refuses(&format!("login crl {}", revocation_list(&site, 2025, 3)), "has a newer revocation");
}

#[test]
fn the_common_name_of_a_certificate_is_the_user_in_rules() {
    let site = fleet();
    site.ok(&["login", "rules", "set", "allow all devices/{user}"]);
    site.ok("login add certificate --terminal dns");
    let (mut params, key) =
        (CertificateParams::new(["tv".to_owned()]).unwrap(), KeyPair::generate().unwrap());
    params.distinguished_name.push(DnType::CommonName, "meter-1");
    let file = site.file("meter.pem", &params.signed_by(&key, &authority(&site)).unwrap().pem());
    let tried = site.json(&format!("login test --client-id any --listener tls --certificate {file}"));
    assert_eq!(tried["rules"][0], "allow all devices/meter-1");
}
