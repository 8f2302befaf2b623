//! A push service for benchmarks, which counts requests and accepts each.
//!
//! It reads HTTP/2 frames (RFC 9113) and decodes no headers, because it shares its cores with the node under test.

use std::io;

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

use crate::state::State;

const PREFACE_LEN: usize = 24;
const HEAD_LEN: usize = 9;
const WINDOW: u32 = 1 << 20;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const WINDOW_UPDATE: u8 = 8;

const END_STREAM: u8 = 1;
const ACK: u8 = 1;
const END_HEADERS: u8 = 4;

const CONNECTION: [u8; 4] = [0; 4];
const MAX_CONCURRENT_STREAMS: &[u8] = &[0, 3];
/// `:status: 201` in HPACK.
pub(crate) const CREATED: &[u8] = b"\x08\x03201";
/// `:status: 200` in HPACK.
pub(crate) const OK: &[u8] = b"\x88";

pub(crate) async fn serve(
    mut tls: impl AsyncRead + AsyncWrite + Unpin,
    state: &State,
    status: &[u8],
) -> io::Result<()> {
    tls.read_exact(&mut [0; PREFACE_LEN]).await?;
    let (mut input, mut output) = (Vec::with_capacity(WINDOW as usize), Vec::new());
    let limit = [MAX_CONCURRENT_STREAMS, &state.settings.stream_limit.to_be_bytes()].concat();
    put_frame(&mut output, SETTINGS, 0, CONNECTION, &limit);
    put_frame(&mut output, WINDOW_UPDATE, 0, CONNECTION, &WINDOW.to_be_bytes());
    loop {
        tokio::select! {
            // Reading first lets responses share a write. The stream limit bounds how many wait.
            biased;
            read = tls.read_buf(&mut input) => {
                if read? == 0 {
                    return Ok(());
                }
                state.counts.lock().accepted += respond(&mut input, &mut output, status);
            }
            () = std::future::ready(()), if !output.is_empty() => {
                tls.write_all(&output).await?;
                tls.flush().await?;
                output.clear();
            }
        }
    }
}

/// Consumes the complete frames, and returns how many requests they ended.
fn respond(input: &mut Vec<u8>, output: &mut Vec<u8>, status: &[u8]) -> u64 {
    let (mut rest, mut requests, mut data_len) = (&input[..], 0, 0);
    while let Some((&[high, middle, low, kind, flags, stream @ ..], after)) =
        rest.split_first_chunk::<HEAD_LEN>()
    {
        let len = u32::from_be_bytes([0, high, middle, low]);
        let Some((payload, after)) = after.split_at_checked(len as usize) else { break };
        rest = after;
        data_len += if kind == DATA { len } else { 0 };
        match kind {
            DATA if flags & END_STREAM != 0 => {
                requests += 1;
                put_frame(output, HEADERS, END_HEADERS | END_STREAM, stream, status);
            }
            SETTINGS if flags & ACK == 0 => put_frame(output, SETTINGS, ACK, CONNECTION, &[]),
            PING if flags & ACK == 0 => put_frame(output, PING, ACK, CONNECTION, payload),
            _ => {}
        }
    }
    if data_len > 0 {
        put_frame(output, WINDOW_UPDATE, 0, CONNECTION, &data_len.to_be_bytes());
    }
    input.drain(..input.len() - rest.len());
    requests
}

fn put_frame(output: &mut Vec<u8>, kind: u8, flags: u8, stream: [u8; 4], payload: &[u8]) {
    for part in [&(payload.len() as u32).to_be_bytes()[1..], &[kind, flags], &stream, payload] {
        output.extend_from_slice(part);
    }
}
