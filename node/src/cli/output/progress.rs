//! Shows the progress of a long command as one line on standard error, if that is a terminal.
//!
//! A thread redraws the line, so the elapsed time keeps moving while the command blocks.

use std::{
    io::{self, IsTerminal as _, Read, Write as _},
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

use parking_lot::Mutex;

const REDRAW_EVERY: Duration = Duration::from_millis(200);
const ERASE_LINE: &str = "\r\x1b[K";
/// A line that has wrapped cannot be erased, so wrapping is off while the line is drawn.
const WRAP_OFF: &str = "\x1b[?7l";
const WRAP_ON: &str = "\x1b[?7h";

/// Whether a progress line is on the screen. Whoever prints holds this lock.
static IS_DRAWN: Mutex<bool> = Mutex::new(false);

/// What is counted.
#[derive(Clone, Copy, Debug)]
pub(in crate::cli) enum Unit {
    Bytes,
    /// Things with this name, in the plural.
    Items(&'static str),
}

/// The progress line of a command. Dropping it erases the line.
#[derive(Debug)]
pub(in crate::cli) struct Progress(Arc<Mutex<Line>>);

/// Adds to the count of a [`Progress`] from a stream or a reader that cannot borrow it.
#[derive(Debug)]
pub(in crate::cli) struct Counter(Arc<Mutex<Line>>);

/// A reader that counts its bytes.
#[derive(Debug)]
pub(in crate::cli) struct CountingReader<R>(pub R, pub Counter);

#[derive(Debug)]
struct Line {
    title: String,
    step: String,
    count: Option<Count>,
    began: Instant,
    is_visible: bool,
}

#[derive(Clone, Copy, Debug)]
struct Count {
    done: u64,
    total: Option<u64>,
    unit: Unit,
}

impl Progress {
    pub(in crate::cli) fn start(title: &str) -> Self {
        let is_visible =
            io::stderr().is_terminal() && std::env::var_os("TERM").is_none_or(|term| term != "dumb");
        let line = Line {
            title: title.to_owned(),
            step: String::new(),
            count: None,
            began: Instant::now(),
            is_visible,
        };
        let line = Arc::new(Mutex::new(line));
        if is_visible {
            line.lock().draw();
            let line = Arc::clone(&line);
            // Without the thread, the line is still drawn at each step.
            let _ = thread::Builder::new().name("progress".to_owned()).spawn(move || {
                while line.lock().is_visible {
                    thread::sleep(REDRAW_EVERY);
                    line.lock().draw();
                }
            });
        }
        Self(line)
    }

    /// Names what the command does now, and clears the count.
    pub(in crate::cli) fn step(&self, step: &str) {
        let mut line = self.0.lock();
        line.step = step.to_owned();
        line.count = None;
        line.draw();
    }

    /// Sets how much of the current step is done.
    pub(in crate::cli) fn count(&self, done: u64, total: Option<u64>, unit: Unit) {
        let mut line = self.0.lock();
        if line.count.replace(Count { done, total, unit }).is_none() {
            line.draw();
        }
    }

    /// Starts a count at zero.
    pub(in crate::cli) fn counter(&self, total: Option<u64>, unit: Unit) -> Counter {
        self.count(0, total, unit);
        Counter(Arc::clone(&self.0))
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.0.lock().is_visible = false;
        while_erased(|| ());
    }
}

impl Counter {
    pub(in crate::cli) fn add(&self, amount: usize) {
        if let Some(count) = &mut self.0.lock().count {
            count.done += amount as u64;
        }
    }
}

impl<R: Read> Read for CountingReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer).inspect(|len| self.1.add(*len))
    }
}

/// Runs `print` with no progress line on the screen.
pub(super) fn while_erased<T>(print: impl FnOnce() -> T) -> T {
    let mut is_drawn = IS_DRAWN.lock();
    if std::mem::take(&mut *is_drawn) {
        write(ERASE_LINE);
    }
    print()
}

fn write(text: &str) {
    // A failure to write to standard error cannot be reported anywhere.
    let _ = io::stderr().write_all(text.as_bytes());
}

/// Whether another process group has the terminal, according to the text of `/proc/PID/stat`.
fn is_background(stat: &str) -> bool {
    let fields: Vec<_> = stat.rsplit(')').next().unwrap_or_default().split_whitespace().collect();
    let [_state, _parent, group, _session, terminal, foreground, ..] = fields[..] else { return false };
    terminal != "0" && group != foreground
}

impl Line {
    fn draw(&self) {
        if self.is_visible {
            let mut is_drawn = IS_DRAWN.lock();
            // A background job would erase what the user types. The shell can move a job at any time.
            *is_drawn = !std::fs::read_to_string("/proc/self/stat").is_ok_and(|stat| is_background(&stat));
            if *is_drawn {
                write(&format!("{ERASE_LINE}{WRAP_OFF}{}{WRAP_ON}", self.text(self.began.elapsed())));
            }
        }
    }

    fn text(&self, elapsed: Duration) -> String {
        let count = self.count.map(Count::text).unwrap_or_default();
        let parts: Vec<_> =
            [self.title.as_str(), &self.step, &count].into_iter().filter(|part| !part.is_empty()).collect();
        let seconds = elapsed.as_secs();
        format!("[{}:{:02}] {}", seconds / 60, seconds % 60, parts.join(": ").replace(char::is_control, " "))
    }
}

impl Count {
    fn text(self) -> String {
        let (name, divisor, decimals) = match self.unit {
            Unit::Bytes => ("MiB", 1024.0 * 1024.0, 1),
            Unit::Items(name) => (name, 1.0, 0),
        };
        let amount = |amount: u64| format!("{:.decimals$}", amount as f64 / divisor);
        match self.total.filter(|total| *total > 0) {
            Some(total) => {
                let percent = self.done.min(total).saturating_mul(100) / total;
                format!("{} of {} {name} ({percent}%)", amount(self.done), amount(total))
            }
            None => format!("{} {name}", amount(self.done)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_percentage_needs_a_total_and_reaches_100_only_at_the_end() {
        let text = |done, total, unit| Count { done, total, unit }.text();
        assert_eq!(text(999, Some(1_000), Unit::Items("terminals")), "999 of 1000 terminals (99%)");
        assert_eq!(text(0, Some(0), Unit::Items("terminals")), "0 terminals");
        assert_eq!(text(3 << 19, None, Unit::Bytes), "1.5 MiB");
    }

    #[test]
    fn only_a_job_whose_terminal_belongs_to_another_group_is_in_the_background() {
        assert!(is_background("25 (a) b) R 23 25 23 34816 23 4194304"));
        for stat in ["24 (carillon) R 23 23 23 34816 23 4194304", "21 (carillon) R 9 9 1 0 -1 4194304", ""] {
            assert!(!is_background(stat), "{stat}");
        }
    }

    #[test]
    fn a_step_cannot_control_the_terminal() {
        let (title, step) = ("joining".to_owned(), "a\nb\x1b[2J".to_owned());
        let line = Line { title, step, count: None, began: Instant::now(), is_visible: false };
        assert_eq!(line.text(Duration::from_secs(65)), "[1:05] joining: a b [2J");
    }
}
