//! Hands over each unreached user once, if a push's fallback is per user.
//!
//! Every *candidate* of a deadline, a terminal or a [name](super::names), stands for its user. Once the push has had
//! time to reach all of a user's devices, the user's first remaining candidate is handed over. A terminal without an
//! alias is handed over on its own.

use std::collections::BTreeMap;

use cluster_proto::{
    DropReason, State, TerminalNo, TerminalSet,
    fallback::{DeadlineRow, FallbackRow},
    profile::Profile,
    rows::{ReleasePhase, TerminalRow},
};
use roaring::{MultiOps as _, RoaringBitmap};

use super::{candidates, names, selection::Selection};
use crate::{
    push::{
        by_user::ByUser, deadlines::AFTER_RELEASE, enough, local_time, recipients::Recipients,
        sets::PushSets, wake_sets::WakeSet,
    },
    storage::{
        db::{Read, read},
        error::StoreError,
        keys,
        txn::Txn,
    },
    terminal::{
        attributes::aliased,
        categories, opt_out, records,
        users::{self, aliases, history},
    },
};

/// The state that the stream records for a user who is handed over by name, without a device.
const WITHOUT_DEVICE: State = State::Dropped(DropReason::Offline);
/// A user with a device in one of these states needs no message.
const SETTLES_USER: [State; 5] = [
    State::Cancelled,
    State::Collapsed,
    State::Dropped(DropReason::OtherDevice),
    State::Dropped(DropReason::Capped),
    State::Dropped(DropReason::HeldOut),
];
/// The shortest wait for a user's other devices. Apply depends on this.
const WAIT_MIN_MS: u64 = 1_000;

/// The users of some candidates, by alias.
#[derive(Debug, Default)]
pub(super) struct Users(BTreeMap<String, User>);

#[derive(Debug, Default)]
struct User {
    number: u32,
    candidates: RoaringBitmap,
    devices: RoaringBitmap,
    /// Those of `devices` that are in the push's audience, and had this user when it was released to them.
    addressed: RoaringBitmap,
}

/// A terminal or user that still needs a message.
pub(super) struct Addressee {
    pub(super) no: TerminalNo,
    /// `None` for a user who is handed over without a device.
    pub(super) terminal: Option<TerminalRow>,
    pub(super) alias: Option<String>,
}

impl Users {
    /// Adds `names` to the candidates in `by_state`, and removes the candidates whose users need no message.
    /// Returns the users of the remaining candidates.
    pub(super) fn select(
        tables: &Txn<'_>,
        selection: &Selection<'_>,
        by_state: &mut Vec<(u8, TerminalSet)>,
        names: Vec<(u32, String)>,
    ) -> Result<Self, StoreError> {
        let push = selection.push;
        let mut candidates = Vec::new();
        for no in candidates::union(by_state).iter() {
            let alias =
                read::<TerminalRow>(tables, &keys::terminal(no))?.and_then(|row| row.attributes.alias);
            candidates.extend(alias.map(|alias| (no.0, alias)));
        }
        let named: RoaringBitmap = names.iter().map(|(no, _)| *no).collect();
        candidates.extend(names);
        let all: RoaringBitmap = candidates.iter().map(|(no, _)| *no).collect();
        let mut users = Self::unreached(tables, selection, candidates)?;
        // A user is handed over only once. The exception is an item that a restore found unposted, and made a
        // candidate again.
        let reopened = WakeSet::HandedOver.among(tables, push.id, &all)?
            | WakeSet::HandedOverNames.among(tables, push.id, &all)?;
        let handed = WakeSet::HandedOverUsers.among(
            tables,
            push.id,
            &users.0.values().map(|user| user.number).collect(),
        )?;
        for user in users.0.values_mut().filter(|user| handed.contains(user.number)) {
            user.candidates &= &reopened;
        }
        users.0.retain(|_, user| !user.candidates.is_empty());
        let kept = users.0.values().map(|user| &user.candidates).union();
        by_state.push((WITHOUT_DEVICE.code(), (named & &kept).into()));
        candidates::remove(by_state, &(all - kept).into());
        Ok(users)
    }

