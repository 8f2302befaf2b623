//! A TLS client program that carries MQTT between its standard streams and an edge.

use std::{
    net::{TcpListener, TcpStream},
    os::fd::OwnedFd,
    process::Command,
};

use harness::{V311, client::Client, eventually, process::Process};

pub(super) struct Program {
    pub(super) client: Client,
    process: Process,
}

impl Program {
    pub(super) fn start(mut command: Command) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let ours = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let theirs = OwnedFd::from(listener.accept().unwrap().0);
        let process = Process::spawn(command.stdin(theirs.try_clone().unwrap()).stdout(theirs));
        Self { client: Client::over(Box::new(ours), V311), process }
    }

    /// Sends DISCONNECT and waits until the program has ended.
    pub(super) fn finish(mut self) {
        self.client.send(&[0xE0, 0]);
        eventually("the TLS client ends", || self.process.0.try_wait().unwrap().is_some());
    }
}
