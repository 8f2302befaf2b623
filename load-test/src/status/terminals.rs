//! Simulates the terminals of an edge that dies. They connect and receive their backlog without acknowledging it. After
//! losing their edge, they all connect to another one at once, and acknowledge what they receive there.
//!
//! They run in a separate process, which has its own limit on open files.

use std::{
    io::{self, ErrorKind, Read as _, Write as _},
    net::TcpStream,
    process::Stdio,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Error, Result, ensure};
use harness::{
    V311,
    build::{Connect, ack},
    cluster::Node,
    packet::{self, PUBACK, Packet},
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    process::{Child, Command},
};

use super::registry::id;

/// The backlogs are complete when no terminal has received a byte for this long.
const QUIET: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(5);
/// A terminal whose connection was closed reconnects after this time.
const RETRY: Duration = Duration::from_millis(500);

/// The addresses of the two edges, and the numbers of the terminals.
#[derive(clap::Args, Debug)]
pub(crate) struct TerminalsArgs {
    dies: String,
    stays: String,
    first: u32,
    step: u32,
    count: u32,
}

/// The process that runs [`run`].
pub(super) struct Terminals(Child);

impl Terminals {
    /// The arguments are those of [`TerminalsArgs`].
    pub(super) fn start(edges: [&Node; 2], numbers: [u32; 3]) -> Result<Self> {
        let mut command = Command::new(std::env::current_exe()?);
        command.arg("status-terminals").args(edges.map(|edge| Node::address(edge.ports.mqtt)));
        command.args(numbers.map(|number| number.to_string())).kill_on_drop(true);
        Ok(Self(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?))
    }

    /// Waits until all terminals have their backlogs. Returns the number of messages, and the time until the last one.
    pub(super) async fn received(&mut self) -> Result<(u64, Duration)> {
        let output = self.0.stdout.as_mut().context("no output")?;
        let messages = output.read_u64().await.context("the process of the terminals exited early")?;
        Ok((messages, Duration::from_millis(output.read_u64().await?)))
    }

    pub(super) async fn reconnect(&mut self) -> Result<()> {
        Ok(self.0.stdin.as_mut().context("no input")?.write_u8(0).await?)
    }
}

/// For each edge: receives the backlogs, writes what [`Terminals::received`] returns, and waits for a byte of input.
pub(crate) fn run(args: &TerminalsArgs) -> Result<()> {
    for (address, acknowledge) in [(&args.dies, false), (&args.stays, true)] {
        let began = Instant::now();
        let terminals = (0..args.count).map(|n| Terminal::connect(address, args.first + n * args.step));
        let mut terminals = terminals.collect::<Result<Vec<_>>>()?;
        let (messages, last) = receive(address, &mut terminals, acknowledge)?;
        io::stdout()
            .write_all([messages, (last - began).as_millis() as u64].map(u64::to_be_bytes).as_flattened())?;
        io::stdout().flush()?;
        io::stdin().read_exact(&mut [0])?;
    }
    Ok(())
}

/// Receives until all terminals are connected and nothing more arrives. Returns the number of messages, and when the
/// last byte arrived.
fn receive(address: &str, terminals: &mut [Terminal], acknowledge: bool) -> Result<(u64, Instant)> {
    let (mut messages, mut last) = (0, Instant::now());
    let mut buffer = vec![0; 64 * 1024];
    while last.elapsed() < QUIET || !terminals.iter().all(|terminal| terminal.connected) {
        ensure!(last.elapsed() < 12 * QUIET, "terminals were not connected in time");
        for terminal in terminals.iter_mut() {
            if let Some(retry_at) = terminal.retry_at {
                if retry_at <= Instant::now() {
                    *terminal = Terminal::connect(address, terminal.no)?;
                }
                continue;
            }
            match terminal.socket.read(&mut buffer) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                Ok(0) | Err(_) => terminal.retry_later(),
                Ok(len) => {
                    terminal.bytes.extend_from_slice(&buffer[..len]);
                    messages += terminal.take(acknowledge)?;
                    last = Instant::now();
                }
            }
        }
        std::thread::sleep(POLL);
    }
    Ok((messages, last))
}

struct Terminal {
    no: u32,
    socket: TcpStream,
    bytes: Vec<u8>,
    connected: bool,
    retry_at: Option<Instant>,
}

impl Terminal {
    fn connect(address: &str, no: u32) -> Result<Self> {
        let mut socket = TcpStream::connect(address)?;
        socket.set_nodelay(true)?;
        socket.write_all(&Connect::new(V311, &id(no)).bytes())?;
        socket.set_nonblocking(true)?;
        Ok(Self { no, socket, bytes: Vec::new(), connected: false, retry_at: None })
    }

    fn retry_later(&mut self) {
        (self.connected, self.retry_at) = (false, Some(Instant::now() + RETRY));
    }

    /// Consumes complete packets, and returns how many of them were messages.
    fn take(&mut self, acknowledge: bool) -> Result<u64> {
        let mut acks = Vec::new();
        while let Some((first, body, len)) = packet::split(&self.bytes).map_err(Error::msg)? {
            match Packet::read(V311, first, body).map_err(Error::msg)? {
                Packet::Connack(connack) => self.connected = connack.reason == 0,
                Packet::Publish(message) => acks.push(ack(PUBACK, message.id)),
                _ => {}
            }
            self.bytes.drain(..len);
        }
        if acknowledge && self.socket.write_all(&acks.concat()).is_err() {
            self.retry_later();
        }
        Ok(acks.len() as u64)
    }
}
