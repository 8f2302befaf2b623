//! Finds the payloads of deliveries: in the cache, or else by fetching them from the leader.

use std::collections::{BTreeMap, BTreeSet};

use cluster_proto::{
    Message, PushId,
    link::{Fetch, Payload},
};
use fabric_core::mqtt::MessageHandle as _;
use metrics::counter;

use super::{cache::MessageCache, context::Context, event::ToLeader, link::Link};
use crate::{codec::Outgoing, messages::ToShard, metrics as names, timing::Stamp};

#[derive(Debug)]
pub(super) struct Payloads {
    pub(super) cache: MessageCache,
    fetching: BTreeMap<PushId, Fetching>,
}

#[derive(Debug, Default)]
struct Fetching {
    /// The shards whose deliveries wait for the payload.
    shards: BTreeSet<u16>,
    /// The stamp for measuring latency, if the push was dispatched rather than pulled.
    stamp: Option<Stamp>,
}

impl Payloads {
    pub(super) fn new(cache_bytes: usize) -> Self {
        Self { cache: MessageCache::new(cache_bytes), fetching: BTreeMap::new() }
    }

    /// Returns the number of payloads that are being fetched.
    pub(super) fn len(&self) -> usize {
        self.fetching.len()
    }

    pub(super) fn keep(&mut self, push: PushId, message: Message, stamp: Option<Stamp>) -> Outgoing {
        let shared = Outgoing::stamped(message, stamp);
        self.cache.insert(push, shared.clone());
        shared
    }

    /// Prepares a retained message for one subscriber. A large one is cached, so that its subscribers share
    /// one copy.
    pub(super) fn retained(&mut self, id: PushId, message: Message) -> Outgoing {
        if !message.is_large() {
            return Outgoing::new(message);
        }
        self.cache.get(id).unwrap_or_else(|| self.keep(id, message, None))
    }

    /// Returns a cached message. Otherwise returns `None` and fetches the message for this shard.
    pub(super) fn get(
        &mut self,
        cx: &mut Context,
        link: &Link,
        push: PushId,
        shard: u16,
    ) -> Option<Outgoing> {
        let Some(message) = self.cache.get(push) else {
            self.fetch(cx, link, push, shard, None);
            return None;
        };
        // Remove the stamp, because latency is measured only for a push's first dispatch.
        Some(match message.stamp() {
            Some(_) => self.keep(push, message.message().clone(), None),
            None => message,
        })
    }

    pub(super) fn fetch(
        &mut self,
        cx: &mut Context,
        link: &Link,
        push: PushId,
        shard: u16,
        stamp: Option<Stamp>,
    ) {
        let fetching = self.fetching.entry(push).or_insert_with(|| {
            request(cx, link, push);
            Fetching::default()
        });
        fetching.shards.insert(shard);
        fetching.stamp = stamp.or(fetching.stamp.take());
    }

    /// Repeats the requests that an earlier link did not answer.
    pub(super) fn fetch_again(&self, cx: &mut Context, link: &Link) {
        self.fetching.keys().for_each(|push| request(cx, link, *push));
    }

    pub(super) fn abandon_fetches(&mut self) {
        self.fetching.clear();
    }

    pub(super) fn fetched(&mut self, cx: &mut Context, Payload { push, message }: Payload) {
        let Some(Fetching { shards, stamp }) = self.fetching.remove(&push) else { return };
        let message = message.map(|message| self.keep(push, message, stamp));
        for shard in shards {
            cx.ports.push(shard, ToShard::Payload(push, message.clone()));
        }
    }
}

fn request(cx: &mut Context, link: &Link, push: PushId) {
    counter!(names::FETCHES).increment(1);
    link.send(cx, ToLeader::Fetch(Fetch { push }));
}
