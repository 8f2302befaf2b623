//! Records what a terminal fetches from its inbox, and what it reports there.
//!
//! The inbox omits a push that selects the terminal only as a subscriber. Such a push is subject to the ACL
//! rules, which only edges check.

use cluster_proto::{
    AppReceipt, Feature, PushId, PushKind, State, TerminalNo, TerminalSet,
    link::{AppReceipts, PushName},
    profile::ProfileChange,
    wake::{Click, InboxAccess, InboxReport, WakePushRow},
};
use roaring::RoaringBitmap;

use super::jobs;
use crate::{
    Applied, Refusal,
    push::{
        sets::PushSets,
        wake_sets::{self, WakeSet},
    },
    receipts::reported,
    session::exchanges,
    storage::{error::StoreError, keys, txn::Txn},
    terminal::{opt_out, profile, wake_address::inbox_app},
};

/// Records that a terminal fetches these pushes, and returns those that it may be given. For a push with a plan, the id
/// must be that of the terminal's wave.
pub(super) fn fetch(
    txn: &mut Txn<'_>,
    access: &InboxAccess,
    pushes: Vec<PushId>,
) -> Result<Applied, StoreError> {
    if inbox_app(txn, access)?.is_none() {
        return Ok(Applied::Refused(Refusal::TerminalAccessEnded));
    }
    let terminal = RoaringBitmap::from([access.no.0]);
    let mut fetched = Vec::new();
    for id in pushes {
        let Some(push) = open(txn, id)? else { continue };
        if jobs::deliverable(txn, id, &push, &terminal)?.is_empty()
            || push.is_marked(txn, access.no)?
            || is_declined(txn, &push, access.no)?
        {
            continue;
        }
        if wake_sets::row(txn, push.id)?.is_none() {
            txn.put(keys::wake_push(push.id), &WakePushRow::default());
        }
        WakeSet::Exposed.add(txn, push.id, &terminal)?;
        WakeSet::Fetched.add(txn, push.id, &terminal)?;
        fetched.push(id);
    }
    Ok(Applied::Fetched(fetched))
}

/// Returns whether the terminal has opted out of a push. The leader already leaves such pushes out, but an opt-out may
/// be committed after the leader has read the inbox.
fn is_declined(txn: &Txn<'_>, push: &PushSets, no: TerminalNo) -> Result<bool, StoreError> {
    Ok(txn.has(Feature::PromptOptOuts)
        && !opt_out::of_push(txn, push.row.app, push.id, &TerminalSet::one(no))?.is_empty()
        && push.obeys_opt_outs(txn)?)
}

pub(super) fn report(
    txn: &mut Txn<'_>,
    access: &InboxAccess,
    report: InboxReport,
    clicks: Vec<Click>,
) -> Result<Applied, StoreError> {
    let Some(app) = inbox_app(txn, access)? else {
        return Ok(Applied::Refused(Refusal::TerminalAccessEnded));
    };
    let no = access.no;
    let (mut known, mut taken) = (0, Vec::new());
    for id in report.delivered {
        let Some(mut push) = open(txn, id)? else { continue };
        let Some(state) = push.state_of(txn, no)? else { continue };
        if !push.is_released_to(txn, no)? {
            continue;
        }
        known += 1;
        if state.may_become(State::Delivered) {
            push.settle(txn, &RoaringBitmap::from([no.0]), State::Delivered)?;
            taken.push((push.id, true));
            push.close(txn)?;
        }
    }
    // End the session's exchanges for these pushes. Otherwise it would resume a QoS 2 delivery, perhaps to
    // the next user.
    exchanges::end_settled(txn, no, &taken)?;
    let displayed: Vec<_> = report.displayed.into_iter().map(PushName::Id).collect();
    let opened = clicks.into_iter().map(PushName::Click).chain(report.opened.into_iter().map(PushName::Id));
    for (what, pushes) in [(AppReceipt::Displayed, displayed), (AppReceipt::Opened, opened.collect())] {
        if let Applied::Reported { known: more } =
            reported::record(txn, &AppReceipts { app, no, what, pushes })?
        {
            known += more;
        }
    }
    Ok(Applied::Reported { known })
}

pub(super) fn set_profile(
    txn: &mut Txn<'_>,
    access: &InboxAccess,
    change: &ProfileChange,
) -> Result<Applied, StoreError> {
    match inbox_app(txn, access)? {
        Some(app) => profile::change(txn, app, access.no, change).map(|_| Applied::Done),
        None => Ok(Applied::Refused(Refusal::TerminalAccessEnded)),
    }
}

fn open(txn: &Txn<'_>, id: PushId) -> Result<Option<PushSets>, StoreError> {
    Ok(PushSets::open(txn, id)?.filter(|push| push.row.kind == PushKind::Identity))
}
