//! Decodes every text input that Carillon reads: lists, JSON, TOML, PEM, tokens and HTTP bodies.
//!
//! It accepts UTF-8 and UTF-16, with or without a byte order mark, optionally compressed with gzip, and with LF, CRLF
//! or CR line endings. Any other input is an [`io::ErrorKind::InvalidData`] error that says what was found, where, and
//! what to do.

mod encoding;
mod lines;
mod records;
mod whole;

use std::{borrow::Cow, fs::File, io, path::Path};

pub use self::{
    lines::Lines,
    records::{Record, Records},
};

/// The maximum size of a file that is read into one string.
const FILE_LEN_MAX: usize = 64 * 1024 * 1024;

/// Reads and decodes a text file.
pub fn read(path: &Path) -> io::Result<String> {
    whole::read(File::open(path)?, FILE_LEN_MAX)
}

/// Decodes a text. `len_max` limits its size after decompression and conversion.
pub fn decode(bytes: &[u8], len_max: usize) -> io::Result<Cow<'_, str>> {
    match std::str::from_utf8(bytes) {
        Ok(text) if !text.contains(['\0', '\r', lines::MARK]) => Ok(Cow::Borrowed(text)),
        _ => whole::read(bytes, len_max).map(Cow::Owned),
    }
}

fn invalid(why: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why.into())
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use flate2::{Compression, write::GzEncoder};

    use super::*;

    const TEXT: &str = "id\nKüche 🔔\n\nlast\n";

    fn gzip(bytes: &[u8]) -> Vec<u8> {
        let mut packed = GzEncoder::new(Vec::new(), Compression::fast());
        packed.write_all(bytes).expect("pack");
        packed.finish().expect("pack")
    }

    #[test]
    fn a_text_is_the_same_however_it_was_saved() {
        for (mark, end) in
            ["", "\u{feff}"].into_iter().flat_map(|mark| ["\n", "\r\n", "\r"].map(|end| (mark, end)))
        {
            let text = format!("{mark}{}", TEXT.replace('\n', end).repeat(1_000));
            let utf16 = |unit: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(unit).collect::<Vec<_>>();
            for saved in [text.clone().into_bytes(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)] {
                for saved in [gzip(&saved), saved] {
                    assert!(
                        decode(&saved, 100_000).expect("text") == TEXT.repeat(1_000),
                        "{:x?}",
                        &saved[..8]
                    );
                }
            }
        }
    }

    #[test]
    fn files_that_were_put_together_lose_all_their_marks() {
        assert_eq!(decode("\u{feff}a\n\u{feff}b\n".as_bytes(), 100).expect("text"), "a\nb\n");
    }

    #[test]
    fn what_is_no_such_text_is_named() {
        let packed = gzip(TEXT.as_bytes());
        for (bytes, said) in [
            (&b"id\nK\xfcche\n"[..], "line 2 is not UTF-8: byte 2 is 0xfc, as in Windows-1252"),
            (b"\xff\xfe\0\0i\0\0\0", "UTF-32"),
            (b"PK\x03\x04\x14\0", "workbook"),
            (b"\xff\xfea\0\n\0\x3d\xd8b\0", "line 2: the text is invalid or truncated UTF-16"),
            (b"\xff\xfea\0b", "line 1: the text is invalid or truncated UTF-16"),
            (b"one\nt\0w\0o\0", "line 2 has a NUL byte"),
            (&packed[..packed.len() - 4], "gzip"),
            (&gzip(&[b'a'; 1_000]), "line 1 is longer than 100 bytes"),
            (&gzip(&[b'\n'; 1_000]), "longer than 100 bytes"),
            (&gzip(format!("{}\n", "\u{feff}".repeat(30)).repeat(30).as_bytes()), "longer than 100 bytes"),
        ] {
            let error = decode(bytes, 100).expect_err(said).to_string();
            assert!(error.contains(said), "{error}");
        }
    }
}
