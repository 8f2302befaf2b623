//! The notifications that a client with metadata shows, until it is told of their recall.

use std::collections::BTreeSet;

use cluster_proto::PushId;
use harness::{build, packet::Publish};

use crate::{
    message,
    scheduler::{Micros, SECOND},
};

pub(super) const RECALLED: &str = "$carillon/recalled";
const SHOWN: &str = "$carillon/shown";
const IDS_MAX: usize = 100;

#[derive(Debug, Default)]
pub(super) struct Notifications {
    shown: BTreeSet<PushId>,
    /// Those that may have been recalled before this connection.
    unchecked: Vec<PushId>,
    asks_from: Micros,
}

impl Notifications {
    pub(super) fn show(&mut self, publish: &Publish) {
        self.shown
            .extend(message::metadata(publish)["id"].as_str().and_then(|id| id.parse().ok()).map(PushId));
    }

    /// Removes the pushes of a notice, and returns them.
    pub(super) fn remove(&mut self, notice: &Publish) -> Vec<PushId> {
        let ids: Vec<_> =
            notice.text().lines().map(|id| PushId(id.parse().expect("a notice lists ids"))).collect();
        self.shown.retain(|push| !ids.contains(push));
        ids
    }

    pub(super) fn connected(&mut self) {
        self.unchecked = self.shown.iter().copied().collect();
    }

    /// Returns the next ids to check, and the PUBLISH that lists them.
    pub(super) fn next_question(&mut self, now: Micros) -> Option<(Vec<PushId>, build::Publish)> {
        if self.unchecked.is_empty() || now < self.asks_from {
            return None;
        }
        let ids = self.unchecked.split_off(self.unchecked.len().saturating_sub(IDS_MAX));
        let lines: Vec<_> = ids.iter().map(PushId::to_string).collect();
        Some((ids, build::Publish::new(SHOWN, &lines.join("\n"))))
    }

    pub(super) fn ask_again(&mut self, now: Micros, ids: Vec<PushId>) {
        self.unchecked.extend(ids);
        self.asks_from = now + SECOND;
    }
}
