//! Assigns the pushes of a share to its members. A share is the members of one shared subscription (MQTT 5, section
//! 4.8.2).
//!
//! ```text
//!                    given to a member            receipt
//!   owed (tables) ──────────────────► held ──────────────────► settled (tables)
//!        ▲                             │
//!        │                             │ not written, or the member is gone
//!        │   first, and in order       ▼
//!        └───────────────────────── returned
//! ```
//!
//! A share is owed pushes like a terminal, and the tables record which. A member *holds* a push from when the
//! leader gives it the push until the receipt is committed. A push is *returned* if it came back without a
//! final outcome, and waits to be given again.
//!
//! This module keeps only what the tables lack: the connected members, the held and returned pushes, and how
//! far the owed pushes have been read. A share with no connected member and no held push is forgotten; the
//! next member to join finds everything in the tables.
//!
//! A QoS 2 delivery that has begun stays with its member as long as the session exists ([MQTT-4.8.2-4]), and ends with
//! that session ([MQTT-4.8.2-5]), unless the member's edge returns it unwritten.
//!
//! Memory is bounded (I10). A member's window and `HELD_MAX` limit what it is given across all its shares. Besides
//! that, it holds only the pushes that [`ShareTurns::claim`] records, which it had before. Every returned push was held
//! before. Pushes for which no member has room stay in the tables.

mod credits;
mod window;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use cluster_proto::{Assignment, Outcome, PushId, Qos, TerminalNo, TerminalSet, limits::OWED_PER_PULL_MAX};

pub use self::window::SHARED_WINDOW;
use self::window::Window;

/// The state of every share that has a connected member or a held push.
#[derive(Debug, Default)]
pub struct ShareTurns {
    shares: BTreeMap<TerminalNo, Share>,
    members: BTreeMap<TerminalNo, Member>,
    /// The keys of `shares` as a set, for intersecting with audiences.
    numbers: TerminalSet,
    /// The shares that may have both a push to give and a member with room.
    ready: BTreeSet<TerminalNo>,
    /// The members that are skipped because a push came back from them unwritten. A pause ends at the next
    /// [`ShareTurns::unpause`] at the latest.
    paused: BTreeSet<TerminalNo>,
    /// The members that `end_period` must visit: their window may shrink, or they hold more than it allows.
    busy: BTreeSet<TerminalNo>,
    /// Pushes up to this id are not given to members yet: an earlier leader may have given them to a member
    /// whose edge has not resumed. Later pushes overtake them, which shared subscriptions allow
    /// ([MQTT-4.6.0-6]).
    unreported: PushId,
}

#[derive(Debug)]
struct Share {
    /// The connected members, each with its granted QoS.
    members: BTreeMap<TerminalNo, Qos>,
    /// The members that are live, have room and are not paused.
    open: BTreeSet<TerminalNo>,
    /// The member that was served last, after which the round-robin continues.
    last: TerminalNo,
    held: BTreeMap<PushId, HeldPush>,
    /// The pushes that came back from a member. They are given out first, unless `ShareTurns::unreported` holds them
    /// back. The value says whether a member may have received the push.
    returned: BTreeMap<PushId, bool>,
    /// The push up to which the share's owed pushes have been read from the tables.
    after: PushId,
    /// Whether the tables may have more owed pushes after `after`.
    behind: bool,
}

#[derive(Clone, Copy, Debug)]
struct HeldPush {
    member: TerminalNo,
    granted: Qos,
    /// Whether the start of the push's QoS 2 exchange is known to be committed or proposed.
    begun: bool,
    /// Whether a member may have received the push before.
    dup: bool,
    /// The number that the leader sent with the push. A "not written" receipt with another number is about an
    /// earlier time that the push was given out, and does not return it.
    assignment: Option<Assignment>,
    place: Place,
}

/// Whether a held push counts against its member's window.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Place {
    Taken,
    /// Like `Taken`, and the member was asked to return the push.
    Reclaimed,
    /// The member's edge has sent a credit for the push, and the receipt is not committed yet.
    Freed,
}

