//! Small and old TLS stacks, with real clients: OpenSSL, BearSSL, and HAProxy as a front.

mod bench;
mod program;

use std::time::Instant;

use harness::{client::LIMIT, cluster::Ports, process::Process};

use self::{
    bench::{Bench, LENIENT, bench},
    program::Program,
};
use super::*;

const VERSIONS: [&str; 2] = ["-tls1_2", "-tls1_3"];

impl Bench {
    fn is_served(&self, port: u16, options: &str) {
        let mut program = self.s_client(port, options);
        assert_eq!(program.client.login(&Connect::new(V311, &unique("tv"))).reason, 0, "{options}");
        program.finish();
    }

    /// The client gets no CONNACK, and the edge counts this cause.
    fn is_refused(&self, edge: u64, options: &str, cause: &str) {
        let before = self.failures(edge, cause);
        let mut program = self.s_client(self.tls_port(edge), options);
        program.client.send_anyway(&Connect::new(V311, &unique("tv")).bytes());
        assert!(program.client.next(Instant::now() + LIMIT).is_none(), "{options}");
        eventually(&format!("{options} counts as {cause}"), || self.failures(edge, cause) > before);
    }

    /// Connects a terminal for which twelve pushes wait, and receives them.
    fn receives_waiting_pushes(&self, mut program: impl FnMut() -> Program) {
        let id = self.site.registered("plug");
        let payload = "x".repeat(120);
        let pushes: Vec<_> =
            (0..12).map(|_| self.site.push_news(&format!("terminal:{id}"), &payload)).collect();
        let mut program = program();
        let connect = Connect::new(V311, &id).login("default", &self.site.credential(&id));
        assert_eq!(program.client.login(&connect).reason, 0);
        for _ in pushes {
            assert_eq!(program.client.take().text(), payload);
        }
        program.finish();
    }
}

/// The lengths of the records that the server sent, from the output of `s_client -msg`.
fn record_lengths(trace: &str) -> Vec<usize> {
    let is_header = |line: &str| line.starts_with("<<<") && line.contains("RecordHeader");
    let headers = trace.lines().zip(trace.lines().skip(1)).filter(|(line, _)| is_header(line));
    headers
        .map(|(_, bytes)| bytes.split_whitespace().skip(3).collect::<String>())
        .map(|len| usize::from_str_radix(&len, 16).unwrap())
        .collect()
}

#[test]
fn records_stay_within_the_requested_fragment_length() {
    let bench = bench();
    // AES-GCM adds a tag, and a nonce in TLS 1.2 or the content type in TLS 1.3.
    for (version, len, overhead) in [("-tls1_2", 1024, 24), ("-tls1_3", 512, 17)] {
        let trace = unique("trace");
        let options = format!("{version} -maxfraglen {len} -msg -msgfile {trace}");
        bench.receives_waiting_pushes(|| bench.s_client(bench.tls_port(EDGE), &options));
        let lengths = record_lengths(&fs::read_to_string(bench.site.dir.join(trace)).unwrap());
        assert_eq!(lengths.iter().max(), Some(&(len + overhead)), "{version}: {lengths:?}");
    }
}

#[test]
fn bearssl_with_a_buffer_of_1024_bytes_receives_waiting_pushes() {
    let bench = bench();
    let client = bench.site.dir.join("bearssl-client");
    let mut compile = Command::new("cc");
    compile.args(["tests/fleet/tls_stacks/bearssl_client.c", "-Wall", "-Werror", "-lbearssl", "-o"]);
    assert!(compile.arg(&client).status().unwrap().success(), "libbearssl-dev: run scripts/setup.sh");
    bench::openssl(&bench.site.dir, "x509 -in certs/ca.pem -outform der -out ca.der");
    bench.receives_waiting_pushes(|| {
        let mut command = Command::new(&client);
        command.arg(bench.tls_port(EDGE).to_string()).arg(bench.site.dir.join("ca.der"));
        Program::start(command)
    });
}

#[test]
fn a_version_1_certificate_needs_the_setting_and_is_fully_verified() {
    let bench = bench();
    for version in VERSIONS {
        let with = |name: &str| format!("{version} -cert {name}.pem -key device.key");
        bench.is_refused(EDGE, &with("v1"), "certificate-version");
        bench.is_served(bench.tls_port(LENIENT), &with("v1"));
        bench.is_refused(LENIENT, &with("v1-foreign"), "certificate-issuer");
        bench.is_refused(LENIENT, &with("v1-namesake"), "certificate-signature");
        bench.is_refused(LENIENT, &with("v1-altered"), "certificate-signature");
        bench.is_refused(LENIENT, &with("v1-expired"), "certificate-dates");
        bench.is_refused(LENIENT, version, "no-certificate");
        let weak = format!("{version} -cert v1-weak.pem -key weak.key -cipher DEFAULT:@SECLEVEL=0");
        bench.is_refused(LENIENT, &weak, "certificate-key");
    }
}

