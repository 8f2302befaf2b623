//! Makes up for lost hints of registrations, by scanning in steps the clients that are bound without a number.

use cluster_proto::{AppId, TerminalId};
use fabric_core::link::Presence;

/// The most clients, and the most apps, that one tick looks up.
const CHECKED_PER_STEP: usize = 1_000;

#[derive(Debug, Default)]
pub(super) struct MissedRegistrations {
    /// Whether a new scan is due. It begins only after any current scan has ended, because a scan that kept restarting
    /// might never reach the last client.
    is_due: bool,
    /// The app at which the current scan continues, and the last of its clients that was returned.
    cursor: Option<(AppId, Option<TerminalId>)>,
}

impl MissedRegistrations {
    /// Schedules a scan, because any client may have been registered without the leader noticing.
    pub(super) fn note(&mut self) {
        self.is_due = true;
    }

    /// Returns the clients to look up in this step.
    pub(super) fn next_clients(&mut self, presence: &Presence) -> Vec<(AppId, TerminalId)> {
        let mut clients = Vec::<(AppId, TerminalId)>::new();
        let begin = || std::mem::take(&mut self.is_due).then_some((AppId(0), None));
        let Some((first, after)) = self.cursor.take().or_else(begin) else { return clients };
        for (visited, (&app, _)) in presence.by_app().range(first..).enumerate() {
            if visited == CHECKED_PER_STEP {
                self.cursor = Some((app, None));
                break;
            }
            let after = after.as_ref().filter(|_| app == first);
            let named = presence.named_after(app, after, CHECKED_PER_STEP - clients.len());
            clients.extend(named.into_iter().map(|(id, _)| (app, id)));
            if clients.len() == CHECKED_PER_STEP {
                self.cursor = clients.last().map(|(app, id)| (*app, Some(id.clone())));
                break;
            }
        }
        clients
    }
}
