//! Records the languages and time zones that terminals report over MQTT. Libraries report on every connection, so only
//! changes are written to the log.

use std::collections::BTreeSet;

use cluster_proto::{
    AppId, TerminalNo,
    command::TerminalChange,
    link::{Deliver, LookupReply},
    profile::ProfileChange,
};
use raft_store::{Command, CommandBody};

use super::{context::Context, event::LinkId, output::Waiting};

pub(super) fn record(
    cx: &mut Context,
    link: LinkId,
    app: AppId,
    mut reports: Vec<(TerminalNo, ProfileChange)>,
) {
    let changes = reports.iter().filter(|(no, change)| cx.tables.would_change_profile(*no, change));
    let changing: BTreeSet<TerminalNo> = changes.map(|(no, _)| *no).collect();
    // Keep all reports of a terminal whose profile changes. A report that equals the stored value may undo an earlier
    // report in this batch.
    reports.retain(|(no, _)| changing.contains(no));
    if reports.is_empty() {
        return reply(cx, link, true);
    }
    let body = CommandBody::Terminal(TerminalChange::RecordProfiles(app, reports));
    cx.out.propose(Command::own(body), Waiting::Profiles(link));
}

pub(super) fn reply(cx: &mut Context, link: LinkId, are_stored: bool) {
    cx.out.deliver(link, Deliver::Lookup(LookupReply::Profiles { are_stored }));
}
