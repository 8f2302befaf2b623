//! How aliases, tags and the labels of pushes may be spelt.

use crate::limits::{ALIAS_LEN_MAX, TAG_KEY_LEN_MAX, TAG_VALUE_LEN_MAX};

/// Why a text is not an alias, or not a part of a tag.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LabelError {
    /// No characters at all.
    #[error("{0} is empty")]
    Empty(&'static str),
    /// Longer than it may be.
    #[error("{what} has {len} bytes, the most is {max}")]
    TooLong {
        /// What the text was to be.
        what: &'static str,
        /// Bytes.
        len: usize,
        /// The most.
        max: usize,
    },
    /// A control character, which would break logs and lists.
    #[error("{0} has a control character at byte {1}")]
    Control(&'static str, usize),
    /// Would be read as the end of the key.
    #[error("tag key has a `=` at byte {0}")]
    Equals(usize),
}

/// Refuses what is no alias.
pub fn check_alias(alias: &str) -> Result<(), LabelError> {
    check_label("alias", alias, ALIAS_LEN_MAX)
}

/// Refuses what is no key of a tag.
pub fn check_tag_key(key: &str) -> Result<(), LabelError> {
    check_label("tag key", key, TAG_KEY_LEN_MAX)?;
    key.find('=').map_or(Ok(()), |at| Err(LabelError::Equals(at)))
}

/// Refuses what is no value of a tag. It may be empty.
pub fn check_tag_value(value: &str) -> Result<(), LabelError> {
    if value.is_empty() { Ok(()) } else { check_label("tag value", value, TAG_VALUE_LEN_MAX) }
}

fn check_label(what: &'static str, text: &str, max: usize) -> Result<(), LabelError> {
    if text.is_empty() {
        return Err(LabelError::Empty(what));
    }
    if text.len() > max {
        return Err(LabelError::TooLong { what, len: text.len(), max });
    }
    match text.char_indices().find(|(_, c)| c.is_control()) {
        Some((at, _)) => Err(LabelError::Control(what, at)),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_have_a_length_and_no_control_characters() {
        assert_eq!(check_alias(""), Err(LabelError::Empty("alias")));
        assert_eq!(check_alias("user\n"), Err(LabelError::Control("alias", 4)));
        assert_eq!(check_alias(&"a".repeat(ALIAS_LEN_MAX)), Ok(()));
        assert!(check_alias(&"a".repeat(ALIAS_LEN_MAX + 1)).is_err());
        assert_eq!(check_tag_key("a=b"), Err(LabelError::Equals(1)));
        assert_eq!(
            (check_tag_key("os"), check_tag_value(""), check_tag_value("a=b")),
            (Ok(()), Ok(()), Ok(()))
        );
    }
}
