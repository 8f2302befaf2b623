//! The tables hold the replicated state, which apply computes by executing committed log entries.
//!
//! - [`StateMachine`] applies entries on its own thread, several in each transaction.
//! - [`Tables`] is the handle through which any thread reads them, at any time.
//!
//! # Durability
//! Nothing is durable when [`StateMachine::apply`] returns, because the Raft log serves as the tables' write-ahead log.
//! [`StateMachine::flush`] makes everything that was applied before it durable, atomically for all column families and
//! the applied position. The log may be purged up to [`StateMachine::durable_position`], and never further.
//!
//! The positions are ordered as durable ≤ applied ≤ committed. A restart continues from the durable position.
//!
//! # Digest
//! The digest is a hash chain over the entries. Each link hashes the previous link, the entry's
//! changes sorted by key, and the position and counters after the entry. For the sets of a push it hashes the
//! added terminals, not the whole set. The digest depends neither on how entries are grouped into
//! transactions nor on what is cached (I8).
//!
//! # Domains
//! Each domain keeps the access to its rows, its commands and its queries together, and as a rule uses only the
//! domains before it:
//!
//! 1. `storage`: the database, keys, caches, and apply's transaction; and `deferred`, the queues of long work.
//! 2. `cluster`: level, settings, signing keys, API tokens, edges, the audit log.
//! 3. `app`: apps and their quotas.
//! 4. `retained`: retained messages.
//! 5. `terminal`: numbers, attributes, revocations.
//! 6. `subscription`: subscriptions, the filter index, shares.
//! 7. `push`: pushes and the delivery state of each of their terminals.
//! 8. `audience`: resolves an expression to terminals, by their attributes, subscriptions and earlier pushes.
//! 9. `session`: MQTT sessions, wills and exchanges. Ending a session settles pushes, and publishing a will creates
//!    one.
//! 10. `events`: the streams of connects, disconnects and publishes.
//! 11. `receipts`: receipts from edges and applications, their streams, and the webhooks of all streams.
//! 12. `login`: login steps, ACL rules and users.
//! 13. `wake`: wake settings, jobs and results, and inboxes.
//! 14. `fallback`: hands over the terminals that a push has not reached by its deadline.
//! 15. `spanning`: commands that change several domains, such as accepting a push or removing an app.
//!
//! `apply` dispatches each command to its domain. `backlog` finds the oldest background work that is due in any domain,
//! and bounds each step of it. `compaction` finds disk space to reclaim. The layouts of rows are in
//! [`cluster_proto::rows`].

mod app;
pub mod applied;
mod apply;
mod audience;
mod backlog;
mod cluster;
mod compaction;
mod deferred;
pub mod effect;
mod erased;
mod events;
mod export;
mod fallback;
mod load;
mod login;
mod machine;
mod push;
pub mod receipts;
mod resume;
mod retained;
mod saved;
mod session;
mod spanning;
mod storage;
mod stream_page;
mod subscription;
mod terminal;
mod timers;
mod wake;
mod weight;
#[cfg(feature = "testing")]
pub mod world;

pub use cluster_proto::rows::{ReleasePhase, Withdrawn};

#[cfg(feature = "testing")]
pub use self::storage::value::with_stored;
pub use self::{
    app::quotas::AppRecord,
    applied::{Applied, ImportCounts, Refusal},
    backlog::{PURGED_PER_STEP_MAX, Queue, ROWS_PER_STEP_MAX, StreamExtremes, rows_of_push},
    cluster::signing::KeyRecord,
    compaction::Compaction,
    effect::Effect,
    events::{choices::set_choice, stream::EventPage},
    export::{Export, Import},
    fallback::{
        held::HeldFallback,
        names::in_audience as named_users,
        stream::{HandOver, HandOverPage},
        waiting::{ItemPlace, WaitingItems},
    },
    load::TablesOptions,
    login::logins_fit,
    machine::{Contents, Flusher, StateMachine, open, open_checkpoint},
    push::{
        campaigns::FoundCampaigns,
        collapse::ToCollapse,
        edition::Edition,
        full::FULL_DELAY_MS_MAX,
        funnel::{Funnel, FunnelBy, FunnelCounts, FunnelOf},
        labels::CampaignPush,
        listing::{FoundPush, FoundPushes, ListKind, PushQuery},
        overdue::Unfinished,
        owed::OwedRow,
        pending_count::{OwedCount, PendingCount},
        provenance::PushSource,
        sets::Counts,
        status::{PushRecord, ReleaseRecord},
        take_back::TakenBack,
    },
    receipts::{timeline::Timeline, webhooks::WebhookRecord},
    retained::pages::RetainedPage,
    session::SessionRecord,
    spanning::{
        bridges::is_rival,
        lost_entries::LostPeriod,
        recovery::{Plan, Recovery},
    },
    storage::{
        budget::STEP_ROWS,
        error::{OpenError, StoreError},
        full_backlogs::{FullBacklog, Occurrences},
        handle::Tables,
        meter::Meter,
        options::{BYTES_PER_SYNC, ROCKSDB_FILES},
        position::{EntryPosition, Position},
    },
    subscription::pages::{Subscriber, SubscriberCursor, SubscriberPage},
    terminal::{registry::TerminalRecord, revocations::Standing, users::aliases::AliasPage},
    timers::DueApps,
    weight::{ENTRY_WEIGHT_MAX, weight, weight_of_set},
};
