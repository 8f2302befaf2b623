//! Runs a real mosquitto as the broker that a fleet migrates from.

use std::{
    net::{SocketAddr, TcpListener},
    process::Stdio,
};

use harness::process::Process;

use super::*;

const ACL: &str = "pattern readwrite devices/%c/#\npattern read news\n\nuser office\ntopic readwrite #\n";

pub(crate) struct Mosquitto {
    pub(crate) address: SocketAddr,
    dir: PathBuf,
    process: Process,
}

impl Mosquitto {
    /// Its users are `fleet` and `office`, with the password `pw`.
    pub(crate) fn start(site: &Site) -> Self {
        Self::with(site, "")
    }

    /// The same, with more lines of configuration.
    pub(crate) fn with(site: &Site, settings: &str) -> Self {
        let (dir, address) =
            (site.dir.clone(), TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap());
        let (passwd, acl) = (site.file("passwd", "fleet:pw\noffice:pw\n"), site.file("acl", ACL));
        assert!(Command::new("mosquitto_passwd").args(["-U", &passwd]).status().unwrap().success());
        let config = format!(
            "user root\nlistener {} 127.0.0.1\npassword_file {passwd}\nacl_file {acl}\nset_tcp_nodelay true\n\
             persistence true\npersistence_location {}/\nmax_queued_messages 0\nmessage_size_limit 1000\n{settings}",
            address.port(),
            dir.display()
        );
        site.file("mosquitto.conf", &config);
        Self { address, process: run(&dir, address), dir }
    }

    pub(crate) fn open(&self, connect: &Connect) -> Client {
        Client::open_with(self.address, connect).0
    }

    pub(crate) fn file(&self, name: &str) -> String {
        self.dir.join(name).display().to_string()
    }

    /// Has it write its state; answers the file.
    pub(crate) fn save(&self) -> String {
        let file = self.dir.join("mosquitto.db");
        let _ = fs::remove_file(&file);
        self.signal("-USR1");
        eventually("it has saved its state", || file.exists());
        file.display().to_string()
    }

    pub(crate) fn stop(&mut self) {
        self.signal("-TERM");
        self.process.0.wait().unwrap();
    }

    /// It loses what it has not saved.
    pub(crate) fn kill(&mut self) {
        self.process.0.kill().unwrap();
        self.process.0.wait().unwrap();
    }

    pub(crate) fn start_again(&mut self) {
        self.process = run(&self.dir, self.address);
    }

    /// As `office`, and once it is connected.
    pub(crate) fn bridge(&self, site: &Site, topics: &str) {
        let password = site.file("password", "pw");
        site.ok(&format!(
            "bridge add old mqtt://{} --user office --password-file {password} {topics}",
            self.address
        ));
        eventually("the bridge is connected", || site.json("bridge list")["bridges"][0]["connected"] == true);
    }

    fn signal(&self, signal: &str) {
        let line = format!("kill {signal} {}", self.process.0.id());
        assert!(Command::new("sh").args(["-c", &line]).status().unwrap().success());
    }
}

fn run(dir: &std::path::Path, address: SocketAddr) -> Process {
    Process::serve(
        Command::new("mosquitto").arg("-c").arg(dir.join("mosquitto.conf")).stderr(Stdio::null()),
        address,
    )
}