#[test]
fn a_revoked_version_1_certificate_is_refused() {
    let bench = bench();
    let (site, issuer) = (&bench.site, "-CA fleet.pem -CAkey fleet.key -set_serial 666");
    bench::openssl(&site.dir, &format!("x509 -req -in device.csr {issuer} -out stolen.pem"));
    site.file("index", "");
    site.file("ca.cnf", "[ca]\ndefault_ca = fleet\n[fleet]\ndatabase = index\ndefault_md = sha256\n");
    for action in ["-revoke stolen.pem", "-gencrl -crldays 1 -out fleet.crl"] {
        bench::openssl(&site.dir, &format!("ca -config ca.cnf -cert fleet.pem -keyfile fleet.key {action}"));
    }
    let answer = || {
        let mut program = bench.s_client(bench.tls_port(LENIENT), "-cert stolen.pem -key device.key");
        program.client.login(&Connect::new(V311, &unique("tv"))).reason
    };
    assert_eq!(answer(), 0);
    site.ok(&format!("login crl {}", site.dir.join("fleet.crl").display()));
    eventually("the certificate is refused", || answer() == 5);
    bench.is_served(bench.tls_port(LENIENT), "-cert v1.pem -key device.key");
}

#[test]
fn a_server_name_with_a_port_selects_the_certificate_of_its_host() {
    let bench = bench();
    let name = "-servername mqtt.example.org:8883 -verify_hostname mqtt.example.org";
    // The first key share is of a group that the edge lacks, so the edge sends a HelloRetryRequest.
    for handshake in ["-tls1_2", "-tls1_3", "-tls1_3 -groups P-521:P-256"] {
        bench.is_served(bench.tls_port(EDGE), &format!("{name} {handshake}"));
        for certificate in ["v3", "v1"] {
            let options = format!("{name} {handshake} -cert {certificate}.pem -key device.key");
            bench.is_served(bench.tls_port(LENIENT), &options);
        }
        let foreign = format!("{name} {handshake} -cert v3-foreign.pem -key device.key");
        bench.is_refused(EDGE, &foreign, "certificate-issuer");
    }
    for options in [
        "-tls1_3 -groups P-521:P-256",
        "-servername mqtt.example.org.:8883 -verify_hostname mqtt.example.org",
        "-servername [::1]",
    ] {
        bench.is_served(bench.tls_port(EDGE), options);
    }
}

#[test]
fn the_documented_suites_and_groups_are_served() {
    let bench = bench();
    let port = bench.tls_port(EDGE);
    for suite in ["AES_128_GCM_SHA256", "AES_256_GCM_SHA384", "CHACHA20_POLY1305_SHA256"] {
        bench.is_served(port, &format!("-tls1_3 -ciphersuites TLS_{suite}"));
    }
    for cipher in ["AES128-GCM-SHA256", "AES256-GCM-SHA384", "CHACHA20-POLY1305"] {
        bench.is_served(port, &format!("-tls1_2 -cipher ECDHE-ECDSA-{cipher}"));
        bench.is_served(port, &format!("-tls1_2 -cipher ECDHE-RSA-{cipher} -servername mqtt.example.org"));
    }
    for group in ["X25519", "P-256", "P-384"] {
        bench.is_served(port, &format!("-tls1_3 -groups {group}"));
    }
}

#[test]
fn the_documented_client_keys_and_hashes_are_accepted() {
    let bench = bench();
    for (name, key, hash) in [
        ("p256", "ec -pkeyopt ec_paramgen_curve:P-256", "-sha256"),
        ("p384", "ec -pkeyopt ec_paramgen_curve:P-384", "-sha384"),
        ("ed25519", "ed25519", "-sha512"),
    ] {
        let (dir, issuer) = (&bench.site.dir, "-CA fleet.pem -CAkey fleet.key -set_serial 8");
        bench::openssl(
            dir,
            &format!("req -newkey {key} -nodes -keyout {name}.key -out {name}.csr -subj /CN=a"),
        );
        bench::openssl(dir, &format!("x509 -req -in {name}.csr {issuer} {hash} -out {name}.pem"));
        for version in VERSIONS {
            bench.is_served(bench.tls_port(LENIENT), &format!("{version} -cert {name}.pem -key {name}.key"));
        }
    }
}

