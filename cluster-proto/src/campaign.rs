//! Labels of pushes. The pushes of an app with one label are a campaign.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};

use crate::{
    AppReceipt,
    spelling::{LabelError, check_tag_key, check_tag_value},
};

/// Most labels of a push.
pub const LABELS_MAX: usize = 8;
/// Most pushes of a campaign that an audience names: apply reads each.
pub const PUSHES_IN_AUDIENCE_MAX: usize = 250_000;

/// Spelt and bounded as a tag is.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PushLabel {
    /// Without `=`.
    pub key: String,
    /// Not empty.
    pub value: String,
}

/// Text that is no label.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoLabel {
    /// No `=`.
    #[error("a label is written KEY=VALUE")]
    Form,
    /// Such as from an unset variable; or one that would look like another.
    #[error("the key and the value of a label are not empty, and have no space at either end")]
    Blank,
    /// One of its parts.
    #[error("a label is spelt as a tag is, and this {0}")]
    Part(#[from] LabelError),
}

impl PushLabel {
    /// Checks both parts.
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

/// Those of one push, by key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PushLabels(pub Vec<PushLabel>);

/// Who of the audiences of a campaign.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Who {
    /// Must still get one of its pushes.
    Pending,
    /// Has acknowledged one.
    Delivered,
    /// Has reported this of one.
    Reported(AppReceipt),
}

impl Who {
    /// As an audience is written.
    pub fn name(self) -> &'static str {
        match self {
            Self::Pending => "pending",
            Self::Delivered => "delivered",
            Self::Reported(what) => what.name(),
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
