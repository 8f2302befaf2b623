//! Decodes and validates one terminal of a registration request, without copying its strings.
//!
//! The largest request has 6.4 million tags, and is validated completely before any terminal is registered. Decoding
//! the tags into the generated maps of strings would take seconds.

use std::fmt::Display;

use cluster_proto::{
    TerminalId,
    audience::check_alias,
    command::NewTerminal,
    limits::TAGS_MAX,
    profile::{ProfileChange, Registration},
};
use tonic::Status;

use crate::{
    intake::wire::{Value, next_field},
    reason::Reason,
    services::{
        profile,
        validate::{check_tags, too_much, wrong},
    },
};

type Tag<'a> = (&'a str, &'a str);

/// A terminal that may be registered.
pub(super) struct Requested<'a> {
    pub id: TerminalId,
    /// Sorted, each once.
    tags: Vec<Tag<'a>>,
    alias: Option<&'a str>,
    merges_tags: bool,
    profile: ProfileChange,
}

impl<'a> Requested<'a> {
    /// `at`: its place in the request or stream, for messages.
    pub(super) fn read(at: usize, encoded: &'a [u8]) -> Result<Self, Status> {
        let Fields { id, mut tags, alias, listed, merges_tags, language, time_zone, quiet_hours } =
            Fields::decode(encoded).ok_or_else(|| malformed(at))?;
        let wrong =
            |reason, field, error: &dyn Display| wrong(reason, &format!("terminals[{at}].{field}"), error);
        let id = TerminalId::new(id).map_err(|error| wrong(Reason::TerminalIdInvalid, "id", &error))?;
        if listed.len() > TAGS_MAX {
            return Err(too_much(&format!("terminals[{at}].tag_lists"), listed.len(), TAGS_MAX, "values"));
        }
        check_tags(format_args!("terminals[{at}].tag_lists"), &listed)?;
        if !listed.is_empty() {
            tags.extend(listed);
            tags.sort_unstable();
            tags.dedup();
        }
        check_tags(format_args!("terminals[{at}].tags"), &tags)?;
        if let Some(alias) = alias.filter(|alias| !alias.is_empty()) {
            check_alias(alias).map_err(|error| wrong(Reason::LabelInvalid, "alias", &error))?;
        }
        let profile = profile::change(format_args!("terminals[{at}]."), language, time_zone, quiet_hours)?;
        Ok(Self { id, tags, alias, merges_tags, profile })
    }

    pub(super) fn into_owned(self) -> Registration {
        let tags: Vec<_> = self.tags.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect();
        let terminal = NewTerminal {
            id: self.id,
            tags: Some(tags).filter(|tags| !tags.is_empty()),
            alias: self.alias.map(str::to_owned),
        };
        Registration { terminal, merges_tags: self.merges_tags, profile: self.profile }
    }
}

/// gRPC prescribes this code for a request that cannot be parsed.
fn malformed(at: usize) -> Status {
    let why = "a string is not UTF-8, or a field is incomplete or has the wrong wire type";
    Reason::Internal.status(format!("failed to decode Protobuf message: terminals[{at}]: {why}"))
}

/// The fields of [`cluster_grpc::admin::NewTerminal`].
#[derive(Default)]
struct Fields<'a> {
    id: &'a str,
    /// Sorted.
    tags: Vec<Tag<'a>>,
    alias: Option<&'a str>,
    /// Each value of `tag_lists` with its key.
    listed: Vec<Tag<'a>>,
    merges_tags: bool,
    language: Option<&'a str>,
    time_zone: Option<&'a str>,
    quiet_hours: Option<&'a str>,
}

impl<'a> Fields<'a> {
    /// Returns `None` if the message is malformed.
    fn decode(mut message: &'a [u8]) -> Option<Self> {
        let mut fields = Self::default();
        let mut lists = Vec::new();
        let mut values = Vec::new();
        while !message.is_empty() {
            match next_field(&mut message)? {
                (1, Value::Delimited(bytes)) => fields.id = text(bytes)?,
                (2, Value::Delimited(bytes)) => {
                    let mut value = "";
                    let key = map_entry(bytes, |bytes| text(bytes).map(|text| value = text))?;
                    fields.tags.push((key, value));
                }
                (3, Value::Delimited(bytes)) => fields.alias = Some(text(bytes)?),
                (4, Value::Delimited(bytes)) => {
                    let first = values.len();
                    let mut add = |_, bytes| text(bytes).map(|text| values.push(text));
                    let key = map_entry(bytes, |list| for_each_field(list, 1, &mut add))?;
                    lists.push((key, first..values.len()));
                }
                (40, Value::Delimited(bytes)) => fields.language = Some(text(bytes)?),
                (41, Value::Delimited(bytes)) => fields.time_zone = Some(text(bytes)?),
                (42, Value::Delimited(bytes)) => fields.quiet_hours = Some(text(bytes)?),
                (55, Value::Varint(number)) => fields.merges_tags = number != 0,
                // A known field with the wrong wire type.
                (1..=4 | 40..=42 | 55, _) => return None,
                _ => {}
            }
        }
        keep_last_of_each_key(&mut fields.tags);
        keep_last_of_each_key(&mut lists);
        for (key, range) in lists {
            fields.listed.extend(values[range].iter().map(|&value| (key, value)));
        }
        Some(fields)
    }
}

