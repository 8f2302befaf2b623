//! Checks what MQTT clients with metadata are told: each push's own metadata, and the recall of each push that they show.

use std::collections::BTreeSet;

use cluster_proto::PushId;
use harness::packet::Publish;
use serde_json::{Value, json};

use super::{
    Oracle,
    violation::{Checked, ensure},
};
use crate::{
    coverage::Branch,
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

impl Oracle {
    pub(super) fn check_metadata(&mut self, terminal: usize, key: Key, publish: &Publish) -> Checked {
        let (kind, sent) = (self.clients.terminals[terminal].kind, &self.ledger.messages[&key]);
        let metadata = message::metadata(publish);
        if !kind.has_metadata {
            return ensure(metadata.is_null(), "metadata", || {
                format!("{key:?} came with metadata that nobody asked for")
            });
        }
        let Some((logged, id)) = sent.logged.as_ref().and_then(|it| Some((it, it.id?))) else {
            return Ok(());
        };
        let may_lack_status = publish.retain
            || (publish.qos == 0 && sent.topic != message::INBOX)
            || self.ledger.purged.contains(&id);
        if sent.is_ambiguous() || (may_lack_status && metadata["id"].is_null()) {
            return Ok(());
        }
        // A share gets no notices, and an anonymous terminal loses its number with its session.
        if kind.is_registered && logged.member(terminal).is_some() {
            self.notices.shown.insert((id, terminal));
        }
        let manner = sent.push.map_or(Manner::Plain, |push| push.manner);
        check_metadata(&metadata, self.shown_to(terminal, id), key, manner)
    }

    pub(crate) fn told_of_recalls(&mut self, terminal: usize, ids: &[PushId]) {
        self.coverage.reach(Branch::RecallNotice);
        for &id in ids {
            let push = self.waves.push_of(id);
            let expected = self.shown_to(terminal, push);
            if id != expected {
                let name = message::name(terminal);
                self.fail(
                    "recalls",
                    format!("{name} was told to remove {id}, but knows push {push} as {expected}"),
                );
            }
            self.check(|it| it.notices.told(terminal, push));
        }
    }

    /// Returns the id by which a terminal must know a push.
    fn shown_to(&self, terminal: usize, push: PushId) -> PushId {
        let wave = self.ledger.logged(push).and_then(|logged| logged.member(terminal)?.wave);
        wave.map_or(push, |wave| self.waves.shown_as(wave))
    }
}

fn check_metadata(metadata: &Value, id: PushId, key: Key, manner: Manner) -> Checked {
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
