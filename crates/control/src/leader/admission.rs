//! Handles the requests that edges send to the leader during a login: looks up the user, checks revocations and the
//! terminal's owner, and returns the terminal's attributes (tags and alias).

use cluster_proto::{
    AppId, Feature, TerminalId, TerminalNo, TerminalSet,
    command::TerminalChange,
    link::{RefuseReason, SessionReplyBody, UnbindReason},
    login::{LoginAnswer, LoginAsk, LoginChange},
    owner::{Login, Registration, UNUSED_OWNER_KEPT_MS},
    rows::Attributes,
    sign_in::HandedPushes,
};
use raft_store::{Command, CommandBody};
use tables::{Applied, Refusal, Tables};

use super::{
    context::Context,
    denial,
    event::{LinkId, ProposalResult},
    output::{Admission, Waiting},
    roster::Roster,
};

/// Responds to an edge's login request, at once or after a commit. `begin_change` lists a terminal's pushes in
/// flight, for a login that changes the terminal's user or may end its session by registering it.
pub(super) fn ask(
    cx: &mut Context,
    roster: &Roster,
    link: LinkId,
    request: u64,
    ask: LoginAsk,
    begin_change: impl FnOnce(&Context, TerminalSet) -> HandedPushes,
) {
    let admission = |tables: &Tables, app, terminal: &TerminalId, admitted_since: Option<u64>| {
        let issued_at = admitted_since?;
        let admission = Admission { link, request, app, terminal: terminal.clone(), issued_at };
        tables.bridge_with(app, terminal).is_none().then_some(admission)
    };
    let refuse = |cx: &mut Context, app, terminal: &TerminalId, issued_at: Option<u64>| {
        // A login without an issue time counts as older than any revocation.
        let shown = denial::ProvenCredential { app, terminal, no: None, issued_at: issued_at.unwrap_or(1) };
        let is_bridge = cx.tables.bridge_with(app, terminal).is_some();
        let reason = denial::reason(&cx.tables, &shown);
        cx.out.refuse(link, request, if is_bridge { RefuseReason::NotAuthorized } else { reason });
    };
    match ask.for_level(cx.tables.level()) {
        LoginAsk::User(app, name) => reply(cx, link, request, LoginAnswer::User(cx.tables.user(app, &name))),
        LoginAsk::Voided(ordinal) => {
            reply(cx, link, request, LoginAnswer::Voided(cx.tables.voided_users(ordinal)))
        }
        LoginAsk::KnownElsewhere(here, others) => {
            let is_elsewhere = cx.tables.is_known_elsewhere(&here, &others);
            reply(cx, link, request, LoginAnswer::KnownElsewhere(is_elsewhere));
        }
        LoginAsk::Admit { app, terminal, issued_at, register } => {
            let since = cx.tables.admitted_since(app, &terminal.id, issued_at);
            match admission(&cx.tables, app, &terminal.id, since) {
                None => refuse(cx, app, &terminal.id, issued_at),
                Some(admission) if register && attributes(&cx.tables, app, &terminal.id).is_none() => {
                    let ending = ended_by_registration(&cx.tables, app, &terminal.id);
                    let mut body = CommandBody::Terminal(TerminalChange::RegisterNew(app, terminal));
                    if let Some(no) = ending {
                        let handed = begin_change(cx, TerminalSet::one(no));
                        body = CommandBody::WithHanded(Box::new(handed), Box::new(body));
                    }
                    cx.out.propose(Command::own(body), Waiting::Registered(admission));
                }
                Some(admission) => admit(cx, &admission),
            }
        }
        LoginAsk::AdmitLogin { login, issued_at } => {
            let since = cx.tables.login_admitted_since(&login, issued_at);
            match admission(&cx.tables, login.app, &login.terminal.id, since) {
                None if is_of_another(&cx.tables, &login) => {
                    cx.out.refuse(link, request, RefuseReason::NotAuthorized);
                }
                None => refuse(cx, login.app, &login.terminal.id, issued_at),
                Some(admission) => check_owner(cx, roster, admission, login, begin_change),
            }
        }
    }
}

/// Returns whether the terminal belongs to another owner, in which case a refusal must not reveal its state.
fn is_of_another(tables: &Tables, login: &Login) -> bool {
    let row = tables.owner(login.app, &login.terminal.id);
    login.claimant.take(row.as_ref().map(|row| &row.owner)).is_none()
}

