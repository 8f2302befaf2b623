//! Detects gzip and UTF-16 from the first bytes of an input, and converts the input to UTF-8.

use std::io::{self, BufRead as _, BufReader, Cursor, Read};

use flate2::read::MultiGzDecoder;

use crate::invalid;

const CHARACTER_LEN_MAX: usize = char::MAX.len_utf8();

pub(crate) type Source<'a> = Box<dyn Read + Send + 'a>;

/// Decompresses and transcodes the source if needed. The caller must still validate the result as UTF-8.
pub(crate) fn utf8(source: Source<'_>) -> io::Result<Source<'_>> {
    let (mut first, mut source) = peek(source)?;
    if first.starts_with(&[0x1f, 0x8b]) {
        (first, source) = peek(Box::new(Unpacked(MultiGzDecoder::new(source))))?;
    }
    let unit = match first[..] {
        [0xff, 0xfe, 0, 0] | [0, 0, 0xfe, 0xff] => {
            return Err(invalid("the text is UTF-32, which is not supported: save it as UTF-8"));
        }
        [b'P', b'K', 3, 4] | [0xd0, 0xcf, 0x11, 0xe0] => {
            return Err(invalid(
                "the input is a workbook or a zip archive: save it as CSV in UTF-8, or unpack it",
            ));
        }
        [0xff, 0xfe, ..] | [1..=0xff, 0, 1..=0xff, 0] => u16::from_le_bytes,
        [0xfe, 0xff, ..] | [0, 1..=0xff, 0, 1..=0xff] => u16::from_be_bytes,
        _ => return Ok(source),
    };
    Ok(Box::new(Utf16 { bytes: BufReader::new(source), unit, failed: None }))
}

/// Returns the first four bytes, and a source that still yields the whole input.
fn peek(mut source: Source<'_>) -> io::Result<(Vec<u8>, Source<'_>)> {
    let mut first = Vec::new();
    source.by_ref().take(4).read_to_end(&mut first)?;
    Ok((first.clone(), Box::new(Cursor::new(first).chain(source))))
}

struct Unpacked<'a>(MultiGzDecoder<Source<'a>>);

impl Read for Unpacked<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.0.read(into).map_err(|error| invalid(format!("the gzip data is damaged or truncated ({error})")))
    }
}

struct Utf16<'a> {
    bytes: BufReader<Source<'a>>,
    unit: fn([u8; 2]) -> u16,
    /// An error that is returned after the characters before it, so that it is attributed to the right line.
    failed: Option<io::Error>,
}

impl Utf16<'_> {
    fn unit(&mut self) -> io::Result<Option<u16>> {
        if let Some(unit) = self.bytes.buffer().first_chunk().copied() {
            self.bytes.consume(2);
            return Ok(Some((self.unit)(unit)));
        }
        let mut bytes = self.bytes.by_ref().bytes();
        let Some(first) = bytes.next().transpose()? else { return Ok(None) };
        Ok(Some((self.unit)([first, bytes.next().ok_or_else(broken)??])))
    }

    fn character(&mut self) -> io::Result<Option<char>> {
        let Some(first) = self.unit()? else { return Ok(None) };
        if let Some(character) = char::from_u32(first.into()) {
            return Ok(Some(character));
        }
        let character = char::decode_utf16([first].into_iter().chain(self.unit()?)).next();
        character.and_then(Result::ok).map(Some).ok_or_else(broken)
    }
}

impl Read for Utf16<'_> {
    /// Must be called through a buffer with room for any character. Blocks on the source only while it has nothing to
    /// return.
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let mut len = 0;
        while self.failed.is_none() && len + CHARACTER_LEN_MAX <= into.len() {
            match self.character() {
                Ok(Some(character)) => len += character.encode_utf8(&mut into[len..]).len(),
                Ok(None) => break,
                Err(error) => self.failed = Some(error),
            }
            if self.bytes.buffer().is_empty() {
                break;
            }
        }
        self.failed.take_if(|_| len == 0).map_or(Ok(len), Err)
    }
}

fn broken() -> io::Error {
    invalid("the text is invalid or truncated UTF-16: save it again as UTF-8")
}
