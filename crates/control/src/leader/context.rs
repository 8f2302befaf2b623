//! The context that each of the leader's state machines borrows: the time, the tables, and the outputs for actions and
//! timings.

use cluster_proto::{NodeId, PushId};
use net::Live;
use tables::Tables;

use super::{event::Now, output::Output, timeouts::Timeouts, timings::Timings};

/// The settings that the leader applies. All but the timeouts may change during a term.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The setting `push.ttl_max`, in milliseconds. It limits how long a PUBLISH with a Message Expiry Interval stays
    /// pending. For a PUBLISH without one, see `publish_lifetime_ms`.
    pub ttl_max_ms: u64,
    /// How long settled pushes are kept, in milliseconds.
    pub retention_ms: u64,
    /// How long settled messages that terminals have published are kept, in milliseconds.
    pub publish_retention_ms: u64,
    /// How long the rows of receipt streams and event streams are kept, in milliseconds.
    pub receipts_retention_ms: u64,
    /// The most bytes that are kept of each receipt stream or event stream.
    pub receipts_bytes_max: u64,
    pub timeouts: Timeouts,
}

#[derive(Debug)]
pub(super) struct Term {
    pub(super) leader: NodeId,
    pub(super) number: u64,
    /// The last push accepted before this term. No earlier leader has dispatched a later one.
    pub(super) inherited: PushId,
    /// The settings as of the last [`Context::read_settings`].
    pub(super) settings: Settings,
}

#[derive(Debug)]
pub(super) struct Context {
    pub(super) now: Now,
    pub(super) term: Term,
    pub(super) tables: Tables,
    pub(super) out: Output,
    pub(super) timings: Timings,
    /// Whether a restore or recovery has paused delivery: no push is dispatched, and no pull is served.
    pub(super) is_delivery_paused: bool,
    /// This leader cannot read the keys of some push services, and may pass the leadership to a node that can.
    pub(super) yields_for_keys: bool,
    live_settings: Live<Settings>,
}

impl Context {
    pub(super) fn new(
        leader: NodeId,
        number: u64,
        tables: Tables,
        live_settings: Live<Settings>,
        now: Now,
    ) -> Self {
        let settings = live_settings.get();
        let term = Term { leader, number, inherited: tables.applied().last_push, settings };
        let is_delivery_paused = tables.is_delivery_paused();
        Self {
            now,
            term,
            tables,
            out: Output::default(),
            timings: Timings::new(),
            is_delivery_paused,
            yields_for_keys: false,
            live_settings,
        }
    }

    pub(super) fn read_settings(&mut self) {
        self.term.settings = self.live_settings.get();
    }

    /// Returns whether a restore or recovery has paused delivery or outbound traffic, which includes wakes.
    pub(super) fn is_anything_paused(&self) -> bool {
        self.is_delivery_paused || self.tables.is_outbound_paused()
    }
}
