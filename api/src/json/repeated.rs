//! Fields that a JSON body gives twice with different values. The proto3 reader would keep the last one.

use std::{
    collections::HashMap,
    fmt,
    hash::{DefaultHasher, Hash, Hasher as _},
};

use prost_reflect::MessageDescriptor;
use serde::de::{self, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};

/// Bytes of a key in an error.
const KEY_SHOWN_MAX: usize = 256;
/// The hash of `null`, which a later value may replace.
const NULL: u64 = 0;

/// `text` is known to be JSON of this message.
pub(super) fn check(message: MessageDescriptor, text: &str) -> Result<(), String> {
    let digest = Digest(Some(message)).deserialize(&mut serde_json::Deserializer::from_str(text));
    digest.map(drop).map_err(|error| error.to_string())
}

/// Reads a value as its hash. Has the message whose fields an object has, or the entry of a map.
#[derive(Clone)]
struct Digest(Option<MessageDescriptor>);

impl Digest {
    /// What both spellings of a key have in common, and the reader of its value.
    fn member(&self, key: &str) -> (u64, Self) {
        let field = self.0.as_ref().and_then(|message| match message.is_map_entry() {
            true => Some(message.map_entry_value_field()),
            false => message.get_field_by_json_name(key).or_else(|| message.get_field_by_name(key)),
        });
        let name = match &field {
            Some(field) if !field.parent_message().is_map_entry() => hash(field.number()),
            _ => hash(key),
        };
        (name, Self(field.and_then(|field| field.kind().as_message().cloned())))
    }
}

impl<'de> DeserializeSeed<'de> for Digest {
    type Value = u64;

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<u64, D::Error> {
        json.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Digest {
    type Value = u64;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Result<u64, E> {
        Ok(NULL)
    }

    fn visit_bool<E>(self, value: bool) -> Result<u64, E> {
        Ok(hash(value))
    }

    fn visit_u64<E>(self, value: u64) -> Result<u64, E> {
        // Proto3 takes a number as a string too.
        Ok(hash(value.to_string()))
    }

    fn visit_i64<E>(self, value: i64) -> Result<u64, E> {
        Ok(hash(value.to_string()))
    }

    fn visit_f64<E>(self, value: f64) -> Result<u64, E> {
        Ok(hash(value.to_bits()))
    }

    fn visit_str<E>(self, value: &str) -> Result<u64, E> {
        Ok(hash(value))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<u64, A::Error> {
        let mut digest = 1;
        while let Some(element) = list.next_element_seed(self.clone())? {
            digest = hash((digest, element));
        }
        Ok(digest)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<u64, A::Error> {
        let mut members = HashMap::new();
        while let Some(key) = object.next_key::<String>()? {
            let (name, reader) = self.member(&key);
            let value = object.next_value_seed(reader)?;
            if members.insert(name, value).is_some_and(|other| other != value && other != NULL) {
                let key = &key[..key.floor_char_boundary(KEY_SHOWN_MAX)];
                return Err(de::Error::custom(format!("{key:?} must be given once, and has a second value")));
            }
        }
        Ok(members.into_iter().map(hash).fold(2, u64::wrapping_add))
    }
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use crate::forward::older;

    fn check(message: &str, text: &str) -> Result<(), String> {
        let api = older::own_api().expect("the API");
        super::check(api.get_message_by_name(&format!("carillon.v1.{message}")).expect(message), text)
    }

    #[test]
    fn two_values_for_one_field_are_refused_in_any_spelling_and_at_any_depth() {
        for (message, text, key) in [
            ("PushRequest", r#"{"topic": "a", "topic": "b"}"#, "topic"),
            ("PushRequest", r#"{"ttlMs": 1000, "ttl_ms": 5000}"#, "ttl_ms"),
            ("PushBatchRequest", r#"{"requests": [{}, {"release": {"over_ms": 1, "overMs": 2}}]}"#, "overMs"),
            ("NewTerminal", r#"{"tags": {"os": "a", "os": "b"}}"#, "os"),
        ] {
            assert!(check(message, text).expect_err(text).starts_with(&format!("{key:?} must")), "{text}");
        }
    }

    #[test]
    fn a_repeated_value_and_similar_keys_of_a_map_are_no_contradiction() {
        assert_eq!(check("PushRequest", r#"{"ttlMs": 1000, "ttl_ms": "1000"}"#), Ok(()));
        assert_eq!(check("PushRequest", r#"{"ttlMs": null, "ttl_ms": 1000}"#), Ok(()));
        assert_eq!(
            check("NewTerminal", r#"{"tags": {"a_b": "1", "aB": "2", "key": "3", "value": "4"}}"#),
            Ok(())
        );
    }
}