    /// Groups candidates by user, and leaves out the users who need no message. A user needs none if, on a current or
    /// former device, the push meets the fallback's `unless` condition, is superseded, or is in one of the states
    /// [`SETTLES_USER`].
    fn unreached(
        tables: &impl Read,
        selection: &Selection<'_>,
        candidates: Vec<(u32, String)>,
    ) -> Result<Self, StoreError> {
        let (push, app) = (selection.push, selection.push.row.app);
        let mut all = BTreeMap::<String, User>::new();
        for (no, alias) in candidates {
            all.entry(alias).or_default().candidates.insert(no);
        }
        let mut related = RoaringBitmap::new();
        for (alias, user) in &mut all {
            user.number = aliases::number(tables, app, alias)?;
            user.devices = aliased(tables, app, std::slice::from_ref(alias))?.into_values().union();
            related |= history::left_by(tables, app, user.number)? | &user.devices;
        }
        let related = enough::in_audience(tables, push, &related)?;
        let mut settled =
            selection.reached(tables, &related)? | WakeSet::Superseded.among(tables, push.id, &related)?;
        for state in SETTLES_USER {
            settled |= selection.in_state(tables, &related, state)?;
        }
        let Recipients { current, departed } = Recipients::of(tables, push, related)?;
        for (_, former) in departed.iter().filter(|(no, _)| settled.contains(*no)) {
            all.remove(&former.alias);
        }
        all.values_mut().for_each(|user| user.addressed = &user.devices & &current);
        all.retain(|_, user| user.addressed.is_disjoint(&settled));
        Ok(Self(all))
    }

    /// Returns the terminals among these candidates, and all devices of their users.
    pub(super) fn with_devices(&self, candidates: &TerminalSet) -> RoaringBitmap {
        let mut all = candidates.bitmap().into_owned();
        let devices = self
            .0
            .values()
            .filter(|user| !user.candidates.is_disjoint(&all))
            .map(|user| &user.devices)
            .union();
        names::split_off(&mut all);
        all | devices
    }

    /// Returns those of `candidates` that are among `devices`, or whose users have one of them.
    pub(super) fn concerned(&self, candidates: &TerminalSet, devices: &RoaringBitmap) -> TerminalSet {
        let users = self.0.values().filter(|user| !user.devices.is_disjoint(devices));
        ((users.map(|user| &user.candidates).union() | devices) & &*candidates.bitmap()).into()
    }

    /// Returns the numbers of the candidates that are names and not terminals, each with its user's profile.
    pub(super) fn named_profiles(
        &self,
        txn: &Txn<'_>,
        push: &PushSets,
    ) -> Result<Vec<(u32, Profile)>, StoreError> {
        let mut found = Vec::new();
        for (alias, user) in &self.0 {
            if let Some(no) = user.candidates.range(users::NO_TERMINAL_FIRST..).next() {
                found.push((no, records::profile_of(txn, push.row.app, alias, None)?));
            }
        }
        Ok(found)
    }

