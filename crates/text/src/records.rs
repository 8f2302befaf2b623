//! Splits a list into items, which are plain lines or JSON objects. An object may take one line or several, and the
//! objects may be wrapped in an array.

use std::io;

use crate::{Lines, invalid};

/// One item.
#[derive(Debug, PartialEq, Eq)]
pub enum Record {
    /// The text from an opening brace to its closing brace. The caller must validate it as JSON.
    Object(String),
    /// Any other line that is not empty.
    Line(String),
}

/// An iterator over items, each with the number of the line that it begins on.
#[derive(Debug)]
pub struct Records<'a> {
    lines: Lines<'a>,
    line: String,
    /// The number of bytes of `line` that are consumed.
    at: usize,
    is_in_array: bool,
}

impl<'a> Records<'a> {
    /// Creates a reader. The limit on the length of a line also applies to an object.
    pub fn new(lines: Lines<'a>) -> Self {
        Self { lines, line: String::new(), at: 0, is_in_array: false }
    }

    /// Returns the next line as it is, for a text that has turned out not to be JSON.
    pub fn next_line(&mut self) -> Option<io::Result<(usize, String)>> {
        Some(self.lines.next()?.map(|line| (self.lines.number(), line)))
    }

    fn record(&mut self) -> io::Result<Option<(usize, Record)>> {
        loop {
            let rest = self.line[self.at..].trim_start();
            let number = self.lines.number();
            let begins_array =
                |inside: &str| matches!(inside.trim_start().chars().next(), None | Some('{' | ']'));
            match rest.chars().next() {
                None => match self.read_on()? {
                    true => continue,
                    false if self.is_in_array => {
                        return Err(invalid(
                            "the JSON array is not closed: a ] is missing, or the text is truncated",
                        ));
                    }
                    false => return Ok(None),
                },
                Some('{') => return Ok(Some((number, Record::Object(self.object()?)))),
                Some('[') if !self.is_in_array && begins_array(&rest[1..]) => self.is_in_array = true,
                Some(']') if self.is_in_array => self.is_in_array = false,
                Some(',') if self.is_in_array || self.at > 0 => {}
                Some(other) if self.is_in_array || self.at > 0 => {
                    return Err(invalid(format!("line {number}: expected a JSON object, found {other:?}")));
                }
                Some(_) => return Ok(Some((number, Record::Line(std::mem::take(&mut self.line))))),
            }
            self.at = self.line.len() - rest.len() + 1;
        }
    }

    fn object(&mut self) -> io::Result<String> {
        let mut object = String::new();
        let mut depth = 0_usize;
        let number = self.lines.number();
        loop {
            let (mut in_text, mut escaped) = (false, false);
            let rest = &self.line[self.at..];
            for (at, byte) in rest.bytes().enumerate() {
                match byte {
                    _ if escaped => escaped = false,
                    b'\\' if in_text => escaped = true,
                    b'"' => in_text = !in_text,
                    b'{' if !in_text => depth += 1,
                    b'}' if !in_text && depth > 1 => depth -= 1,
                    b'}' if !in_text => {
                        self.at += at + 1;
                        return Ok(object + &rest[..=at]);
                    }
                    _ => {}
                }
            }
            object.extend([rest, "\n"]);
            if in_text || object.len() > self.lines.len_max() || !self.read_on()? {
                return Err(invalid(format!(
                    "line {number}: the JSON object is not closed: a }} or a \" is missing"
                )));
            }
        }
    }

    fn read_on(&mut self) -> io::Result<bool> {
        let Some(line) = self.lines.next().transpose()? else { return Ok(false) };
        (self.line, self.at) = (line, 0);
        Ok(true)
    }
}

impl Iterator for Records<'_> {
    type Item = io::Result<(usize, Record)>;

    fn next(&mut self) -> Option<Self::Item> {
        self.record().transpose()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> io::Result<Vec<String>> {
        let told = |(line, record)| match record {
            Record::Object(object) => format!("{line} {}", object.replace([' ', '\n'], "")),
            Record::Line(text) => format!("{line} line {text}"),
        };
        Records::new(Lines::new(text.as_bytes(), 100)?).map(|record| record.map(told)).collect()
    }

    #[test]
    fn objects_are_found_in_lines_and_in_arrays() {
        let (one, other) = (r#"{"a":"}\""}"#, r#"{"b":{}}"#);
        for (text, lines) in [
            (format!("{one}\n\n{other}"), (1, 3)),
            (format!("[{one}, {other}]"), (1, 1)),
            (format!("[\n {one},\n {{\n  \"b\": {{}}\n }}\n]\n"), (2, 3)),
        ] {
            assert_eq!(
                read(&text).expect("read"),
                [format!("{} {one}", lines.0), format!("{} {other}", lines.1)]
            );
        }
        assert_eq!(read("[::1] a=b\n{}").expect("read"), ["1 line [::1] a=b", "2 {}"]);
    }

    #[test]
    fn what_is_cut_short_is_refused() {
        for (text, said) in [
            ("[{},", "array is not closed"),
            ("{}\n{\n{}", "line 2: the JSON object"),
            ("[{}, 7]", "found '7'"),
        ] {
            let error = read(text).expect_err(said).to_string();
            assert!(error.contains(said), "{error}");
        }
    }
}
