//! The types that openraft is instantiated with, and the encoding of commands in log entries.
//!
//! Leader ids are those of standard Raft: at most one leader per term. The link's epochs rely on that, and it makes a
//! log id exactly (term, index).

use std::fmt;

use bytes::{Bytes, BytesMut};
use cluster_proto::{
    Level,
    codec::{ValueError, append_value, decode_value},
    link::NodeAddresses,
};
use openraft::{EntryPayload, impls::leader_id_std, vote::RaftLeaderId};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};

use crate::{Applied, Command, CommandBatch, CommandBody};

/// The first byte of an encoded [`CommandBatch`] that needs only [`Level::V0_1`]. Later levels use their own number.
/// The values 1 and 2 were never released.
const FIRST_BATCH: u8 = 3;
/// The capacity reserved per command. Most commands are shorter, and are encoded without reallocation.
const USUAL_COMMAND_LEN: usize = 512;

openraft::declare_raft_types!(
    /// openraft's type configuration.
    pub(crate) TypeConfig:
        D = Proposal,
        R = Answers,
        NodeId = u64,
        Node = NodeAddresses,
        LeaderId = leader_id_std::LeaderId<u64, u64>,
);

/// The leader id within a log id, which is only the term.
pub(crate) type LeaderId = <leader_id_std::LeaderId<u64, u64> as RaftLeaderId>::Committed;
pub(crate) type LogId = openraft::LogId<LeaderId>;
pub(crate) type Entry = openraft::Entry<LeaderId, EntryPayload<Proposal, u64, NodeAddresses>>;
pub(crate) type Vote = openraft::Vote<leader_id_std::LeaderId<u64, u64>>;
pub(crate) type StoredMembership = openraft::StoredMembership<LeaderId, u64, NodeAddresses>;
pub(crate) type SnapshotMeta = openraft::SnapshotMeta<LeaderId, u64, NodeAddresses>;
/// The log id of `index` in `term`.
pub(crate) fn log_id(term: u64, index: u64) -> LogId {
    LogId::new(LeaderId::new(term), index)
}

/// An encoded [`CommandBatch`]. It is encoded once by the proposer, copied unchanged to the log and the network, and
/// decoded once per replica, by apply.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Proposal(Bytes);

/// Why bytes from the log are not a [`CommandBatch`].
#[derive(Debug, thiserror::Error)]
pub(crate) enum ProposalError {
    #[error("the command batch is empty")]
    Empty,
    #[error(
        "the command batch needs level {0}, but this release supports only levels up to {newest}: upgrade \
         this node to the release of the other nodes",
        newest = Level::NEWEST
    )]
    Level(u8),
    #[error("cannot decode the command batch: {0}")]
    Malformed(#[from] ValueError),
}

impl Proposal {
    /// Joins already encoded commands. Postcard writes a struct as its fields in order and a sequence as its length
    /// and its items, so the result is the encoding of the [`CommandBatch`].
    pub(crate) fn join<'a>(at_ms: u64, parts: impl IntoIterator<Item = &'a Encoded> + Clone) -> Self {
        let all = || parts.clone().into_iter();
        let mut bytes = BytesMut::with_capacity(all().map(Encoded::len).sum::<usize>() + 24);
        let level = all().map(|part| part.since).max().unwrap_or(Level::V0_1);
        bytes.extend_from_slice(&[batch_byte(level)]);
        put_varint(&mut bytes, at_ms);
        put_varint(&mut bytes, all().map(|part| part.count as u64).sum());
        all().for_each(|part| bytes.extend_from_slice(&part.bytes));
        Self(bytes.freeze())
    }

    pub(crate) fn decode(&self) -> Result<CommandBatch, ProposalError> {
        match self.0.split_first() {
            None => Err(ProposalError::Empty),
            Some((&byte, body)) if Level::all().any(|level| batch_byte(level) == byte) => {
                Ok(decode_value(body)?)
            }
            Some((&byte, _)) => Err(ProposalError::Level(byte)),
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }
}