#[derive(Debug, Default)]
struct Member {
    /// Whether the member can be given pushes, provided that it has room and is not in `ShareTurns::paused`.
    live: bool,
    /// The member's shares. Empty while it is disconnected.
    shares: BTreeSet<TerminalNo>,
    held: BTreeSet<(PushId, TerminalNo)>,
    /// How many of `held` are [`Place::Freed`].
    freed: usize,
    window: Window,
}

impl Member {
    fn room(&self) -> usize {
        self.window.room(self.held.len(), self.freed)
    }

    fn surplus(&self) -> usize {
        self.window.surplus(self.held.len() - self.freed)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Given {
    pub member: TerminalNo,
    /// The QoS that the member's subscription was granted.
    pub granted: Qos,
    /// Whether a member may have received the push before.
    pub dup: bool,
}

/// The pushes that a share needs next; see [`ShareTurns::wants`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Want {
    /// No member has room, or no push is waiting.
    Nothing,
    /// A returned push. Call `give` if it is still owed, and `drop_returned` otherwise.
    Again(PushId),
    /// A page of owed pushes from the tables. Call `give` for each, then `mark_read`.
    Page {
        /// The push after which the page begins.
        after: PushId,
        /// The most pushes to read, at least 1.
        max: usize,
    },
}

impl ShareTurns {
    /// Creates the state of a new leader. Earlier leaders may have given out the pushes up to `inherited`, so
    /// these wait for [`Self::all_edges_reported`].
    pub fn after(inherited: PushId) -> Self {
        Self { unreported: inherited, ..Self::default() }
    }

    /// Returns the numbers of all shares that have a connected member or a held push.
    pub fn numbers(&self) -> &TerminalSet {
        &self.numbers
    }

    pub fn is_online(&self, share: TerminalNo) -> bool {
        self.shares.get(&share).is_some_and(|share| !share.members.is_empty())
    }

    pub fn shares_of(&self, member: TerminalNo) -> Vec<TerminalNo> {
        self.members.get(&member).map(|m| m.shares.iter().copied().collect()).unwrap_or_default()
    }

    pub fn is_member(&self, no: TerminalNo) -> bool {
        self.members.contains_key(&no)
    }

    /// Returns all members that are connected or hold a push. A share can be a holder too ([`Self::hold_for_share`]).
    pub fn members(&self) -> impl Iterator<Item = TerminalNo> + '_ {
        self.members.keys().copied()
    }

    /// Records that every edge has reported what its members hold. The pushes from before this leader's term
    /// may now be given out too.
    pub fn all_edges_reported(&mut self) {
        if std::mem::take(&mut self.unreported) > PushId(0) {
            self.read_again_from(PushId(1));
        }
    }

    /// Adds a connected member to `share`, and returns whether the share had none before. In that case,
    /// the caller must call `claim` for the QoS 2 deliveries that disconnected members have begun.
    pub fn join(&mut self, share: TerminalNo, member: TerminalNo, granted: Qos) -> bool {
        let is_first = !self.is_online(share);
        self.share_mut(share).members.insert(member, granted);
        self.members.entry(member).or_default().shares.insert(share);
        self.update_open(member);
        is_first
    }

    /// Removes a connected member from `share`, and returns the pushes that it holds for that share. The
    /// member keeps them until their receipts arrive ([MQTT-3.10.4-3]). The caller may ask the edge to give
    /// back those that are not written yet.
    pub fn leave(&mut self, share: TerminalNo, member: TerminalNo) -> Vec<PushId> {
        if let Some(m) = self.members.get_mut(&member) {
            m.shares.remove(&share);
        }
        if let Some(s) = self.shares.get_mut(&share) {
            s.members.remove(&member);
            s.open.remove(&member);
        }
        let held = self.held_by(member, share);
        self.forget_if_idle(share);
        self.forget_member_if_idle(member);
        held
    }

    /// Sets whether a member is live, and unpauses it. Does nothing if the terminal is not a member.
    pub fn set_live(&mut self, member: TerminalNo, live: bool) {
        if let Some(m) = self.members.get_mut(&member) {
            m.live = live;
            self.paused.remove(&member);
            self.update_open(member);
        }
    }