#[test]
fn a_failed_handshake_is_counted_and_logged_with_its_cause() {
    let bench = bench();
    for (options, cause, offered) in [
        ("-tls1 -cipher DEFAULT:@SECLEVEL=0", "version", "versions TLS 1.0"),
        ("-tls1_2 -cipher AES128-SHA", "cipher-suite", "cipher suites"),
        ("-tls1_3 -groups P-521", "group", "groups secp521r1"),
        ("-tls1_3 -sigalgs ed448", "signature-algorithm", "signatures ED448"),
        ("-servername a/b", "server-name", "server name a/b"),
    ] {
        bench.is_refused(EDGE, options, cause);
        let is_it = |line: &str| line.contains(&format!("\"{cause}\"")) && line.contains(offered);
        eventually(&format!("the log tells {offered}"), || bench.site.log(EDGE).lines().any(is_it));
    }
    assert!(!bench.site.log(EDGE).contains("OtherError"));
}

#[test]
fn login_test_refuses_the_certificates_that_a_listener_refuses() {
    let bench = bench();
    bench.site.ok("login add certificate --terminal cn");
    let test = |name: &str| {
        format!("login test --client-id any --certificate {}/{name}.pem", bench.site.dir.display())
    };
    bench.site.ok(&test("v3"));
    for (name, key, cause, why) in [
        ("v3-weak", "weak", "certificate-key", "too weak"),
        ("v3-sha1", "device", "certificate-algorithm", "SHA-1"),
        ("v3-server", "device", "certificate-usage", "servers only"),
    ] {
        let said = bench.site.fails(&test(name));
        assert!(said.contains("with node") && said.contains(why), "{said}");
        bench.is_refused(
            EDGE,
            &format!("-cert {name}.pem -key {key}.key -cipher DEFAULT:@SECLEVEL=0"),
            cause,
        );
    }
    bench.site.refuses(&test("v3-foreign"), "no trusted CA");
    bench.site.refuses(&test("v1"), "with node 2");
    bench.site.ok("login remove certificate");
}

#[test]
fn the_documented_haproxy_serves_tls_1_0_with_cbc_and_rsa_key_exchange() {
    let bench = bench();
    let page = fs::read_to_string("../../docs/security/tls.md").unwrap();
    let documented = page.split_once("```haproxy\n").unwrap().1.split_once("```").unwrap().0;
    let read = |name| fs::read_to_string(bench.site.dir.join(name)).unwrap();
    let pem = bench.site.file("mqtt.pem", &(read("named.pem") + &read("device.key")));
    let port = Ports::allocate().unwrap().mqtt;
    let config = documented
        .replace("127.0.0.1:1883", &bench.site.mqtt(EDGE).to_string())
        .replace("bind :8884", &format!("bind 127.0.0.1:{port}"))
        .replace("/etc/haproxy/mqtt.pem", &pem);
    let mut haproxy = Command::new("haproxy");
    haproxy.args(["-db", "-f", &bench.site.file("haproxy.cfg", &config)]);
    let _haproxy = Process::serve(&mut haproxy, ([127, 0, 0, 1], port).into());
    for version in ["-tls1", "-tls1_1", "-tls1_2"] {
        bench.is_served(port, &format!("{version} -cipher AES128-SHA:@SECLEVEL=0"));
    }
}

#[test]
fn a_listener_serves_a_version_1_certificate_and_reads_the_names_of_old_tools() {
    let mut site = Site::with(1, 1).prepare();
    bench::make_certificates(&site.dir);
    let mqtt = format!(
        "tls_cert = \"{0}/v1.pem\"\ntls_key = \"{0}/device.key\"\n\
         tls_client_ca = \"{0}/fleet.pem\"\ntls_client_allow_v1 = true",
        site.dir.display()
    );
    listen_with_tls(&site, EDGE, &mqtt);
    site.begin();
    site.wait_for_level();
    let (port, bench) = (site.ws(EDGE).port(), Bench { site });
    bench.site.ok("login add certificate --register");
    // T61String and BMPString.
    for (name, mask) in [("meter_1", "0x4"), ("meter_2", "0x800")] {
        bench
            .site
            .file("old.cnf", &format!("[req]\ndistinguished_name = dn\nstring_mask = MASK:{mask}\n[dn]\n"));
        bench::openssl(
            &bench.site.dir,
            &format!("req -new -config old.cnf -key device.key -subj /CN={name} -out old.csr"),
        );
        bench::openssl(
            &bench.site.dir,
            "x509 -req -in old.csr -CA fleet.pem -CAkey fleet.key -set_serial 9 -out old.pem",
        );
        eventually("the device is admitted", || {
            let mut program = bench.s_client(port, "-cert old.pem -key device.key");
            program.client.login(&Connect::new(V311, "any")).reason == 0
        });
    }
    assert_eq!(terminals_in(&bench.site, "all"), "meter_1 meter_2");
}
