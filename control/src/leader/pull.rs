//! Serves paged reads from the tables: the pending pushes of a terminal that is catching up, and the retained messages
//! for a new subscription.
//!
//! A pull waits at a push that is [withheld](super::withheld).

use std::collections::{BTreeMap, VecDeque};

use cluster_proto::{
    Epoch, PushId, TerminalNo,
    limits::OWED_PER_PULL_MAX,
    link::{After, Deliver, Owed, OwedPush, RefuseReason, RetainedAsk, SessionReply, SessionReplyBody},
};
use fabric_core::link::Handed;
use raft_store::tables::RetainedPage;

use super::{context::Context, dispatch::Dispatch, event::LinkId, roster::Roster, withheld::Offer};

/// A question for the next page.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pull {
    link: LinkId,
    no: TerminalNo,
    epoch: Epoch,
    after: After,
    max: u16,
    /// Which try this is.
    turn: usize,
}

impl Pull {
    pub(super) fn new(link: LinkId, no: TerminalNo, epoch: Epoch, after: After, max: u16) -> Self {
        Self { link, no, epoch, after, max, turn: 1 }
    }
}

/// Those that are not answered yet; a terminal has one at a time.
#[derive(Debug, Default)]
pub(super) struct Pulls {
    /// They came to a push that is being taken back, and wait until that is decided.
    waiting: BTreeMap<(PushId, TerminalNo), Pull>,
    /// They take more than one turn.
    long: VecDeque<Pull>,
}

impl Pulls {
    /// Sends the next page of what a terminal is owed, unless it has to wait. Returns who got it, and whether it was the
    /// last: then the terminal is live.
    pub(super) fn pull(
        &mut self,
        cx: &mut Context,
        roster: &mut Roster,
        handed: &mut Handed,
        offer: Offer<'_>,
        pull: Pull,
    ) -> Option<(TerminalNo, bool)> {
        let Pull { link, no, epoch, after, max, turn } = pull;
        let (edge, linked) = roster.edges.on(link)?;
        if roster.presence().numbered(no).is_none_or(|b| b.epoch != epoch || b.edge != edge) {
            return None; // an old binding's question
        }
        let limit = usize::from(max).min(OWED_PER_PULL_MAX);
        let Some(mut rows) = cx.tables.owed_page(no, after, offer.upto, cx.now.wall_ms, limit, turn) else {
            self.long.push_back(pull);
            return None;
        };
        // Passed over, a push could not come later on this connection: where it is not certain yet that it is taken back,
        // the page ends before it, and the next begins when that is decided.
        let undecided =
            rows.iter().enumerate().find_map(|(at, row)| Some((at, offer.withheld.awaited_by(row, no)?)));
        if let Some((0, push)) = undecided {
            self.waiting.insert((push, no), pull);
            return None;
        }
        rows.truncate(undecided.map_or(limit, |(at, _)| at));
        let live = undecided.is_none() && rows.len() < limit;
        // What the session goes on with from an earlier connection is among them: it knows, and passes over it.
        let mut pushes = Vec::with_capacity(rows.len());
        for row in rows {
            let dup = handed.add_one(row.head.id(), no);
            let marked =
                row.marked && linked.knows_marks(|| cx.tables.push(row.of).map(|it| it.message.kind));
            pushes.push(OwedPush { marked, dup, ..OwedPush::new(row.head) });
        }
        roster.set_live(no, epoch, live);
        cx.out.deliver(link, Deliver::Owed(Owed { no, epoch, pushes, live }));
        Some((no, live))
    }

    /// The long pull whose turn it is.
    pub(super) fn next_turn(&mut self) -> Option<Pull> {
        self.long.pop_front().map(|pull| Pull { turn: pull.turn + 1, ..pull })
    }

    pub(super) fn wants_turn(&self) -> bool {
        !self.long.is_empty()
    }

    /// It is decided whether `push` is taken back: answers the pulls that came to it.
    pub(super) fn decided(&mut self, push: PushId) -> Vec<Pull> {
        let waiting = self.waiting.range((push, TerminalNo(0))..=(push, TerminalNo(u32::MAX)));
        let pulls: Vec<_> = waiting.map(|(_, pull)| *pull).collect();
        for pull in &pulls {
            self.waiting.remove(&(push, pull.no));
        }
        pulls
    }
}

/// A page of what a new subscription gets. One request reads a bounded number of topics.
///
/// The page takes its place among the deliveries: an older value cannot follow it, and a newer one cannot precede it.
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
    let (RetainedPage { messages, next }, position) = cx.tables.retained_at(ask, cx.now.wall_ms);
    let body = SessionReplyBody::Retained { messages, next };
    dispatch.reply_after(cx, &roster.edges, position, link, SessionReply { request, body });
}
