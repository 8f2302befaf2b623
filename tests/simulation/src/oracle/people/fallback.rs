//! Checks the fallback per user, and the erasure of the guest, who has no device.

use std::collections::{BTreeMap, BTreeSet};

use cluster_proto::{AppId, PushId, State, TerminalNo, command::AcceptOption};
use tables::{HandOver, Tables};

use super::{People, pushes::Accepted};
use crate::{
    coverage::{Branch, Coverage},
    oracle::violation::{Checked, ensure},
    plan::people::GUEST,
    scheduler::Micros,
};

#[derive(Debug, Default)]
pub(super) struct Fallbacks {
    /// By push and user: the number of the item, and the terms whose leaders have posted it.
    items: BTreeMap<(PushId, String), (TerminalNo, BTreeSet<u64>)>,
    guest_pushes: BTreeMap<PushId, GuestPush>,
    /// Whether the guest was erased, and no push has named them since.
    is_guest_gone: bool,
}

#[derive(Debug)]
struct GuestPush {
    /// Whether no cap and no newer push can stop its item.
    needs_item: bool,
    is_erased: bool,
}

impl Fallbacks {
    pub(super) fn accept_for_guest(&mut self, id: PushId, needs_item: bool) {
        self.guest_pushes.insert(id, GuestPush { needs_item, is_erased: false });
        self.is_guest_gone = false;
    }

    pub(super) fn erase_guest(&mut self) {
        self.guest_pushes.values_mut().for_each(|push| push.is_erased = true);
        self.is_guest_gone = true;
    }

    pub(super) fn check_hidden(&self, tables: &Tables) -> Checked {
        let shown = self.guest_pushes.iter().find(|(id, push)| push.is_erased && tables.push(**id).is_some());
        ensure(shown.is_none(), "erasure", || format!("the push of an erased user is returned: {shown:?}"))
    }
}

impl People {
    /// A deposed leader does not know of later receipts and erasures.
    pub(in crate::oracle) fn posted(
        &mut self,
        (term, is_deposed): (u64, bool),
        item: &HandOver,
        coverage: &mut Coverage,
    ) -> Checked {
        let check = |holds: bool, how: &str| ensure(holds, "fallback", || format!("{item:?} {how}"));
        // A terminal without a user gives its own item.
        let Some(user) = &item.alias else { return Ok(()) };
        if let Some(push) = self.fallbacks.guest_pushes.get(&item.push) {
            check(user == GUEST, "is for another user")?;
            check(is_deposed || !push.is_erased, "was posted after the erasure")?;
            coverage.reach(Branch::NamePosted);
        } else {
            let Some(push) = self.pushes.values().find(|it| it.id == item.push) else {
                return check(false, "is of an unknown push");
            };
            let states = push.states_of(user);
            check(push.user.as_ref().is_none_or(|named| named == user), "is for another user")?;
            check(is_deposed || !states.contains(&State::Delivered), "is for a user who has the push")?;
            if states.len() > 1 {
                coverage.reach(Branch::UserPosted);
            }
        }
        let (no, terms) =
            self.fallbacks.items.entry((item.push, user.clone())).or_insert((item.no, BTreeSet::new()));
        check(*no == item.no && terms.insert(term), "is the second item for its user")
    }

    /// Returns an item that is still to be posted, if there is one.
    pub(super) fn unposted(&self) -> Option<String> {
        let of_guest =
            self.fallbacks.guest_pushes.iter().filter(|(_, push)| push.needs_item && !push.is_erased);
        let of_others = self.pushes.values().filter_map(|push| Some((push.id, self.unreached_user(push)?)));
        let mut all = of_guest.map(|(id, _)| (*id, GUEST)).chain(of_others);
        let (id, user) =
            all.find(|(id, user)| !self.fallbacks.items.contains_key(&(*id, (*user).to_owned())))?;
        Some(format!("push {id} has no fallback item for {user}"))
    }

    /// Returns the user whom a push names, if nothing can have stopped or postponed their item.
    fn unreached_user<'a>(&self, push: &'a Accepted) -> Option<&'a str> {
        let user = push.user.as_deref()?;
        let is_plain = push.options.iter().any(|it| matches!(it, AcceptOption::Fallback(_)))
            && !push.has_category()
            && !push.has_collapse_key;
        let is_reached = push.recipients.values().any(|it| it.state == State::Delivered || it.has_opened);
        let may_be_quiet = self.histories.iter().any(|history| {
            history.ever(0, Micros::MAX, |it| {
                it.user.as_deref() == Some(user) && it.profile.quiet_hours.is_some()
            })
        });
        (is_plain && !is_reached && !may_be_quiet).then_some(user)
    }

    /// Checks that no row names the guest once the sweep has finished.
    pub(in crate::oracle) fn check_erased(&self, tables: &Tables, coverage: &mut Coverage) -> Checked {
        if !self.fallbacks.is_guest_gone || tables.is_erasing(AppId::DEFAULT) {
            return Ok(());
        }
        if !self.fallbacks.guest_pushes.is_empty() {
            coverage.reach(Branch::UserErased);
        }
        let rows = tables.rows_containing(GUEST).expect("the tables are readable");
        ensure(rows.is_empty(), "erasure", || format!("these rows name an erased user: {rows:02x?}"))
    }
}

impl Accepted {
    fn states_of(&self, user: &str) -> Vec<State> {
        self.recipients
            .values()
            .filter(|it| it.person.user.as_deref() == Some(user))
            .map(|it| it.state)
            .collect()
    }
}
