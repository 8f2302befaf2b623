//! One cluster for the tests of TLS stacks, and certificates made with `openssl` as the usual guides do.

use std::{
    path::Path,
    process::Stdio,
    sync::{Arc, Mutex, PoisonError, Weak},
};

use harness::site::block_on;

use super::*;

/// The edge that requires certificates and allows version 1. At [`EDGE`] they are optional, and TCP has the PROXY protocol.
pub(super) const LENIENT: u64 = 3;

pub(super) struct Bench {
    pub(super) site: Site,
}

/// Shared by the tests that overlap.
pub(super) fn bench() -> Arc<Bench> {
    static SHARED: Mutex<Weak<Bench>> = Mutex::new(Weak::new());
    let mut shared = SHARED.lock().unwrap_or_else(PoisonError::into_inner);
    shared.upgrade().unwrap_or_else(|| {
        let bench = Arc::new(Bench::start());
        *shared = Arc::downgrade(&bench);
        bench
    })
}

impl Bench {
    fn start() -> Self {
        let mut site = Site::with(1, 2).anonymous().prepare();
        make_certificates(&site.dir);
        for (edge, settings) in [
            (EDGE, "tls_client_auth = \"optional\"\nproxy_protocol = [\"tcp\"]"),
            (LENIENT, "tls_client_allow_v1 = true"),
        ] {
            let dir = site.dir.display();
            let certificates = format!("tls_certs_by_name = [\"{dir}/named.pem:{dir}/device.key\"]");
            listen_with_tls(
                &site,
                edge,
                &format!("tls_client_ca = \"{dir}/fleet.pem\"\n{settings}\n{certificates}"),
            );
        }
        site.begin();
        site.wait_for_level();
        site.open(LENIENT, &Connect::new(V311, "first")).bye();
        Self { site }
    }

    pub(super) fn tls_port(&self, edge: u64) -> u16 {
        self.site.ws(edge).port()
    }

    /// The client verifies the server's certificate.
    pub(super) fn s_client(&self, port: u16, options: &str) -> Program {
        let mut command = Command::new("openssl");
        command.args(["s_client", "-quiet", "-verify_return_error", "-CAfile", "trusted.pem", "-connect"]);
        command.arg(format!("127.0.0.1:{port}")).args(options.split(' '));
        command.current_dir(&self.site.dir).stderr(Stdio::null());
        Program::start(command)
    }

    pub(super) fn failures(&self, edge: u64, cause: &str) -> f64 {
        let series = format!("carillon_edge_tls_failures_total{{listener=\"tls\",cause=\"{cause}\"}}");
        block_on(self.site.node(edge).metric(&series)).unwrap()
    }
}

pub(super) fn openssl(dir: &Path, line: &str) {
    let output = Command::new("openssl").args(line.split_whitespace()).current_dir(dir).output().unwrap();
    assert!(output.status.success(), "openssl {line}: {output:?}");
}

/// Without extensions, OpenSSL before 3.2 makes version 1.
pub(super) fn make_certificates(dir: &Path) {
    for (name, subject) in [("fleet", "fleet"), ("namesake", "fleet"), ("foreign", "foreign")] {
        let key = if name == "foreign" { "ec -pkeyopt ec_paramgen_curve:P-256" } else { "rsa:2048" };
        openssl(
            dir,
            &format!("req -x509 -newkey {key} -nodes -keyout {name}.key -out {name}.pem -subj /CN={subject}"),
        );
    }
    for (name, bits) in [("device", 2048), ("weak", 1024)] {
        openssl(
            dir,
            &format!("req -newkey rsa:{bits} -nodes -keyout {name}.key -out {name}.csr -subj /CN=meter-1"),
        );
    }
    let extensions = "[client]\nextendedKeyUsage=clientAuth\n[server]\nextendedKeyUsage=serverAuth\n\
                      subjectAltName=DNS:mqtt.example.org\n";
    fs::write(dir.join("extensions"), extensions).unwrap();
    let client = "-extfile extensions -extensions client";
    let server = "-extfile extensions -extensions server";
    for (name, request, authority, options) in [
        ("v1", "device", "fleet", ""),
        ("v1-foreign", "device", "foreign", ""),
        ("v1-namesake", "device", "namesake", ""),
        ("v1-weak", "weak", "fleet", ""),
        ("v3", "device", "fleet", client),
        ("v3-foreign", "device", "foreign", client),
        ("v3-weak", "weak", "fleet", client),
        ("v3-sha1", "device", "fleet", &format!("{client} -sha1")),
        ("v3-server", "device", "fleet", server),
        ("named", "device", "fleet", server),
        ("v1-expired", "device", "fleet", "-days -1"),
    ] {
        let issuer = format!("-CA {authority}.pem -CAkey {authority}.key -set_serial 7");
        openssl(dir, &format!("x509 -req -in {request}.csr {issuer} -out {name}.pem {options}"));
    }
    openssl(dir, "x509 -in v1.pem -outform der -out v1.der");
    let mut der = fs::read(dir.join("v1.der")).unwrap();
    let name_at = der.windows(7).position(|bytes| bytes == b"meter-1").unwrap();
    der[name_at + 6] = b'2';
    fs::write(dir.join("v1.der"), der).unwrap();
    openssl(dir, "x509 -inform der -in v1.der -out v1-altered.pem");
    let read = |name| fs::read_to_string(dir.join(name)).unwrap();
    fs::write(dir.join("trusted.pem"), read("certs/ca.pem") + &read("fleet.pem")).unwrap();
}
