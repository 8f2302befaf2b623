//! Prints the results as they arrive, and writes them into the documentation. The aims are only printed.

use std::{fmt::Write as _, path::Path, time::Duration};

use crate::{Arguments, Result};

const BEGIN: &str = "<!-- make bench-status: begin -->";
const END: &str = "<!-- make bench-status: end -->";

/// Sections with this title prefix measure a design that the product does not use. They are printed, but not
/// documented.
const COMPARISON: &str = "For comparison";

#[derive(Debug, Default)]
pub(crate) struct Report {
    text: String,
    in_comparison: bool,
}

impl Report {
    /// What follows is about this.
    pub(crate) fn section(&mut self, title: &str, about: &str) {
        println!("\n{title}: {about}");
        self.in_comparison = title.starts_with(COMPARISON);
        if self.in_comparison {
            return;
        }
        let _ = write!(self.text, "\n### {title}\n\n{}.\n\n| | measured |\n| --- | --- |\n", capital(about));
    }

    pub(crate) fn line(&mut self, what: &str, measured: impl AsRef<str>, aim: &str) {
        let measured = measured.as_ref();
        println!("  {what:<75} {measured:>20}   {aim}");
        if self.in_comparison {
            return;
        }
        if self.text.is_empty() {
            self.text.push_str("\n| | measured |\n| --- | --- |\n");
        }
        let _ = writeln!(self.text, "| {what} | {} |", rounded(measured));
    }

    /// Replaces what stands between the marks of the document.
    pub(crate) fn finish(self, arguments: &Arguments) -> Result<()> {
        let Some(path) = &arguments.docs else { return Ok(()) };
        let document = std::fs::read_to_string(path)?;
        let (before, rest) =
            document.split_once(BEGIN).ok_or("the document lacks the bench-status begin marker")?;
        let (_, after) = rest.split_once(END).ok_or("the document lacks the bench-status end marker")?;
        let conditions = conditions(arguments);
        std::fs::write(path, format!("{before}{BEGIN}\n{conditions}{}\n{END}{after}", self.text))?;
        println!("\nwritten to {}", path.display());
        Ok(())
    }
}

/// Where and of what this was measured.
fn conditions(arguments: &Arguments) -> String {
    let read = |path: &str| std::fs::read_to_string(path).unwrap_or_default();
    let field = |text: &str, name: &str| {
        let line = text.lines().find(|line| line.starts_with(name)).unwrap_or_default();
        line.split_once(':').map(|(_, value)| value.trim().to_owned()).unwrap_or_default()
    };
    let model = field(&read("/proc/cpuinfo"), "model name");
    let cores = std::thread::available_parallelism().map_or(0, usize::from);
    let memory =
        field(&read("/proc/meminfo"), "MemTotal").trim_end_matches(" kB").parse().unwrap_or(0u64) >> 20;
    let load = read("/proc/loadavg").split(' ').next().unwrap_or_default().to_owned();
    let Arguments { terminals, pushes, reconnect, .. } = arguments;
    format!(
        "{terminals} terminals, {pushes} live pushes, {reconnect} reconnecting.\n\
         {cores} cores ({model}), {memory} GiB of memory, load {load} at the end; {} on {}.\n",
        version(Path::new("/proc/version")),
        commit(),
    )
}

fn version(path: &Path) -> String {
    let version = std::fs::read_to_string(path).unwrap_or_default();
    version.split_whitespace().take(3).collect::<Vec<_>>().join(" ")
}

/// The commit this was built from, as far as git knows.
fn commit() -> String {
    // The build tree of scripts/cached.sh is no repository.
    let checkout = std::env::var_os("CARILLON_CHECKOUT").unwrap_or_else(|| ".".into());
    let git = |arguments: &[&str]| {
        let answer =
            std::process::Command::new("git").current_dir(&checkout).args(arguments).output().ok()?;
        answer.status.success().then(|| String::from_utf8_lossy(&answer.stdout).trim().to_owned())
    };
    let commit = git(&["rev-parse", "--short", "HEAD"]).unwrap_or_else(|| "an unknown commit".into());
    let changed = git(&["status", "--porcelain", "--", "*.rs"]).is_some_and(|files| !files.is_empty());
    if changed { format!("commit {commit} with changes") } else { format!("commit {commit}") }
}

/// Rounds every number in a measurement to the two significant digits that the documentation shows.
fn rounded(measured: &str) -> String {
    let round = |word: &str| {
        let number = word.trim_end_matches([',', ';']);
        let punctuation = &word[number.len()..];
        let value = number.parse::<f64>().ok().filter(|value| *value > 0.0)?;
        let value: f64 = format!("{value:.1e}").parse().ok()?;
        Some(if value >= 1e6 {
            format!("{} M{punctuation}", value / 1e6)
        } else if value >= 1e4 {
            format!("{} k{punctuation}", value / 1e3)
        } else {
            format!("{value}{punctuation}")
        })
    };
    let words = measured.split(' ').map(|word| round(word).unwrap_or_else(|| word.to_owned()));
    words.collect::<Vec<_>>().join(" ")
}

fn capital(text: &str) -> String {
    let mut letters = text.chars();
    letters.next().map_or_else(String::new, |first| first.to_uppercase().chain(letters).collect())
}

pub(crate) fn millis(time: Duration) -> String {
    format!("{:.2} ms", time.as_secs_f64() * 1e3)
}

pub(crate) fn kibi(bytes: u64) -> String {
    format!("{:.1} KiB", bytes as f64 / 1024.0)
}

pub(crate) fn mebi(bytes: u64) -> String {
    format!("{:.1} MiB", bytes as f64 / 1024.0 / 1024.0)
}
