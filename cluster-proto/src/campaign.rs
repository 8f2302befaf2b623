//! The labels of pushes. The pushes of an app that share a label form a campaign.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};

use crate::{
    AppReceipt,
    spelling::{LabelError, check_tag_key, check_tag_value},
};

/// The maximum number of labels on a push.
pub const LABELS_MAX: usize = 8;
/// The maximum number of pushes in a campaign that an audience refers to, because apply reads each of them.
pub const PUSHES_IN_AUDIENCE_MAX: usize = 250_000;

/// A label of a push. Its key and value have the same character and length limits as those of a tag.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PushLabel {
    /// The key, which does not contain `=`.
    pub key: String,
    /// The value, which is not empty.
    pub value: String,
}

/// The error for an invalid label.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoLabel {
    /// The text has no `=`.
    #[error("a label must have the form KEY=VALUE")]
    Form,
    /// The key or value is empty, as from an unset shell variable, or has spaces at an end, which would make it look
    /// like another label.
    #[error("the key and the value of a label must not be empty, or begin or end with a space")]
    Blank,
    /// The key or value breaks the rules for tags.
    #[error("a label must follow the rules for tags: {0}")]
    Part(#[from] LabelError),
}

impl PushLabel {
    /// Creates a label after validating its key and value.
    pub fn new(key: String, value: String) -> Result<Self, NoLabel> {
        check_tag_key(&key)?;
        check_tag_value(&value)?;
        if [&key, &value].into_iter().any(|part| part.is_empty() || part.trim() != part) {
            return Err(NoLabel::Blank);
        }
        Ok(Self { key, value })
    }
}

impl FromStr for PushLabel {
    type Err = NoLabel;

    fn from_str(text: &str) -> Result<Self, NoLabel> {
        let (key, value) = text.split_once('=').ok_or(NoLabel::Form)?;
        Self::new(key.to_owned(), value.to_owned())
    }
}

impl fmt::Display for PushLabel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.key, self.value)
    }
}

/// The labels of one push, sorted by key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PushLabels(pub Vec<PushLabel>);

/// Selects terminals from the audiences of a campaign.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Who {
    /// The terminals for which at least one of the pushes is pending.
    Pending,
    /// The terminals that acknowledged at least one of the pushes.
    Delivered,
    /// The terminals that sent this application receipt for at least one of the pushes.
    Reported(AppReceipt),
    /// The terminals whose wake a service accepted for at least one of the pushes. Needs [`crate::Level::V0_4`].
    Woken,
}

impl Who {
    /// Returns the keyword used in audience expressions.
    pub fn name(self) -> &'static str {
        match self {
            Self::Pending => "pending",
            Self::Delivered => "delivered",
            Self::Reported(what) => what.name(),
            Self::Woken => "woken",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_label_that_is_blank_or_would_look_like_another_is_refused() {
        for text in ["campaign=", "campaign=a ", "campaign =a", "campaign=a\u{a0}"] {
            assert_eq!(text.parse::<PushLabel>(), Err(NoLabel::Blank), "{text}");
        }
        assert_eq!("a b=c=d".parse::<PushLabel>().map(|label| label.value), Ok("c=d".to_owned()));
    }
}
