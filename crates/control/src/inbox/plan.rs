//! Authorises an inbox request and decides what it must commit. The only I/O is reading the tables.

use std::cmp::Reverse;

use cluster_proto::{
    AppId, Feature, PushId, State, TerminalNo,
    limits::OWED_PER_PULL_MAX,
    link::{After, InboxCall, InboxCaller, InboxPage, InboxRefusal, InboxReply, InboxRequest},
    wake::{InboxReport, Registrant, Service, WakeChange},
};
use tables::{Applied, Refusal, Standing, Tables};

use super::{page, rates::InboxRates};
use crate::{
    leader::{Now, Question},
    quiet,
};

/// This many ids in a request count as one more request.
const IDS_PER_REQUEST: usize = 16;

/// How to serve a request.
#[derive(Debug)]
pub enum InboxPlan {
    /// Reply without a log write.
    Reply(InboxReply),
    /// Commit the change, and then reply.
    Commit(WakeChange, PendingReply),
}

/// A reply that waits for a commit.
#[derive(Debug)]
pub enum PendingReply {
    /// The candidates for a page.
    Page(InboxPage),
    /// A report, with the pushes that it names as delivered.
    Report(TerminalNo, Vec<PushId>),
    /// A change of the address.
    Address,
    /// A change of the profile.
    Profile,
}

impl PendingReply {
    /// Returns the reply for the result of the change.
    pub fn reply(self, applied: Applied) -> InboxReply {
        match (self, applied) {
            (Self::Page(mut page), Applied::Fetched(waves)) => {
                page.pushes.retain(|push| waves.contains(&push.wave));
                InboxReply::Page(page)
            }
            (Self::Report(..), Applied::Reported { known }) => InboxReply::Reported { known },
            (Self::Address | Self::Profile, Applied::Done) => InboxReply::Done,
            (_, Applied::Refused(Refusal::TerminalAccessEnded | Refusal::UnknownApp)) => {
                InboxReply::Refused(InboxRefusal::Unauthorized)
            }
            _ => InboxReply::Refused(InboxRefusal::Unavailable),
        }
    }

    /// Returns the arguments for [`delivered_waves`], if any push is reported as delivered.
    pub fn delivered(&self) -> Option<(TerminalNo, Vec<PushId>)> {
        match self {
            Self::Report(no, pushes) if !pushes.is_empty() => Some((*no, pushes.clone())),
            _ => None,
        }
    }
}

/// Decides how to serve a request, from tables that are up to date.
pub fn plan_inbox(tables: &Tables, rates: &InboxRates, now: Now, request: InboxRequest) -> InboxPlan {
    try_plan(tables, rates, now, request)
        .unwrap_or_else(|refusal| InboxPlan::Reply(InboxReply::Refused(refusal)))
}

/// Returns the ids under which the delivered ones of these pushes were dispatched to the terminal. They are ordered from
/// the end of its queue, because withdrawing the head lets the edge write the next push.
pub fn delivered_waves(tables: &Tables, no: TerminalNo, pushes: &[PushId]) -> Vec<PushId> {
    let delivered = pushes.iter().filter(|push| tables.state_of(**push, no) == Some(State::Delivered));
    let mut waves: Vec<_> = delivered.filter_map(|push| tables.dispatched_to(*push, no)).collect();
    waves.sort_by_cached_key(|wave| (tables.is_urgent(*wave), Reverse(*wave)));
    waves.dedup();
    waves
}

/// Like [`plan_inbox`], and also returns what the leader's actor must learn from the request.
pub(crate) fn plan_with_notices(
    tables: &Tables,
    rates: &InboxRates,
    now: Now,
    request: InboxRequest,
) -> (InboxPlan, Vec<Question>) {
    let no = match request.caller {
        InboxCaller::Secret(access) => access.no,
        InboxCaller::Credential { no, .. } => no,
    };
    let is_fetch = matches!(request.call, InboxCall::Fetch { .. });
    let plan = plan_inbox(tables, rates, now, request);
    if matches!(plan, InboxPlan::Reply(InboxReply::Refused(_))) {
        return (plan, Vec::new());
    }
    let mut notices = vec![Question::SeenAtInbox(no)];
    if is_fetch {
        let waves = declined_waves(tables, no, now.log_ms);
        if !waves.is_empty() {
            notices.push(Question::DeclinedAtInbox(no, waves));
        }
    }
    (plan, notices)
}

/// Returns the dispatched ids of the oldest pushes that a terminal's inbox leaves out because of an opt-out. There are
/// none during its quiet hours, in which it may still opt in again.
pub(crate) fn declined_waves(tables: &Tables, no: TerminalNo, now_ms: u64) -> Vec<PushId> {
    let Some(app) = tables.terminal_by_no(no).map(|terminal| terminal.app) else { return Vec::new() };
    if !tables.may_decline(app, no) || quiet::is_quiet(tables, app, no, now_ms) {
        return Vec::new();
    }
    let rows =
        tables.owed_page(no, After::default(), tables.applied().last_push, now_ms, OWED_PER_PULL_MAX, 1);
    rows.iter().flatten().filter(|row| tables.is_declined(app, row.of, no)).map(|row| row.head.id()).collect()
}

