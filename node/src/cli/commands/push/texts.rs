//! Reads the translations and variants of a push, from their options or from a batch line.

use std::{collections::BTreeMap, fmt, path::Path};

use cluster_grpc::admin;
use serde::{
    Deserialize, Deserializer,
    de::{DeserializeOwned, Error as _, MapAccess, Visitor},
};
use serde_json::Value;

use super::platform::Action;
use crate::cli::input::files;

/// Translations by language. In JSON, each is a payload as a string, or a notification as an object.
#[derive(Clone, Debug, Default)]
pub(super) struct Texts(pub(super) BTreeMap<String, admin::Text>);

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, expecting = "a string, or an object with a title")]
struct Notification {
    title: String,
    body: String,
    link: String,
    image: String,
    data: BTreeMap<String, String>,
    actions: Vec<Action>,
}

impl Texts {
    /// Parses a JSON object, or the file with this name.
    pub(super) fn parse(argument: &str) -> Result<Self, String> {
        json_or_file(argument)
    }
}

/// The variants of a push.
#[derive(Clone, Debug, Default, Deserialize)]
pub(super) struct Variants(pub(super) Vec<Variant>);

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, expecting = "an object with a name")]
pub(super) struct Variant {
    name: String,
    percent: u32,
    #[serde(deserialize_with = "read_text")]
    text: Option<admin::Text>,
    texts: Texts,
    holdout: bool,
}

impl Variants {
    /// Parses a JSON array, or the file with this name.
    pub(super) fn parse(argument: &str) -> Result<Self, String> {
        let variants: Self = json_or_file(argument)?;
        // The API cannot tell an empty list from none, and would send the push to everybody.
        if variants.0.is_empty() {
            return Err("the list is empty: give 2 to 10 variants".to_owned());
        }
        Ok(variants)
    }
}

impl From<Variant> for admin::Variant {
    fn from(Variant { name, percent, text, texts, holdout }: Variant) -> Self {
        Self { name, percent, text, texts: texts.0, holdout }
    }
}

fn read_text<'de, D: Deserializer<'de>>(json: D) -> Result<Option<admin::Text>, D::Error> {
    text(Value::deserialize(json)?).map(Some).map_err(D::Error::custom)
}

fn json_or_file<T: DeserializeOwned>(argument: &str) -> Result<T, String> {
    if argument.trim_start().starts_with(['{', '[']) {
        return files::json(argument);
    }
    files::json(&files::read_text(Path::new(argument)).map_err(|error| error.to_string())?)
}

impl<'de> Deserialize<'de> for Texts {
    fn deserialize<D: Deserializer<'de>>(json: D) -> Result<Self, D::Error> {
        json.deserialize_map(Self::default())
    }
}

/// A derived map would silently keep only the last text of a repeated language.
impl<'de> Visitor<'de> for Texts {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(r#"texts by language, such as {"es": {"title": "Hola"}}"#)
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some((language, given)) = map.next_entry::<String, Value>()? {
            if self.0.contains_key(&language) {
                return Err(A::Error::custom(format!("the language {language:?} is given twice")));
            }
            let text = text(given).map_err(|why| A::Error::custom(format!("{language:?}: {why}")))?;
            self.0.insert(language, text);
        }
        Ok(self)
    }
}

fn text(given: Value) -> Result<admin::Text, serde_json::Error> {
    if let Value::String(text) = given {
        return Ok(admin::Text { text, ..Default::default() });
    }
    let Notification { title, body, link, image, data, actions } = serde_json::from_value(given)?;
    let actions = actions.into_iter().map(Into::into).collect();
    Ok(admin::Text {
        notification: Some(admin::Notification {
            title,
            body,
            link,
            image,
            data,
            actions,
            ..Default::default()
        }),
        ..Default::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_string_is_a_payload_and_an_object_is_a_notification() {
        let Texts(texts) = Texts::parse(r#"{"es": "hola", "fr": {"title": "Salut"}}"#).unwrap();
        assert_eq!(texts["es"].text, "hola");
        assert_eq!(texts["fr"].notification.as_ref().unwrap().title, "Salut");
    }

    #[test]
    fn a_repeated_language_or_a_misspelt_key_is_refused() {
        assert!(Texts::parse(r#"{"es": "a", "es": "b"}"#).unwrap_err().contains("twice"));
        assert!(Texts::parse(r#"{"es": {"titel": "a"}}"#).unwrap_err().contains("titel"));
    }
}
