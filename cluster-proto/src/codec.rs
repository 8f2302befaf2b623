//! Encodes and decodes frames. A frame is a big-endian `u32` length followed by postcard, and is limited to
//! [`LARGE_FRAME_LEN_MAX`] bytes. Older nodes accept only [`crate::limits::FRAME_LEN_MAX`], which senders exceed only for a
//! large message.

use std::convert::Infallible;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use postcard::{DecodeError, DeserializerError, SerializerError, UnexpectedEnd, ser_flavors::Flavor};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::limits::LARGE_FRAME_LEN_MAX;

/// An error in encoding or decoding a frame.
#[derive(Debug, thiserror::Error)]
pub enum CodecError {
    /// The frame is longer than [`LARGE_FRAME_LEN_MAX`].
    #[error("frame has {0} bytes, the maximum is {LARGE_FRAME_LEN_MAX}")]
    TooLong(usize),
    /// The bytes are not a valid frame of the expected type.
    #[error("malformed frame: {0}")]
    Malformed(#[from] ValueError),
}

/// An error in encoding or decoding a value.
#[derive(Debug, thiserror::Error)]
pub enum ValueError {
    /// The value has no encoding in postcard.
    #[error("the value cannot be encoded ({0})")]
    Unencodable(#[from] SerializerError<Infallible, Infallible>),
    /// The bytes end before the value does.
    #[error("the bytes end in the middle of a value")]
    Truncated,
    /// The bytes are damaged, or belong to another type.
    #[error("the bytes are not a value of the expected type ({0})")]
    Malformed(DeserializerError<UnexpectedEnd, Infallible>),
    /// This many bytes follow a complete value, which suggests that the writer has a newer version of the type.
    #[error("{0} bytes are left over after the value; a newer version may have written it")]
    LeftOver(usize),
}

impl From<DeserializerError<UnexpectedEnd, Infallible>> for ValueError {
    fn from(error: DeserializerError<UnexpectedEnd, Infallible>) -> Self {
        match error {
            DeserializerError::Decode(DecodeError::Pop(_)) => Self::Truncated,
            other => Self::Malformed(other),
        }
    }
}

/// Encodes a value as postcard; the inverse of [`decode_value`].
pub fn encode_value<T: Serialize>(value: &T) -> Result<Vec<u8>, ValueError> {
    let mut bytes = Vec::new();
    append_value(value, &mut bytes)?;
    Ok(bytes)
}

/// Appends a value to `bytes`, as postcard.
pub fn append_value<T: Serialize + ?Sized>(value: &T, bytes: &mut Vec<u8>) -> Result<(), ValueError> {
    Ok(postcard::serialize_with_flavor(value, Appender(bytes))?)
}

/// Returns the length of a value's encoding without allocating it, or 0 if the value cannot be encoded.
pub fn encoded_len<T: Serialize>(value: &T) -> usize {
    postcard::serialized_size(value).unwrap_or(0)
}

/// Decodes a value that must use all of `bytes`. Replicas would diverge if one ignored a field that another applies.
pub fn decode_value<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, ValueError> {
    match postcard::take_from_bytes(bytes)? {
        (value, []) => Ok(value),
        (_, rest) => Err(ValueError::LeftOver(rest.len())),
    }
}

/// Appends `frame` to `buffer`, with its length prefix. On an error the buffer is unchanged.
pub fn encode<T: Serialize>(frame: &T, buffer: &mut BytesMut) -> Result<(), CodecError> {
    let start = buffer.len();
    buffer.put_u32(0);
    if let Err(error) = postcard::serialize_with_flavor(frame, Appender(buffer)) {
        buffer.truncate(start);
        return Err(ValueError::from(error).into());
    }
    let len = buffer.len() - start - 4;
    if len > LARGE_FRAME_LEN_MAX {
        buffer.truncate(start);
        return Err(CodecError::TooLong(len));
    }
    buffer[start..start + 4].copy_from_slice(&(len as u32).to_be_bytes());
    Ok(())
}

/// Removes and decodes the first frame of `buffer`. Returns `None` if the frame is incomplete.
pub fn decode<T: DeserializeOwned>(buffer: &mut BytesMut) -> Result<Option<T>, CodecError> {
    let Some(frame) = split_frame(buffer)? else { return Ok(None) };
    Ok(Some(decode_value(&frame)?))
}

/// Removes the first frame of `buffer`, and returns its bytes without the length prefix.
pub fn split_frame(buffer: &mut BytesMut) -> Result<Option<Bytes>, CodecError> {
    let Some(prefix) = buffer.first_chunk::<4>() else { return Ok(None) };
    let len = u32::from_be_bytes(*prefix) as usize;
    if len > LARGE_FRAME_LEN_MAX {
        return Err(CodecError::TooLong(len));
    }
    if buffer.len() < 4 + len {
        buffer.reserve(4 + len - buffer.len());
        return Ok(None);
    }
    buffer.advance(4);
    Ok(Some(buffer.split_to(len).freeze()))
}

/// Lets postcard append to a buffer. Slices are copied in one step, because frames carry bodies of hundreds of
/// kilobytes.
struct Appender<'a, B>(&'a mut B);

impl<B: BufMut> Flavor for Appender<'_, B> {
    type Output = ();
    type PushError = Infallible;
    type FinalizeError = Infallible;

