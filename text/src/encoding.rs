//! Bytes as UTF-8, by what their first ones say.

use std::io::{self, BufReader, Cursor, Read};

use flate2::read::MultiGzDecoder;

use crate::invalid;

pub(crate) type Source<'a> = Box<dyn Read + Send + 'a>;

/// Whether what comes out is UTF-8 is for the reader to see.
pub(crate) fn utf8(source: Source<'_>) -> io::Result<Source<'_>> {
    let (mut first, mut source) = peek(source)?;
    if first.starts_with(&[0x1f, 0x8b]) {
        (first, source) = peek(Box::new(Unpacked(MultiGzDecoder::new(source))))?;
    }
    let unit = match first[..] {
        [0xff, 0xfe, 0, 0] | [0, 0, 0xfe, 0xff] => return Err(invalid("it is UTF-32: save it as UTF-8")),
        [b'P', b'K', 3, 4] | [0xd0, 0xcf, 0x11, 0xe0] => {
            return Err(invalid("it is a workbook or a zip archive: save it as CSV in UTF-8, or unpack it"));
        }
        [0xff, 0xfe, ..] | [1..=0xff, 0, 1..=0xff, 0] => u16::from_le_bytes,
        [0xfe, 0xff, ..] | [0, 1..=0xff, 0, 1..=0xff] => u16::from_be_bytes,
        _ => return Ok(source),
    };
    Ok(Box::new(Utf16 { bytes: BufReader::new(source).bytes(), unit }))
}

/// Its first four bytes, and all of it.
fn peek(mut source: Source<'_>) -> io::Result<(Vec<u8>, Source<'_>)> {
    let mut first = Vec::new();
    source.by_ref().take(4).read_to_end(&mut first)?;
    Ok((first.clone(), Box::new(Cursor::new(first).chain(source))))
}

struct Unpacked<'a>(MultiGzDecoder<Source<'a>>);

impl Read for Unpacked<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.0.read(into).map_err(|error| invalid(format!("its gzip is damaged or cut short ({error})")))
    }
}

struct Utf16<'a> {
    bytes: io::Bytes<BufReader<Source<'a>>>,
    unit: fn([u8; 2]) -> u16,
}

impl Utf16<'_> {
    fn unit(&mut self) -> io::Result<Option<u16>> {
        let Some(first) = self.bytes.next().transpose()? else { return Ok(None) };
        Ok(Some((self.unit)([first, self.bytes.next().ok_or_else(broken)??])))
    }
}

impl Read for Utf16<'_> {
    /// One character, so that an error is told of its own line. Read through a buffer, which has room for any.
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let Some(first) = self.unit()? else { return Ok(0) };
        let second = if char::from_u32(first.into()).is_none() { self.unit()? } else { None };
        let character = char::decode_utf16([first].into_iter().chain(second)).next().and_then(Result::ok);
        Ok(character.ok_or_else(broken)?.encode_utf8(into).len())
    }
}

fn broken() -> io::Error {
    invalid("it is not whole UTF-16: save it again, as UTF-8")
}
