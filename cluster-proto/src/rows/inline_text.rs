//! [`InlineText`], a string that needs no allocation up to the length of a UUID.

use std::{
    fmt,
    hash::{Hash, Hasher},
    ops::Deref,
};

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// The longest text that is stored inline. `SmolStr` holds only 23 bytes, and a UUID has 36.
const SHORT_LEN_MAX: usize = 38;

/// An immutable string that is encoded like a [`String`], and hashed like its bytes.
#[derive(Clone, PartialEq, Eq)]
pub struct InlineText(Text);

#[derive(Clone, PartialEq, Eq)]
enum Text {
    /// The bytes are padded with zeros.
    Short {
        len: u8,
        bytes: [u8; SHORT_LEN_MAX],
    },
    Long(Box<str>),
}

impl InlineText {
    /// Returns the bytes. Unlike dereferencing, this does not validate them as UTF-8 again.
    #[inline]
    pub fn as_bytes(&self) -> &[u8] {
        match &self.0 {
            Text::Short { len, bytes } => &bytes[..usize::from(*len)],
            Text::Long(text) => text.as_bytes(),
        }
    }
}

impl From<&str> for InlineText {
    #[inline]
    fn from(text: &str) -> Self {
        let mut bytes = [0; SHORT_LEN_MAX];
        let Some(used) = bytes.get_mut(..text.len()) else { return Self(Text::Long(text.into())) };
        used.copy_from_slice(text.as_bytes());
        Self(Text::Short { len: text.len() as u8, bytes })
    }
}

impl Deref for InlineText {
    type Target = str;

    #[inline]
    fn deref(&self) -> &str {
        // The bytes were copied from a string, so this cannot fail.
        str::from_utf8(self.as_bytes()).unwrap_or_default()
    }
}

impl Hash for InlineText {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.as_bytes().hash(state);
    }
}

impl fmt::Debug for InlineText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&**self, f)
    }
}

impl Serialize for InlineText {
    #[inline]
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self)
    }
}

impl<'de> Deserialize<'de> for InlineText {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Copying;

        impl de::Visitor<'_> for Copying {
            type Value = InlineText;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a string")
            }

            fn visit_str<E: de::Error>(self, text: &str) -> Result<InlineText, E> {
                Ok(text.into())
            }
        }

        deserializer.deserialize_str(Copying)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::{append_value, decode_value};

    #[test]
    fn a_text_of_any_length_is_encoded_like_a_string() {
        for len in 0..2 * SHORT_LEN_MAX {
            let string = "é".repeat(len / 2) + &"k".repeat(len % 2);
            let text = InlineText::from(string.as_str());
            assert_eq!(&*text, string.as_str());
            let (mut expected, mut bytes) = (Vec::new(), Vec::new());
            append_value(&string, &mut expected).expect("encoded");
            append_value(&text, &mut bytes).expect("encoded");
            assert_eq!(bytes, expected);
            assert_eq!(decode_value::<InlineText>(&bytes).expect("decoded"), text);
        }
    }

    #[test]
    fn an_optional_text_takes_40_bytes() {
        assert_eq!(size_of::<Option<InlineText>>(), 40);
    }
}
