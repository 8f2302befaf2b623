//! Exposes the parsers that run before MQTT to the fuzz targets: the PROXY header, the WebSocket handshake
//! and WebSocket frames.

use std::net::SocketAddr;

use tokio::io::AsyncRead;

use super::{
    proxy,
    websocket::{Request, WebSocket},
};

const FRAME_LEN_MAX: u64 = 64 * 1024;

#[derive(Debug, PartialEq, Eq)]
pub struct Outcome {
    pub payload: Result<Vec<u8>, String>,
    replies: Vec<u8>,
    has_ended: bool,
}

/// Reads a WebSocket handshake in pieces, and returns the response once the request is complete.
pub fn handshake(data: &[u8], piece_len: usize) -> Option<Result<Vec<u8>, Vec<u8>>> {
    let mut request = Request::default();
    Some(data.chunks(piece_len).find_map(|piece| request.push(piece))?.map_err(|refused| refused.response()))
}

pub fn frames(data: &[u8], piece_len: usize) -> Outcome {
    let mut socket = WebSocket::new(FRAME_LEN_MAX);
    let mut replies = Vec::new();
    let payload = data.to_vec().chunks_mut(piece_len).try_fold(Vec::new(), |mut payload, piece| {
        let len = socket.decode(piece).map_err(|error| error.to_string())?;
        payload.extend_from_slice(&piece[..len]);
        Ok(payload)
    });
    socket.flush(|bytes| std::io::Write::write(&mut replies, bytes)).expect("memory takes every write");
    Outcome { payload, replies, has_ended: socket.has_ended() }
}

pub async fn proxy_header(stream: &mut (impl AsyncRead + Unpin)) -> Result<Option<SocketAddr>, String> {
    proxy::read(stream).await.map_err(|error| error.to_string())
}
