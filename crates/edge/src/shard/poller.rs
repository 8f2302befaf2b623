//! Blocks a shard's thread until a socket or a channel has work for it.
//!
//! Sockets are polled edge-triggered, with their slots as tokens. Unlike a registration with tokio, that
//! needs no memory per socket in this process.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicU8, Ordering},
    },
    task::{self, Context, Wake, Waker},
    time::Duration,
};

use mio::{
    Events, Interest, Poll, Token,
    event::Event,
    net::{TcpListener, TcpStream},
};
use tokio::sync::mpsc;

const EVENTS_MAX: usize = 1024;

const ALARM: Token = Token(usize::MAX);
const LISTENER: Token = Token(usize::MAX - 1);

#[derive(Debug)]
pub(super) struct Poller {
    poll: Poll,
    events: Events,
    alarm: Arc<Alarm>,
}

#[derive(Debug)]
pub(super) enum Source<'a> {
    Listener,
    /// The connection in this slot.
    Connection(u32, &'a Event),
}

/// Interrupts `Poller::wait`. It makes a system call only if the thread is waiting.
#[derive(Debug)]
struct Alarm {
    state: AtomicU8,
    waker: mio::Waker,
}

const RUNNING: u8 = 0;
const WAITING: u8 = 1;
const WOKEN: u8 = 2;

impl Poller {
    pub(super) fn new() -> io::Result<Self> {
        let poll = Poll::new()?;
        let alarm = Alarm { state: AtomicU8::new(RUNNING), waker: mio::Waker::new(poll.registry(), ALARM)? };
        Ok(Self { poll, events: Events::with_capacity(EVENTS_MAX), alarm: Arc::new(alarm) })
    }

    /// Returns a waker that ends the current wait, or else the next.
    pub(super) fn waker(&self) -> Waker {
        Arc::clone(&self.alarm).into()
    }

    pub(super) fn add_listener(&self, listener: &mut TcpListener) -> io::Result<()> {
        self.poll.registry().register(listener, LISTENER, Interest::READABLE)
    }

    pub(super) fn add_connection(&self, tcp: &mut TcpStream, slot: u32) -> io::Result<()> {
        let interests = Interest::READABLE | Interest::WRITABLE | Interest::PRIORITY;
        self.poll.registry().register(tcp, Token(slot as usize), interests)
    }

    /// Returns the sockets that have become ready, which may be none. The caller must then poll all its channels.
    pub(super) fn wait(&mut self, timeout: Duration) -> impl Iterator<Item = Source<'_>> {
        let state = &self.alarm.state;
        let blocks = !timeout.is_zero() && state.swap(WAITING, Ordering::AcqRel) != WOKEN;
        if let Err(error) =
            self.poll.poll(&mut self.events, Some(if blocks { timeout } else { Duration::ZERO }))
        {
            // An error other than `Interrupted` means an invalid descriptor or buffer.
            assert_eq!(error.kind(), io::ErrorKind::Interrupted, "a shard cannot poll its sockets: {error}");
        }
        // A swap instead of a store, because it acquires the waker's write. That makes every message that was
        // sent before the wake visible to this thread.
        state.swap(RUNNING, Ordering::AcqRel);
        self.events.iter().filter_map(|event| match event.token() {
            ALARM => None,
            LISTENER => Some(Source::Listener),
            Token(slot) => Some(Source::Connection(slot as u32, event)),
        })
    }
}

impl Wake for Alarm {
    fn wake(self: Arc<Self>) {
        if self.state.swap(WOKEN, Ordering::AcqRel) == WAITING
            && let Err(error) = self.waker.wake()
        {
            tracing::error!("cannot wake a shard: {error}");
        }
    }
}

/// Returns up to `most` of the messages in a channel. If the caller exhausts the iterator, `cx` is woken when
/// the channel has more.
pub(super) fn received<T>(
    channel: &mut mpsc::Receiver<T>,
    cx: &mut Context<'_>,
    most: usize,
) -> impl Iterator<Item = T> {
    (1..=most).map_while(move |count| {
        let task::Poll::Ready(Some(message)) = channel.poll_recv(cx) else { return None };
        if count == most {
            cx.waker().wake_by_ref();
        }
        Some(message)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A lost wake makes the test hang.
    #[test]
    fn every_message_from_another_thread_ends_a_wait() {
        let mut poller = Poller::new().unwrap();
        let waker = poller.waker();
        let (sender, mut receiver) = mpsc::channel(3);
        std::thread::spawn(move || (0..10_000).try_for_each(|n| sender.blocking_send(n)));
        let cx = &mut Context::from_waker(&waker);
        let mut all: Vec<_> = received(&mut receiver, cx, 2).collect();
        while all.len() < 10_000 {
            assert_eq!(poller.wait(Duration::from_secs(3_600)).count(), 0);
            all.extend(received(&mut receiver, cx, 2));
        }
        assert!(all.into_iter().eq(0..10_000));
    }
}
