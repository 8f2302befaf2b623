//! Reads the candidates for one page of a terminal's inbox.

use std::sync::Arc;

use cluster_proto::{
    PushId, PushKind, Qos, TerminalNo,
    limits::OWED_PER_PULL_MAX,
    link::{After, InboxPage, InboxPush},
};
use tables::{OwedRow, Tables};

/// The most pushes in a page.
const PUSHES_MAX: usize = 50;
/// The most bytes of messages in a page, unless it has only one.
const PAGE_SIZE_MAX: usize = 64 * 1024;
/// The most searches for one page. Several are needed if the terminal is owed many pushes that an inbox leaves out.
const SEARCHES_MAX: usize = 16;
/// The page ends when this many bytes were read, including those of such pushes.
const READ_SIZE_MAX: usize = 2 * 1024 * 1024;
/// The most attempts at one search. Each continues where the last gave up, even that of an earlier request.
const TURNS_MAX: usize = 64;

struct Reader<'a> {
    tables: &'a Tables,
    pushes: Vec<InboxPush>,
    /// The last rows that were taken or left out.
    after: After,
    page_size: usize,
    read_size: usize,
    searches: usize,
}

/// Returns a page, and how many additional requests its reads count as.
pub(super) fn read(
    tables: &Tables,
    no: TerminalNo,
    after: After,
    mut shown: Vec<PushId>,
    now_ms: u64,
    is_quiet: bool,
) -> (InboxPage, u64) {
    shown.retain(|push| {
        tables.is_dismissed(*push, no)
            || tables.is_outdated(*push, no)
            || tables.is_recalled(*push) && tables.state_of(*push, no).is_some()
    });
    let mut reader = Reader { tables, pushes: Vec::new(), after, page_size: 0, read_size: 0, searches: 0 };
    let next = reader.fill(no, now_ms, is_quiet).then_some(reader.after);
    let cost = reader.searches - 1 + reader.read_size / PAGE_SIZE_MAX;
    (InboxPage { pushes: reader.pushes, recalled: shown, next }, cost as u64)
}

impl Reader<'_> {
    /// Returns whether more pushes may be owed.
    fn fill(&mut self, no: TerminalNo, now_ms: u64, is_quiet: bool) -> bool {
        let upto = self.tables.applied().last_push;
        while self.searches < SEARCHES_MAX {
            self.searches += 1;
            // An inbox has only identity pushes, so quiet hours hold all ordinary ones.
            let after = if is_quiet { After { ordinary: upto, ..self.after } } else { self.after };
            let search = |turn| self.tables.owed_page(no, after, upto, now_ms, OWED_PER_PULL_MAX, turn);
            let Some(rows) = (1..=TURNS_MAX).find_map(search) else { break };
            if !rows.iter().all(|row| self.take(no, row)) {
                break;
            }
            if rows.len() < OWED_PER_PULL_MAX {
                return false;
            }
        }
        true
    }

    /// Adds or skips a push. Returns `false` if the page must end before it.
    fn take(&mut self, no: TerminalNo, row: &OwedRow) -> bool {
        if self.pushes.len() == PUSHES_MAX
            || self.page_size >= PAGE_SIZE_MAX
            || self.read_size >= READ_SIZE_MAX
        {
            return false;
        }
        let (wave, urgent) = (row.head.id(), row.head.is_urgent());
        if let Some((push, time_ms)) = self.tables.push(wave).zip(self.tables.released_at_ms(wave)) {
            let size = push.message.size();
            self.read_size += size;
            // Only an edge can check the ACL rules for a terminal that a subscription selected.
            let is_for_subscriber = push.message.kind == PushKind::Topic || row.marked;
            if !is_for_subscriber
                && push.message.qos != Qos::AtMostOnce
                && !self.tables.is_declined(push.message.app, row.of, no)
            {
                if !self.pushes.is_empty() && self.page_size + size > PAGE_SIZE_MAX {
                    return false;
                }
                self.page_size += size;
                self.pushes.push(InboxPush {
                    id: self.tables.shown_as(wave).unwrap_or(row.of),
                    wave,
                    time_ms,
                    expires_at_ms: self.tables.true_ms(push.expires_at_ms),
                    urgent,
                    collapse_key: push.options.collapse_key,
                    message: match push.message.is_template() {
                        true => wake::template::fill(&push.message, &self.tables.tags_of(no)),
                        false => Arc::unwrap_or_clone(push.message),
                    },
                });
            }
        }
        match urgent {
            true => self.after.urgent = wave,
            false => self.after.ordinary = wave,
        }
        true
    }
}
