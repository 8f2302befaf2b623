//! Converts an ordinary JSON body straight to protobuf bytes, in one pass.
//!
//! The reader reports no errors. It declines every body that is faulty or unusual, such as one with a repeated key or
//! with `1e3` for an integer. [`request`](super::request) then converts that body by reflection, or says what is wrong.
//!
//! An accepted body gives the same fields as reflection does, but in the order of the text. In particular, default
//! values are not encoded: during an upgrade, a request that encodes a new field is refused.

use std::fmt;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use http::HeaderValue;
use prost::encoding::{WireType, encode_key, encode_varint};
use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use xxhash_rust::xxh3::xxh3_64;

use super::{
    layout::{DEPTH_MAX, Field, Kind, Layout, Shape},
    routes::Route,
};
use crate::{
    intake::{
        tally::{Tally, check_string},
        wire::PREFIX_LEN,
    },
    services::pushes::default_qos,
};

/// Returns the layout of the request's message, if the body is an object and holds the whole request.
pub(super) fn layout(route: &Route, query: &str, body: &[u8]) -> Option<&'static Layout> {
    let is_whole = route.takes_body && query.is_empty() && route.template.fields().next().is_none();
    // Only the start is examined, because this runs on the runtime's thread.
    let is_object = body.iter().take(64).find(|byte| !byte.is_ascii_whitespace()) == Some(&b'{');
    route.input.filter(|_| is_whole && is_object)
}

/// Returns the framed message and the header for pushes without QoS, or `None` if the body is declined.
pub(super) fn read(layout: &'static Layout, body: &[u8]) -> Option<(Vec<u8>, Option<HeaderValue>)> {
    let mut json = serde_json::Deserializer::from_str(str::from_utf8(body).ok()?);
    let mut bytes = Vec::with_capacity(PREFIX_LEN + body.len());
    bytes.extend_from_slice(&[0; PREFIX_LEN]);
    let mut output = Output { bytes, tally: layout.tally.clone(), keys: Vec::new(), lacks_qos: Vec::new() };
    json.deserialize_map(Object { output: &mut output, layout, depth: 1 }).ok()?;
    json.end().ok()?;
    let Output { mut bytes, lacks_qos, .. } = output;
    let len = u32::try_from(bytes.len() - PREFIX_LEN).ok()?;
    bytes[1..PREFIX_LEN].copy_from_slice(&len.to_be_bytes());
    Some((bytes, layout.has_qos_header.then(|| default_qos::digits(lacks_qos)).flatten()))
}

fn declined<E: Error>() -> E {
    E::custom("declined")
}

fn require<E: Error>(condition: bool) -> Result<(), E> {
    if condition { Ok(()) } else { Err(declined()) }
}

struct Output {
    bytes: Vec<u8>,
    /// Counts the same items in the same order as the [`survey`](super::survey).
    tally: Tally,
    /// The hashes of the keys of the maps that are being read.
    keys: Vec<u64>,
    /// One element for each push.
    lacks_qos: Vec<bool>,
}

impl Output {
    fn count<E: Error>(&mut self, is_part: bool) -> Result<(), E> {
        require(self.tally.add("", is_part).is_ok())
    }

    /// Begins a field whose length is not known yet, and returns the position of its content.
    fn open(&mut self, number: u32) -> usize {
        encode_key(number, WireType::LengthDelimited, &mut self.bytes);
        self.bytes.push(0);
        self.bytes.len()
    }

    /// Writes the length before the content at `start`. A length of more than one byte moves the content.
    fn close(&mut self, start: usize) {
        let end = self.bytes.len();
        if let Ok(short @ ..0x80) = u8::try_from(end - start) {
            self.bytes[start - 1] = short;
            return;
        }
        encode_varint((end - start) as u64, &mut self.bytes);
        let added = self.bytes.len() - end - 1;
        self.bytes[start - 1] = self.bytes.remove(end);
        self.bytes[start..].rotate_right(added);
    }
}

/// Reads the fields of a message.
struct Object<'a> {
    output: &'a mut Output,
    layout: &'static Layout,
    /// The number of open objects, including this one.
    depth: usize,
}

impl<'de> Visitor<'de> for Object<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<(), A::Error> {
        let Self { output, layout, depth } = self;
        let mut seen = 0;
        let mut lacks_qos = true;
        while let Some(field) = object.next_key_seed(Key(layout))? {
            require(seen & field.bit == 0)?;
            seen |= field.bit;
            let value = Value { output, field, shape: field.shape, is_item: false, depth };
            if object.next_value_seed(value)? == Found::Value && layout.qos_number == Some(field.number) {
                lacks_qos = false;
            }
        }
        if layout.qos_number.is_some() {
            output.lacks_qos.push(lacks_qos);
        }
        Ok(())
    }
}

/// Reads the name of a field.
struct Key(&'static Layout);

impl<'de> DeserializeSeed<'de> for Key {
    type Value = &'static Field;

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<&'static Field, D::Error> {
        json.deserialize_str(self)
    }
}

impl Visitor<'_> for Key {
    type Value = &'static Field;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the name of a field")
    }

    fn visit_str<E: Error>(self, key: &str) -> Result<&'static Field, E> {
        self.0.field(key).ok_or_else(declined)
    }
}

