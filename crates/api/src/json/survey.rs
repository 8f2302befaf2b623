//! Scans a JSON body once before it is parsed. The scan counts the body's items, and finds fields that are given twice
//! with different values, of which the proto3 reader would silently keep the last.

use std::{
    collections::HashMap,
    fmt,
    hash::{DefaultHasher, Hash, Hasher as _},
};

use prost_reflect::{FieldDescriptor, MessageDescriptor};
use serde::de::{self, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};
use tonic::Status;

use crate::intake::tally::{Tally, check_string};

/// Bytes of a key in an error.
const KEY_SHOWN_MAX: usize = 256;
/// The hash of `null`, which a later value may replace.
const NULL: u64 = 0;
/// Estimated bytes of a parsed object, and of any other item.
const OBJECT_COST: usize = 1_024;
const ITEM_COST: usize = 128;

/// What the pass found.
pub(super) struct Survey {
    tally: Tally,
    refused: Option<Status>,
    part_cost: usize,
    /// The most memory that parsed items take at a time.
    pub(super) cost: usize,
    /// Why the text is no request. The parser fails there or earlier, and names the field.
    pub(super) syntax_error: Option<String>,
}

/// Why a body must not be parsed.
pub(super) enum Refused {
    TooLarge(Status),
    Contradiction(String),
}

impl Survey {
    pub(super) fn of(message: MessageDescriptor, text: &str) -> Result<Self, Refused> {
        let tally = Tally::new(&message);
        let mut survey = Self { tally, refused: None, part_cost: 0, cost: 0, syntax_error: None };
        let digest =
            Digest { survey: &mut survey, message: Some(message), field: None, depth: 0, is_item: false };
        let read = digest.deserialize(&mut serde_json::Deserializer::from_str(text));
        match (read, survey.refused.take()) {
            (_, Some(refused)) => Err(Refused::TooLarge(refused)),
            (Err(error), _) if error.is_data() => Err(Refused::Contradiction(error.to_string())),
            (read, _) => Ok(Self { syntax_error: read.err().map(|error| error.to_string()), ..survey }),
        }
    }

    fn charge(&mut self, cost: usize) {
        self.part_cost += cost;
        self.cost = self.cost.max(self.part_cost);
    }

    fn note<E: de::Error>(&mut self, checked: Result<(), Status>) -> Result<(), E> {
        checked.map_err(|refused| {
            self.refused = Some(refused);
            E::custom("too large")
        })
    }
}

/// Reads a value as its hash.
struct Digest<'a> {
    survey: &'a mut Survey,
    /// The message whose fields an object has, or the entry of a map.
    message: Option<MessageDescriptor>,
    field: Option<&'a FieldDescriptor>,
    /// Objects and arrays around the value.
    depth: usize,
    /// Whether the list or map around the value counts it.
    is_item: bool,
}

impl Digest<'_> {
    /// What both spellings of a key have in common, and its field.
    fn member(&self, key: &str) -> (u64, Option<FieldDescriptor>) {
        match &self.message {
            Some(entry) if entry.is_map_entry() => (hash(key), Some(entry.map_entry_value_field())),
            Some(message) => {
                let field = message.get_field_by_json_name(key).or_else(|| message.get_field_by_name(key));
                (field.as_ref().map_or_else(|| hash(key), |field| hash(field.number())), field)
            }
            None => (hash(key), None),
        }
    }

    fn count<E: de::Error>(&mut self) -> Result<(), E> {
        let is_part = self.depth <= 1 && self.field.is_some_and(FieldDescriptor::is_list);
        if is_part && self.survey.tally.is_bulk() {
            self.survey.part_cost = 0;
        }
        self.survey.charge(ITEM_COST);
        let added = self.survey.tally.add(self.field.map_or("body", FieldDescriptor::name), is_part);
        self.survey.note(added)
    }
}

impl<'de> DeserializeSeed<'de> for Digest<'_> {
    type Value = u64;

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<u64, D::Error> {
        json.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Digest<'_> {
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

    fn visit_str<E: de::Error>(self, value: &str) -> Result<u64, E> {
        self.survey.note(check_string(self.field, value.len())).map(|()| hash(value))
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut list: A) -> Result<u64, A::Error> {
        let mut digest = 1;
        let field = self.field;
        let depth = self.depth + 1;
        loop {
            let reader =
                Digest { survey: self.survey, message: self.message.clone(), field, depth, is_item: true };
            let Some(element) = list.next_element_seed(reader)? else { return Ok(digest) };
            self.count()?;
            digest = hash((digest, element));
        }
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut object: A) -> Result<u64, A::Error> {
        let is_map = self.message.as_ref().is_some_and(MessageDescriptor::is_map_entry);
        if !is_map && !self.is_item && self.depth > 0 {
            self.count()?;
        }
        self.survey.charge(OBJECT_COST);
        let mut members = HashMap::new();
        let depth = self.depth + 1;
        while let Some(key) = object.next_key::<String>()? {
            self.survey.note(check_string(None, key.len()))?;
            let (name, field) = self.member(&key);
            let is_item = is_map || field.is_none();
            if is_item {
                self.count()?;
            }
            let message = field.as_ref().and_then(|field| field.kind().as_message().cloned());
            let reader = Digest { survey: self.survey, message, field: field.as_ref(), depth, is_item };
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
    use crate::methods;

    fn check(message: &str, text: &str) -> Result<(), String> {
        let api = methods::own_api().expect("the API");
        match super::Survey::of(
            api.get_message_by_name(&format!("carillon.v1.{message}")).expect(message),
            text,
        ) {
            Ok(_) => Ok(()),
            Err(super::Refused::Contradiction(why)) => Err(why),
            Err(super::Refused::TooLarge(refused)) => panic!("{refused}"),
        }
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
