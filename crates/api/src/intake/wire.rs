//! Reads the protobuf wire format in place, to count the items of a request before it is decoded.

use bytes::Bytes;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use prost_reflect::MessageDescriptor;
use tonic::Status;

use super::{
    Intake,
    expansion::{EXPANSION_MAX, Expansion},
    schema::{Content, Field, Schema, Type},
    tally::{ITEMS_MAX, Tally, check_string, is_decoded_in_parts},
};
use crate::reason::Reason;

/// What precedes a message on the wire: not compressed, and its length.
pub(crate) const PREFIX_LEN: usize = 5;
/// The decoder's own limit.
const DEPTH_MAX: usize = 100;
/// Estimated bytes of a decoded item, beside its text.
const ITEM_COST: usize = 160;
/// Copies of a request's text that a service has at a time: decoded, checked, in a command, and in an audit record.
const COPIES: usize = 4;
/// Items that exist at a time of a request that is decoded in parts: one part, and those of two commands.
const IN_PARTS_ITEMS_MAX: usize = 2 * ITEMS_MAX;
const VARINT: u8 = WireType::Varint as u8;
const DELIMITED: u8 = WireType::LengthDelimited as u8;

/// The value of a field.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Value<'a> {
    Varint(u64),
    Delimited(&'a [u8]),
    Other,
}

/// Takes the next field's number and value; `None` if it is malformed.
#[inline]
pub(crate) fn next_field<'a>(bytes: &mut &'a [u8]) -> Option<(u32, Value<'a>)> {
    // Most fields have a key of one byte, and a value or length of one byte. Keys below 8 are invalid.
    let [key @ 8..0x80, short @ ..0x80, ref rest @ ..] = **bytes else {
        return next_field_of_any_size(bytes);
    };
    let (value, rest) = match key & 7 {
        VARINT => (Value::Varint(short.into()), rest),
        DELIMITED => {
            let (value, rest) = rest.split_at_checked(short.into())?;
            (Value::Delimited(value), rest)
        }
        _ => return next_field_of_any_size(bytes),
    };
    *bytes = rest;
    Some((u32::from(key >> 3), value))
}

fn next_field_of_any_size<'a>(bytes: &mut &'a [u8]) -> Option<(u32, Value<'a>)> {
    let (number, wire_type) = decode_key(bytes).ok()?;
    let value = match wire_type {
        WireType::Varint => Value::Varint(decode_varint(bytes).ok()?),
        WireType::LengthDelimited => {
            let len = usize::try_from(decode_varint(bytes).ok()?).ok()?;
            Value::Delimited(bytes.split_off(..len)?)
        }
        _ => skip_field(wire_type, number, bytes, DecodeContext::default()).ok().map(|()| Value::Other)?,
    };
    Some((number, value))
}

/// The length of the uncompressed message that `bytes` begin with, including its prefix.
pub(crate) fn framed_len(bytes: &[u8]) -> Option<usize> {
    let [0, len @ ..] = *bytes.first_chunk::<PREFIX_LEN>()? else { return None };
    usize::try_from(u32::from_be_bytes(len)).ok()?.checked_add(PREFIX_LEN)
}

impl Intake {
    /// Refuses messages with too many items, or estimates the memory that decoding takes.
    pub(crate) async fn count(
        &self,
        input: Option<MessageDescriptor>,
        framed: &Bytes,
    ) -> Result<usize, Status> {
        let (framed, len) = (framed.clone(), framed.len());
        let is_in_parts = input.as_ref().is_some_and(is_decoded_in_parts);
        let cost = self.parse(len, move || input.map_or(Ok(0), |input| added_cost(&input, &framed))).await?;
        Ok(match is_in_parts {
            true => len + ITEM_COST * (len / 2).min(IN_PARTS_ITEMS_MAX),
            false => COPIES * len + cost,
        })
    }
}

/// Returns the memory for a request's items and expansion. The server decodes every complete message of a body, even
/// where a method takes one.
pub(crate) fn added_cost(input: &MessageDescriptor, mut framed: &[u8]) -> Result<usize, Status> {
    let empty = Tally::new(input);
    let mut most = 0;
    while let Some(message) = framed_len(framed).and_then(|len| framed.split_off(..len)) {
        let mut tally = empty.clone();
        Schema::with(|schema| {
            let of = schema.type_of(input);
            walk(schema, of, &message[PREFIX_LEN..], 0, &mut tally)
        })?;
        most = most.max(ITEM_COST * tally.total() + COPIES * tally.expansion.min(EXPANSION_MAX));
    }
    Ok(most)
}

