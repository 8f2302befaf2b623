//! Sends edges the login configuration, app names, and the changes that take permissions from connected terminals.
//!
//! Each version of a password user has a serial number. Changing or removing the user voids that serial, which ends the
//! logins made with it. The tables keep the serials that the last 4,096 changes voided; an edge that is further behind
//! disconnects all password users.

use std::collections::BTreeMap;

use cluster_proto::{
    AppId, Feature, Level, TerminalNo,
    link::{Deliver, LeaderControl},
    login::LoginCounts,
    rows::Attributes,
};
use tables::Tables;

use super::{context::Context, event::LinkId};

/// The leader sends the voided serials of at most this many recent changes. An edge must request older ones.
const VOIDED_SENT_MAX: u64 = 64;
/// Each update lists all apps. So with more apps than this, and no logins in use, an update waits for the next tick.
const APPS_SENT_AT_ONCE_MAX: usize = 256;

/// A summary of what the edges were last sent, with which changes are detected.
#[derive(Debug, PartialEq)]
pub(super) struct SentToEdges {
    counts: LoginCounts,
    apps: Vec<(AppId, String)>,
    is_paused: bool,
    has_sign_outs: bool,
}

impl SentToEdges {
    pub(super) fn new(tables: &Tables) -> Self {
        let counts = tables.login_counts();
        let mut apps = tables.apps();
        // Edges know the default app without being told.
        apps.retain(|(app, _)| *app != AppId::DEFAULT);
        Self {
            counts,
            apps,
            is_paused: counts.changes > 0 && tables.is_outbound_paused(),
            has_sign_outs: tables.has_sign_outs(AppId::DEFAULT),
        }
    }

    /// Tells the edges that an app was created, changed or deleted. With many apps, this may be left to the next tick.
    pub(super) fn apps_changed(&mut self, cx: &mut Context, links: impl Iterator<Item = (LinkId, Level)>) {
        if self.apps.len() <= APPS_SENT_AT_ONCE_MAX || cx.tables.login_counts() != LoginCounts::default() {
            self.follow(cx, links);
        }
    }

    /// Sends on these links what has changed since the last call.
    pub(super) fn follow(&mut self, cx: &mut Context, links: impl Iterator<Item = (LinkId, Level)>) {
        let before = std::mem::replace(self, Self::new(&cx.tables));
        // Send the login configuration when the first serial is voided, because an edge that has received no
        // configuration might never request voided serials.
        let is_first = before.counts.voided == 0 && self.counts.voided > 0;
        let has_changed = is_first
            || (before.counts.changes, &before.apps, before.is_paused)
                != (self.counts.changes, &self.apps, self.is_paused);
        let serials = voided_since(&cx.tables, before.counts.voided, self.counts.voided);
        for (link, level) in links {
            if has_changed && level.has(Feature::OrderedRevocations) {
                let logins = Box::new(cx.tables.logins_in_force());
                cx.out.deliver(link, Deliver::Logins(logins, cx.tables.apps()));
            } else if has_changed {
                tell_logins(cx, link, level);
            }
            if self.has_sign_outs && !before.has_sign_outs {
                cx.out.control(link, LeaderControl::HasSignOuts);
            }
            // An edge assumes a voided count of 0 only if it gets the signing keys before any login configuration. The
            // first configuration may overtake the keys on another stream, so always send the count with it.
            let may_lack_count = has_changed && before.counts == LoginCounts::default();
            if may_lack_count || before.counts.voided != self.counts.voided {
                cx.out.control(link, LeaderControl::UsersVoided(self.counts.voided));
            }
            if !serials.is_empty() {
                cx.out.deliver(link, Deliver::UsersVoided(serials.clone()));
            }
        }
    }

    /// Sends the attributes of these terminals to their edges for ACL rules, if logins have ever been configured.
    pub(super) fn attributes_changed(
        &self,
        cx: &mut Context,
        nos: Vec<TerminalNo>,
        link_of: impl Fn(TerminalNo) -> Option<LinkId>,
    ) {
        if self.counts == LoginCounts::default() {
            return;
        }
        let mut by_link = BTreeMap::<_, Vec<_>>::new();
        for no in nos {
            if let Some(link) = link_of(no)
                && let Some(record) = cx.tables.terminal_by_no(no)
            {
                by_link
                    .entry(link)
                    .or_default()
                    .push((no, Attributes { tags: record.tags, alias: record.alias }));
            }
        }
        by_link
            .into_iter()
            .for_each(|(link, attributes)| cx.out.deliver(link, Deliver::Attributes(attributes)));
    }
}

/// Sends the login state on a new link. This must precede the signing keys, without which an edge admits no terminal.
pub(super) fn welcome(cx: &mut Context, link: LinkId, level: Level) {
    if cx.tables.has_sign_outs(AppId::DEFAULT) {
        cx.out.control(link, LeaderControl::HasSignOuts);
    }
    let counts = cx.tables.login_counts();
    if counts == LoginCounts::default() {
        return;
    }
    tell_logins(cx, link, level);
    cx.out.control(link, LeaderControl::UsersVoided(counts.voided));
    if counts.voided > 0 {
        cx.out.control(link, LeaderControl::RecentlyVoided(voided_since(&cx.tables, 0, counts.voided)));
    }
}

fn tell_logins(cx: &mut Context, link: LinkId, level: Level) {
    let (mut logins, options) = cx.tables.logins_in_force();
    if !level.has(Feature::LoginOptions) {
        logins = logins.without_options(&options);
    } else if !options.0.is_empty() {
        cx.out.control(link, LeaderControl::StepOptions(options));
    }
    cx.out.control(link, LeaderControl::Logins(Box::new(logins), cx.tables.apps()));
}

/// Returns the serials that were voided by the changes numbered `before + 1..=last`. Covers only the latest
/// `VOIDED_SENT_MAX` of these changes.
fn voided_since(tables: &Tables, before: u64, last: u64) -> Vec<u64> {
    let first = before.max(last.saturating_sub(VOIDED_SENT_MAX)) + 1;
    (first..=last).filter_map(|ordinal| tables.voided_users(ordinal)).flat_map(|users| users.0).collect()
}