    /// Moves a user's candidates to a later deadline if the push has not had time to reach all of the user's devices.
    /// Each device gets the fallback's `after_ms` from the release of its wave. A candidate that is a name also waits
    /// while the push is held and, for a push at a local time, until `after_ms` after that time in the user's zone.
    /// The caller must store `row`.
    pub(super) fn postpone_until_released(
        &self,
        txn: &mut Txn<'_>,
        push: &PushSets,
        deadline: &DeadlineRow,
        row: &mut FallbackRow,
        by_state: &mut Vec<(u8, TerminalSet)>,
    ) -> Result<(), StoreError> {
        if self.0.is_empty() || push.row.release.is_none() {
            return Ok(());
        }
        let (now_ms, after_ms) = (txn.now_ms(), row.options.after_ms);
        let addressed = self.0.values().map(|user| &user.addressed).union();
        let (mut late, mut due_ms) = (push.pending_of(txn, &addressed)?, now_ms + WAIT_MIN_MS);
        for (wave, part) in push.by_wave(txn, &addressed)? {
            let ends_ms = txn.read::<u64>(&keys::wave_time(wave))?.unwrap_or(0).saturating_add(after_ms);
            if ends_ms > now_ms {
                (late, due_ms) = (late | part, due_ms.max(ends_ms));
            } else {
                late -= part;
            }
        }
        let is_running = push.row.release.is_some_and(|release| release.phase != ReleasePhase::Done);
        if is_running && push.awaits_audience(txn)? {
            late |= self.0.values().map(|user| &user.devices).union();
        }
        let mut candidates = candidates::union(by_state).into_bitmap();
        let mut later = self.concerned(&candidates.clone().into(), &late);
        if push.is_held() {
            later |= &names::split_off(&mut candidates).into();
        }
        let after_release = DeadlineRow { slice: AFTER_RELEASE, ..*deadline };
        candidates::postpone(txn, push, (&after_release, row), by_state, (&later, due_ms));

        let Some((local, _)) = local_time::of(txn, push)? else { return Ok(()) };
        let mut by_time = BTreeMap::<u64, TerminalSet>::new();
        for (no, profile) in
            self.named_profiles(txn, push)?.into_iter().filter(|(no, _)| !later.contains(TerminalNo(*no)))
        {
            let zone_ms = local_time::due_in(txn, push.row.app, &local, profile.time_zone.as_deref())?;
            by_time.entry(zone_ms.saturating_add(after_ms)).or_default().insert(TerminalNo(no));
        }
        for (due_ms, names) in by_time.range(now_ms + 1..) {
            candidates::postpone(txn, push, (deadline, row), by_state, (names, *due_ms));
        }
        Ok(())
    }

    /// Leaves at most one candidate of each user in `by_state`, and records those users as handed over. The push was
    /// never released to a candidate that is a name, so such a candidate gets its variant and counts towards the
    /// frequency caps here. It is removed if it gets a holdout variant, is capped, or fails [`needs_name`].
    pub(super) fn admit(
        self,
        txn: &mut Txn<'_>,
        selection: &Selection<'_>,
        by_state: &mut Vec<(u8, TerminalSet)>,
    ) -> Result<(), StoreError> {
        let push = selection.push;
        decide_unreleased(txn, push, by_state)?;
        if self.0.is_empty() {
            return Ok(());
        }
        let left = candidates::union(by_state).into_bitmap();
        let (mut surplus, mut numbers, mut named) = (RoaringBitmap::new(), RoaringBitmap::new(), Vec::new());
        for (alias, mut user) in self.0 {
            let Some(first) = (&user.candidates & &left).min() else { continue };
            if !TerminalNo(first).is_registered() {
                // Check `needs_name` now and not in `select`, because the user may sign out while the candidates are
                // postponed.
                if !needs_name(txn, selection, &alias, &user)? {
                    surplus.insert(first);
                    continue;
                }
                user.number = users::reserve_number(txn, push.row.app, &alias)?;
                named.push((first, user.number));
            }
            numbers.insert(user.number);
            surplus.extend(user.candidates.iter().filter(|no| *no != first));
        }
        numbers.remove(users::column::NO_USER);
        WakeSet::HandedOverUsers.add(txn, push.id, &numbers)?;
        let (held_out, capped) = ByUser::of(txn, push)?.decide(txn, push, named)?;
        candidates::remove(by_state, &(surplus | held_out | capped).into());
        Ok(())
    }
}

