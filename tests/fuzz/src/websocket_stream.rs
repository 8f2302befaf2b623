//! WebSocket handshakes and frames: the result does not depend on how the bytes are split.

use edge::fuzzing::{frames, handshake};

use crate::pieces::piece_len;

const SPLIT: &str = "the result depends on how the bytes are split";

/// Reads the input as a handshake, as frames, and as the payload of a frame.
pub(crate) fn check(data: &[u8]) -> bool {
    // A client waits for the response before it sends more.
    let end = data.windows(4).position(|four| four == b"\r\n\r\n").map_or(data.len(), |at| at + 4);
    let is_upgraded = handshake(&data[..end], usize::MAX);
    assert_eq!(is_upgraded, handshake(&data[..end], piece_len(data)), "{SPLIT}");

    let whole = frames(data, usize::MAX);
    assert_eq!(whole, frames(data, piece_len(data)), "{SPLIT}");
    assert_eq!(frames(&binary_frame(data), piece_len(data)).payload.as_deref(), Ok(data));
    matches!(is_upgraded, Some(Ok(_))) || whole.payload.is_ok()
}

fn binary_frame(payload: &[u8]) -> Vec<u8> {
    const MASK: [u8; 4] = [0x11, 0x22, 0x44, 0x88];
    let mut frame = [&[0x82, 0xFF][..], &(payload.len() as u64).to_be_bytes(), &MASK].concat();
    frame.extend(payload.iter().zip(MASK.iter().cycle()).map(|(byte, mask)| byte ^ mask));
    frame
}
