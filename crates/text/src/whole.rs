//! Reads a whole text into one string, with a size limit. The time taken depends on the text's size, not on its number
//! of lines.

use std::io::{self, BufRead as _, BufReader, Read};

use crate::{
    encoding, invalid,
    lines::{self, MARK},
};

const MARK_BYTES: [u8; MARK.len_utf8()] = [0xef, 0xbb, 0xbf];

/// What was read so far: every line ends with LF, and none begins with a byte order mark.
#[derive(Default)]
struct Whole {
    text: Vec<u8>,
    /// Complete lines, and where the next one begins.
    lines: usize,
    line_start: usize,
    /// The last line ended with CR: LF may belong to that.
    after_return: bool,
}

pub(crate) fn read(source: impl Read + Send, len_max: usize) -> io::Result<String> {
    let mut whole = Whole::default();
    let ended = whole.read_all(BufReader::new(encoding::utf8(Box::new(source))?), len_max);
    if ended.is_err() {
        whole.text.truncate(whole.line_start);
    } else if whole.text.len() > whole.line_start {
        whole.text.push(b'\n');
    }
    // A faulty line comes before what ended the reading.
    let text = checked(whole.text)?;
    ended.map(|()| text)
}

impl Whole {
    fn read_all(&mut self, mut source: BufReader<impl Read>, len_max: usize) -> io::Result<()> {
        // Marks and the LF after a CR are not kept, so the length of the text alone does not bound the reading.
        let mut unread_max = len_max.saturating_add(MARK_BYTES.len()).saturating_mul(2);
        loop {
            let ahead = source.fill_buf().map_err(|error| lines::placed(self.lines + 1, &error))?;
            let len = ahead.len();
            for byte in ahead {
                self.push(*byte);
            }
            source.consume(len);
            if self.text.len() - self.line_start > len_max {
                return Err(lines::too_long(self.lines + 1, len_max));
            }
            let last_end = usize::from(self.text.last() == Some(&b'\n'));
            if self.text.len() - last_end > len_max || len > unread_max {
                return Err(invalid(format!("the text is longer than {len_max} bytes")));
            }
            if len == 0 {
                return Ok(());
            }
            unread_max -= len;
        }
    }

    fn push(&mut self, byte: u8) {
        match byte {
            b'\n' if self.after_return => {}
            b'\n' | b'\r' => {
                self.text.push(b'\n');
                (self.lines, self.line_start) = (self.lines + 1, self.text.len());
            }
            _ => self.text.push(byte),
        }
        if byte == MARK_BYTES[2] && self.text[self.line_start..] == MARK_BYTES {
            self.text.truncate(self.line_start);
        }
        self.after_return = byte == b'\r';
    }
}

/// The text, or what is wrong with its first faulty line.
fn checked(text: Vec<u8>) -> io::Result<String> {
    let (bytes, valid_len) = match String::from_utf8(text) {
        Ok(text) if !text.contains('\0') => return Ok(text),
        Ok(text) => (text.into_bytes(), usize::MAX),
        Err(error) => {
            let valid_len = error.utf8_error().valid_up_to();
            (error.into_bytes(), valid_len)
        }
    };
    let at = bytes.iter().take(valid_len).take_while(|byte| **byte != 0).count();
    let (start, number) = bytes[..at]
        .iter()
        .enumerate()
        .filter(|(_, byte)| **byte == b'\n')
        .fold((0, 1), |(_, number), (end, _)| (end + 1, number + 1));
    let line = bytes[start..].split(|byte| *byte == b'\n').next().unwrap_or_default();
    lines::text(number, line.to_vec())
        .and_then(|_| Err(invalid(format!("line {number} is not valid UTF-8 text"))))
}
