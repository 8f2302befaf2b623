//! Serves paged reads from the tables: the pending pushes of a terminal that is catching up, and the retained messages
//! for a new subscription.
//!
//! A pull waits at a push that is [withheld](super::withheld), and passes over one that [quiet
//! hours](super::quiet_gate) hold.

use std::collections::{BTreeMap, VecDeque};

use cluster_proto::{
    Epoch, Feature, Message, PushId, PushKind, TerminalNo, TerminalSet,
    limits::OWED_PER_PULL_MAX,
    link::{
        After, Deliver, Owed, OwedMany, OwedPush, PAGES_MAX, PageRequest, RefuseReason, RetainedAsk,
        SessionReply, SessionReplyBody,
    },
};
use fabric_core::link::InFlightDeliveries;
use tables::{OwedRow, RetainedPage, Tables};

use super::{
    context::Context, declined::Declined, dispatch::Dispatch, event::LinkId, lookups, quiet_gate::QuietGate,
    roster::Roster, withheld::Offer,
};

/// The most messages that the leader's thread reads to send along with one batch of pages. This is enough for one
/// terminal's page. Edges fetch the remaining messages with separate requests, which other threads serve.
const MESSAGES_MAX: usize = OWED_PER_PULL_MAX;
/// The size of the largest message that is sent along with a page. The edge fetches larger ones, so that they do not
/// hold up the deliver stream.
const MESSAGE_SIZE_MAX: usize = 4 * 1024;
/// While more pulls than this are queued, the leader serves pulls before its next event. This holds back the links.
pub(super) const QUEUED_MAX: usize = 256 * 1024;

/// A terminal's request for the next page of its pending pushes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pull {
    link: LinkId,
    request: PageRequest,
    /// The number of this attempt. Later attempts may read more of the tables.
    turn: usize,
}

impl Pull {
    pub(super) fn new(link: LinkId, no: TerminalNo, epoch: Epoch, after: After, max: u16) -> Self {
        let max = max.min(OWED_PER_PULL_MAX as u16);
        Self { link, request: PageRequest { no, epoch, after, max }, turn: 1 }
    }

    /// Returns whether the link and the binding from which this pull came still exist.
    fn is_current(&self, roster: &Roster) -> bool {
        let (edge, binding) = (roster.edges.on(self.link), roster.presence().numbered(self.request.no));
        edge.zip(binding).is_some_and(|((edge, _), it)| it.epoch == self.request.epoch && it.edge == edge)
    }
}

#[derive(Debug, Default)]
pub(super) struct Pulls {
    pub(super) declined: Declined,
    /// Pulls that wait for their first turn, and are served in batches.
    queued: VecDeque<Pull>,
    /// Pulls that have reached a withheld push, and wait for its outcome.
    waiting: BTreeMap<(PushId, TerminalNo), Pull>,
    /// Pulls that need more than one turn. The pull of a terminal's new connection replaces that of its last one.
    long: BTreeMap<TerminalNo, Pull>,
    /// The keys of `long`, in the order of their turns.
    turns: VecDeque<TerminalNo>,
    /// Pulls that wait until deferred work has settled their terminals' earlier pushes.
    cut_off: BTreeMap<TerminalNo, Pull>,
    /// Pulls that wait until their terminals are recorded as [connected](super::connected).
    unrecorded: BTreeMap<TerminalNo, Pull>,
}

impl Pulls {
    /// Sends the next page of a terminal's pending pushes, unless the pull must wait or is outdated. Returns the
    /// terminal, and whether this was the last page, which makes the terminal live.
    pub(super) fn pull(
        &mut self,
        cx: &mut Context,
        roster: &mut Roster,
        handed: &mut InFlightDeliveries,
        quiet: &mut QuietGate,
        offer: Offer<'_>,
        pull: Pull,
    ) -> Option<(TerminalNo, bool)> {
        let PageRequest { no, after, max, .. } = self.is_ready(cx, roster, pull).then_some(pull.request)?;
        let mut rows = cx.tables.owed_page(no, after, offer.upto, cx.now.log_ms, max.into(), pull.turn);
        let mut page = self.page(cx, roster, quiet, offer, pull, rows.as_mut())?;
        page.pushes.iter_mut().for_each(|owed| owed.dup = handed.add_one(owed.push, no));
        let live = page.live;
        cx.out.deliver(pull.link, Deliver::Owed(page));
        Some((no, live))
    }

    /// Returns whether a pull can be served now. If its terminal is not yet recorded as connected, the pull is kept
    /// until it is.
    fn is_ready(&mut self, cx: &Context, roster: &Roster, pull: Pull) -> bool {
        let is_current = pull.is_current(roster);
        let is_admitted = roster.connected.admits(&cx.tables, pull.request.no);
        if is_current && !is_admitted {
            self.unrecorded.insert(pull.request.no, pull);
        }
        is_current && is_admitted
    }

    /// Queues the pulls of terminals that are now recorded as connected.
    pub(super) fn continue_unrecorded(&mut self, recorded: &TerminalSet) {
        self.queued.extend(recorded.iter().filter_map(|no| self.unrecorded.remove(&no)));
    }