/// Reads the value of a field, an element of a list, or the key or value of a map's entry.
struct Value<'a> {
    output: &'a mut Output,
    field: &'static Field,
    /// `Optional` for an element of a list, which is always encoded.
    shape: Shape,
    /// Whether the value is in a list or map, which counts it and allows no `null`.
    is_item: bool,
    /// The number of objects around the value.
    depth: usize,
}

#[derive(PartialEq, Eq)]
enum Found {
    Null,
    Value,
}

impl Value<'_> {
    fn single_kind<E: Error>(&self) -> Result<&'static Kind, E> {
        require(matches!(self.shape, Shape::Implicit | Shape::Optional)).map(|()| &self.field.kind)
    }

    fn varint(self, value: u64) -> Found {
        if value != 0 || self.shape == Shape::Optional {
            encode_key(self.field.number, WireType::Varint, &mut self.output.bytes);
            encode_varint(value, &mut self.output.bytes);
        }
        Found::Value
    }

    fn entries<'de, A: MapAccess<'de>>(self, entry: &'static Layout, mut map: A) -> Result<(), A::Error> {
        let (key, value) = entry.entry().ok_or_else(declined)?;
        let (output, depth) = (self.output, self.depth + 1);
        let first_key = output.keys.len();
        loop {
            let before = output.bytes.len();
            let start = output.open(self.field.number);
            if map
                .next_key_seed(Value { output, field: key, shape: key.shape, is_item: true, depth })?
                .is_none()
            {
                output.bytes.truncate(before);
                break;
            }
            output.keys.push(xxh3_64(&output.bytes[start..]));
            output.count(false)?;
            map.next_value_seed(Value { output, field: value, shape: value.shape, is_item: true, depth })?;
            output.close(start);
        }
        output.keys[first_key..].sort_unstable();
        require(output.keys[first_key..].is_sorted_by(|one, next| one < next))?;
        output.keys.truncate(first_key);
        Ok(())
    }
}

impl<'de> DeserializeSeed<'de> for Value<'_> {
    type Value = Found;

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<Found, D::Error> {
        // The typed methods would quote an unexpected string in their error, at several times its size.
        json.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Value<'_> {
    type Value = Found;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value")
    }

    fn visit_unit<E: Error>(self) -> Result<Found, E> {
        require(!self.is_item && !matches!(self.field.kind, Kind::Other)).map(|()| Found::Null)
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<Found, E> {
        require(matches!(self.single_kind()?, Kind::Bool))?;
        Ok(self.varint(value.into()))
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<Found, E> {
        require(match self.single_kind()? {
            Kind::Uint64 => true,
            Kind::Uint32 => u32::try_from(value).is_ok(),
            Kind::Enum(_) => i32::try_from(value).is_ok(),
            _ => false,
        })?;
        Ok(self.varint(value))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Found, E> {
        require(check_string(None, text.len()).is_ok())?;
        match self.single_kind()? {
            Kind::String | Kind::Bytes if text.is_empty() && self.shape == Shape::Implicit => {}
            Kind::String => {
                encode_key(self.field.number, WireType::LengthDelimited, &mut self.output.bytes);
                encode_varint(text.len() as u64, &mut self.output.bytes);
                self.output.bytes.extend_from_slice(text.as_bytes());
            }
            Kind::Bytes => {
                let start = self.output.open(self.field.number);
                require(BASE64_STANDARD.decode_vec(text, &mut self.output.bytes).is_ok())?;
                self.output.close(start);
            }
            Kind::Uint32 | Kind::Uint64 => return self.visit_u64(text.parse().map_err(|_| declined())?),
            Kind::Enum(values) => {
                let (_, number) = values.iter().find(|(name, _)| **name == *text).ok_or_else(declined)?;
                return Ok(self.varint(*number));
            }
            Kind::Bool | Kind::Message(_) | Kind::Other => return Err(declined()),
        }
        Ok(Found::Value)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Found, A::Error> {
        let Self { output, field, shape, depth, .. } = self;
        // Lists of other kinds are packed.
        require(shape == Shape::List && matches!(field.kind, Kind::String | Kind::Bytes | Kind::Message(_)))?;
        let shape = Shape::Optional;
        while list.next_element_seed(Value { output, field, shape, is_item: true, depth })?.is_some() {
            output.count(depth == 1)?;
        }
        Ok(Found::Value)
    }

    fn visit_map<A: MapAccess<'de>>(self, object: A) -> Result<Found, A::Error> {
        require(self.depth < DEPTH_MAX)?;
        match (&self.field.kind, self.shape) {
            (Kind::Message(entry), Shape::Map) => self.entries(entry.layout(), object)?,
            (Kind::Message(nested), Shape::Optional) => {
                let Self { output, field, is_item, depth, .. } = self;
                if !is_item {
                    output.count(false)?;
                }
                let start = output.open(field.number);
                Object { output, layout: nested.layout(), depth: depth + 1 }.visit_map(object)?;
                output.close(start);
            }
            _ => return Err(declined()),
        }
        Ok(Found::Value)
    }
}
