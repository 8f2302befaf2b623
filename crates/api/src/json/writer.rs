//! Converts an ordinary response straight from protobuf bytes to JSON, in one pass.
//!
//! The writer declines a message whose fields are unknown, out of order, or of a kind that has no
//! [`layout`](super::layout). [`answer`](super::answer) then converts that message by reflection, which gives the same
//! text, except that the order of a map's keys is arbitrary there.

use std::collections::BTreeMap;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use serde::Serialize;

use super::layout::{DEPTH_MAX, Field, Kind, Layout, Shape};
use crate::intake::wire::{Value, next_field};

/// Returns the JSON text of a message, or `None` if the message is declined.
pub(super) fn write(layout: &Layout, message: &[u8]) -> Option<Vec<u8>> {
    let mut text = Text(Vec::with_capacity(128 + 2 * message.len()));
    text.object(layout, message, 1)?;
    Some(text.0)
}

/// The fields of a message that have not been written yet.
struct Unread<'a>(&'a [u8]);

impl<'a> Unread<'a> {
    /// Takes the next field if it has this number. A malformed field is never taken.
    fn take(&mut self, number: u32) -> Option<Value<'a>> {
        let mut rest = self.0;
        let (_, value) = next_field(&mut rest).filter(|(next, _)| *next == number)?;
        self.0 = rest;
        Some(value)
    }
}

struct Text(Vec<u8>);

impl Text {
    fn object(&mut self, layout: &Layout, message: &[u8], depth: usize) -> Option<()> {
        let mut unread = Unread(message);
        let mut seen = 0;
        self.0.push(b'{');
        for field in &layout.fields {
            let first = unread.take(field.number);
            if first.is_none() && field.shape == Shape::Optional {
                continue;
            }
            if seen & field.bit != 0 {
                return None;
            }
            seen |= field.bit;
            self.0.push(b'"');
            self.0.extend_from_slice(field.json_name.as_bytes());
            self.0.extend_from_slice(b"\":");
            let others = std::iter::from_fn(|| unread.take(field.number));
            match field.shape {
                Shape::Implicit | Shape::Optional => self.value(field, first, depth)?,
                Shape::List => self.list(field, first.into_iter().chain(others), depth)?,
                Shape::Map => self.map(field, first.into_iter().chain(others), depth)?,
            }
            self.0.push(b',');
        }
        self.close(b'}');
        unread.0.is_empty().then_some(())
    }

    fn list<'a>(
        &mut self,
        field: &Field,
        elements: impl Iterator<Item = Value<'a>>,
        depth: usize,
    ) -> Option<()> {
        self.0.push(b'[');
        for element in elements {
            self.value(field, Some(element), depth)?;
            self.0.push(b',');
        }
        self.close(b']');
        Some(())
    }

    fn map<'a>(
        &mut self,
        field: &Field,
        entries: impl Iterator<Item = Value<'a>>,
        depth: usize,
    ) -> Option<()> {
        let Kind::Message(entry) = field.kind else { return None };
        let (key_field, value_field) = entry.layout().entry()?;
        let mut by_key = BTreeMap::new();
        for entry in entries {
            let Value::Delimited(entry) = entry else { return None };
            let mut unread = Unread(entry);
            let key = delimited(unread.take(key_field.number))?;
            if by_key.insert(key, unread.take(value_field.number)).is_some() || !unread.0.is_empty() {
                return None;
            }
        }
        self.0.push(b'{');
        for (key, value) in by_key {
            self.scalar(str::from_utf8(key).ok()?)?;
            self.0.push(b':');
            self.value(value_field, value, depth + 1)?;
            self.0.push(b',');
        }
        self.close(b'}');
        Some(())
    }

    /// Writes one value of a field, or the default if there is none.
    fn value(&mut self, field: &Field, value: Option<Value<'_>>, depth: usize) -> Option<()> {
        match &field.kind {
            Kind::Bool => self.scalar(varint(value)? != 0),
            Kind::Uint32 => self.scalar(u32::try_from(varint(value)?).ok()?),
            Kind::Uint64 => {
                self.0.push(b'"');
                self.scalar(varint(value)?)?;
                self.0.push(b'"');
                Some(())
            }
            Kind::String => self.scalar(str::from_utf8(delimited(value)?).ok()?),
            Kind::Bytes => self.scalar(BASE64_STANDARD.encode(delimited(value)?)),
            Kind::Enum(values) => {
                let wanted = varint(value)?;
                self.scalar(&values.iter().find(|(_, number)| *number == wanted)?.0)
            }
            Kind::Message(nested) if depth < DEPTH_MAX => {
                self.object(nested.layout(), delimited(value)?, depth + 1)
            }
            Kind::Message(_) | Kind::Other => None,
        }
    }

    fn scalar(&mut self, value: impl Serialize) -> Option<()> {
        serde_json::to_writer(&mut self.0, &value).ok()
    }

    /// Ends an object or array, without the comma after its last member.
    fn close(&mut self, bracket: u8) {
        self.0.pop_if(|last| *last == b',');
        self.0.push(bracket);
    }
}

fn varint(value: Option<Value<'_>>) -> Option<u64> {
    match value {
        None => Some(0),
        Some(Value::Varint(number)) => Some(number),
        Some(_) => None,
    }
}

fn delimited(value: Option<Value<'_>>) -> Option<&[u8]> {
    match value {
        None => Some(&[]),
        Some(Value::Delimited(bytes)) => Some(bytes),
        Some(_) => None,
    }
}
