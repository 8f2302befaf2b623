//! Describes the API's messages in tables for the [`reader`](super::reader) and the [`writer`](super::writer). The
//! tables are built once, because every look-up in a descriptor pool changes a reference count that all threads share.

use std::{collections::HashMap, sync::LazyLock};

use prost_reflect::{DescriptorPool, FieldDescriptor, MessageDescriptor};

use crate::{intake::tally::Tally, methods, services::pushes::default_qos};

/// The deepest nesting of objects that is converted directly.
pub(super) const DEPTH_MAX: usize = 32;

static LAYOUTS: LazyLock<Vec<Layout>> = LazyLock::new(|| methods::own_api().map(build).unwrap_or_default());

/// One message type.
#[derive(Debug)]
pub(super) struct Layout {
    full_name: Box<str>,
    /// In the order of their numbers.
    pub(super) fields: Vec<Field>,
    /// The empty tally of a request of this type.
    pub(super) tally: Tally,
    /// Whether a request of this type gets the header of [`default_qos`].
    pub(super) has_qos_header: bool,
    /// The number of `qos`, if the message is a push.
    pub(super) qos_number: Option<u32>,
}

#[derive(Debug)]
pub(super) struct Field {
    pub(super) number: u32,
    pub(super) name: Box<str>,
    pub(super) json_name: Box<str>,
    pub(super) kind: Kind,
    pub(super) shape: Shape,
    /// One bit that identifies the field in its message. The members of a oneof share theirs.
    pub(super) bit: u128,
}

/// The type of a field's values.
#[derive(Debug)]
pub(super) enum Kind {
    Bool,
    Uint32,
    Uint64,
    String,
    Bytes,
    /// The names and numbers of the values.
    Enum(Vec<(Box<str>, u64)>),
    /// A message, or the entry of a map.
    Message(Nested),
    /// A type that is converted only by reflection.
    Other,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Shape {
    /// One value, which is not encoded if it is the default.
    Implicit,
    /// One value that is either present or absent.
    Optional,
    List,
    Map,
}

/// Refers to the layout of a field's message. Messages may contain themselves.
#[derive(Clone, Copy, Debug)]
pub(super) struct Nested(usize);

impl Nested {
    pub(super) fn layout(self) -> &'static Layout {
        &LAYOUTS[self.0]
    }
}

impl Layout {
    /// Returns `None` for a message that is converted only by reflection.
    pub(super) fn of(message: &MessageDescriptor) -> Option<&'static Self> {
        let full_name = message.full_name();
        LAYOUTS.iter().find(|layout| *layout.full_name == *full_name)
    }

    /// Returns the field with this key, in either spelling.
    pub(super) fn field(&self, key: &str) -> Option<&Field> {
        self.fields.iter().find(|field| *field.json_name == *key || *field.name == *key)
    }

    /// Returns the key and the value of a map's entry, if the key is a string.
    pub(super) fn entry(&self) -> Option<(&Field, &Field)> {
        match &self.fields[..] {
            [key @ Field { kind: Kind::String, .. }, value] => Some((key, value)),
            _ => None,
        }
    }
}

fn build(pool: &DescriptorPool) -> Vec<Layout> {
    let is_plain = |message: &MessageDescriptor| {
        is_own(message.full_name()) && message.fields().len() <= u128::BITS as usize
    };
    let messages: Vec<_> = pool.all_messages().filter(is_plain).collect();
    let places: HashMap<_, _> = messages.iter().map(MessageDescriptor::full_name).zip(0..).collect();
    let layout = |message: &MessageDescriptor| Layout {
        full_name: message.full_name().into(),
        fields: message.fields().map(|descriptor| field(&descriptor, &places)).collect(),
        tally: Tally::new(message),
        has_qos_header: default_qos::has_header(message.name()),
        qos_number: message
            .fields()
            .find(|field| field.full_name() == default_qos::FIELD)
            .map(|qos| qos.number()),
    };
    messages.iter().map(layout).collect()
}

/// Google's well-known types have JSON forms of their own.
fn is_own(full_name: &str) -> bool {
    full_name.starts_with("carillon.")
}

fn field(field: &FieldDescriptor, places: &HashMap<&str, usize>) -> Field {
    let kind = match field.kind() {
        prost_reflect::Kind::Bool => Kind::Bool,
        prost_reflect::Kind::Uint32 => Kind::Uint32,
        prost_reflect::Kind::Uint64 => Kind::Uint64,
        prost_reflect::Kind::String => Kind::String,
        prost_reflect::Kind::Bytes => Kind::Bytes,
        prost_reflect::Kind::Enum(of) if is_own(of.full_name()) => {
            Kind::Enum(of.values().map(|value| (value.name().into(), value.number() as u64)).collect())
        }
        prost_reflect::Kind::Message(of) => {
            places.get(of.full_name()).map_or(Kind::Other, |place| Kind::Message(Nested(*place)))
        }
        _ => Kind::Other,
    };
    let shape = if field.is_map() {
        Shape::Map
    } else if field.is_list() {
        Shape::List
    } else if field.supports_presence() {
        Shape::Optional
    } else {
        Shape::Implicit
    };
    let first = field.containing_oneof().and_then(|oneof| oneof.fields().next());
    let first = first.as_ref().unwrap_or(field).number();
    let place = field.parent_message().fields().take_while(|other| other.number() != first).count();
    Field {
        number: field.number(),
        name: field.name().into(),
        json_name: field.json_name().into(),
        kind,
        shape,
        bit: 1 << place,
    }
}
