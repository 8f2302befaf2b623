//! Drives the tables without Raft. Entries are encoded in the log's format and applied as the apply thread would, but
//! no log is stored.

use std::path::Path;

use anyhow::{Context as _, Result, bail};
use cluster_proto::{
    AppId, Audience, Incarnation, Message, MessageProperties, NodeId, Outcome, PushId, PushKind, Qos,
    TerminalSet,
    command::{AcceptPush, Command, CommandBatch, CommandBody, PushOptions},
    link::{Lane, Origin, Receipt},
};
use tables::{Applied, EntryPosition, StateMachine, Tables, TablesOptions};

use super::clock::Cost;

pub(super) const APP: AppId = AppId::DEFAULT;
/// The edge that sends the receipts.
const EDGE: NodeId = NodeId(99);
/// The bytes of a log record besides its batch: the record's version and checksum, the log id, the payload's kind and
/// length, and the batch's version.
const RECORD_LEN: u64 = 9 + 6 + 4 + 1;
/// Long enough that nothing expires during the benchmark.
const TTL_MS: u64 = 27 * 24 * 3_600_000;

pub(super) struct Log {
    pub(super) tables: Tables,
    machine: StateMachine,
    receipts: u64,
}

/// The results and the cost of applying one entry.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) answers: Vec<Applied>,
    pub(super) cost: Cost,
    /// The length of the entry in the log.
    pub(super) len: u64,
}

impl Log {
    pub(super) fn open(path: &Path) -> Result<Self> {
        let (tables, machine) = tables::open(path, TablesOptions::default())?;
        let mut log = Self { tables, machine, receipts: 0 };
        let incarnation = log.incarnation();
        log.apply(vec![Command::own(CommandBody::EdgeStarted { edge: EDGE, incarnation })])?;
        Ok(log)
    }

    pub(super) fn close(mut self) -> Result<()> {
        let incarnation = self.incarnation();
        self.apply(vec![Command::own(CommandBody::EdgeEnded { edge: EDGE, incarnation })])?;
        self.flush()
    }

    /// Returns the edge's incarnation, which is new each time the tables are opened.
    fn incarnation(&self) -> Incarnation {
        let known = self.tables.edge_seqs(EDGE).map(|(incarnation, _)| incarnation);
        known.unwrap_or(Incarnation(now_ms()))
    }

    pub(super) fn apply(&mut self, commands: Vec<Command>) -> Result<Entry> {
        let batch = CommandBatch { at_ms: now_ms(), commands };
        let bytes = postcard::to_vec(&batch)?;
        let at = self.machine.applied_position();
        let position = EntryPosition { term: at.term.max(1), index: at.index + 1 };
        let (applied, cost) = Cost::of(|| -> Result<_> {
            let batch = postcard::from_bytes(&bytes)?;
            Ok(self.machine.apply(vec![(position, Some(batch))], None, &mut Vec::new())?)
        });
        let answers = applied?.pop().context("apply returned no results")?;
        if let Some(refused) = answers.iter().find(|answer| matches!(answer, Applied::Refused(_))) {
            bail!("a command was refused: {refused:?}");
        }
        Ok(Entry { answers, cost, len: bytes.len() as u64 + RECORD_LEN })
    }

    /// Accepts a push, and returns its id and the size of its audience.
    pub(super) fn push(&mut self, audience: Audience) -> Result<(PushId, u64, Entry)> {
        let entry = self.apply(vec![Command::own(accept(audience))])?;
        match entry.answers[..] {
            [Applied::Accepted { push, audience, .. }] => Ok((push, audience, entry)),
            _ => bail!("the push was not accepted: {:?}", entry.answers),
        }
    }

    /// Applies an edge's batch of receipts.
    pub(super) fn delivered(&mut self, push: PushId, terminals: TerminalSet) -> Result<Entry> {
        self.receipts += 1;
        let incarnation = self.incarnation();
        let seq = self.receipts;
        let origin = Some(Origin { edge: EDGE, incarnation, lane: Lane::Receipts, seq });
        let items = vec![Receipt { push, outcome: Outcome::Delivered, terminals }];
        self.apply(vec![Command { origin, body: CommandBody::RecordReceipts { items, steps: Vec::new() } }])
    }

    pub(super) fn flush(&self) -> Result<()> {
        self.machine.flush()?;
        Ok(())
    }

    /// Returns the bytes on disk of the column families that store the status of pushes.
    pub(super) fn status_on_disk(&self) -> Result<u64> {
        self.on_disk(&["pushes", "sets", "owed"])
    }

    pub(super) fn on_disk(&self, families: &[&str]) -> Result<u64> {
        let all = self.tables.disk_usage()?;
        Ok(all.into_iter().filter(|(family, _)| families.contains(family)).map(|(_, bytes)| bytes).sum())
    }
}

fn accept(audience: Audience) -> CommandBody {
    CommandBody::AcceptPush(AcceptPush {
        message: Message {
            app: APP,
            kind: PushKind::Identity,
            topic: "news/today".to_owned(),
            qos: Qos::AtLeastOnce,
            payload: vec![b'.'; 200].into(),
            properties: MessageProperties::default(),
            publisher: None,
            retain: false,
            tells_expiry: false,
        },
        audience,
        online: None,
        ttl_ms: TTL_MS,
        options: PushOptions::default(),
        retained_ttl_ms: None,
        exchange: None,
        idempotency: None,
    })
}

pub(super) fn now_ms() -> u64 {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    since.map_or(0, |since| since.as_millis() as u64)
}
