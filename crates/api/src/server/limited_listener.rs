//! Limits the number of API connections, to reserve file descriptors for RocksDB.

use std::{
    io::{self, IoSlice},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use raft_store::log_throttle::{LogAction, LogThrottle};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::{TcpListener, TcpStream},
    sync::{OwnedSemaphorePermit, Semaphore},
    time::Instant,
};
use tonic::transport::server::{Connected, TcpConnectInfo};

/// After a failed accept (no file descriptors left), so that the loop does not spin.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// When nobody was turned away for so long, the next one is news again.
const CALM_AFTER: Duration = Duration::from_secs(10);

/// A TCP listener that closes new connections while the maximum number is open.
#[derive(Debug)]
pub(crate) struct LimitedListener {
    listener: TcpListener,
    places: Arc<Semaphore>,
    throttle: LogThrottle,
    turned_away_at: Instant,
}

/// A connection, with its place.
#[derive(Debug)]
pub(crate) struct Admitted {
    stream: TcpStream,
    _place: OwnedSemaphorePermit,
}

impl LimitedListener {
    pub(crate) fn new(listener: TcpListener, connections_max: usize) -> Self {
        let places = Arc::new(Semaphore::new(connections_max.min(Semaphore::MAX_PERMITS)));
        Self { listener, places, throttle: LogThrottle::default(), turned_away_at: Instant::now() }
    }

    /// Another one to the same places.
    pub(crate) fn beside(&self, listener: TcpListener) -> Self {
        Self { places: Arc::clone(&self.places), ..Self::new(listener, 0) }
    }

    /// Who finds no place is closed at once, and can try another node.
    pub(crate) async fn accept(&mut self) -> Admitted {
        loop {
            match self.listener.accept().await {
                Ok((stream, _)) => match Arc::clone(&self.places).try_acquire_owned() {
                    Ok(_place) => {
                        // Small answers must not wait for more. A socket that refuses is about to fail anyway.
                        let _ = stream.set_nodelay(true);
                        return Admitted { stream, _place };
                    }
                    Err(_) => {
                        self.tell("the limit of open files allows no more connections: raise it (ulimit -Hn)")
                    }
                },
                Err(error) => {
                    self.tell(&error.to_string());
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    fn tell(&mut self, why: &str) {
        let now = Instant::now();
        if now - std::mem::replace(&mut self.turned_away_at, now) >= CALM_AFTER {
            self.throttle = LogThrottle::default();
        }
        if let Some(LogAction::Failing { times: count, .. }) = self.throttle.look(now, true) {
            tracing::warn!(count, why, "refusing connections to the API");
        }
    }
}

impl Admitted {
    /// What the caller begins with; it stays to be read. 0 if it has left.
    pub(crate) async fn first_byte(&self) -> io::Result<u8> {
        let mut first = [0];
        self.stream.peek(&mut first).await?;
        Ok(first[0])
    }
}

impl Connected for Admitted {
    type ConnectInfo = TcpConnectInfo;

    fn connect_info(&self) -> TcpConnectInfo {
        self.stream.connect_info()
    }
}

impl AsyncRead for Admitted {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, into)
    }
}

impl AsyncWrite for Admitted {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt as _;

    use super::*;

    #[tokio::test]
    async fn connections_over_the_limit_are_closed_until_another_one_ends() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("bind");
        let address = listener.local_addr().expect("address");
        let connect = async || TcpStream::connect(address).await.expect("connect");
        let mut limited = LimitedListener::new(listener, 1);
        let (_first, admitted) = (connect().await, limited.accept().await);
        let mut second = connect().await;
        tokio::select! {
            _ = limited.accept() => panic!("there is one place"),
            read = second.read_u8() => assert!(read.is_err()),
        }
        drop(admitted);
        let third = connect().await;
        assert_eq!(limited.accept().await.connect_info().remote_addr(), third.local_addr().ok());
    }
}
