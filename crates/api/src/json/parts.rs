//! Parses the top-level lists of messages in a JSON request one element at a time. A dynamic message takes about a
//! kilobyte, so each element is encoded before the next is read.

use std::{collections::BTreeMap, fmt};

use prost_reflect::{DynamicMessage, FieldDescriptor, MessageDescriptor};
use serde::de::{
    DeserializeSeed, Deserializer, IntoDeserializer as _, MapAccess, SeqAccess, Visitor,
    value::MapAccessDeserializer,
};

/// The encoded lists, by field number.
pub(super) type Lists = BTreeMap<u32, Vec<u8>>;

/// Reads a request without those lists, which go into the second field.
pub(super) struct Request<'a>(pub(super) MessageDescriptor, pub(super) &'a mut Lists);

impl<'de> Visitor<'de> for Request<'_> {
    type Value = DynamicMessage;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a map")
    }

    fn visit_map<A: MapAccess<'de>>(self, object: A) -> Result<DynamicMessage, A::Error> {
        DynamicMessage::deserialize(self.0.clone(), MapAccessDeserializer::new(OtherFields(self, object)))
    }
}

struct OtherFields<'a, A>(Request<'a>, A);

impl<'de, A: MapAccess<'de>> MapAccess<'de> for OtherFields<'_, A> {
    type Error = A::Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, A::Error> {
        let Self(Request(message, lists), object) = self;
        while let Some(key) = object.next_key::<String>()? {
            let field = message.get_field_by_json_name(&key).or_else(|| message.get_field_by_name(&key));
            let list = field.filter(FieldDescriptor::is_list).and_then(|field| {
                field.kind().as_message().map(|element| List(field.number(), element.clone()))
            });
            let Some(list) = list else { return seed.deserialize(key.into_deserializer()).map(Some) };
            lists.insert(list.0, object.next_value_seed(list)?);
        }
        Ok(None)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, A::Error> {
        self.1.next_value_seed(seed)
    }
}

/// The number of a field, and the type of its elements.
struct List(u32, MessageDescriptor);

impl<'de> DeserializeSeed<'de> for List {
    type Value = Vec<u8>;

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<Vec<u8>, D::Error> {
        json.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for List {
    type Value = Vec<u8>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list")
    }

    fn visit_unit<E>(self) -> Result<Vec<u8>, E> {
        Ok(Vec::new())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Vec<u8>, A::Error> {
        let mut encoded = Vec::new();
        while let Some(element) = list.next_element_seed(self.1.clone())? {
            prost::encoding::message::encode(self.0, &element, &mut encoded);
        }
        Ok(encoded)
    }
}
