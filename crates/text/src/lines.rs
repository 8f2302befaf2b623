//! Reads a text of any size line by line, with a limit on the length of a line.

use std::{
    fmt,
    io::{self, BufRead as _, BufReader, Read},
};

use crate::{
    encoding::{self, Source},
    invalid,
};

/// The byte order mark. Concatenated files may have one at the start of any line.
pub(crate) const MARK: char = '\u{feff}';

/// An iterator over the lines of a text, without their line endings.
pub struct Lines<'a> {
    bytes: BufReader<Source<'a>>,
    len_max: usize,
    number: usize,
    /// Whether the last line ended with CR, so that a following LF belongs to it.
    after_return: bool,
}

impl<'a> Lines<'a> {
    /// Creates a reader that accepts lines of up to `len_max` bytes.
    pub fn new(source: impl Read + Send + 'a, len_max: usize) -> io::Result<Self> {
        let bytes = BufReader::new(encoding::utf8(Box::new(source))?);
        Ok(Self { bytes, len_max, number: 0, after_return: false })
    }

    /// Returns the number of the last line read, counting from 1.
    pub fn number(&self) -> usize {
        self.number
    }

    pub(crate) fn len_max(&self) -> usize {
        self.len_max
    }

    fn bytes(&mut self) -> io::Result<Option<Vec<u8>>> {
        let mut line = Vec::new();
        let number = self.number + 1;
        loop {
            let ahead = self.bytes.fill_buf().map_err(|error| placed(number, &error))?;
            if ahead.is_empty() {
                return Ok(Some(line).filter(|line| !line.is_empty()));
            }
            if std::mem::take(&mut self.after_return) && ahead[0] == b'\n' {
                self.bytes.consume(1);
                continue;
            }
            let end = ahead.iter().position(|byte| matches!(byte, b'\n' | b'\r'));
            line.extend_from_slice(&ahead[..end.unwrap_or(ahead.len())]);
            if line.len() > self.len_max {
                return Err(too_long(number, self.len_max));
            }
            self.after_return = end.is_some_and(|end| ahead[end] == b'\r');
            let used = end.map_or(ahead.len(), |end| end + 1);
            self.bytes.consume(used);
            if end.is_some() {
                return Ok(Some(line));
            }
        }
    }
}

pub(crate) fn placed(number: usize, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("line {number}: {error}"))
}

pub(crate) fn too_long(number: usize, len_max: usize) -> io::Error {
    invalid(format!("line {number} is longer than {len_max} bytes"))
}

pub(crate) fn text(number: usize, line: Vec<u8>) -> io::Result<String> {
    if line.contains(&0) {
        return Err(invalid(format!(
            "line {number} has a NUL byte: the input is binary or mixes UTF-16 with UTF-8; save it as UTF-8 text"
        )));
    }
    let line = String::from_utf8(line).map_err(|error| {
            let at = error.utf8_error().valid_up_to();
            invalid(format!(
                "line {number} is not UTF-8: byte {} is {:#04x}, as in Windows-1252 (ANSI) and other code pages; save it \
                 as UTF-8",
                at + 1,
                error.as_bytes()[at]
            ))
        })?;
    Ok(if line.starts_with(MARK) { line.trim_start_matches(MARK).to_owned() } else { line })
}

impl Iterator for Lines<'_> {
    type Item = io::Result<String>;

    fn next(&mut self) -> Option<Self::Item> {
        let line = self.bytes().transpose()?;
        self.number += 1;
        Some(line.and_then(|line| text(self.number, line)))
    }
}

impl fmt::Debug for Lines<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Lines").field("number", &self.number).finish_non_exhaustive()
    }
}
