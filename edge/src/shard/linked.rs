//! The part of a shard's state that belongs to one link to a leader.

use std::{collections::HashMap, sync::Arc};

use cluster_proto::{EdgeMs, PushId, TerminalNo};

use crate::{messages::LinkNo, shared_link::SharedLink};

/// Terminal numbers and push ids are valid only together with their link.
#[derive(Debug)]
pub(super) struct Linked {
    /// Deliveries of any other link are discarded.
    pub(super) no: LinkNo,
    pub(super) shared: Arc<SharedLink>,
    /// The slot of each terminal's connection.
    pub(super) by_no: foldhash::HashMap<TerminalNo, u32>,
    pub(super) waiting: HashMap<PushId, Waiting>,
}

/// The deliveries that wait for a payload.
#[derive(Debug, Default)]
pub(super) struct Waiting {
    pub(super) connections: Vec<(u32, u64)>,
    /// Set if best-effort subscribers get the push too, until this time.
    pub(super) best_effort: Option<EdgeMs>,
}

impl Linked {
    pub(super) fn new(shared: Arc<SharedLink>) -> Self {
        Self { no: LinkNo::default(), shared, by_no: HashMap::default(), waiting: HashMap::new() }
    }
}