    /// Drops the waiting pulls of connections that have ended before they were recorded.
    pub(super) fn tick(&mut self, roster: &Roster) {
        self.unrecorded.retain(|_, pull| pull.is_current(roster));
    }

    pub(super) fn enqueue(&mut self, link: LinkId, requests: &[PageRequest]) {
        self.queued.extend(requests.iter().map(|it| Pull::new(link, it.no, it.epoch, it.after, it.max)));
    }

    pub(super) fn is_over_limit(&self) -> bool {
        self.queued.len() > QUEUED_MAX
    }

    /// Like [`Self::pull`] for one turn's batch of the queued pulls. The pages for one link share a frame, if its edge
    /// supports that.
    pub(super) fn pull_queued(
        &mut self,
        cx: &mut Context,
        roster: &mut Roster,
        handed: &mut InFlightDeliveries,
        quiet: &mut QuietGate,
        offer: Offer<'_>,
    ) -> Vec<(TerminalNo, bool)> {
        let mut pulls: Vec<_> = self.queued.drain(..self.queued.len().min(PAGES_MAX)).collect();
        pulls.retain(|pull| self.is_ready(cx, roster, *pull));
        pulls.sort_by_key(|pull| (pull.link, pull.request.no));
        let mut served = Vec::with_capacity(pulls.len());
        let mut reads_left = MESSAGES_MAX;
        for of_link in pulls.chunk_by(|one, other| one.link == other.link) {
            let requests: Vec<_> = of_link.iter().map(|pull| pull.request).collect();
            let (mut pages, mut small) = (Vec::new(), Vec::new());
            for (pull, mut rows) in
                of_link.iter().zip(cx.tables.owed_pages(&requests, offer.upto, cx.now.log_ms))
            {
                let Some(page) = self.page(cx, roster, quiet, offer, *pull, rows.as_mut()) else { continue };
                let sent = rows.iter().flatten().take(page.pushes.len());
                small.extend(
                    sent.filter(|row| row.is_small).map(|row| row.head.id()).take(reads_left - small.len()),
                );
                served.push((page.no, page.live));
                pages.push(page);
            }
            if !pages.is_empty() {
                let mut many = OwedMany::new(pages, |push, no| handed.add_one(push, no));
                let link = of_link[0].link;
                // An older edge cannot read `OwedMany`. Its pulls are in this queue if they had to wait for
                // the connected set.
                if !roster.edges.on(link).is_some_and(|(_, edge)| edge.supports(Feature::BatchedPulls)) {
                    for page in many.pages().into_iter().flatten() {
                        cx.out.deliver(link, Deliver::Owed(page));
                    }
                    continue;
                }
                reads_left -= small.len();
                many.messages = messages(&cx.tables, small);
                // Send metadata only for identity pushes. Topic backlogs mostly belong to consumers that do not ask for
                // it.
                let personal = many.messages.iter().filter(|(_, message)| message.kind == PushKind::Identity);
                if roster.edges.carries_metadata(link)
                    && let Some(frame) = lookups::metadata_frame(&cx.tables, personal.map(|(push, _)| *push))
                {
                    cx.out.deliver(link, frame);
                }
                cx.out.deliver(link, Deliver::OwedMany(many));
            }
        }
        served
    }

    /// Makes a page of `rows`. Returns `None` if the pull is kept for later, or dropped as outdated. The caller must
    /// record the page's pushes as in flight, and send the page before anything else is dispatched.
    fn page(
        &mut self,
        cx: &Context,
        roster: &mut Roster,
        quiet: &mut QuietGate,
        offer: Offer<'_>,
        pull: Pull,
        rows: Option<&mut Vec<OwedRow>>,
    ) -> Option<Owed> {
        let PageRequest { no, epoch, after, max } = pull.request;
        if !quiet.admits(no, after) {
            return None;
        }
        let (_, linked) = roster.edges.on(pull.link)?;
        let Some(rows) = rows else {
            if cx.tables.is_cut_off(no) {
                self.cut_off.insert(no, pull);
            } else {
                self.defer(pull);
            }
            return None;
        };
        let is_last = rows.len() < max.into();
        let mut read = after;
        if !rows.is_empty() {
            for OwedRow { head, .. } in rows.iter() {
                *(if head.is_urgent() { &mut read.urgent } else { &mut read.ordinary }) = head.id();
            }
            let app = roster.presence().numbered(no)?.app;
            if cx.tables.has_quiet_hours() {
                quiet.filter_page(cx, app, no, rows);
            }
            self.declined.filter_page(&cx.tables, app, no, rows);
        }
        if read != after && rows.is_empty() && !is_last {
            // All rows were filtered out. After an empty page the edge would ask for the same rows again, so continue
            // after them in a later turn.
            let request = PageRequest { after: read, ..pull.request };
            self.defer(Pull { request, turn: 0, ..pull });
            return None;
        }
        // A skipped push could not be sent later on this connection. So the page ends before a withheld push, and the
        // next page waits until its outcome is known.
        let undecided =
            rows.iter().enumerate().find_map(|(at, row)| Some((at, offer.withheld.awaited_by(row, no)?)));
        if let Some((0, push)) = undecided {
            self.waiting.insert((push, no), pull);
            return None;
        }
        let live = undecided.is_none() && is_last;
        let owed = |row: &OwedRow| {
            let marked =
                row.marked && linked.knows_marks(|| cx.tables.push(row.of).map(|it| it.message.kind));
            OwedPush { marked, ..OwedPush::new(row.head) }
        };
        // The page may include deliveries that the session has already resumed. The session skips them.
        let pushes = rows[..undecided.map_or(rows.len(), |(at, _)| at)].iter().map(owed).collect();
        roster.set_live(no, epoch, live);
        Some(Owed { no, epoch, pushes, live })
    }

