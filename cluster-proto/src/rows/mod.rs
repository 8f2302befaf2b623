//! The layouts of the rows of the replicated tables, by domain. Snapshots carry rows between nodes, and digests are
//! computed from their bytes.
//!
//! A released struct never changes, and an enum grows only at its end, with a new [`crate::Level`]. `raft-store`
//! defines the keys, reads and changes the rows, and tests these layouts against the released ones.

mod app;
mod bundle;
mod cluster;
mod deferred;
mod inline_text;
mod push;
mod receipts;
mod retained;
mod session;
mod set;
mod subscription;
mod terminal;
mod user;

pub use self::{
    app::{AppCount, AppRow, Removal},
    bundle::{BundleAttributes, BundleRow, Sender, Slot},
    cluster::{
        BundleProgress, ConnectedRow, EdgeRow, Head, LANES, RefusalsRow, RefusedInBundles, RefusedRow,
        TimeRow,
    },
    deferred::{Cause, CutOff, CutOffCount, DeadEdge, DeferredRow, QueueId, QueueRow, Work, WorkRow},
    inline_text::InlineText,
    push::{
        AudienceFilterRow, AudienceRow, CollapseRow, GroupPace, IdempotencyRow, KIND_AUDIENCE, KIND_MARKED,
        LocalizedRow, OwedValue, PushRow, ReleasePhase, ReleaseRow, Slice, SmallTarget, WaveRow, Withdrawn,
        ZonePaceRow,
    },
    receipts::{OldSecrets, ReceiptCount, SkippedItems, WebhookRow},
    retained::{RetainedCount, RetainedRow, RetainedTopic},
    session::{InboundRow, OutboundRow, SessionRow, WillState},
    set::{block_contains, encode_set, parse_set, set_body},
    subscription::{FilterChunk, ShareRow, SubscriptionRow},
    terminal::TerminalRow,
    user::{AliasRow, FormerUser},
};
pub use crate::attributes::Attributes;
