//! Prints the results of commands as text, tables, JSON or CSV. No other module of the command line writes to standard
//! output or standard error.
//!
//! Devices and users choose many of the printed names, so all control characters are escaped here.

pub(super) mod csv;
pub(super) mod progress;
mod push_origin;
pub(super) mod push_status;
pub(super) mod restored;
pub(super) mod restored_settings;

use std::{
    io::{self, Write as _},
    process,
};

use jiff::Timestamp;
use serde::Serialize;
use unicode_width::UnicodeWidthStr as _;

use super::Failure;

/// Standard output, as text, as JSON, or as CSV that is made from the JSON.
#[derive(Debug)]
pub(super) struct Out {
    json: bool,
    csv: Option<csv::Layout>,
    has_headings: bool,
}

impl Out {
    pub(super) fn new(json: bool) -> Self {
        Self { json, csv: None, has_headings: false }
    }

    pub(super) fn csv(layout: csv::Layout) -> Self {
        Self { json: true, csv: Some(layout), has_headings: false }
    }

    /// Ends the output of a command that succeeded. An empty list gets its CSV headings here.
    pub(super) fn finish(&mut self) -> Result<(), Failure> {
        self.csv.map_or(Ok(()), |layout| self.records(layout, &[(); 0]))
    }

    fn records(&mut self, layout: csv::Layout, value: &impl Serialize) -> Result<(), Failure> {
        let value = serde_json::to_value(value).map_err(|error| Failure::Refused(error.to_string()))?;
        let line = |cells: &Vec<String>| harmless(&cells.join(",")) + "\r\n";
        if !std::mem::replace(&mut self.has_headings, true) {
            // Without a byte order mark, Excel does not read the file as UTF-8.
            write(&format!("\u{feff}{}", line(&layout.headings())));
        }
        write(&layout.records(&value).iter().map(line).collect::<String>());
        Ok(())
    }

    /// Prints `value` with `--json`, and otherwise the text that `human` returns.
    pub(super) fn result<T: Serialize>(
        &mut self,
        value: &T,
        human: impl FnOnce() -> String,
    ) -> Result<(), Failure> {
        if self.json {
            self.json(value)
        } else {
            self.text(&human());
            Ok(())
        }
    }

    /// Prints JSON, even without `--json`.
    pub(super) fn json<T: Serialize>(&mut self, value: &T) -> Result<(), Failure> {
        if let Some(layout) = self.csv {
            return self.records(layout, value);
        }
        let text = serde_json::to_string(value).map_err(|error| Failure::Refused(error.to_string()))?;
        self.text(&text);
        Ok(())
    }

    pub(super) fn is_csv(&self) -> bool {
        self.csv.is_some()
    }

    /// Returns whether cursors and gaps need a note, because the output has no place for them.
    pub(super) fn is_for_people(&self) -> bool {
        !self.json || self.is_csv()
    }

    /// Returns whether results must be passed as JSON values, which is also true for CSV.
    pub(super) fn is_json(&self) -> bool {
        self.json
    }

    /// Prints one or more lines.
    pub(super) fn text(&mut self, text: &str) {
        self.part(&format!("{}\n", text.trim_end_matches('\n')));
    }

    /// Prints the next rows of a streamed table.
    pub(super) fn rows(&mut self, table: &mut Table, rows: &[Vec<String>]) {
        let lines = table.lines(rows);
        if !lines.is_empty() {
            self.text(&lines);
        }
    }

    /// Prints the next items of a streamed JSON array, whose brackets the caller prints with [`Self::frame`].
    pub(super) fn items<T: Serialize>(&mut self, items: &[T], are_first: bool) -> Result<(), Failure> {
        if let Some(layout) = self.csv {
            return self.records(layout, &items);
        }
        let array = serde_json::to_string(items).map_err(|error| Failure::Refused(error.to_string()))?;
        let comma = if are_first || items.is_empty() { "" } else { "," };
        self.part(&format!("{comma}{}", &array[1..array.len() - 1]));
        Ok(())
    }

    /// Prints the JSON around [`Self::items`], and nothing in other formats.
    pub(super) fn frame(&mut self, text: &str) {
        if self.json && !self.is_csv() {
            self.part(text);
        }
    }

    /// Prints text without a line ending.
    pub(super) fn part(&mut self, text: &str) {
        write(&harmless(text));
    }
}

