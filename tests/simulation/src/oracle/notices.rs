//! Checks what MQTT clients with metadata are told: each push's own metadata, and the recall of each push that they show.

use std::collections::BTreeSet;

use cluster_proto::PushId;
use serde_json::{Value, json};

use super::violation::{Checked, ensure};
use crate::{
    message::{self, Key},
    plan::operation::Manner,
};

#[derive(Debug, Default)]
pub(super) struct Notices {
    pub(super) recalled: BTreeSet<PushId>,
    /// What each terminal has received since it was last told of that push's recall.
    pub(super) shown: BTreeSet<(PushId, usize)>,
}

impl Notices {
    /// Returns a violation unless the push is recalled.
    pub(super) fn told(&mut self, terminal: usize, push: PushId) -> Checked {
        self.shown.remove(&(push, terminal));
        ensure(self.recalled.contains(&push), "recalls", || {
            format!("{} was told to remove push {push}, which is not recalled", message::name(terminal))
        })
    }

    /// Returns a recall of which a terminal must still be told, if there is one.
    pub(super) fn untold(&self, purged: &BTreeSet<PushId>) -> Option<String> {
        let (push, terminal) =
            self.shown.iter().find(|(push, _)| self.recalled.contains(push) && !purged.contains(push))?;
        Some(format!("{} still shows the recalled push {push}", message::name(*terminal)))
    }
}

pub(super) fn check_metadata(metadata: &Value, id: PushId, key: Key, manner: Manner) -> Checked {
    let collapse_key = if let Manner::Collapse(key) = manner { Some(key.to_string()) } else { None };
    let expected = [
        ("id", json!(id.to_string())),
        ("urgent", json!(key.is_urgent())),
        ("collapse_key", json!(collapse_key)),
    ];
    let is_right = expected.iter().all(|(name, value)| metadata[*name] == *value);
    ensure(is_right, "metadata", || format!("push {id} ({key:?}, {manner:?}) came with {metadata}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const PUSH: PushId = PushId(7);

    #[test]
    fn a_missing_or_invented_notice_is_found() {
        let mut notices = Notices { recalled: [PUSH].into(), shown: [(PUSH, 0)].into() };
        assert!(notices.untold(&BTreeSet::new()).is_some());
        assert!(notices.told(0, PUSH).is_ok() && notices.untold(&BTreeSet::new()).is_none());
        assert!(notices.told(0, PushId(8)).is_err());
    }

    #[test]
    fn missing_metadata_or_that_of_another_push_is_found() {
        let metadata = json!({ "id": "7", "urgent": true, "collapse_key": "1" });
        let (urgent, manner) = (message::key(0, 0, true), Manner::Collapse(1));
        assert!(check_metadata(&metadata, PUSH, urgent, manner).is_ok());
        assert!(check_metadata(&Value::Null, PUSH, urgent, manner).is_err());
        assert!(check_metadata(&metadata, PushId(8), urgent, manner).is_err());
        assert!(check_metadata(&metadata, PUSH, message::key(0, 0, false), manner).is_err());
        assert!(check_metadata(&metadata, PUSH, urgent, Manner::Plain).is_err());
    }
}
