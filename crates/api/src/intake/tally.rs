//! Limits the number of items in a request before it is decoded. An item is an element of a list, an entry of a map, or
//! a nested message.
//!
//! The services check the exact limits. These bounds are wider, so that a request that is slightly too large still gets
//! the service's own error, and a faulty push does not fail its batch.

use cluster_proto::limits::{AUDIENCE_NODES_MAX, TERMINALS_PER_CALL_MAX};
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};
use tonic::Status;

use super::{MIB, REQUEST_LEN_MAX};
use crate::reason::Reason;

pub(super) const ITEMS_MAX: usize = TERMINALS_PER_CALL_MAX;
/// Requests that consist of many parts: the most parts, and the most items in all. An item takes at least two bytes.
const BULK: &[(&str, usize, usize)] = &[
    ("PushBatchRequest", 1_000, 4 * MIB / 2),
    ("RegisterRequest", ITEMS_MAX, REQUEST_LEN_MAX / 2),
    ("ImportRequest", 1_000, 2 * MIB / 2),
    ("SetUsersRequest", 1_000, 2 * MIB / 2),
];
/// Refusals quote strings, with escapes that multiply their size.
const STRING_LEN_MAX: usize = 4 * MIB;
pub(super) const EXPRESSION: &str = "carillon.v1.Audience.expression";
/// Strings that may be longer, and are never quoted whole.
const LONG_STRINGS: [&str; 2] = [EXPRESSION, "carillon.v1.PushRequest.text"];

/// The items of one request so far.
#[derive(Clone, Debug)]
pub(crate) struct Tally {
    /// Most parts and items, of a request in [`BULK`].
    bulk: Option<(usize, usize)>,
    parts: usize,
    in_part: usize,
    total: usize,
    /// Items that the service will make of audience expressions.
    parsed: usize,
    /// Bytes by which the pushes grow after they are decoded.
    pub(super) expansion: usize,
}

impl Tally {
    pub(crate) fn new(request: &MessageDescriptor) -> Self {
        let bulk = BULK.iter().find(|(name, ..)| *name == request.name());
        Self {
            bulk: bulk.map(|(_, parts, total)| (*parts, *total)),
            parts: 0,
            in_part: 0,
            total: 0,
            parsed: 0,
            expansion: 0,
        }
    }

    /// The most items that the service makes of the request.
    pub(super) fn total(&self) -> usize {
        self.total + self.parsed
    }

    /// Counts the names and parts of an audience expression. The parser enforces their limits.
    pub(super) fn add_expression(&mut self, text: &[u8]) {
        let names = text.iter().filter(|byte| **byte == b',').take(ITEMS_MAX).count();
        self.parsed += names + (text.len() / "not(".len()).min(2 * AUDIENCE_NODES_MAX);
    }

    pub(crate) fn is_bulk(&self) -> bool {
        self.bulk.is_some()
    }

    /// Counts an item of `field`. A part is an item of a field of the request itself.
    #[inline]
    pub(crate) fn add(&mut self, field: &str, is_part: bool) -> Result<(), Status> {
        self.total += 1;
        self.parts += usize::from(is_part);
        self.in_part = if is_part { 0 } else { self.in_part + 1 };
        let (parts_max, total_max) = self.bulk.unwrap_or((ITEMS_MAX, ITEMS_MAX));
        for (count, max) in [(self.parts, parts_max), (self.in_part, ITEMS_MAX), (self.total, total_max)] {
            if count > max + max.min(ITEMS_MAX) {
                return Err(too_large(field, max, "items in the request; split the call"));
            }
        }
        Ok(())
    }
}

/// Whether the service decodes such a request one part at a time, because the whole could take 25 times its size.
pub(super) fn is_decoded_in_parts(input: &MessageDescriptor) -> bool {
    input.name() == "RegisterRequest"
}

/// Checks the length of a string, which is the value of `field` if that is known.
#[inline]
pub(crate) fn check_string(field: Option<&FieldDescriptor>, len: usize) -> Result<(), Status> {
    let may_be_long = |field: &FieldDescriptor| {
        matches!(field.kind(), Kind::Bytes) || LONG_STRINGS.contains(&field.full_name())
    };
    if len <= STRING_LEN_MAX || field.is_some_and(may_be_long) {
        return Ok(());
    }
    Err(too_large(
        field.map_or("body", FieldDescriptor::name),
        STRING_LEN_MAX,
        "bytes in a string; shorten it",
    ))
}

#[cold]
fn too_large(field: &str, max: usize, unit: &str) -> Status {
    let facts = [("field", field.to_owned()), ("max", max.to_string())];
    Reason::FieldTooLarge.status_with(facts, format!("{field}: more than {max} {unit}"))
}
