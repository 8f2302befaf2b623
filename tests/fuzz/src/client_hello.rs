//! A TLS ClientHello: the result does not depend on how the bytes are split, and what is logged of it is one short line.

use net::tls::{Hello, HelloReader, NoHello};

use crate::pieces::piece_len;

pub(crate) fn check(data: &[u8]) -> bool {
    let (whole, reader) = read(data, usize::MAX);
    assert_eq!(whole, read(data, piece_len(data)).0, "the result depends on how the bytes are split");
    let Ok(Some(hello)) = whole else { return false };
    let line = hello.to_string();
    assert!(line.len() < 10_000 && line.bytes().all(|byte| (b' '..=b'~').contains(&byte)), "{line}");
    assert!(hello.fragment_len().is_none_or(|len| (63..16_384).contains(&len)));
    let passed_on = hello.bytes_for_rustls(reader);
    assert!(hello.has_port() || passed_on == data, "a hello without a port is changed");
    true
}

fn read(data: &[u8], piece_len: usize) -> (Result<Option<Hello>, NoHello>, HelloReader) {
    let mut reader = HelloReader::default();
    let result = data.chunks(piece_len).find_map(|piece| reader.push(piece).transpose());
    (result.transpose(), reader)
}
