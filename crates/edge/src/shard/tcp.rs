//! [`Tcp`], a terminal's TCP connection after its handshakes.

use std::{
    io::{self, IoSlice, Read, Write},
    net::Shutdown,
};

use mio::{event::Event, net::TcpStream};

use super::poller::Poller;

/// A non-blocking TCP connection and its readiness.
///
/// Reads and writes make a system call whatever the readiness flags say, because events lag: a full socket accepts
/// bytes long before it is reported writable.
#[derive(Debug)]
pub(super) struct Tcp {
    stream: TcpStream,
    pub(super) is_readable: bool,
    pub(super) is_writable: bool,
    /// Whether EOF, an error or TCP urgent data has been reported. A short read then does not prove that the
    /// socket is empty, and no further event would report the rest.
    may_stop_early: bool,
}

impl Tcp {
    pub(super) fn new(stream: TcpStream) -> Self {
        Self { stream, is_readable: false, is_writable: true, may_stop_early: false }
    }

    /// Registers the socket with the poller, until the connection is closed.
    pub(super) fn register(&mut self, poller: &Poller, slot: u32) -> io::Result<()> {
        poller.add_connection(&mut self.stream, slot)
    }

    pub(super) fn handle_event(&mut self, event: &Event) {
        self.may_stop_early |= event.is_read_closed() || event.is_error() || event.is_priority();
        self.is_readable |= event.is_readable() || self.may_stop_early;
        self.is_writable |= event.is_writable() || event.is_write_closed() || event.is_error();
    }

    pub(super) fn shutdown(&self) {
        // An error only means that the connection is already gone.
        let _ = self.stream.shutdown(Shutdown::Write);
    }
}

impl Read for Tcp {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let result = self.stream.read(bytes);
        // Treating a short read as proof of an empty socket saves the read that would return `WouldBlock`.
        let is_emptied =
            !self.may_stop_early && result.as_ref().is_ok_and(|count| (1..bytes.len()).contains(count));
        self.is_readable = !is_emptied && !would_block(&result);
        result
    }
}

impl Write for Tcp {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let result = self.stream.write(bytes);
        self.is_writable = !would_block(&result);
        result
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        let result = self.stream.write_vectored(slices);
        self.is_writable = !would_block(&result);
        result
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn would_block(result: &io::Result<usize>) -> bool {
    result.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
}

/// Returns a client, and the server's end of its connection.
#[cfg(test)]
pub(super) fn connected_pair() -> (std::net::TcpStream, TcpStream) {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("bind");
    let client = std::net::TcpStream::connect(listener.local_addr().expect("address")).expect("connect");
    let (server, _) = listener.accept().expect("accept");
    server.set_nonblocking(true).expect("non-blocking");
    (client, TcpStream::from_std(server))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::shard::poller::Source;

    fn registered() -> (Poller, std::net::TcpStream, Tcp) {
        let poller = Poller::new().unwrap();
        let (client, server) = connected_pair();
        let mut tcp = Tcp::new(server);
        tcp.register(&poller, 7).unwrap();
        (poller, client, tcp)
    }

    fn wait_until(poller: &mut Poller, tcp: &mut Tcp, is_done: fn(&Tcp) -> bool) {
        while !is_done(tcp) {
            for source in poller.wait(Duration::from_secs(1)) {
                let Source::Connection(7, event) = source else { panic!("{source:?}") };
                tcp.handle_event(event);
            }
        }
    }

    #[test]
    fn a_socket_is_readable_from_each_arrival_until_a_short_read() {
        let (mut poller, mut client, mut tcp) = registered();
        for _ in 0..3 {
            client.write_all(b"abc").unwrap();
            wait_until(&mut poller, &mut tcp, |tcp| tcp.is_readable);
            assert_eq!((tcp.read(&mut [0; 2]).unwrap(), tcp.is_readable), (2, true));
            assert_eq!((tcp.read(&mut [0; 2]).unwrap(), tcp.is_readable), (1, false));
        }
    }

    #[test]
    fn an_end_that_arrives_with_the_last_bytes_stays_readable() {
        let (mut poller, mut client, mut tcp) = registered();
        client.write_all(b"a").unwrap();
        drop(client);
        wait_until(&mut poller, &mut tcp, |tcp| tcp.may_stop_early);
        assert_eq!((tcp.read(&mut [0; 2]).unwrap(), tcp.is_readable), (1, true));
        assert_eq!((tcp.read(&mut [0; 2]).unwrap(), tcp.is_readable), (0, true));
    }

    #[test]
    fn the_bytes_behind_urgent_data_stay_readable() {
        let (mut poller, mut client, mut tcp) = registered();
        client.set_nodelay(true).unwrap();
        client.write_all(b"a").unwrap();
        socket2::SockRef::from(&client).send_out_of_band(b"!").unwrap();
        client.write_all(b"b").unwrap();
        wait_until(&mut poller, &mut tcp, |tcp| tcp.is_readable);
        let mut bytes = [0; 8];
        assert_eq!((tcp.read(&mut bytes).unwrap(), bytes[0], tcp.is_readable), (1, b'a', true));
        assert_eq!((tcp.read(&mut bytes).unwrap(), bytes[0]), (1, b'b'));
    }

    #[test]
    fn a_full_socket_is_writable_again_when_its_peer_has_read() {
        let (mut poller, mut client, mut tcp) = registered();
        let written = std::iter::from_fn(|| tcp.write(&[0; 8192]).ok()).sum();
        assert!(!tcp.is_writable);
        client.read_exact(&mut vec![0; written]).unwrap();
        wait_until(&mut poller, &mut tcp, |tcp| tcp.is_writable);
        assert_eq!(tcp.write(b"a").unwrap(), 1);
    }
}