/// Malformed input is refused here: the decoder notices some faults only after it has allocated.
fn walk(
    schema: &mut Schema,
    of: Type,
    mut bytes: &[u8],
    depth: usize,
    tally: &mut Tally,
) -> Result<(), Status> {
    // gRPC prescribes this code for a request that cannot be parsed.
    let malformed = |schema: &Schema, why| {
        Reason::Internal
            .status(format!("failed to decode Protobuf message: {}: {why}", schema.message(of).name()))
    };
    if depth > DEPTH_MAX {
        return Err(malformed(schema, "messages are nested too deeply"));
    }
    let is_map_entry = schema.message(of).is_map_entry();
    let mut expansion = Expansion::default();
    while !bytes.is_empty() {
        let (number, value) =
            next_field(&mut bytes).ok_or_else(|| malformed(schema, "a field is incomplete"))?;
        let Some(&Field {
            descriptor: ref field, ref name, content, is_list, is_expression, expands, ..
        }) = schema.field(of, number)
        else {
            continue;
        };
        let items = match (content, value) {
            (Content::Message(inner), Value::Delimited(bytes)) => {
                if !is_map_entry {
                    tally.add(name, depth == 0)?;
                }
                if let Some(field) = expands {
                    expansion.add(field, bytes);
                }
                // A part that is decoded alone and is too short for too many items needs no counting.
                if depth > 0 || bytes.len() > 2 * ITEMS_MAX || !is_decoded_in_parts(schema.message(of)) {
                    walk(schema, inner, bytes, depth + 1, tally)?;
                }
                continue;
            }
            (Content::Message(_), _) => return Err(malformed(schema, "a field has the wrong wire type")),
            (Content::Text, Value::Delimited(text)) => {
                check_string(Some(field), text.len())?;
                if is_expression {
                    tally.add_expression(text);
                }
                1
            }
            (_, Value::Delimited(packed)) => packed.len(),
            _ => 1,
        };
        if is_list {
            (0..items).try_for_each(|_| tally.add(name, depth == 0))?;
        }
    }
    tally.expansion += expansion.len();
    Ok(())
}

#[cfg(test)]
mod tests {
    use cluster_grpc::admin::{Notification, PushBatchRequest, PushRequest, Text};
    use prost::Message as _;

    use super::*;

    /// Returns the added cost of a batch of notifications with this `data`.
    fn cost(pushes: usize, data: &str, translations: usize) -> usize {
        let titled = || Notification { title: "t".to_owned(), ..Default::default() };
        let text = Text { notification: Some(titled()), ..Default::default() };
        let push = PushRequest {
            notification: Some(Box::new(Notification {
                data: [("k".to_owned(), data.to_owned())].into(),
                ..titled()
            })),
            texts: (0..translations).map(|n| (n.to_string(), text.clone())).collect(),
            ..Default::default()
        };
        let batch = PushBatchRequest { requests: vec![push; pushes] }.encode_to_vec();
        let framed = [&[0][..], &(batch.len() as u32).to_be_bytes(), &batch].concat();
        let input = crate::methods::own_api().unwrap().get_message_by_name("carillon.v1.PushBatchRequest");
        added_cost(&input.unwrap(), &framed).unwrap()
    }

    #[test]
    fn inherited_values_and_escapes_count_up_to_what_a_call_expands_at_a_time() {
        let plain = "x".repeat(15_000);
        assert!(cost(1, &plain, 0) < 1_000);
        assert!(cost(1, &plain, 64) > COPIES * 64 * 15_000);
        assert!(cost(1, &"\u{1}".repeat(15_000), 0) > COPIES * 5 * 15_000);
        assert_eq!(cost(4, &plain, 64) - cost(3, &plain, 64), cost(5, &plain, 64) - cost(4, &plain, 64));
        assert!(cost(200, &plain, 64) < 16 << 20);
    }

    #[test]
    fn short_fields_are_read_like_all_others() {
        for [key, second] in (0..=u16::MAX).map(u16::to_be_bytes) {
            let bytes = [key, second, 1, 2, 3];
            let (mut fast, mut general) = (&bytes[..], &bytes[..]);
            let field = next_field(&mut fast);
            assert_eq!(field, next_field_of_any_size(&mut general), "{bytes:?}");
            assert!(field.is_none() || fast == general, "{bytes:?}");
        }
    }
}
