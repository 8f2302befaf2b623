//! Helper processes that end with their test.

use std::{
    env,
    io::{BufRead as _, BufReader},
    net::{SocketAddr, TcpStream},
    process::{Child, Command, Stdio},
    sync::mpsc::{Receiver, channel},
    thread,
};

use crate::eventually;

/// A child process, which is killed when this is dropped.
#[derive(Debug)]
pub struct Process(pub Child);

impl Process {
    /// Starts a program.
    pub fn spawn(command: &mut Command) -> Self {
        Self(command.spawn().unwrap_or_else(|error| panic!("{command:?}: {error}; run scripts/setup.sh")))
    }

    /// Starts a server, which may be in `/usr/sbin`, and waits until it listens at `address`.
    pub fn serve(command: &mut Command, address: SocketAddr) -> Self {
        let path = format!("{}:/usr/sbin", env::var("PATH").expect("PATH"));
        let server = Self::spawn(command.env("PATH", path).stdin(Stdio::null()));
        eventually("the server listens", || TcpStream::connect(address).is_ok());
        server
    }

    /// Starts a program, and also returns the lines of its standard output.
    pub fn with_lines(command: &mut Command) -> (Self, Receiver<String>) {
        let mut process = Self::spawn(command.stdout(Stdio::piped()));
        let (output, (sender, lines)) = (BufReader::new(process.0.stdout.take().expect("a pipe")), channel());
        thread::spawn(move || output.lines().map_while(Result::ok).try_for_each(|line| sender.send(line)));
        (process, lines)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}