fn try_plan(
    tables: &Tables,
    rates: &InboxRates,
    now: Now,
    request: InboxRequest,
) -> Result<InboxPlan, InboxRefusal> {
    let InboxRequest { caller, origin, mut call } = request;
    if !tables.has(Feature::Inbox) {
        return Err(InboxRefusal::Level);
    }
    let (app, no, by) = authenticate(tables, &caller).ok_or(InboxRefusal::Unauthorized)?;
    if origin.is_some_and(|origin| !tables.wake_settings(app).origins.contains(&origin)) {
        return Err(InboxRefusal::Origin);
    }
    rates.admit(app, no, now.mono_ms).map_err(|wait_ms| InboxRefusal::TooOften { wait_ms })?;
    rates.charge(app, no, now.mono_ms, (deduplicate(&mut call) / IDS_PER_REQUEST) as u64);
    let signed_by = match &caller {
        InboxCaller::Credential { kid, .. } => Some(kid.clone()),
        InboxCaller::Secret(_) => None,
    };
    let set_address = |address, secret_hash| {
        InboxPlan::Commit(
            WakeChange::SetAddress { app, no, by, signed_by, address, secret_hash },
            PendingReply::Address,
        )
    };
    Ok(match (call, caller) {
        (InboxCall::GetAddress, _) => InboxPlan::Reply(describe_address(tables, app, no)),
        // The secret would outlive the credential, which an app must have chosen.
        (InboxCall::SetAddress(_, Some(_)), _) if !tables.waking_apps().contains(&app) => {
            return Err(InboxRefusal::NotEnabled);
        }
        (InboxCall::SetAddress(address, secret_hash), _) => set_address(Some(Box::new(address)), secret_hash),
        (InboxCall::RemoveAddress, _) => set_address(None, None),
        (_, InboxCaller::Credential { .. }) => return Err(InboxRefusal::Unauthorized),
        (InboxCall::SetProfile(change), _) if !tables.would_change_profile(no, &change) => {
            InboxPlan::Reply(InboxReply::Done)
        }
        (InboxCall::SetProfile(change), InboxCaller::Secret(access)) => {
            InboxPlan::Commit(WakeChange::SetProfile(access, change), PendingReply::Profile)
        }
        (InboxCall::Fetch { .. }, _) if tables.is_delivery_paused() => return Err(InboxRefusal::Paused),
        // The terminal's pushes cannot be read until those of its previous session or user are settled.
        (InboxCall::Fetch { .. }, _) if tables.is_cut_off(no) => return Err(InboxRefusal::Unavailable),
        (InboxCall::Fetch { after, shown }, InboxCaller::Secret(access)) => {
            let is_quiet = quiet::is_quiet(tables, app, no, now.log_ms);
            let (page, cost) = page::read(tables, no, after, shown, now.log_ms, is_quiet);
            rates.charge(app, no, now.mono_ms, cost);
            if page.pushes.is_empty() {
                return Ok(InboxPlan::Reply(InboxReply::Page(page)));
            }
            let waves = page.pushes.iter().map(|push| push.wave).collect();
            InboxPlan::Commit(WakeChange::Fetch(access, waves), PendingReply::Page(page))
        }
        (InboxCall::Report(report), _) if report == Default::default() => {
            InboxPlan::Reply(InboxReply::Reported { known: 0 })
        }
        (InboxCall::Report(report), InboxCaller::Secret(access)) => {
            let pending = PendingReply::Report(no, report.delivered.clone());
            InboxPlan::Commit(WakeChange::Report(access, report), pending)
        }
        (InboxCall::ReportClicks(report, clicks), InboxCaller::Secret(access)) => {
            let pending = PendingReply::Report(no, report.delivered.clone());
            InboxPlan::Commit(WakeChange::ReportClicks(access, report, clicks), pending)
        }
    })
}

/// Removes repeated ids from each list of a call, and returns how many are left.
fn deduplicate(call: &mut InboxCall) -> usize {
    let distinct = |ids: &mut Vec<PushId>| {
        ids.sort_unstable();
        ids.dedup();
        ids.len()
    };
    let of_report = |report: &mut InboxReport| {
        distinct(&mut report.delivered) + distinct(&mut report.displayed) + distinct(&mut report.opened)
    };
    match call {
        InboxCall::Fetch { shown, .. } => distinct(shown),
        InboxCall::Report(report) => of_report(report),
        InboxCall::ReportClicks(report, clicks) => of_report(report) + clicks.len(),
        _ => 0,
    }
}

fn authenticate(tables: &Tables, caller: &InboxCaller) -> Option<(AppId, TerminalNo, Registrant)> {
    match *caller {
        InboxCaller::Secret(access) => {
            Some((tables.inbox_app(&access)?, access.no, Registrant::Inbox(access.secret_hash)))
        }
        InboxCaller::Credential { app, ref terminal, no, issued_at, .. } => {
            // After a restore, the number may belong to another terminal.
            let is_valid = tables.terminal_no(app, terminal) == Some(no)
                && tables.logged_out_at(no) < Some(issued_at)
                && matches!(tables.standing(app, terminal, issued_at.max(1)), Standing::Admitted);
            is_valid.then_some((app, no, Registrant::Credential(issued_at)))
        }
    }
}

fn describe_address(tables: &Tables, app: AppId, no: TerminalNo) -> InboxReply {
    let settings = tables.wake_settings(app);
    let public_key = settings.service(Service::WebPush).and_then(|(row, _)| row.detail("public_key"));
    InboxReply::Address {
        service: tables.wake_addresses(app, [no]).first().map(|(_, row)| row.address.target.service()),
        vapid_public_key: public_key.map(str::to_owned),
    }
}
