//! Records the progress of a run for its plots, and prints it meanwhile.

use std::{
    io::{self, IsTerminal as _, Write as _},
    mem,
    time::Duration,
};

use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at};

use super::server::Usage;
use crate::{outcome::Second, step::Progress};

const EACH: Duration = Duration::from_secs(1);
/// The seconds between progress lines if standard error is not a terminal, where lines cannot be overwritten.
const LINE_EACH_S: usize = 5;

#[derive(Debug)]
pub(crate) struct Watch {
    began: Instant,
    ticker: Interval,
    /// The totals at the last tick.
    progress: Progress,
    cpu_s: f64,
    seconds: Vec<Second>,
    is_terminal: bool,
}

impl Watch {
    pub(crate) fn new(server: Usage) -> Self {
        let began = Instant::now();
        let mut ticker = interval_at(began + EACH, EACH);
        ticker.set_missed_tick_behavior(MissedTickBehavior::Skip);
        let is_terminal = io::stderr().is_terminal();
        let progress = Progress::default();
        let seconds = Vec::new();
        Self { began, ticker, progress, cpu_s: server.cpu_s, seconds, is_terminal }
    }

    /// Waits for the next second. Cancel-safe.
    pub(crate) async fn tick(&mut self) {
        self.ticker.tick().await;
    }

    /// Records and prints the sample for this second.
    pub(crate) fn note(&mut self, progress: Progress, server: Usage) {
        let second = Second {
            at_s: self.began.elapsed().as_secs_f64(),
            connected: progress.connected,
            published: progress.published.saturating_sub(self.progress.published),
            received: progress.received.saturating_sub(self.progress.received),
            server_cpu_s: server.cpu_s - self.cpu_s,
            server_resident_kib: server.resident_kib,
        };
        (self.progress, self.cpu_s) = (progress, server.cpu_s);
        self.seconds.push(second);
        self.show(&second);
    }

    pub(crate) fn end(mut self) -> Vec<Second> {
        mem::take(&mut self.seconds)
    }

    fn show(&self, second: &Second) {
        let line = line(second);
        if self.is_terminal {
            write(&format!("\r\x1b[K{line}"));
        } else if self.seconds.len().is_multiple_of(LINE_EACH_S) {
            write(&format!("{line}\n"));
        }
    }
}

/// Clears the progress line, so that later output, such as an error, starts on an empty line.
impl Drop for Watch {
    fn drop(&mut self) {
        if self.is_terminal {
            write("\r\x1b[K");
        }
    }
}

fn line(second: &Second) -> String {
    let Second { at_s, connected, published, received, server_cpu_s, server_resident_kib } = second;
    let mut line = format!("{at_s:4.0} s  {connected} connected  {published}/s sent  {received}/s received");
    if *server_resident_kib > 0 {
        line += &format!("  server: {server_cpu_s:.2} CPUs, {} MiB", server_resident_kib / 1024);
    }
    line
}

/// Ignores errors, because a run must not fail when its progress cannot be shown.
fn write(text: &str) {
    let mut stderr = io::stderr().lock();
    let _ = stderr.write_all(text.as_bytes()).and_then(|()| stderr.flush());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_line_tells_of_the_server_only_where_it_is_known() {
        let second = Second { at_s: 3.0, connected: 10, received: 7, ..Second::default() };
        assert_eq!(line(&second), "   3 s  10 connected  0/s sent  7/s received");
        let second = Second { server_cpu_s: 0.5, server_resident_kib: 2048, ..second };
        assert!(line(&second).ends_with("server: 0.50 CPUs, 2 MiB"));
    }
}
