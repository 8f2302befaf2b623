//! Caches the descriptors that requests use. Every look-up in a descriptor pool changes a reference count that all
//! threads share, and every push would repeat the same few look-ups.

use std::cell::RefCell;

use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};

use super::{expansion::Expands, tally::EXPRESSION};

thread_local! {
    static SCHEMA: RefCell<Schema> = const { RefCell::new(Schema(Vec::new())) };
}

/// The message types that were met, each with the fields that were met. Bounded by the API's definition.
pub(super) struct Schema(Vec<(MessageDescriptor, Vec<Field>)>);

/// The position of a message type in its [`Schema`].
#[derive(Clone, Copy)]
pub(super) struct Type(usize);

pub(super) struct Field {
    number: u32,
    pub(super) descriptor: FieldDescriptor,
    pub(super) name: Box<str>,
    pub(super) content: Content,
    pub(super) is_list: bool,
    pub(super) is_expression: bool,
    pub(super) expands: Option<Expands>,
}

#[derive(Clone, Copy)]
pub(super) enum Content {
    Message(Type),
    /// A string or bytes.
    Text,
    Scalar,
}

impl Schema {
    /// Calls `read` with this thread's schema. Calls must not be nested.
    pub(super) fn with<T>(read: impl FnOnce(&mut Self) -> T) -> T {
        SCHEMA.with_borrow_mut(read)
    }

    pub(super) fn message(&self, of: Type) -> &MessageDescriptor {
        &self.0[of.0].0
    }

    #[inline]
    pub(super) fn field(&mut self, of: Type, number: u32) -> Option<&Field> {
        if let Some(at) = self.0[of.0].1.iter().position(|field| field.number == number) {
            return self.0[of.0].1.get(at);
        }
        self.add_field(of, number)
    }

    #[cold]
    fn add_field(&mut self, of: Type, number: u32) -> Option<&Field> {
        let descriptor = self.message(of).get_field(number)?;
        let content = match descriptor.kind() {
            Kind::Message(inner) => Content::Message(self.type_of(&inner)),
            Kind::String | Kind::Bytes => Content::Text,
            _ => Content::Scalar,
        };
        Some(self.0[of.0].1.push_mut(Field {
            number,
            name: descriptor.name().into(),
            is_list: descriptor.is_list(),
            is_expression: descriptor.full_name() == EXPRESSION,
            expands: Expands::of(&descriptor),
            descriptor,
            content,
        }))
    }

    pub(super) fn type_of(&mut self, message: &MessageDescriptor) -> Type {
        Type(self.0.iter().position(|(known, _)| known == message).unwrap_or_else(|| {
            self.0.push((message.clone(), Vec::new()));
            self.0.len() - 1
        }))
    }
}
