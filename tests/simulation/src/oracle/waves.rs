//! Tells by which id terminals must know a push: its own, or that of its wave if it has a collapse key and was not
//! released at once. The other checks name a push by its own id.

use std::collections::BTreeMap;

use cluster_proto::PushId;
use tables::Tables;

use super::Oracle;

#[derive(Debug, Default)]
pub(super) struct Waves {
    waves: BTreeMap<PushId, Wave>,
    last_id: PushId,
    /// The newest push and the log time of its acceptance, while all later ids are of waves that it released at once.
    fresh: Option<(PushId, u64)>,
}

#[derive(Debug)]
struct Wave {
    push: PushId,
    shown_as: PushId,
}

impl Waves {
    /// Reads the ids that an entry has taken.
    pub(super) fn follow(&mut self, tables: &Tables) {
        let position = tables.applied();
        let known = std::mem::replace(&mut self.last_id, position.last_push);
        for id in (known.0 + 1..=position.last_push.0).map(PushId) {
            let push = tables.app_and_own_id(id).map_or(id, |(_, push)| push);
            let is_keyed =
                push != id && tables.push(push).is_some_and(|it| it.options.collapse_key.is_some());
            self.add(id, push, is_keyed, position.at_ms);
        }
    }

    fn add(&mut self, id: PushId, push: PushId, is_keyed: bool, at_ms: u64) {
        let is_at_once = id == push || self.fresh == Some((push, at_ms));
        self.fresh = is_at_once.then_some((push, at_ms));
        if id != push {
            self.waves.insert(id, Wave { push, shown_as: if is_keyed && !is_at_once { id } else { push } });
        }
    }

    /// Returns the push's own id, for that id or one of its waves.
    pub(super) fn push_of(&self, id: PushId) -> PushId {
        self.waves.get(&id).map_or(id, |wave| wave.push)
    }

    /// Returns the id by which terminals must know what is released under `id`.
    pub(super) fn shown_as(&self, id: PushId) -> PushId {
        self.waves.get(&id).map_or(id, |wave| wave.shown_as)
    }

    /// Returns whether any of the ids stands for the push.
    pub(super) fn names(&self, ids: &[PushId], push: PushId) -> bool {
        ids.iter().any(|id| self.push_of(*id) == push)
    }
}

impl Oracle {
    /// Checks the id that a wake or the inbox gives to what was released as `wave`. Returns the push's own id.
    pub(crate) fn identify(&mut self, id: PushId, wave: PushId) -> PushId {
        let (push, expected) = (self.waves.push_of(wave), self.waves.shown_as(wave));
        if id != expected {
            self.fail("metadata", format!("wave {wave} of push {push} has the id {id}, not {expected}"));
        }
        push
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_late_or_overtaken_wave_with_a_collapse_key_lends_its_id() {
        let mut waves = Waves::default();
        // The id, its push, whether that has a collapse key, the time, and the id that terminals must know.
        for (id, push, is_keyed, at_ms, shown_as) in [
            (1, 1, true, 10, 1),
            (2, 1, true, 10, 1),
            (3, 1, true, 10, 1),
            (4, 1, true, 11, 4),
            (5, 5, true, 11, 5),
            (6, 6, false, 11, 6),
            (7, 5, true, 11, 7),
            (8, 6, false, 12, 6),
        ] {
            waves.add(PushId(id), PushId(push), is_keyed, at_ms);
            assert_eq!(waves.shown_as(PushId(id)), PushId(shown_as), "{id}");
            assert_eq!(waves.push_of(PushId(id)), PushId(push), "{id}");
        }
    }
}
