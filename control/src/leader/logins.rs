//! What edges are told of logins, and what they ask for one. They decide themselves.

use cluster_proto::{
    AppId, Level, TerminalId,
    fleet::FleetChange,
    link::{LeaderControl, RefuseReason, SessionReplyBody},
    login::{LoginAnswer, LoginAsk, LoginCounts},
    rows::Labels,
};
use raft_store::{Applied, Command, CommandBody, Refusal, Tables};

use super::{
    context::Context,
    event::{Answer, LinkId},
    output::{Admission, Waiting},
};

/// What the edges know, as far as it tells whether that is still so.
#[derive(Debug, PartialEq)]
pub(super) struct Told {
    counts: LoginCounts,
    apps: Vec<(AppId, String)>,
    is_paused: bool,
}

impl Told {
    pub(super) fn new(tables: &Tables) -> Self {
        let counts = tables.login_counts();
        let apps = if counts.changes > 0 { tables.apps() } else { Vec::new() };
        Self { counts, apps, is_paused: counts.changes > 0 && tables.is_outbound_paused() }
    }

    /// Tells these links what has changed.
    pub(super) fn follow(&mut self, cx: &mut Context, links: impl Iterator<Item = (LinkId, Level)>) {
        let before = std::mem::replace(self, Self::new(&cx.tables));
        let mut frames = Vec::new();
        // Edges ask only a leader that has told them the logins.
        let is_first = before.counts.voided == 0 && self.counts.voided > 0;
        if is_first
            || (before.counts.changes, &before.apps, before.is_paused)
                != (self.counts.changes, &self.apps, self.is_paused)
        {
            frames.push(logins(&cx.tables));
        }
        if before.counts.voided != self.counts.voided {
            frames.push(LeaderControl::UsersVoided(self.counts.voided));
        }
        links.for_each(|(link, level)| tell(cx, link, level, &frames));
    }
}

/// On a new link, before the keys, without which an edge lets nobody in.
pub(super) fn welcome(cx: &mut Context, link: LinkId, level: Level) {
    let counts = cx.tables.login_counts();
    if counts != LoginCounts::default() {
        tell(cx, link, level, &[logins(&cx.tables), LeaderControl::UsersVoided(counts.voided)]);
    }
}

fn logins(tables: &Tables) -> LeaderControl {
    LeaderControl::Logins(Box::new(tables.logins_in_force()), tables.apps())
}

fn tell(cx: &mut Context, link: LinkId, level: Level, frames: &[LeaderControl]) {
    if level >= Level::SETTINGS {
        frames.iter().for_each(|frame| cx.out.control(link, frame.clone()));
    }
}

pub(super) fn ask(cx: &mut Context, link: LinkId, request: u64, ask: LoginAsk) {
    let answer = match ask {
        LoginAsk::User(app, name) => LoginAnswer::User(cx.tables.user(app, &name)),
        LoginAsk::Voided(ordinal) => LoginAnswer::Voided(cx.tables.voided_users(ordinal)),
        LoginAsk::Admit { app, terminal, issued_at, register } => {
            let admitted = cx.tables.admitted_since(app, &terminal.id, issued_at);
            let Some(issued_at) = admitted.filter(|_| cx.tables.bridge_with(app, &terminal.id).is_none())
            else {
                return cx.out.refuse(link, request, RefuseReason::NotAuthorized);
            };
            match labels(&cx.tables, app, &terminal.id) {
                None if register => {
                    let admission =
                        Admission { link, request, app, terminal: terminal.id.clone(), issued_at };
                    let body = CommandBody::Fleet(FleetChange::RegisterNew(app, terminal));
                    return cx.out.propose(Command::own(body), Waiting::Registered(admission));
                }
                labels => LoginAnswer::Admitted { issued_at, labels: labels.unwrap_or_default() },
            }
        }
    };
    cx.out.reply(link, request, SessionReplyBody::Login(Box::new(answer)));
}

pub(super) fn registered(cx: &mut Context, admission: Admission, result: &Answer) {
    let Admission { link, request, app, terminal, issued_at } = admission;
    let reason = match result {
        Ok(Applied::Registered { .. }) => {
            let labels = labels(&cx.tables, app, &terminal).unwrap_or_default();
            let answer = Box::new(LoginAnswer::Admitted { issued_at, labels });
            return cx.out.reply(link, request, SessionReplyBody::Login(answer));
        }
        Ok(Applied::Refused(Refusal::TerminalQuota(_))) => RefuseReason::Quota,
        Ok(_) => RefuseReason::NotAuthorized,
        Err(_) => RefuseReason::Unavailable,
    };
    cx.out.refuse(link, request, reason);
}

/// Of a terminal that is registered.
fn labels(tables: &Tables, app: AppId, id: &TerminalId) -> Option<Labels> {
    let record = tables.terminal_by_id(app, id).filter(|record| record.no.is_registered())?;
    Some(Labels { tags: record.tags, alias: record.alias })
}
