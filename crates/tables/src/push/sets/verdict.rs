//! Computes the *verdict* of cut-offs on one push: the terminals for which they settle it, and the final states. The
//! result does not depend on how long after the cut-offs it is computed.

use cluster_proto::{
    DropReason, PushId, PushKind, State,
    rows::{Cause, CutOff, Work, WorkRow},
    sign_in::HandedPushes,
};
use roaring::RoaringBitmap;

use super::{PushSets, personal, written};
use crate::{
    push::handed_out,
    storage::{
        db::{Read, read},
        error::StoreError,
        keys,
        txn::Txn,
    },
};

/// A cut-off, ready to be applied to many pushes.
pub(in crate::push) struct Cut<'a> {
    /// The number of the command that caused the cut-off.
    command: u64,
    pub(in crate::push) cut_off: &'a CutOff,
    pub(in crate::push) terminals: RoaringBitmap,
    open: RoaringBitmap,
}

impl<'a> Cut<'a> {
    pub(in crate::push) fn new(command: u64, cut_off: &'a CutOff) -> Self {
        let [terminals, open] = [&cut_off.terminals, &cut_off.open].map(|set| set.bitmap().into_owned());
        Self { command, cut_off, terminals, open }
    }

    pub(in crate::push) fn of_items(items: &'a [WorkRow]) -> Vec<Self> {
        let of_item = |item: &'a WorkRow| match &item.work {
            Work::Settle(cut_off) => Some(Self::new(item.command, cut_off)),
            _ => None,
        };
        items.iter().filter_map(of_item).collect()
    }
}

/// The terminals for which cut-offs settle one push, with their final states.
#[derive(Default)]
pub(in crate::push) struct Verdict {
    by_state: Vec<(State, RoaringBitmap)>,
    /// The index of each cut-off that applies, with the number of terminals for which it settles the push.
    pub(in crate::push) by_cut: Vec<(usize, u64)>,
    /// The number of rows that were read beyond the few that every push needs.
    pub(in crate::push) rows_read: usize,
}

impl Verdict {
    /// Computes the verdict for the terminals in `among`. `cuts` yields each cut-off with its index. If several apply
    /// to a terminal, the first decides.
    pub(in crate::push) fn new<'a>(
        tables: &impl Read,
        push: &PushSets,
        cuts: impl Iterator<Item = (usize, &'a Cut<'a>)>,
        among: &RoaringBitmap,
    ) -> Result<Self, StoreError> {
        let mut verdict = Self::default();
        let mut pending = push.pending_of(tables, among)?;
        if pending.is_empty() {
            return Ok(verdict);
        }
        // A cut-off does not apply to a push whose late audience was resolved after the cut-off. Such an
        // audience has selected the terminal with its new user or session.
        let frozen_at = match push.row.release {
            Some(_) => read::<u64>(tables, &keys::frozen_at(push.id))?,
            None => None,
        };
        let (mut facts, mut personal) = (None, None);
        for (at, cut) in cuts {
            if push.id > cut.cut_off.upto
                || frozen_at >= Some(cut.command)
                || pending.is_disjoint(&cut.terminals)
            {
                continue;
            }
            let mut taken = &cut.terminals & &pending;
            let reason = match &cut.cut_off.cause {
                Cause::SessionEnded if push.row.kind != PushKind::Topic => continue,
                Cause::SessionEnded => DropReason::SessionGone,
                Cause::Deleted => DropReason::TerminalDeleted,
                Cause::SignedOut { everything } => {
                    if !everything {
                        taken &= match &mut personal {
                            Some(personal) => &*personal,
                            None => &*personal.insert(read_personal(tables, push, &mut verdict.rows_read)?),
                        };
                    }
                    DropReason::LoggedOut
                }
            };
            let is_sign_out = reason == DropReason::LoggedOut;
            let mut sent = RoaringBitmap::new();
            // For a push that was accepted below level 9, the tables do not record what ended connections have written.
            // So a sign-out or deletion treats every terminal as if it were still connected.
            let is_unrecorded = reason != DropReason::SessionGone && !written::is_complete(tables, push.id)?;
            if is_sign_out || is_unrecorded || !taken.is_disjoint(&cut.open) {
                let facts = match &mut facts {
                    Some(facts) => facts,
                    None => facts.insert(Facts::read(tables, push, &pending, &mut verdict.rows_read)?),
                };
                let open = if is_unrecorded { &cut.terminals } else { &cut.open };
                let handed = cut.cut_off.handed.as_deref();
                let released;
                (released, sent) = facts.released(&taken, open, cut.cut_off.upto, handed);
                // An unreleased push to `all` stays pending, because it is meant for the next user too.
                if is_sign_out && released != taken && push.is_to_all(tables)? {
                    taken = released;
                }
            }
            verdict.add(State::Sent, &sent);
            verdict.add(State::Dropped(reason), &(&taken - sent));
            pending -= &taken;
            verdict.by_cut.push((at, taken.len()));
        }
        Ok(verdict)
    }

    fn add(&mut self, state: State, terminals: &RoaringBitmap) {
        match self.by_state.iter_mut().find(|(of, _)| *of == state) {
            Some((_, all)) => *all |= terminals,
            None if terminals.is_empty() => {}
            None => self.by_state.push((state, terminals.clone())),
        }
    }

    pub(in crate::push) fn is_empty(&self) -> bool {
        self.by_state.is_empty()
    }

    pub(in crate::push) fn terminals(self) -> RoaringBitmap {
        self.by_state.into_iter().fold(RoaringBitmap::new(), |all, (_, terminals)| all | terminals)
    }

    pub(super) fn sent(self) -> RoaringBitmap {
        let sent = self.by_state.into_iter().find(|(state, _)| *state == State::Sent);
        sent.map(|(_, terminals)| terminals).unwrap_or_default()
    }

    pub(super) fn dropped(&self) -> impl Iterator<Item = &RoaringBitmap> {
        self.by_state.iter().filter(|(state, _)| *state != State::Sent).map(|(_, terminals)| terminals)
    }

    /// Gives the terminals their final states. The caller closes the push.
    pub(in crate::push) fn apply(&self, txn: &mut Txn<'_>, push: &mut PushSets) -> Result<(), StoreError> {
        self.by_state.iter().try_for_each(|(state, terminals)| push.settle_now(txn, terminals, *state))
    }
}

