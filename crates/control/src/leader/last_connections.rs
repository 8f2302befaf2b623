//! Collects the connections and refusals that edges report, and writes them to the log in small commands, one at a
//! time.

use cluster_proto::{
    Feature, TerminalNo,
    command::TerminalChange,
    last_connection::{Connection, ConnectionReport, LastConnection, Refusal},
};
use fabric_core::link::record_buffer::{Bounds, RecordBuffer, Refusals};
use raft_store::{Command, CommandBody};

use super::{context::Context, event::ProposalResult, output::Waiting};

/// The most records in one command. Applying each may take two reads from disk, which delay later commands.
const RECORDS_MAX: usize = 256;
/// The most refusals in one command, so that they always leave room for connections.
const REFUSALS_MAX: usize = 32;
/// The most commands per tick. With 5 ticks a second, this bounds the writes at 5,120 records a second.
const COMMANDS_PER_TICK_MAX: u32 = 4;
/// How often each app's allowance of records is renewed.
const RENEWED_EVERY_MS: u64 = 1_000;

/// The connections and refusals that are not in the log yet. They are lost if the leader fails.
#[derive(Debug)]
pub(super) struct Unrecorded {
    connections: RecordBuffer<TerminalNo, Connection>,
    refusals: Refusals<TerminalNo, Refusal>,
    proposed: Option<(usize, usize)>,
    commands_left: u32,
    renew_at_ms: u64,
}

impl Default for Unrecorded {
    fn default() -> Self {
        Self {
            connections: RecordBuffer::new(Bounds::CONNECTIONS),
            refusals: Refusals::default(),
            proposed: None,
            commands_left: 0,
            renew_at_ms: 0,
        }
    }
}

impl Unrecorded {
    pub(super) fn reported(&mut self, cx: &Context, report: ConnectionReport) {
        if !cx.tables.has(Feature::LastConnections) {
            return;
        }
        let now_ms = cx.tables.true_ms(cx.now.log_ms);
        let time = |age_ms| now_ms.saturating_sub(age_ms);
        for (app, no, connection) in report.connections {
            if !self.connections.add(app, no, connection.map_times(time)) {
                count_dropped("connection", 1);
            }
        }
        for (app, id, refusal) in report.refusals {
            let Some(no) = cx.tables.terminal_no(app, &id).filter(|no| no.is_registered()) else { continue };
            let refusal = Refusal { at_ms: time(refusal.at_ms), ..refusal };
            if !self.refusals.add(refusal.is_proven, app, no, refusal) {
                count_dropped("refusal", 1);
            }
        }
    }

    pub(super) fn tick(&mut self, cx: &mut Context) {
        if cx.now.mono_ms >= self.renew_at_ms {
            self.renew_at_ms = cx.now.mono_ms + RENEWED_EVERY_MS;
            self.connections.renew();
            self.refusals.renew();
        }
        self.commands_left = COMMANDS_PER_TICK_MAX;
        self.propose(cx);
    }

    /// Handles the result of a command. After a success, proposes the next if this tick allows another. The records of
    /// a failed command are dropped: a retry would compete with more important commands.
    pub(super) fn answered(&mut self, cx: &mut Context, result: &ProposalResult) {
        let (connections, refusals) = self.proposed.take().unwrap_or_default();
        if result.is_ok() {
            return self.propose(cx);
        }
        count_dropped("connection", connections);
        count_dropped("refusal", refusals);
    }

    fn propose(&mut self, cx: &mut Context) {
        if self.proposed.is_some() || self.commands_left == 0 {
            return;
        }
        let mut records: Vec<_> = std::iter::from_fn(|| self.refusals.pop())
            .take(REFUSALS_MAX)
            .map(|(_, no, refusal)| (no, LastConnection { connection: None, refusal: Some(refusal) }))
            .collect();
        let refusals = records.len();
        let connections = std::iter::from_fn(|| self.connections.pop()).take(RECORDS_MAX - refusals);
        records.extend(
            connections.map(|(_, no, it)| (no, LastConnection { connection: Some(it), refusal: None })),
        );
        if !records.is_empty() {
            self.commands_left -= 1;
            self.proposed = Some((records.len() - refusals, refusals));
            let body = CommandBody::Terminal(TerminalChange::RecordConnections(records));
            cx.out.propose(Command::own(body), Waiting::Connections);
        }
    }
}

fn count_dropped(kind: &'static str, count: usize) {
    metrics::counter!("carillon_connection_records_dropped_total", "kind" => kind).increment(count as u64);
}