    #[inline]
    fn try_push(&mut self, byte: u8) -> Result<(), Infallible> {
        self.0.put_u8(byte);
        Ok(())
    }

    #[inline]
    fn try_extend(&mut self, bytes: &[u8]) -> Result<(), Infallible> {
        match bytes {
            // Most integers and lengths are this short. A copy of a fixed size needs no call.
            [byte] => self.0.put_u8(*byte),
            [_, _] => self.0.put_slice(&bytes[..2]),
            [_, _, _] => self.0.put_slice(&bytes[..3]),
            [_, _, _, _] => self.0.put_slice(&bytes[..4]),
            _ => self.0.put_slice(bytes),
        }
        Ok(())
    }

    fn finalize(self) -> Result<(), Infallible> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_split_at_any_byte_come_out_whole() {
        let mut wire = BytesMut::new();
        for n in 0..3u64 {
            encode(&(n, vec![n as u8; 10]), &mut wire).expect("encode");
        }
        let mut buffer = BytesMut::new();
        let mut frames = Vec::new();
        for byte in wire {
            buffer.put_u8(byte);
            while let Some(frame) = decode::<(u64, Vec<u8>)>(&mut buffer).expect("decode") {
                frames.push(frame.0);
            }
        }
        assert_eq!(frames, [0, 1, 2]);
    }

    #[test]
    fn bytes_behind_a_value_are_an_error() {
        let mut wire = BytesMut::new();
        encode(&(7u64, 8u8), &mut wire).expect("encode");
        let read = decode::<u64>(&mut wire);
        assert!(matches!(read, Err(CodecError::Malformed(ValueError::LeftOver(1)))), "{read:?}");
    }

    #[test]
    fn truncated_bytes_are_told_from_those_of_another_type() {
        assert!(matches!(decode_value::<u64>(&[0x80]), Err(ValueError::Truncated)));
        assert!(matches!(decode_value::<bool>(&[2]), Err(ValueError::Malformed(_))));
    }

    #[test]
    fn a_length_over_the_limit_is_refused_before_it_is_awaited() {
        let mut buffer = BytesMut::from(&u32::MAX.to_be_bytes()[..]);
        assert!(matches!(decode::<u64>(&mut buffer), Err(CodecError::TooLong(_))));
    }

    #[test]
    fn a_frame_carries_the_largest_payload() {
        let payload = Bytes::from(vec![7; crate::limits::MQTT_PACKET_LEN_MAX]);
        let mut wire = BytesMut::new();
        encode(&payload, &mut wire).expect("encode");
        assert!(decode::<Bytes>(&mut wire).expect("decode") == Some(payload));
    }
}
