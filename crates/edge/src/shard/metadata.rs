//! Looks up the metadata that has not arrived with a push. Sessions that wait together share one lookup.
//! Also looks up each terminal's values for a template.

use cluster_proto::{
    PushId,
    link::{PushMetadata, Recall},
};

use super::{Shard, Transport};
use crate::{
    codec::Outgoing,
    messages::{ConnId, ToHub, ValuesRequest},
    metadata::described_copy,
};

impl<T: Transport> Shard<T> {
    pub(super) fn wants_metadata(&self, slot: u32) -> bool {
        self.connections.get(slot as usize).is_some_and(|connection| connection.session.wants_metadata())
    }

    pub(super) fn fetch_metadata(&mut self, slot: u32, push: PushId) {
        let Some(conn) = self.conn_id(slot) else { return };
        let waiting = self.linked.awaiting_metadata.entry(push).or_default();
        waiting.push(conn);
        if waiting.len() == 1 {
            self.tell_hub(ToHub::FetchMetadata { shard: self.index, push });
        }
    }

    pub(super) fn fetch_values(&mut self, slot: u32, push: PushId) {
        if let Some(no) = self.no_of(slot) {
            self.ask(slot, |conn, app, _| ToHub::FetchValues(ValuesRequest { conn, app, no, push }));
        }
    }

    pub(super) fn values_fetched(&mut self, conn: ConnId, push: PushId, tags: &[(String, String)]) {
        if self.connection(conn.slot, conn.serial).is_some() {
            self.with_session(conn.slot, |session, at, out| {
                session.handle_values(at, push, |template| template.filled(tags), out)
            });
        }
    }

    pub(super) fn metadata_fetched(&mut self, wave: PushId, metadata: Option<&PushMetadata>) {
        let recall = metadata.filter(|it| it.is_recalled).map(|it| Recall { id: it.id, wave });
        // Sessions share two copies of the message: one with the timestamp for measuring latency, and one without.
        let mut copies: [Option<Outgoing>; 2] = [None, None];
        let mut describe = |plain: &Outgoing| {
            let copy = || described_copy(plain, wave, metadata);
            copies[usize::from(plain.stamp().is_some())].get_or_insert_with(copy).clone()
        };
        for conn in self.linked.awaiting_metadata.remove(&wave).unwrap_or_default() {
            if self.connection(conn.slot, conn.serial).is_some() {
                self.send_notices(conn.slot, recall.as_slice());
                self.with_session(conn.slot, |session, at, out| {
                    session.handle_metadata(at, wave, &mut describe, out)
                });
            }
        }
    }
}
