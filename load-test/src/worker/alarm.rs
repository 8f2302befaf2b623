//! A timer that wakes a poll with nanosecond precision. The timeout of `epoll` counts milliseconds, which would delay a
//! message by more than its own latency.

use std::{
    io,
    os::fd::{AsRawFd as _, OwnedFd},
};

use mio::{Interest, Registry, Token, unix::SourceFd};
use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create, timerfd_settime,
};

const SECOND_NS: u64 = 1_000_000_000;

pub(super) struct Alarm {
    timer: OwnedFd,
    set_for_ns: u64,
}

impl Alarm {
    /// The alarm causes an event with `token`. The timer does not have to be read afterwards.
    pub(super) fn new(registry: &Registry, token: Token) -> io::Result<Self> {
        let timer =
            timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC)?;
        registry.register(&mut SourceFd(&timer.as_raw_fd()), token, Interest::READABLE)?;
        Ok(Self { timer, set_for_ns: 0 })
    }

    /// Replaces the previous time.
    pub(super) fn set(&mut self, at_ns: u64) -> io::Result<()> {
        if at_ns != self.set_for_ns {
            let it_value =
                Timespec { tv_sec: (at_ns / SECOND_NS) as i64, tv_nsec: (at_ns % SECOND_NS) as i64 };
            let time = Itimerspec { it_interval: Timespec { tv_sec: 0, tv_nsec: 0 }, it_value };
            timerfd_settime(&self.timer, TimerfdTimerFlags::ABSTIME, &time)?;
            self.set_for_ns = at_ns;
        }
        Ok(())
    }
}