fn write(text: &str) {
    let mut stdout = io::stdout().lock();
    match progress::while_erased(|| stdout.write_all(text.as_bytes()).and_then(|()| stdout.flush())) {
        Ok(()) => {}
        // The reader has closed the pipe (`carillon … | head`), so there is no reason to continue.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => process::exit(0),
        // An export to a full disk must not look complete.
        Err(error) => {
            let failure = Failure::Unknown(format!("the output is incomplete: {error}"));
            complain(&failure);
            process::exit(failure.code().into());
        }
    }
}

/// Prints why a command failed.
pub(super) fn complain(failure: &Failure) {
    note(&format!("carillon: {failure}"));
}

/// Prints a line to standard error.
pub(super) fn note(text: &str) {
    // A failure to write to standard error cannot be reported anywhere.
    let _ = progress::while_erased(|| writeln!(io::stderr().lock(), "{}", harmless(text)));
}

/// Prints the warnings of a response to standard error.
pub(super) fn warn(warnings: &[String]) {
    warnings.iter().for_each(|warning| note(&format!("warning: {warning}")));
}

/// Returns whether a character controls the terminal emulator or is invisible.
pub(super) fn is_hidden(character: char) -> bool {
    character.is_control()
        || matches!(character, '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{2069}' | '\u{feff}')
}

/// Escapes all hidden characters except line feeds. The escapes keep the meaning of a JSON string.
fn harmless(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for character in text.chars() {
        match character != '\n' && is_hidden(character) {
            true => shown.push_str(&format!("\\u{:04x}", u32::from(character))),
            false => shown.push(character),
        }
    }
    shown
}

/// Quotes a cell that could be mistaken for several, because users and devices choose its text.
fn cell(text: &str) -> String {
    let inside = text.trim_start_matches(' ');
    let is_plain = !inside.contains(is_hidden) && !inside.contains("  ") && !inside.starts_with('"');
    if is_plain { text.to_owned() } else { format!("{text:?}") }
}

/// Formats a table whose columns are as wide as their widest cell.
pub(super) fn table(head: &[&str], rows: &[Vec<String>]) -> String {
    Table::new(head).lines(rows)
}

/// A table that is printed in parts. Its columns grow to the widest cell so far.
pub(super) struct Table {
    head: Option<Vec<String>>,
    widths: Vec<usize>,
}

impl Table {
    pub(super) fn new(head: &[&str]) -> Self {
        Self { head: Some(head.iter().map(|cell| (*cell).to_owned()).collect()), widths: vec![0; head.len()] }
    }

    /// Formats the next rows. The first call includes the headings.
    pub(super) fn lines(&mut self, rows: &[Vec<String>]) -> String {
        let rows = rows.iter().map(|row| row.iter().map(|text| cell(text)).collect());
        let all: Vec<Vec<String>> = self.head.take().into_iter().chain(rows).collect();
        for row in &all {
            row.iter().zip(&mut self.widths).for_each(|(cell, width)| *width = cell.width().max(*width));
        }
        let line = |row: &Vec<String>| {
            let pad = |(cell, width): (&String, &usize)| cell.clone() + &" ".repeat(width - cell.width());
            row.iter().zip(&self.widths).map(pad).collect::<Vec<_>>().join("  ").trim_end().to_owned()
        };
        all.iter().map(line).collect::<Vec<_>>().join("\n")
    }
}

/// Formats milliseconds since the Unix epoch like `2026-11-23 14:05:09 UTC`.
pub(crate) fn time(ms: u64) -> String {
    let timestamp = i64::try_from(ms).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok());
    timestamp.unwrap_or(Timestamp::MAX).strftime("%Y-%m-%d %H:%M:%S UTC").to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_those_of_the_calendar() {
        assert_eq!(time(0), "1970-01-01 00:00:00 UTC");
        assert_eq!(time(951_782_400_000), "2000-02-29 00:00:00 UTC");
        assert_eq!(time(1_795_442_709_000), "2026-11-23 14:05:09 UTC");
        assert_eq!(time(4_107_542_399_999), "2100-02-28 23:59:59 UTC");
        assert_eq!(time(4_107_542_400_000), "2100-03-01 00:00:00 UTC");
    }

    #[test]
    fn a_table_lines_up_its_columns() {
        let rows = [vec!["1".to_owned(), "voter".to_owned()], vec!["10".to_owned(), String::new()]];
        assert_eq!(table(&["ID", "MEMBER"], &rows), "ID  MEMBER\n1   voter\n10");
    }

    #[test]
    fn wide_characters_take_two_columns() {
        let rows = [vec!["电视".to_owned(), "a".to_owned()], vec!["tv".to_owned(), "b".to_owned()]];
        assert_eq!(table(&["ID", "TAG"], &rows), "ID    TAG\n电视  a\ntv    b");
    }
}
