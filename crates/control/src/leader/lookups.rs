//! Serves what edges look up for MQTT clients: the values for templates, the metadata of pushes, and recalls.
//!
//! An edge never misses a recall: either a push's metadata says that it is recalled, or the recall arrives
//! after the metadata. To ensure this, responses are sent in the order in which they were read, and metadata
//! accompanies deliveries only once the edge has asked for recalls.

use std::collections::BTreeMap;

use cluster_proto::{
    PushId, TerminalNo, TerminalSet,
    link::{Deliver, Lookup, LookupReply, PushMetadata, Recall},
};
use tables::Tables;
use wake::template::Template;

use super::{context::Context, event::LinkId, roster::Roster};

#[derive(Debug, Default)]
pub(super) struct Lookups {
    /// The links that wait for new recalls, each with the command index up to which it has them.
    waiting: BTreeMap<LinkId, u64>,
}

impl Lookups {
    pub(super) fn serve(&mut self, cx: &mut Context, roster: &mut Roster, link: LinkId, lookup: Lookup) {
        if matches!(lookup, Lookup::Recalls(_)) {
            roster.edges.note_watching(link);
        }
        let tables = &cx.tables;
        let reply = match lookup {
            Lookup::Metadata(pushes) => LookupReply::Metadata(
                pushes.into_iter().map(|push| (push, tables.push_metadata(push))).collect(),
            ),
            Lookup::Shown(lists) => {
                let recalled = |(no, pushes): (TerminalNo, Vec<PushId>)| {
                    pushes.into_iter().filter_map(|push| tables.recall_for(push, no)).collect()
                };
                LookupReply::Shown(lists.into_iter().map(recalled).collect())
            }
            Lookup::Values(all) => LookupReply::Values(template_values(tables, &all)),
            Lookup::Profiles(app, reports) => return super::profiles::record(cx, link, app, reports),
            Lookup::Recalls(None) => {
                LookupReply::Recalls { upto: tables.applied().commands, recalls: Vec::new() }
            }
            Lookup::Recalls(Some(after)) => {
                let Some((upto, recalls)) = tables.recalls_after(after) else {
                    self.waiting.insert(link, after);
                    return;
                };
                page_for(roster, link, upto, &recalls)
            }
        };
        cx.out.deliver(link, Deliver::Lookup(reply));
    }

    /// Sends new recalls to the links that wait for them, and forgets closed links.
    pub(super) fn send_recalls(&mut self, cx: &mut Context, roster: &Roster) {
        self.waiting.retain(|link, _| roster.edges.on(*link).is_some());
        // One read serves all links, because each of them was up to date when it began to wait.
        let earliest = self.waiting.values().min();
        let Some((upto, recalls)) = earliest.and_then(|after| cx.tables.recalls_after(*after)) else {
            return;
        };
        for (link, _) in self.waiting.extract_if(.., |_, after| *after < upto) {
            cx.out.deliver(link, Deliver::Lookup(page_for(roster, link, upto, &recalls)));
        }
    }
}

/// Returns, for each pair of terminal and push, the terminal's tags that the push's template uses. Each key has only
/// its first value that is not blank.
fn template_values(tables: &Tables, all: &[(TerminalNo, PushId)]) -> Vec<Vec<(String, String)>> {
    let keys_of = |push| -> Option<Vec<String>> {
        let message = tables.push(push)?.message;
        Some(Template::parse(&message.payload).ok()?.keys().into_keys().map(str::to_owned).collect())
    };
    let mut by_push = BTreeMap::new();
    let values = |&(no, push): &(TerminalNo, PushId)| {
        let keys = by_push.entry(push).or_insert_with(|| keys_of(push).unwrap_or_default());
        let mut tags = tables.tags_of(no);
        tags.retain(|(key, value)| keys.contains(key) && !value.trim().is_empty());
        tags.dedup_by(|later, earlier| later.0 == earlier.0);
        tags
    };
    all.iter().map(values).collect()
}

/// Returns a frame with the metadata of those of `pushes` that are not recalled, to be sent before their delivery. The
/// ids must ascend. The edge looks up any metadata that it lacks.
pub(super) fn metadata_frame(tables: &Tables, pushes: impl IntoIterator<Item = PushId>) -> Option<Deliver> {
    let read = |push| Some((push, tables.push_metadata(push).filter(|it| !it.is_recalled)?));
    let all: Vec<(PushId, PushMetadata)> = pushes.into_iter().filter_map(read).collect();
    (!all.is_empty()).then_some(Deliver::Metadata(all))
}

/// Returns the reply with a page of recalls, limited to the terminals of the edge on `link`.
fn page_for(roster: &Roster, link: LinkId, upto: u64, recalls: &[(Recall, TerminalSet)]) -> LookupReply {
    let edge = roster.edges.on(link).and_then(|(node, _)| roster.by_edge().get(&node));
    let parts = recalls.iter().filter_map(|(recall, released)| Some((*recall, released & &edge?.bound)));
    LookupReply::Recalls { upto, recalls: parts.filter(|(_, part)| !part.is_empty()).collect() }
}
