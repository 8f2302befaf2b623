//! Lists, page by page, the clients that are bound without a number or with a temporary one.

use cluster_proto::{AppId, TerminalNo};

use super::roster::Roster;
use crate::{UnregisteredFrom, UnregisteredPart};

/// Returns one page of up to `limit` of an app's unregistered clients, or `None` while some edge is not live.
///
/// Clients without a number come first. A client that gets a temporary number between two pages may therefore be listed
/// twice, but is not missed.
pub(super) fn part(
    roster: &Roster,
    app: AppId,
    from: &UnregisteredFrom,
    limit: usize,
) -> Option<UnregisteredPart> {
    let presence = roster.edges.all_live().then(|| roster.presence())?;
    let (named, first_temporary) = match from {
        UnregisteredFrom::Named(after) => {
            (presence.named_after(app, after.as_ref(), limit), TerminalNo::UNREGISTERED_FIRST)
        }
        UnregisteredFrom::Temporary(no) => (Vec::new(), *no),
    };
    if named.len() == limit {
        let next = named.last().map(|(id, _)| UnregisteredFrom::Named(Some(id.clone())));
        return Some(UnregisteredPart { named, temporary: Vec::new(), next });
    }
    let (temporary, next) = presence.temporary_from(app, first_temporary, limit - named.len());
    Some(UnregisteredPart { named, temporary, next: next.map(UnregisteredFrom::Temporary) })
}