    /// Stops giving pushes to a member whose connection has ended. It keeps its pushes until
    /// [`ShareTurns::release_member`], because receipts may still arrive.
    pub fn disconnect(&mut self, member: TerminalNo) {
        let Some(m) = self.members.get_mut(&member) else { return };
        (m.live, m.window) = (false, Window::default());
        let shares = std::mem::take(&mut m.shares);
        self.paused.remove(&member);
        for share in shares {
            if let Some(s) = self.shares.get_mut(&share) {
                s.members.remove(&member);
                s.open.remove(&member);
            }
            self.forget_if_idle(share);
        }
        self.forget_member_if_idle(member);
    }

    /// Disconnects a member and gives its pushes back to their shares, except QoS 2 deliveries that have begun.
    pub fn release_member(&mut self, member: TerminalNo) {
        self.disconnect(member);
        let Some(m) = self.members.get(&member) else { return };
        for (push, share) in m.held.clone() {
            self.give_back(share, push);
        }
    }

    /// Gives all of a member's pushes back to their shares, even those whose QoS 2 exchange has begun. Call
    /// this when the member's next connection is bound, and then `claim` the pushes that its session resumes.
    pub fn take_back(&mut self, member: TerminalNo) {
        if let Some(m) = self.members.get(&member) {
            for (push, share) in &m.held {
                if let Some(held) = self.shares.get_mut(share).and_then(|s| s.held.get_mut(push)) {
                    held.begun = false;
                }
            }
        }
        self.release_member(member);
    }

    /// Applies an edge's report of what `member` really holds: each push for which `has(push, share)` is
    /// false goes back to its share, unless its QoS 2 exchange has begun.
    pub fn retain_reported(&mut self, member: TerminalNo, has: impl Fn(PushId, TerminalNo) -> bool) {
        let Some(m) = self.members.get(&member) else { return };
        for (push, share) in m.held.clone() {
            if !has(push, share) {
                self.give_back(share, push);
            }
        }
    }

