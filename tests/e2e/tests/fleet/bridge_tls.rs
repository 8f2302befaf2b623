//! Bridges to a mosquitto whose certificate was made by hand.

use super::{mosquitto::Mosquitto, *};

fn openssl(site: &Site, line: &str) {
    let done = Command::new("openssl").args(line.split(' ')).current_dir(&site.dir).output().unwrap();
    assert!(done.status.success(), "{done:?}");
}

/// Why the bridge is not connected; empty once it is.
fn trouble(site: &Site, old: &Mosquitto, trust: &str) -> String {
    let (password, trust) = (site.file("password", "pw"), old.file(trust));
    site.ok(&format!(
        "bridge add old mqtts://{} --user office --password-file {password} --trust {trust} --both #",
        old.address
    ));
    let mut state = Value::Null;
    eventually("the bridge has tried", || {
        state = site.json("bridge list")["bridges"][0].take();
        state["connected"] == true
            || state["trouble"].as_str().is_some_and(|why| why.contains("other broker"))
    });
    site.ok("bridge remove old");
    state["trouble"].as_str().unwrap_or_default().to_owned()
}

#[test]
fn a_certificate_without_names_is_accepted_only_if_it_is_itself_trusted() {
    let site = fleet();
    let key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes";
    openssl(&site, &format!("req -x509 {key} -keyout own-ca.key -out own-ca.pem -subj /CN=authority"));
    openssl(&site, &format!("req {key} -keyout server.key -out server.csr -subj /CN=127.0.0.1"));
    openssl(&site, "x509 -req -in server.csr -CA own-ca.pem -CAkey own-ca.key -set_serial 2 -out server.pem");
    let serving = |name: &str| {
        let stem = site.dir.join(name).display().to_string();
        Mosquitto::with(&site, &format!("certfile {stem}.pem\nkeyfile {stem}.key\n"))
    };

    let old = serving("server");
    assert!(trouble(&site, &old, "own-ca.pem").contains("add that certificate itself"));
    assert_eq!(trouble(&site, &old, "server.pem"), "");
    let old = serving("own-ca");
    assert!(trouble(&site, &old, "server.pem").contains("is a CA certificate"));
    assert_eq!(trouble(&site, &old, "own-ca.pem"), "");
}
