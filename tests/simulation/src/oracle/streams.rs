//! Reads the app's receipts, events and campaign as a back-end would, and checks that they agree with the ledger.

use std::collections::{BTreeMap, BTreeSet};

use cluster_proto::{AppId, Level, PushId, Qos, State, TerminalNo, event::What};
use roaring::RoaringBitmap;
use tables::{
    Tables,
    receipts::{PageLimits, ReceiptKind, StreamCursor},
};

use super::{
    ledger::{Ledger, Sent},
    violation::{Checked, ensure},
};
use crate::{
    message::{self, Key, NEWS},
    plan::profile::Profile,
    variants,
};

const APP: AppId = AppId::DEFAULT;
/// Larger than what a single entry can add to a stream.
const PAGE: PageLimits = PageLimits { rows: 1 << 16, bytes: 1 << 30 };

#[derive(Debug)]
pub(super) struct Streams {
    next_receipt: Option<StreamCursor>,
    /// The last state that the receipt stream has reported.
    receipts: BTreeMap<PushId, BTreeMap<TerminalNo, State>>,
    /// `None` if the app records no events.
    next_event: Option<StreamCursor>,
    /// The number of events of each message.
    events: BTreeMap<Key, u32>,
    has_labels: bool,
}

impl Streams {
    pub(super) fn new(profile: &Profile) -> Self {
        let has_level_7 = profile.level >= Level::V0_2;
        Self {
            next_receipt: None,
            receipts: BTreeMap::new(),
            next_event: (profile.has_events && has_level_7).then(|| StreamCursor::events(APP, 0)),
            events: BTreeMap::new(),
            has_labels: has_level_7,
        }
    }

    /// Reads what the last entry has added, and returns its marks and hand-overs.
    pub(super) fn follow(&mut self, tables: &Tables) -> Vec<(PushId, TerminalNo, ReceiptKind)> {
        self.follow_events(tables);
        let mut marks = Vec::new();
        let page = tables.receipts(self.next_receipt.unwrap_or_else(|| tables.receipts_begin(APP)), PAGE);
        self.next_receipt = Some(page.next);
        for delta in page.rows.iter().flat_map(|row| &row.deltas) {
            let terminals =
                || RoaringBitmap::deserialize_from(&delta.set[..]).expect("a delta has a valid set");
            if matches!(delta.kind, ReceiptKind::Marked(_) | ReceiptKind::HandedOver) {
                marks.extend(terminals().iter().map(|no| (delta.push, TerminalNo(no), delta.kind)));
            }
            let ReceiptKind::State(state) = delta.kind else { continue };
            let states = self.receipts.entry(delta.push).or_default();
            for no in terminals() {
                let known = states.entry(TerminalNo(no)).or_insert(state);
                // For a consumer, delivered takes precedence over sent.
                if (*known, state) != (State::Delivered, State::Sent) {
                    *known = state;
                }
            }
        }
        marks
    }

    fn follow_events(&mut self, tables: &Tables) {
        let Some(cursor) = &mut self.next_event else { return };
        let page = tables.events(*cursor, PAGE);
        *cursor = StreamCursor::events(APP, page.upto);
        for (_, event) in page.events {
            if let What::Published(message) = event.what {
                let key =
                    message::key_of(&message.payload).expect("events have only messages that were sent");
                *self.events.entry(key).or_default() += 1;
            }
        }
    }

    /// Compares everything, once all pushes have settled.
    pub(super) fn check(&self, ledger: &Ledger, tables: &Tables) -> Checked {
        for (key, sent) in ledger.messages.iter().filter(|(_, sent)| !sent.is_ambiguous()) {
            self.check_receipts(sent)?;
            self.check_events(*key, sent)?;
        }
        self.check_campaign(ledger, tables)
    }

    fn check_receipts(&self, sent: &Sent) -> Checked {
        let Some((logged, id)) = sent.logged.as_ref().and_then(|it| Some((it, it.id?))) else {
            return Ok(());
        };
        let states: BTreeMap<_, _> = logged.members.iter().map(|(no, member)| (*no, member.state)).collect();
        let streamed = self.receipts.get(&id).cloned().unwrap_or_default();
        ensure(streamed == states, "receipts", || {
            format!("push {id} is {states:?}, but its receipts say {streamed:?}")
        })
    }

    fn check_events(&self, key: Key, sent: &Sent) -> Checked {
        let is_chosen = self.next_event.is_some() && sent.publisher.is_some() && NEWS.contains(&&*sent.topic);
        let allowed = match sent.qos {
            Qos::AtMostOnce if is_chosen => 0..=1,
            _ if is_chosen && sent.logged.is_some() => 1..=1,
            _ => 0..=0,
        };
        let count = self.events.get(&key).copied().unwrap_or_default();
        ensure(allowed.contains(&count), "events", || format!("{key:?} has {count} events, not {allowed:?}"))
    }

    fn check_campaign(&self, ledger: &Ledger, tables: &Tables) -> Checked {
        let is_labelled = |(key, sent): &(&Key, &Sent)| {
            self.has_labels && sent.push.is_some() && variants::is_labelled(**key)
        };
        let ids = ledger.messages.iter().filter(is_labelled).filter_map(|(_, sent)| sent.logged.as_ref()?.id);
        let unpurged: BTreeSet<PushId> = ids.filter(|id| tables.counts(*id).is_some()).collect();
        let campaign = tables.campaign(APP, &variants::label(), PushId(0), ledger.messages.len());
        let listed: BTreeSet<PushId> = campaign.iter().map(|push| push.id).collect();
        ensure(listed == unpurged, "labels", || format!("the label lists {listed:?} instead of {unpurged:?}"))
    }
}