    /// Returns what a member holds, as (push, share).
    pub fn held(&self, member: TerminalNo) -> impl Iterator<Item = (PushId, TerminalNo)> + '_ {
        self.members.get(&member).into_iter().flat_map(|m| m.held.iter().copied())
    }

    /// Returns the pushes that a member holds with QoS 2 granted and whose exchange is not known to have begun, as
    /// (push, share). Some may have been written all the same, because only a persistent session logs its exchanges.
    pub fn held_with_qos_2(&self, member: TerminalNo) -> Vec<(PushId, TerminalNo)> {
        let Some(m) = self.members.get(&member) else { return Vec::new() };
        let is_meant = |(push, share): &&(PushId, TerminalNo)| {
            let held = self.shares.get(share).and_then(|s| s.held.get(push));
            held.is_some_and(|held| held.granted == Qos::ExactlyOnce && !held.begun)
        };
        m.held.iter().filter(is_meant).copied().collect()
    }

    /// Parks `push` while it is unknown whether its member received it, by recording the share itself as the
    /// member that holds it. No other member is given the push, and the member's next connection does not
    /// inherit it.
    pub fn hold_for_share(&mut self, share: TerminalNo, push: PushId) {
        if let Some(held) = self.unhold(share, push) {
            self.hold(share, push, HeldPush { member: share, place: Place::Taken, ..held });
        }
    }

    /// Removes a member whose session has ended. Returns the QoS 2 deliveries that it had begun, as (push, share),
    /// which no other member may receive ([MQTT-4.8.2-5]).
    pub fn session_ended(&mut self, member: TerminalNo) -> Vec<(PushId, TerminalNo)> {
        self.release_member(member);
        let held: Vec<_> =
            self.members.get(&member).map(|m| m.held.iter().copied().collect()).unwrap_or_default();
        for (push, share) in &held {
            self.unhold(*share, *push);
            self.forget_if_idle(*share);
        }
        held
    }

    /// Returns each holder that is not a connected member of any share, with its pushes as (push, share). A holder is
    /// a terminal, or the share itself after [`Self::hold_for_share`].
    pub fn disconnected_holders(&self) -> Vec<(TerminalNo, Vec<(PushId, TerminalNo)>)> {
        let absent = self.members.iter().filter(|(_, m)| m.shares.is_empty() && !m.held.is_empty());
        absent.map(|(no, m)| (*no, m.held.iter().copied().collect())).collect()
    }

    /// Removes a share that has been deleted from the tables, with its held pushes.
    pub fn forget(&mut self, share: TerminalNo) {
        let Some(gone) = self.shares.remove(&share) else { return };
        self.numbers.remove(share);
        self.ready.remove(&share);
        let holders = gone.held.iter().map(|(push, held)| (held.member, Some((*push, held.place))));
        for (member, push) in holders.chain(gone.members.keys().map(|member| (*member, None))) {
            let Some(m) = self.members.get_mut(&member) else { continue };
            m.shares.remove(&share);
            if let Some((push, place)) = push {
                m.held.remove(&(push, share));
                m.freed -= usize::from(place == Place::Freed);
            }
            self.update_open(member);
            self.forget_member_if_idle(member);
        }
    }

    /// Gives a newly dispatched push to a member, unless the push is already held or must wait for room or for earlier
    /// pushes.
    pub fn arrived(&mut self, share: TerminalNo, push: PushId) -> Option<Given> {
        let s = self.shares.get_mut(&share)?;
        if s.behind || s.first_returned(self.unreported).is_some() || s.open.is_empty() {
            s.behind = true;
            return None;
        }
        s.after = push;
        self.give(share, push)
    }

    /// Takes the set of shares that may have both a push to give and a member with room.
    pub fn take_ready(&mut self) -> BTreeSet<TerminalNo> {
        std::mem::take(&mut self.ready)
    }

    pub fn set_ready(&mut self, share: TerminalNo) {
        self.ready.insert(share);
    }

    /// Returns what to read from the tables for `share`.
    pub fn wants(&self, share: TerminalNo) -> Want {
        let Some(s) = self.shares.get(&share) else { return Want::Nothing };
        let room = self.room(s);
        match s.first_returned(self.unreported) {
            _ if room == 0 => Want::Nothing,
            Some(push) => Want::Again(push),
            None if s.behind => Want::Page { after: s.after.max(self.unreported), max: room },
            None => Want::Nothing,
        }
    }

    pub fn has_room(&self, share: TerminalNo) -> bool {
        self.shares.get(&share).is_some_and(|share| !share.open.is_empty())
    }

    /// Gives a push to the next member in turn. Returns `None` if the push is already held, or no member has room.
    pub fn give(&mut self, share: TerminalNo, push: PushId) -> Option<Given> {
        let s = self.shares.get_mut(&share).filter(|s| !s.held.contains_key(&push))?;
        let member = next_in_turn(&s.open, s.last)?;
        let granted = *s.members.get(&member)?;
        let dup = s.returned.remove(&push).unwrap_or(false);
        s.last = member;
        self.hold(
            share,
            push,
            HeldPush { member, granted, begun: false, dup, assignment: None, place: Place::Taken },
        );
        Some(Given { member, granted, dup })
    }

    pub fn drop_returned(&mut self, share: TerminalNo, push: PushId) {
        if let Some(s) = self.shares.get_mut(&share) {
            s.returned.remove(&push);
            self.forget_if_idle(share);
        }
    }

    /// Records that the owed pushes up to `upto` have been read, and whether that page was the last.
    pub fn mark_read(&mut self, share: TerminalNo, upto: PushId, is_last: bool) {
        if let Some(s) = self.shares.get_mut(&share) {
            s.after = s.after.max(upto);
            s.behind = !is_last;
        }
    }

    /// Makes all shares read their owed pushes from the tables again, starting at `push`, to find skipped ones.
    pub fn read_again_from(&mut self, push: PushId) {
        for (no, s) in &mut self.shares {
            s.after = s.after.min(PushId(push.0.saturating_sub(1)));
            s.behind = true;
            self.ready.insert(*no);
        }
    }

    /// Returns whether `share` has a connected member, and may still have pushes up to `upto` to give out.
    pub fn has_backlog(&self, share: TerminalNo, upto: PushId) -> bool {
        let Some(s) = self.shares.get(&share).filter(|s| !s.members.is_empty()) else {
            return false;
        };
        (s.behind && s.after.max(self.unreported) < upto)
            || s.first_returned(self.unreported).is_some_and(|push| push <= upto)
    }

    /// Picks the member for a QoS 0 message that is not stored: the next in turn that is live, or for which
    /// `ready` returns `true`. Windows are ignored.
    pub fn pick_live(&mut self, share: TerminalNo, ready: impl Fn(TerminalNo) -> bool) -> Option<TerminalNo> {
        let s = self.shares.get_mut(&share)?;
        let is_live = |no: &TerminalNo| self.members.get(no).is_some_and(|m| m.live) || ready(*no);
        let later = s.members.range((Bound::Excluded(s.last), Bound::Unbounded));
        let member = later.chain(s.members.range(..=s.last)).map(|(no, _)| *no).find(is_live)?;
        s.last = member;
        Some(member)
    }

    pub fn holder(&self, share: TerminalNo, push: PushId) -> Option<TerminalNo> {
        Some(self.shares.get(&share)?.held.get(&push)?.member)
    }

    /// Sets the number that a "not written" receipt must have in order to return the held push.
    pub fn set_assignment(&mut self, share: TerminalNo, push: PushId, assignment: Option<Assignment>) {
        if let Some(held) = self.shares.get_mut(&share).and_then(|s| s.held.get_mut(&push)) {
            held.assignment = assignment;
        }
    }

    /// Returns the number from [`Self::set_assignment`], if the push is held and has one.
    pub fn assignment(&self, share: TerminalNo, push: PushId) -> Option<Assignment> {
        self.shares.get(&share)?.held.get(&push)?.assignment
    }

    /// Returns whether `outcome`, which says that the push was not written, is about an earlier assignment of the push.
    pub fn is_outdated(&self, share: TerminalNo, push: PushId, outcome: Outcome) -> bool {
        outcome != Outcome::returned(self.assignment(share, push))
    }

    /// Returns whether `push` waits to be given out again, and has not been written to any member.
    pub fn is_unwritten(&self, share: TerminalNo, push: PushId) -> bool {
        self.shares.get(&share).is_some_and(|s| s.returned.get(&push) == Some(&false))
    }

    /// Records `member` as the holder of a push that was given out earlier. Returns `false` if it has another holder.
    pub fn claim(&mut self, share: TerminalNo, push: PushId, member: TerminalNo, begun: bool) -> bool {
        let s = self.share_mut(share);
        if let Some(held) = s.held.get_mut(&push) {
            held.begun |= begun && held.member == member;
            return held.member == member;
        }
        s.returned.remove(&push);
        let granted = s.members.get(&member).copied().unwrap_or_default();
        self.hold(
            share,
            push,
            HeldPush { member, granted, begun, dup: true, assignment: None, place: Place::Taken },
        );
        true
    }

    /// Records that the start of `member`'s QoS 2 exchange for `push` is committed, so the push stays with that member.
    pub fn begun(&mut self, share: TerminalNo, push: PushId, member: TerminalNo) {
        let held = self.shares.get_mut(&share).and_then(|s| s.held.get_mut(&push));
        if let Some(held) = held.filter(|held| held.member == member) {
            held.begun = true;
        }
    }

    /// Forgets a push that is settled, or about to be, for `share`. Returns the member that held it, if any.
    pub fn settled(&mut self, share: TerminalNo, push: PushId) -> Option<TerminalNo> {
        self.shares.get_mut(&share)?.returned.remove(&push);
        let held = self.unhold(share, push);
        self.forget_if_idle(share);
        held.map(|held| held.member)
    }

    /// Gives a push that was not written to `member` back to its share, and pauses that member so that another is
    /// tried. Does nothing unless `member` holds the push.
    pub fn not_written(&mut self, share: TerminalNo, push: PushId, member: TerminalNo) {
        if self.holder(share, push) != Some(member) {
            return;
        }
        let Some(held) = self.unhold(share, push) else { return };
        if let Some(s) = self.shares.get_mut(&share) {
            s.returned.insert(push, held.dup);
            self.ready.insert(share);
        }
        if self.members.contains_key(&member) {
            self.paused.insert(member);
            self.update_open(member);
        }
        self.forget_if_idle(share);
    }

    pub fn unpause(&mut self) {
        for member in std::mem::take(&mut self.paused) {
            self.update_open(member);
        }
    }

    fn share_mut(&mut self, share: TerminalNo) -> &mut Share {
        self.numbers.insert(share);
        self.shares.entry(share).or_insert_with(Share::new)
    }

    fn hold(&mut self, share: TerminalNo, push: PushId, held: HeldPush) {
        if let Some(s) = self.shares.get_mut(&share) {
            s.held.insert(push, held);
            let m = self.members.entry(held.member).or_default();
            m.held.insert((push, share));
            // `claim` ignores the window, so the member may now hold more than its window allows.
            if m.surplus() > 0 {
                self.busy.insert(held.member);
            }
            self.update_open(held.member);
        }
    }

    /// Takes a push from the member that holds it, and unpauses that member.
    fn unhold(&mut self, share: TerminalNo, push: PushId) -> Option<HeldPush> {
        let held = self.shares.get_mut(&share)?.held.remove(&push)?;
        if let Some(m) = self.members.get_mut(&held.member) {
            m.held.remove(&(push, share));
            m.freed -= usize::from(held.place == Place::Freed);
            self.paused.remove(&held.member);
            self.update_open(held.member);
            self.forget_member_if_idle(held.member);
        }
        Some(held)
    }

    /// Gives a held push back to its share as possibly written, unless its QoS 2 exchange has begun.
    pub fn give_back(&mut self, share: TerminalNo, push: PushId) {
        let Some(s) = self.shares.get_mut(&share) else { return };
        if s.held.get(&push).is_some_and(|held| !held.begun) {
            s.returned.insert(push, true);
            self.ready.insert(share);
            self.unhold(share, push);
            self.forget_if_idle(share);
        }
    }

    /// Recomputes whether `member` may be given pushes. If it may, marks its shares with waiting pushes as ready.
    fn update_open(&mut self, member: TerminalNo) {
        let Some(m) = self.members.get(&member) else { return };
        let is_open = m.live && m.room() > 0 && !self.paused.contains(&member);
        for share in &m.shares {
            let Some(s) = self.shares.get_mut(share) else { continue };
            if is_open {
                s.open.insert(member);
                if s.behind || !s.returned.is_empty() {
                    self.ready.insert(*share);
                }
            } else {
                s.open.remove(&member);
            }
        }
    }

    /// Returns how many pushes the share's members can take now, up to one page.
    fn room(&self, s: &Share) -> usize {
        let mut room = 0;
        for member in &s.open {
            room += self.members.get(member).map_or(0, Member::room);
            if room >= OWED_PER_PULL_MAX {
                return OWED_PER_PULL_MAX;
            }
        }
        room
    }

    fn held_by(&self, member: TerminalNo, share: TerminalNo) -> Vec<PushId> {
        let Some(m) = self.members.get(&member) else { return Vec::new() };
        m.held.iter().filter(|(_, s)| *s == share).map(|(push, _)| *push).collect()
    }

    fn forget_if_idle(&mut self, share: TerminalNo) {
        if self.shares.get(&share).is_some_and(|s| s.members.is_empty() && s.held.is_empty()) {
            self.shares.remove(&share);
            self.numbers.remove(share);
            self.ready.remove(&share);
        }
    }

    fn forget_member_if_idle(&mut self, member: TerminalNo) {
        if self.members.get(&member).is_some_and(|m| m.shares.is_empty() && m.held.is_empty()) {
            self.members.remove(&member);
            self.paused.remove(&member);
        }
    }
}

impl Share {
    fn new() -> Self {
        Self {
            members: BTreeMap::new(),
            open: BTreeSet::new(),
            last: TerminalNo(0),
            held: BTreeMap::new(),
            returned: BTreeMap::new(),
            after: PushId(0),
            behind: true,
        }
    }

    fn first_returned(&self, after: PushId) -> Option<PushId> {
        self.returned.range((Bound::Excluded(after), Bound::Unbounded)).next().map(|(push, _)| *push)
    }
}

fn next_in_turn(open: &BTreeSet<TerminalNo>, last: TerminalNo) -> Option<TerminalNo> {
    let later = open.range((Bound::Excluded(last), Bound::Unbounded)).next();
    later.or_else(|| open.first()).copied()
}

#[cfg(test)]
#[path = "shares_tests.rs"]
mod tests;
