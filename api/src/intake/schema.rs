//! Caches the descriptors that one request uses. Every look-up in a descriptor pool changes a reference count that all
//! threads share, and a batch would repeat the same few look-ups for each of its items.

use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};

/// The message types that were met, each with the fields that were met. Bounded by the API's definition.
pub(super) struct Schema(Vec<(MessageDescriptor, Vec<Field>)>);

/// The position of a message type in its [`Schema`].
#[derive(Clone, Copy)]
pub(super) struct Type(usize);

pub(super) struct Field {
    number: u32,
    pub(super) descriptor: FieldDescriptor,
    pub(super) content: Content,
    pub(super) is_list: bool,
}

#[derive(Clone, Copy)]
pub(super) enum Content {
    Message(Type),
    /// A string or bytes.
    Text,
    Scalar,
}

impl Schema {
    pub(super) const REQUEST: Type = Type(0);

    pub(super) fn new(request: MessageDescriptor) -> Self {
        Self(vec![(request, Vec::new())])
    }

    pub(super) fn message(&self, of: Type) -> &MessageDescriptor {
        &self.0[of.0].0
    }

    pub(super) fn field(&mut self, of: Type, number: u32) -> Option<&Field> {
        if let Some(at) = self.0[of.0].1.iter().position(|field| field.number == number) {
            return self.0[of.0].1.get(at);
        }
        let descriptor = self.message(of).get_field(number)?;
        let content = match descriptor.kind() {
            Kind::Message(inner) => Content::Message(self.type_of(inner)),
            Kind::String | Kind::Bytes => Content::Text,
            _ => Content::Scalar,
        };
        Some(self.0[of.0].1.push_mut(Field { number, is_list: descriptor.is_list(), descriptor, content }))
    }

    fn type_of(&mut self, message: MessageDescriptor) -> Type {
        Type(self.0.iter().position(|(known, _)| *known == message).unwrap_or_else(|| {
            self.0.push((message, Vec::new()));
            self.0.len() - 1
        }))
    }
}
