//! PROXY headers: the result depends neither on how the bytes are split, nor on what follows the header.

use std::{
    net::SocketAddr,
    pin::pin,
    task::{Context, Poll, Waker},
};

use edge::fuzzing::proxy_header;

use crate::pieces::{Pieces, piece_len};

pub(crate) fn check(data: &[u8]) -> bool {
    let whole = read(data, usize::MAX);
    assert_eq!(whole, read(data, piece_len(data)), "the result depends on how the bytes are split");
    let Ok((_, len)) = whole else { return false };
    assert_eq!(whole, read(&data[..len], usize::MAX), "the result depends on what follows the header");
    true
}

/// The client's address and the length of the header.
fn read(data: &[u8], piece_len: usize) -> Result<(Option<SocketAddr>, usize), String> {
    let mut stream = Pieces { rest: data, piece_len };
    let Poll::Ready(result) = pin!(proxy_header(&mut stream)).poll(&mut Context::from_waker(Waker::noop()))
    else {
        panic!("the reader waits although the stream never does");
    };
    result.map(|address| (address, data.len() - stream.rest.len()))
}
