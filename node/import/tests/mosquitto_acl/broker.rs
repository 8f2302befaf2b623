//! Runs a real mosquitto on a local socket, and observes its ACL decisions.

use std::{
    collections::BTreeSet,
    fs,
    io::{BufRead as _, BufReader},
    net::TcpStream,
    os::{fd::OwnedFd, unix::net::UnixStream},
    process::{Child, Command, Stdio},
};

use harness::{
    V5,
    build::{Connect, Publish},
    client::Client,
};
use tempfile::TempDir;

/// A user who may publish the messages that others try to read.
const FEEDER: &str = "\nuser feeder\ntopic write #\ntopic write $aws/#\n";
const NOT_AUTHORIZED: u8 = 0x87;

pub(crate) struct Broker {
    process: Child,
    directory: TempDir,
    topics: Vec<String>,
}

impl Broker {
    /// Starts with a retained message on each topic. Without a password file, every user name is accepted.
    pub(crate) fn start(acl: &str, topics: &[String]) -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let at = directory.path().display();
        let config = format!("user root\nlistener 0 {at}/socket\nallow_anonymous true\nacl_file {at}/acl\n");
        fs::write(format!("{at}/acl"), format!("{acl}{FEEDER}")).expect("the ACL file is written");
        fs::write(format!("{at}/config"), config).expect("the configuration is written");
        let process = Command::new("mosquitto")
            .env("PATH", std::env::var("PATH").unwrap_or_default() + ":/usr/sbin")
            .args(["-c", &format!("{at}/config")])
            .stderr(Stdio::piped())
            .spawn()
            .expect("mosquitto is installed: run scripts/setup.sh");
        let mut broker = Self { process, directory, topics: topics.to_vec() };
        let log = BufReader::new(broker.process.stderr.as_mut().expect("piped"));
        assert!(
            log.lines().map_while(Result::ok).any(|line| line.ends_with(" running")),
            "mosquitto refuses:\n{acl}"
        );
        assert_eq!(publish(&mut broker.connect("feeder", Some("feeder")), topics, true).len(), topics.len());
        broker
    }

    /// The topics that a client may write, and those that it may read.
    pub(crate) fn rights(&self, id: &str, user: Option<&str>) -> [BTreeSet<String>; 2] {
        let mut client = self.connect(id, user);
        [publish(&mut client, &self.topics, false), retained(&mut client)]
    }

    fn connect(&self, id: &str, user: Option<&str>) -> Client {
        let stream = UnixStream::connect(self.directory.path().join("socket")).expect("mosquitto listens");
        // The client makes only calls that every stream socket supports.
        let mut client = Client::over(Box::new(TcpStream::from(OwnedFd::from(stream))), V5);
        let connect = Connect { user_name: user.map(Vec::from), ..Connect::new(V5, id) };
        assert_eq!(client.login(&connect).reason, 0, "CONNACK for {id}");
        client
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        _ = self.process.kill();
        _ = self.process.wait();
    }
}

/// Returns the topics that are accepted.
fn publish(client: &mut Client, topics: &[String], retain: bool) -> BTreeSet<String> {
    let is_accepted = |topic: &&String| {
        client.publish_this(&Publish { retain, ..Publish::new(topic, "x").qos(1, 1) }) != NOT_AUTHORIZED
    };
    topics.iter().filter(is_accepted).cloned().collect()
}

/// Subscribes to everything. The retained messages come between the SUBACK and the response to a ping.
fn retained(client: &mut Client) -> BTreeSet<String> {
    client.subscribe_all(&[("#", 0), ("$aws/#", 0)], &[]);
    let mut topics = BTreeSet::new();
    client.ping_past(|message| {
        topics.insert(message.topic.clone());
        true
    });
    topics
}