    fn defer(&mut self, pull: Pull) {
        if self.long.insert(pull.request.no, pull).is_none() {
            self.turns.push_back(pull.request.no);
        }
    }

    /// Queues the pulls that waited for deferred work: those of the `freed` terminals, or all if `freed` is `None`.
    pub(super) fn continue_cut_off(&mut self, freed: Option<&TerminalSet>) {
        let pulls: Vec<_> = match freed {
            Some(freed) => freed.iter().filter_map(|no| self.cut_off.remove(&no)).collect(),
            None => std::mem::take(&mut self.cut_off).into_values().collect(),
        };
        for pull in pulls {
            // Do not replace the pull of a newer connection.
            if self.long.get(&pull.request.no).is_none_or(|other| other.request.epoch < pull.request.epoch) {
                self.defer(Pull { turn: 0, ..pull });
            }
        }
    }

    /// Drops the pulls of terminals that must pull again from the start, because an old pull could be served after the
    /// new one. Pulls in `queued` are kept.
    pub(super) fn forget(&mut self, terminals: &TerminalSet) {
        self.waiting.retain(|(_, no), _| !terminals.contains(*no));
        self.long.retain(|no, _| !terminals.contains(*no));
        self.cut_off.retain(|no, _| !terminals.contains(*no));
        self.unrecorded.retain(|no, _| !terminals.contains(*no));
        self.turns.retain(|no| !terminals.contains(*no));
    }

    /// Takes the next pull that needs another turn.
    pub(super) fn next_turn(&mut self) -> Option<Pull> {
        self.long.remove(&self.turns.pop_front()?).map(|pull| Pull { turn: pull.turn + 1, ..pull })
    }

    pub(super) fn wants_turn(&self) -> bool {
        !self.long.is_empty() || !self.queued.is_empty()
    }

    /// Returns the pulls of these terminals that wait for a withheld push.
    pub(super) fn take_waiting(&mut self, terminals: &TerminalSet) -> Vec<Pull> {
        self.waiting.extract_if(.., |(_, no), _| terminals.contains(*no)).map(|(_, pull)| pull).collect()
    }

    /// Takes the pulls that waited for the outcome of the withheld `push`.
    pub(super) fn decided(&mut self, push: PushId) -> Vec<Pull> {
        let waiting = self.waiting.range((push, TerminalNo(0))..=(push, TerminalNo(u32::MAX)));
        let pulls: Vec<_> = waiting.map(|(_, pull)| *pull).collect();
        for pull in &pulls {
            self.waiting.remove(&(push, pull.request.no));
        }
        pulls
    }
}

/// Reads the messages of small pushes, which the edge is unlikely to have.
fn messages(tables: &Tables, mut pushes: Vec<PushId>) -> Vec<(PushId, Message)> {
    pushes.sort_unstable();
    pushes.dedup();
    let read = |push| Some((push, tables.message_within(push, MESSAGE_SIZE_MAX)?));
    pushes.into_iter().filter_map(read).collect()
}

/// Sends one page of the retained messages for a new subscription. A request reads a bounded number of topics.
///
/// For an edge of level 8 or higher, the page is ordered among the deliveries, so an older value cannot follow it, and
/// a newer one cannot precede it.
pub(super) fn retained(
    cx: &mut Context,
    roster: &Roster,
    dispatch: &mut Dispatch,
    (link, request): (LinkId, u64),
    ask: &RetainedAsk,
) {
    if !cx.tables.has_app(ask.app) {
        return cx.out.refuse(link, request, RefuseReason::NotAuthorized);
    }
    let (RetainedPage { messages, next }, position) = cx.tables.retained_at(ask, cx.now.log_ms);
    let body = SessionReplyBody::Retained { messages, next };
    dispatch.reply_after(cx, &roster.edges, position, link, SessionReply { request, body });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_terminal_that_keeps_reconnecting_has_one_long_pull() {
        let mut pulls = Pulls::default();
        for (no, counter) in [(2, 1), (1, 2), (2, 3), (2, 4)] {
            let epoch = Epoch { term: 1, counter };
            pulls.defer(Pull::new(LinkId(1), TerminalNo(no), epoch, After::default(), 1));
        }
        let turns = std::iter::from_fn(|| pulls.next_turn()).map(|pull| pull.request.epoch.counter);
        assert_eq!(turns.collect::<Vec<_>>(), [4, 2]);
    }
}