fn read_personal(
    tables: &impl Read,
    push: &PushSets,
    rows_read: &mut usize,
) -> Result<RoaringBitmap, StoreError> {
    let personal = personal::of_push(tables, push.id)?;
    // The set is a single row, but a large one costs as much to read as several.
    *rows_read += personal.len() as usize / 4_096;
    Ok(personal.into_bitmap())
}

/// The data from which a verdict decides whether terminals may have received a push.
struct Facts {
    /// The released terminals, by the id under which they get the push.
    waves: Vec<(PushId, RoaringBitmap)>,
    /// The terminals whose sessions have recorded an unfinished delivery.
    handed_out: RoaringBitmap,
}

impl Facts {
    fn read(
        tables: &impl Read,
        push: &PushSets,
        terminals: &RoaringBitmap,
        rows_read: &mut usize,
    ) -> Result<Self, StoreError> {
        let waves = push.by_wave(tables, terminals)?;
        let mut handed_out = RoaringBitmap::new();
        for (id, part) in &waves {
            let around = handed_out::targets_around(tables, *id, push.is_broad(), part)?;
            *rows_read += 1 + around.len() as usize / 8;
            handed_out |= around & part;
        }
        Ok(Self { waves, handed_out })
    }

    /// Returns two sets: the `terminals` to which the push was released under an id up to `upto`, and the subset that
    /// may have received it. `open` holds the terminals that may be connected, and `handed` the pushes that were in
    /// flight to them, if known.
    fn released(
        &self,
        terminals: &RoaringBitmap,
        open: &RoaringBitmap,
        upto: PushId,
        handed: Option<&HandedPushes>,
    ) -> (RoaringBitmap, RoaringBitmap) {
        let (mut released, mut sent) = (RoaringBitmap::new(), terminals & &self.handed_out);
        for (id, wave) in self.waves.iter().filter(|(id, _)| *id <= upto) {
            let part = terminals & wave;
            match handed {
                Some(handed) => sent |= handed.may_have_among(&(&part & open), *id),
                None => sent |= &part & open,
            }
            released |= part;
        }
        sent &= &released;
        (released, sent)
    }
}

/// If any work is deferred, records the number of the command that stores a push's late audience, so that no earlier
/// cut-off applies to the push.
pub(in crate::push) fn note_frozen(txn: &mut Txn<'_>, push: PushId) {
    if txn.agreed.deferred.items > 0 {
        txn.put(keys::frozen_at(push), &txn.head.commands.clone());
    }
}