/// Refuses a login whose terminal belongs to another owner. Otherwise admits the login, once any update of the
/// terminal's owner, attributes or registration has been committed.
fn check_owner(
    cx: &mut Context,
    roster: &Roster,
    admission: Admission,
    login: Login,
    begin_change: impl FnOnce(&Context, TerminalSet) -> HandedPushes,
) {
    let app = login.app;
    let id = &login.terminal.id;
    let row = cx.tables.owner(app, id);
    let Some(owner) = login.claimant.take(row.as_ref().map(|row| &row.owner)) else {
        return reply(cx, admission.link, admission.request, LoginAnswer::OtherOwner);
    };
    let mut before = attributes(&cx.tables, app, id);
    // A login changes only the terminal's own tags, and not those of its user's record.
    if let Some((before, no)) = before.as_mut().zip(cx.tables.terminal_no(app, id)) {
        before.tags = cx.tables.own_tags(no, std::mem::take(&mut before.tags));
    }
    let after = before.as_ref().map(|attributes| login.attributes_after(attributes));
    // The owner's row must not expire before the CONNECT that follows, which may open a session.
    let soon_ms = cx.now.log_ms + UNUSED_OWNER_KEPT_MS / 2;
    let is_recorded = row.is_some_and(|row| {
        row.owner == owner && (before.is_some() || row.unused_at_ms.is_none_or(|at_ms| at_ms > soon_ms))
    });
    if is_recorded && before == after && (before.is_some() || login.registration == Registration::Keep) {
        return admit(cx, &admission);
    }
    // If no steps are configured, this login is by client certificate, and no user can claim the terminal's id.
    // So its owner need not be recorded.
    if login.registration == Registration::Keep && cx.tables.logins().steps.is_empty() {
        return admit(cx, &admission);
    }
    let changes_user = before.map(|attributes| attributes.alias) != after.map(|attributes| attributes.alias);
    let changed = if changes_user {
        cx.tables.terminal_no(app, id)
    } else {
        ended_by_registration(&cx.tables, app, id).filter(|_| login.registration != Registration::Keep)
    };
    if changes_user && let Some((_, binding)) = roster.bound_as(&cx.tables, app, id) {
        // Close the current connection: it may have queued pushes for the old alias. It may even be the connection that
        // is renewing its token with this login.
        roster.close_on_both_streams(&mut cx.out, id, binding, UnbindReason::TakenOver);
    }
    let mut body = CommandBody::Login(LoginChange::Admit { login: Box::new(login) });
    if let Some(no) = changed {
        body = CommandBody::WithHanded(Box::new(begin_change(cx, TerminalSet::one(no))), Box::new(body));
    }
    cx.out.propose(Command::own(body), Waiting::Registered(admission));
}

pub(super) fn committed(cx: &mut Context, admission: &Admission, result: &ProposalResult) {
    let reason = match result {
        Ok(Applied::Registered { .. } | Applied::Done) => return admit(cx, admission),
        // Signing out the previous user revoked the terminal's credentials, including this login's. Admit the
        // login with the later issue time that apply returned.
        Ok(Applied::SignedIn { issued_at, .. })
            if cx.tables.is_only_signed_out(admission.app, &admission.terminal, admission.issued_at) =>
        {
            let terminal = admission.terminal.clone();
            return admit(cx, &Admission { terminal, issued_at: *issued_at, ..*admission });
        }
        Ok(Applied::Refused(Refusal::OtherOwner)) => {
            return reply(cx, admission.link, admission.request, LoginAnswer::OtherOwner);
        }
        Ok(Applied::Refused(Refusal::TerminalQuota(_) | Refusal::TooManyTags)) => RefuseReason::Quota,
        Ok(_) => RefuseReason::NotAuthorized,
        Err(_) => RefuseReason::Unavailable,
    };
    cx.out.refuse(admission.link, admission.request, reason);
}

fn admit(cx: &mut Context, Admission { link, request, app, terminal, issued_at }: &Admission) {
    let attributes = attributes(&cx.tables, *app, terminal).unwrap_or_default();
    reply(cx, *link, *request, LoginAnswer::Admitted { issued_at: *issued_at, attributes });
}

fn reply(cx: &mut Context, link: LinkId, request: u64, answer: LoginAnswer) {
    cx.out.reply(link, request, SessionReplyBody::Login(Box::new(answer)));
}

/// Returns the client's temporary number, from level 9. Registering the client ends any session under that number.
fn ended_by_registration(tables: &Tables, app: AppId, id: &TerminalId) -> Option<TerminalNo> {
    tables.terminal_no(app, id).filter(|no| !no.is_registered() && tables.has(Feature::LiveRegistration))
}

fn attributes(tables: &Tables, app: AppId, id: &TerminalId) -> Option<Attributes> {
    let record = tables.terminal_by_id(app, id).filter(|record| record.no.is_registered())?;
    Some(Attributes { tags: record.tags, alias: record.alias })
}
