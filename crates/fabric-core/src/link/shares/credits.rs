//! Adapts the members' windows to how fast they acknowledge, and reclaims the pushes that no longer fit.

use cluster_proto::{
    TerminalNo,
    link::{Credit, HeldForShare, SharedInFlight},
};

use super::{Place, ShareTurns};

impl ShareTurns {
    /// Stops counting the pushes in `credit` against the member's window. The member holds them until their receipts
    /// are committed.
    pub fn credit(&mut self, credit: &Credit) {
        let Some(m) = self.members.get_mut(&credit.member) else { return };
        for (push, share) in &credit.pushes {
            let held = self.shares.get_mut(share).and_then(|s| s.held.get_mut(push));
            if let Some(held) = held.filter(|held| held.member == credit.member && held.place != Place::Freed)
            {
                held.place = Place::Freed;
                m.freed += 1;
            }
        }
        // Every push in the credit counts as an acknowledgement for the window's size, even if its receipt was
        // committed before the credit arrived.
        m.window.acknowledged(credit.pushes.len(), credit.receive_maximum);
        self.busy.insert(credit.member);
        self.update_open(credit.member);
    }

    /// Ends the period over which the members' acknowledgements are counted to size their windows.
    ///
    /// Returns the pushes that the leader should reclaim: each live member's newest unacknowledged pushes beyond its
    /// window, if another member has room. Skips a push whose QoS 2 exchange has begun, or that is reclaimed already.
    pub fn end_period(&mut self) -> Vec<HeldForShare> {
        let mut reclaimed = Vec::new();
        for member in std::mem::take(&mut self.busy) {
            let Some(m) = self.members.get_mut(&member) else { continue };
            m.window.end_period();
            if m.window.has_pace() || m.surplus() > 0 {
                self.busy.insert(member);
            }
            self.update_open(member);
            self.reclaim_surplus(member, &mut reclaimed);
        }
        reclaimed
    }

    fn reclaim_surplus(&mut self, member: TerminalNo, reclaimed: &mut Vec<HeldForShare>) {
        let Some(m) = self.members.get(&member) else { return };
        if !m.live || !m.shares.iter().any(|share| self.has_room(*share)) {
            return;
        }
        let mut left = m.surplus();
        for &(push, share) in m.held.iter().rev() {
            if left == 0 {
                return;
            }
            let Some(s) = self.shares.get_mut(&share) else { continue };
            let Some(held) = s.held.get_mut(&push).filter(|held| held.place != Place::Freed) else {
                continue;
            };
            left -= 1;
            if held.place == Place::Taken && !held.begun && !s.open.is_empty() {
                held.place = Place::Reclaimed;
                reclaimed.push((SharedInFlight { push, share, member }, held.assignment));
            }
        }
    }

    /// Caps the part of a member's window that it has gained by acknowledging. Called when the member is given a
    /// message that may be too big for a bundle, so that its edge does not queue many of those.
    pub fn shrink_window(&mut self, member: TerminalNo) {
        if let Some(m) = self.members.get_mut(&member) {
            m.window.limit_pace();
            self.update_open(member);
        }
    }
}
