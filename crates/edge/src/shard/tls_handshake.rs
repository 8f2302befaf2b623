//! Performs the TLS handshake with a terminal. The ClientHello is read first, because the connection's settings depend
//! on it.

use std::io;

use net::tls::{self, Cause, Failure, Hello, HelloReader, Terminals};
use rustls::{HandshakeKind, ServerConnection};
use tokio::net::TcpStream;

use super::{nonblocking::Nonblocking, stream::flush_tls};

const READ_LEN: usize = 4 * 1024;

pub(super) async fn accept(tcp: &TcpStream, terminals: &Terminals) -> Result<Box<ServerConnection>, Failure> {
    let (hello, bytes) = read_hello(tcp).await?;
    let mut tls = match terminals.accept(&hello) {
        Ok(tls) => Box::new(tls),
        Err(error) => return Err(Failure::of(&error, Some(hello))),
    };
    let mut result = answer(&mut tls, tcp, bytes).await;
    let is_retried = tls.handshake_kind() == Some(HandshakeKind::FullWithHelloRetryRequest);
    if result.is_ok() && is_retried && hello.has_port() {
        let Some((_, bytes)) = read_hello(tcp).await.ok().filter(|(second, _)| second.has_port()) else {
            return Err(Failure::of_io(&io::ErrorKind::UnexpectedEof.into(), Some(hello)));
        };
        result = answer(&mut tls, tcp, bytes).await;
    }
    if result.is_ok() {
        result = finish(&mut tls, tcp).await;
    }
    match result {
        Ok(()) => Ok(tls),
        Err(error) => Err(Failure::of_io(&error, Some(hello))),
    }
}

/// Reads a ClientHello, and returns it with the bytes to pass to rustls.
async fn read_hello(tcp: &TcpStream) -> Result<(Hello, Vec<u8>), Failure> {
    let mut reader = HelloReader::default();
    while tcp.readable().await.is_ok() {
        let mut chunk = [0; READ_LEN];
        match tcp.try_read(&mut chunk) {
            Err(error) if is_transient(&error) => {}
            Ok(0) | Err(_) => break,
            Ok(len) => {
                if let Some(hello) = reader.push(&chunk[..len])? {
                    let bytes = hello.bytes_for_rustls(reader);
                    return Ok((hello, bytes));
                }
            }
        }
    }
    Err(if reader.is_empty() { Cause::Silent } else { Cause::Closed }.into())
}

/// Passes bytes that were already read to rustls, and sends its response.
async fn answer(tls: &mut ServerConnection, tcp: &TcpStream, bytes: Vec<u8>) -> io::Result<()> {
    let mut rest = &bytes[..];
    while !rest.is_empty() {
        if tls.read_tls(&mut rest)? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        process(tls, tcp)?;
    }
    flush(tls, tcp).await
}

async fn finish(tls: &mut ServerConnection, tcp: &TcpStream) -> io::Result<()> {
    while tls.is_handshaking() {
        flush(tls, tcp).await?;
        tcp.readable().await?;
        match tls.read_tls(&mut Nonblocking(tcp)) {
            Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Ok(_) => process(tls, tcp)?,
            Err(error) if is_transient(&error) => {}
            Err(error) => return Err(error),
        }
    }
    // In TLS 1.2 the server sends the last handshake message, and the client waits for it.
    flush(tls, tcp).await
}

fn process(tls: &mut ServerConnection, tcp: &TcpStream) -> io::Result<()> {
    let Err(error) = tls.process_new_packets() else { return Ok(()) };
    // Send the TLS alert without waiting. It is lost if the socket is full.
    let _ = flush_tls(tls, &mut Nonblocking(tcp));
    Err(tls::io_error(error))
}

async fn flush(tls: &mut ServerConnection, tcp: &TcpStream) -> io::Result<()> {
    loop {
        match flush_tls(tls, &mut Nonblocking(tcp)) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => tcp.writable().await?,
            result => return result,
        }
    }
}

fn is_transient(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted)
}