fn batch_byte(level: Level) -> u8 {
    if level == Level::V0_1 { FIRST_BATCH } else { level.number() as u8 }
}

fn put_varint(bytes: &mut BytesMut, mut value: u64) {
    while value >= 0x80 {
        bytes.extend_from_slice(&[value as u8 | 0x80]);
        value >>= 7;
    }
    bytes.extend_from_slice(&[value as u8]);
}

impl fmt::Debug for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Proposal({} bytes)", self.0.len())
    }
}

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// A sequence of commands, encoded by the caller so that the proposer task only has to copy bytes.
pub(crate) struct Encoded {
    bytes: Vec<u8>,
    pub(crate) count: usize,
    /// The number of commands if each push of a bundle counts as one.
    pub(crate) unbundled: usize,
    /// The number of pushes among the commands.
    pub(crate) pushes: usize,
    since: Level,
}

impl Encoded {
    pub(crate) fn new(commands: &[Command]) -> Result<Self, postcard::Error> {
        let usual_len = |command: &Command| match &command.body {
            CommandBody::AcceptBundle(bundle) => bundle.pushes.size(),
            _ => USUAL_COMMAND_LEN,
        };
        let mut bytes = Vec::with_capacity(commands.iter().map(usual_len).sum());
        commands.iter().try_for_each(|command| append_value(command, &mut bytes))?;
        // The queue's limit counts lengths, not capacities, so release excess capacity.
        bytes.shrink_to(USUAL_COMMAND_LEN.max(2 * bytes.len()));
        Ok(Self {
            bytes,
            count: commands.len(),
            unbundled: commands.iter().map(|command| command.body.pushes().max(1)).sum(),
            pushes: commands.iter().map(|command| command.body.pushes()).sum(),
            since: commands.iter().map(|command| command.body.since()).max().unwrap_or(Level::V0_1),
        })
    }

    pub(crate) fn len(&self) -> usize {
        self.bytes.len()
    }
}

/// The results of applying one entry. They never leave the process: openraft requires serde, but does not use it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Answers(pub(crate) Vec<Applied>);

impl Serialize for Answers {
    fn serialize<S: Serializer>(&self, _: S) -> Result<S::Ok, S::Error> {
        Err(ser::Error::custom("answers do not leave the process"))
    }
}

impl<'de> Deserialize<'de> for Answers {
    fn deserialize<D: Deserializer<'de>>(_: D) -> Result<Self, D::Error> {
        Err(de::Error::custom("answers do not leave the process"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn joined_commands_decode_as_the_batch_they_came_from() {
        let commands: Vec<Command> = (0..200)
            .map(|n| {
                Command::own(CommandBody::CreateApp { name: format!("app-{n}"), quotas: Default::default() })
            })
            .collect();
        let encoded: Vec<_> = commands.chunks(7).map(|some| Encoded::new(some).expect("encode")).collect();
        for at_ms in [0, 127, 128, 1_800_000_000_000, u64::MAX] {
            let batch = Proposal::join(at_ms, &encoded).decode().expect("decode");
            assert_eq!(batch, CommandBatch { at_ms, commands: commands.clone() });
        }
    }

    #[test]
    fn a_batch_says_which_level_its_commands_need() {
        let encode = |body| Encoded::new(&[Command::own(body)]).expect("encode");
        let (old, new) =
            (encode(CommandBody::Nothing), encode(CommandBody::ChangeSettings(Default::default())));
        assert_eq!(Proposal::join(1, [&old, &old]).0[0], 3);
        assert_eq!(Proposal::join(1, &[old, new]).0[0], 7);
    }

    #[test]
    fn a_batch_of_a_newer_level_is_refused_and_not_guessed_at() {
        let newer = Level::NEWEST.number() as u8 + 1;
        let proposal = Proposal(Bytes::from(vec![newer, 0, 0]));
        let error = proposal.decode().expect_err("refused");
        assert!(error.to_string().contains("upgrade this node"), "{error}");
        assert!(matches!(Proposal(Bytes::new()).decode(), Err(ProposalError::Empty)));
    }
}