/// Visits the fields numbered 1 to `last`, which are all length-delimited, and skips unknown ones.
fn for_each_field<'a>(
    mut message: &'a [u8],
    last: u32,
    mut visit: impl FnMut(u32, &'a [u8]) -> Option<()>,
) -> Option<()> {
    while !message.is_empty() {
        match next_field(&mut message)? {
            (number, _) if number > last => {}
            (number, Value::Delimited(bytes)) => visit(number, bytes)?,
            _ => return None,
        }
    }
    Some(())
}

/// Visits the value, and returns the key.
fn map_entry<'a>(entry: &'a [u8], mut visit: impl FnMut(&'a [u8]) -> Option<()>) -> Option<&'a str> {
    let mut key = "";
    for_each_field(entry, 2, |number, bytes| match number {
        1 => text(bytes).map(|text| key = text),
        _ => visit(bytes),
    })?;
    Some(key)
}

fn text(bytes: &[u8]) -> Option<&str> {
    str::from_utf8(bytes).ok()
}

/// Sorts the entries of a map. In protobuf, the last entry of a key counts.
fn keep_last_of_each_key<V>(entries: &mut Vec<(&str, V)>) {
    entries.reverse();
    entries.sort_by_key(|&(key, _)| key);
    entries.dedup_by_key(|&mut (key, _)| key);
}

#[cfg(test)]
mod tests {
    use cluster_grpc::admin;
    use prost::Message as _;
    use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};

    use super::*;
    use crate::reason;

    fn read(terminal: &admin::NewTerminal) -> Result<NewTerminal, Status> {
        Requested::read(0, &terminal.encode_to_vec()).map(|read| read.into_owned().terminal)
    }

    #[test]
    fn labels_of_terminals_are_checked() {
        let register = |tag: (&str, &str), alias: &str| {
            let tags = [(tag.0.to_owned(), tag.1.to_owned())].into();
            read(&admin::NewTerminal {
                id: "tv-1".into(),
                tags,
                alias: Some(alias.into()),
                ..Default::default()
            })
        };
        assert_eq!(register(("os", "tv"), "").expect("valid").alias.as_deref(), Some(""), "removes it");
        for (tag, alias, place) in [
            (("", "x"), "u", "terminals[0].tags: \"\": tag key is empty"),
            (("a=b", "x"), "u", "terminals[0].tags: \"a=b\": tag key has a `=`"),
            (("os", "\n"), "u", "terminals[0].tags: \"os\": tag value has a control character"),
            (("os", "tv"), "\t", "terminals[0].alias: alias has a control character"),
        ] {
            let said = register(tag, alias).expect_err("refused");
            assert!(said.message().starts_with(place), "{}", said.message());
        }
        let tags = (0..=TAGS_MAX).map(|n| (n.to_string(), String::new())).collect();
        let new = admin::NewTerminal { id: "tv-1".to_owned(), tags, ..Default::default() };
        let refused = reason::info(&read(&new).expect_err("refused"));
        assert_eq!(refused.reason, "FIELD_TOO_LARGE");
        assert_eq!((&*refused.metadata["field"], &*refused.metadata["max"]), ("terminals[0].tags", "64"));
    }

    fn random_terminal(random: &mut StdRng) -> admin::NewTerminal {
        let mut text = || ["", "a", "b", "é"][random.random_range(0..4)].to_owned();
        admin::NewTerminal {
            id: text(),
            tags: [(text(), text()), (text(), text())].into(),
            alias: Some(text()).filter(|alias| alias != "a"),
            tag_lists: [(text(), admin::TagValues { values: vec![text(), text()] })].into(),
            merge_tags: text().is_empty(),
            language: Some(text()),
            time_zone: Some(text()),
            quiet_hours: Some(text()),
        }
    }

    #[test]
    fn merged_and_damaged_messages_are_read_as_the_generated_decoder_reads_them() {
        let mut random = StdRng::seed_from_u64(1);
        for _ in 0..20_000 {
            let mut bytes = [(); 2].map(|()| random_terminal(&mut random).encode_to_vec()).concat();
            for _ in 0..random.random_range(0..3) {
                let at = random.random_range(0..bytes.len());
                bytes[at] ^= 1 << random.random_range(0..8);
            }
            let (ours, generated) = (Fields::decode(&bytes), admin::NewTerminal::decode(&bytes[..]).ok());
            assert_eq!(ours.is_some(), generated.is_some(), "{bytes:02x?}");
            let (Some(ours), Some(generated)) = (ours, generated) else { continue };
            let mut tags: Vec<_> = generated.tags.iter().map(|(key, value)| (&**key, &**value)).collect();
            let lists = generated.tag_lists.iter();
            let mut listed: Vec<_> =
                lists.flat_map(|(key, list)| list.values.iter().map(|value| (&**key, &**value))).collect();
            tags.sort_unstable();
            listed.sort_by_key(|&(key, _)| key);
            let wanted = (&*generated.id, tags, generated.alias.as_deref(), listed);
            assert_eq!((ours.id, ours.tags, ours.alias, ours.listed), wanted, "{bytes:02x?}");
            let profile = [&generated.language, &generated.time_zone, &generated.quiet_hours];
            assert_eq!([ours.language, ours.time_zone, ours.quiet_hours], profile.map(Option::as_deref));
            assert_eq!(ours.merges_tags, generated.merge_tags);
        }
    }
}