/// Applies the variants and frequency caps to the candidates that were in no wave, such as the offline terminals of a
/// push for online terminals only. Removes those that are held out or capped. This applies to a fallback per terminal
/// too.
fn decide_unreleased(
    txn: &mut Txn<'_>,
    push: &PushSets,
    by_state: &mut Vec<(u8, TerminalSet)>,
) -> Result<(), StoreError> {
    if push.row.release.is_none() || by_state.is_empty() {
        return Ok(());
    }
    let by_user = ByUser::of(txn, push)?;
    if by_user.is_used() {
        let mut terminals = candidates::union(by_state).into_bitmap();
        names::split_off(&mut terminals);
        let persons =
            users::column::persons(txn, push.row.app, &(&terminals - push.released(txn, &terminals)?))?;
        let (held_out, capped) = by_user.decide(txn, push, persons)?;
        candidates::remove(by_state, &(held_out | capped).into());
    }
    Ok(())
}

/// Returns whether a user is handed over by name: no device can stand for the user, and the user has not opted out.
fn needs_name(
    tables: &impl Read,
    selection: &Selection<'_>,
    alias: &str,
    user: &User,
) -> Result<bool, StoreError> {
    let signed_out = selection.in_state(tables, &user.addressed, State::Dropped(DropReason::LoggedOut))?;
    let left = selection.in_state(tables, &user.addressed, State::Dropped(DropReason::LeftAudience))?;
    for no in &user.addressed - signed_out - left {
        // With a late audience (no `selected_at`), the devices were selected after this deadline was queued. So
        // `has_same_user`, which compares with the command that queued the deadline, does not apply.
        if selection.row.selected_at.is_none() || selection.has_same_user(tables, TerminalNo(no))? {
            return Ok(false);
        }
    }
    Ok(!has_opted_out(tables, selection, alias)?)
}

fn has_opted_out(tables: &impl Read, selection: &Selection<'_>, alias: &str) -> Result<bool, StoreError> {
    let app = selection.push.row.app;
    if selection.row.ignores_opt_out {
        return Ok(false);
    }
    let is_out_of_category = match categories::of_push(tables, selection.push.id)? {
        Some(category) => categories::of_alias(tables, app, alias)?.contains(&category),
        None => false,
    };
    Ok(is_out_of_category || opt_out::has_alias(tables, app, alias)?)
}

/// Returns those of the handed-over `numbers` that still need a message, in ascending order.
pub(super) fn to_post(
    tables: &impl Read,
    selection: &Selection<'_>,
    numbers: &RoaringBitmap,
) -> Result<Vec<Addressee>, StoreError> {
    let push = selection.push;
    let mut terminals = numbers.clone();
    let named = names::split_off(&mut terminals);
    let mut all = Vec::new();
    for (no, row) in selection.to_post(tables, &terminals)? {
        terminals.remove(no.0);
        all.push(Addressee { no, alias: row.attributes.alias.clone(), terminal: Some(row) });
    }
    if names::count(tables, push.id)?.is_none() {
        return Ok(all);
    }
    // Named users are posted without a device. So are users who have left their terminal since it was handed over.
    let mut without_device = names::of(tables, push, &named)?;
    for (no, former) in Recipients::of(tables, push, terminals)?.departed {
        let is_handed_over =
            !WakeSet::HandedOverUsers.among(tables, push.id, &[former.user].into())?.is_empty();
        // The alias of an erased user is empty.
        without_device.extend((is_handed_over && !former.alias.is_empty()).then_some((no, former.alias)));
    }
    for (no, alias) in without_device {
        if !has_opted_out(tables, selection, &alias)? {
            all.push(Addressee { no: TerminalNo(no), terminal: None, alias: Some(alias) });
        }
    }
    let candidates = all.iter().filter_map(|it| Some((it.no.0, it.alias.clone()?))).collect();
    let Users(unreached) = Users::unreached(tables, selection, candidates)?;
    all.retain(|it| it.alias.as_ref().is_none_or(|alias| unreached.contains_key(alias)));
    all.sort_by_key(|it| it.no);
    Ok(all)
}
