//! Sends lookups to the leader on behalf of clients. Lookups read recalls, template values and the metadata of pushes,
//! and store profile changes. An edge whose clients use none of these sends nothing.
//!
//! Metadata is not cached, because it also says whether the push has been recalled. The edge remembers across
//! links how far it has read the recalls, so that terminals that stay connected miss none.

mod profiles;
mod queue;
mod values;

use std::collections::{BTreeMap, VecDeque};

use cluster_proto::{
    AppId, Feature, PushId, TerminalNo,
    link::{LOOKUP_IDS_MAX, Lookup, LookupReply, PushMetadata, RefuseReason, SessionRequestBody},
};

use self::{
    profiles::Profiles,
    queue::{Queue, Request},
    values::Values,
};
use super::{bindings::Bindings, context::Context, link::Link};
use crate::messages::{ShownPushIds, ToShard};

/// The limit on unanswered `Metadata`, `Shown` or `Values` lookups, per kind. Low, because they occupy the leader.
const UNDER_WAY_MAX: usize = 4;

#[derive(Debug, Default)]
pub(super) struct Lookups {
    /// The shards that wait for each push's metadata. Bounded by the sessions' queues.
    awaited: BTreeMap<PushId, Vec<u16>>,
    /// The pushes in `awaited` that have not been requested on this link.
    unsent: VecDeque<PushId>,
    metadata_under_way: usize,
    /// The metadata that the leader has sent for the next frame with pushes.
    pub(super) carried: Vec<(PushId, PushMetadata)>,
    pub(super) profiles: Profiles,
    pub(super) values: Values,
    /// The unsent requests of terminals to check whether the pushes that they display are recalled.
    shown: Queue<ShownPushIds>,
    /// The requests from `shown` in each unanswered lookup, in the order in which the leader responds.
    shown_under_way: VecDeque<Vec<ShownPushIds>>,
    /// Set once a client has asked for metadata.
    watch: Option<RecallWatch>,
}

#[derive(Debug, Default)]
struct RecallWatch {
    /// The position up to which recalls have been passed to the shards.
    after: Option<u64>,
    is_requested: bool,
}

impl Request for ShownPushIds {
    fn sender(&self) -> (AppId, TerminalNo) {
        (self.app, self.no)
    }

    fn weight(&self) -> usize {
        self.pushes.len()
    }
}

impl Lookups {
    pub(super) fn len(&self) -> usize {
        self.awaited.len()
            + self.profiles.len()
            + self.values.len()
            + self.shown.len()
            + self.shown_under_way.len()
    }

    pub(super) fn watch_recalls(&mut self) {
        self.watch.get_or_insert_default();
    }

    pub(super) fn fetch_metadata(&mut self, shard: u16, push: PushId) {
        let shards = self.awaited.entry(push).or_default();
        if shards.is_empty() {
            self.unsent.push_back(push);
        }
        shards.push(shard);
    }

    pub(super) fn check_shown(&mut self, cx: &mut Context, list: ShownPushIds) {
        let ShownPushIds { conn, request, .. } = list;
        if !self.shown.admit(cx.now_ms, list) && request.is_some() {
            cx.respond(conn, ToShard::ShownChecked(conn, request, Err(RefuseReason::Quota)));
        }
    }

    /// Queues the unanswered lookups for the next link.
    pub(super) fn link_lost(&mut self) {
        self.profiles.link_lost();
        self.values.link_lost();
        self.unsent = self.awaited.keys().copied().collect();
        self.metadata_under_way = 0;
        self.carried.clear();
        self.shown_under_way.drain(..).flatten().for_each(|list| self.shown.push(list));
        self.watch.iter_mut().for_each(|watch| watch.is_requested = false);
    }

    pub(super) fn send(&mut self, link: &mut Link) {
        self.profiles.send(link);
        self.values.send(link);
        let Some(watch) = &mut self.watch else { return };
        if !link.machine.is_live() || !link.supports(Feature::Recalls) {
            return;
        }
        let mut request = |lookup| link.machine.request(SessionRequestBody::Lookup(lookup));
        // Ask for recalls first. If a push is recalled after the leader has served one of the lookups below,
        // this request then reports it.
        if !std::mem::replace(&mut watch.is_requested, true) {
            request(Lookup::Recalls(watch.after));
        }
        while self.metadata_under_way < UNDER_WAY_MAX && !self.unsent.is_empty() {
            self.metadata_under_way += 1;
            request(Lookup::Metadata(self.unsent.drain(..self.unsent.len().min(LOOKUP_IDS_MAX)).collect()));
        }
        while self.shown_under_way.len() < UNDER_WAY_MAX
            && let Some(lists) = self.shown.next_batch()
        {
            request(Lookup::Shown(lists.iter().map(|list| (list.no, list.pushes.clone())).collect()));
            self.shown_under_way.push_back(lists);
        }
    }

    pub(super) fn handle_reply(&mut self, cx: &mut Context, bindings: &Bindings, reply: LookupReply) {
        match reply {
            LookupReply::Metadata(all) => {
                self.metadata_under_way = self.metadata_under_way.saturating_sub(1);
                for (push, metadata) in all {
                    for shard in self.awaited.remove(&push).unwrap_or_default() {
                        cx.ports.push(shard, ToShard::Metadata(push, metadata.clone()));
                    }
                }
            }
            LookupReply::Profiles { are_stored } => self.profiles.handle_reply(cx, are_stored),
            LookupReply::Values(all) => self.values.handle_reply(cx, all),
            LookupReply::Shown(all) => {
                let lists = self.shown_under_way.pop_front().unwrap_or_default();
                for (ShownPushIds { conn, request, .. }, recalls) in lists.into_iter().zip(all) {
                    cx.respond(conn, ToShard::ShownChecked(conn, request, Ok(recalls)));
                }
            }
            LookupReply::Recalls { upto, recalls } => {
                self.watch = Some(RecallWatch { after: Some(upto), is_requested: false });
                for (recall, targets) in recalls {
                    for (shard, part) in
                        (0u16..).zip(bindings.split(&targets)).filter(|(_, part)| !part.is_empty())
                    {
                        cx.ports.push(shard, ToShard::Recalled(recall, part));
                    }
                }
            }
        }
    }
}
