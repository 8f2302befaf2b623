//! The encoding of commands in a log entry.
//!
//! The first byte is the level that the commands need. Below [`Level::V0_3`], a [`CommandBatch`] follows. From that level
//! on, a [`Header`] follows, and then one [`Part`] for each call of the proposer.

use std::fmt;

use bytes::Bytes;
use cluster_proto::{
    Feature, Level,
    codec::{ValueError, append_value, decode_value},
};
use postcard::take_from_bytes;
use serde::{Deserialize, Serialize};

use crate::{Command, CommandBatch, CommandBody};

/// The first byte of an encoded [`CommandBatch`] that needs only [`Level::V0_1`]. Later levels use their own number.
/// The values 1 and 2 were never released.
const FIRST_BATCH: u8 = 3;
/// The capacity reserved per command. Most commands are shorter, and are encoded without reallocation.
const USUAL_COMMAND_LEN: usize = 512;
/// The most bytes that precede the commands of an entry or a part.
const PREFIX_LEN_MAX: usize = 24;
/// Shorter bundles fit into one datagram as they are.
const COMPRESSED_LEN_MIN: usize = 1024;
/// Above the largest bundle, which bounds what a damaged length can allocate.
const COMPRESSED_LEN_MAX: usize = 1024 * 1024;

/// An encoded [`CommandBatch`]. It is encoded once by the proposer, copied unchanged to the log and the network, and
/// decoded once per replica, by apply.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Proposal {
    bytes: Bytes,
    /// Whether all commands are [routine](is_routine). Only the proposing node knows this, while the entry is in memory.
    #[serde(skip)]
    pub(crate) is_routine: bool,
}

impl From<Bytes> for Proposal {
    fn from(bytes: Bytes) -> Self {
        Self { bytes, is_routine: false }
    }
}

/// Whether a command only accepts pushes or records receipts or PUBRELs. No caller waits for a follower to apply these,
/// unlike keys, revocations or settings.
fn is_routine(command: &Command) -> bool {
    command.body.pushes() > 0
        || matches!(command.body, CommandBody::RecordReceipts { .. } | CommandBody::PubRels(_))
}

#[derive(Serialize, Deserialize)]
struct Header {
    /// The sum of the parts' `len`.
    len: usize,
    at_ms: u64,
}

/// Consecutive commands. `bytes` is an LZ4 block if its length differs from `len`.
#[derive(Deserialize)]
struct Part<'a> {
    len: usize,
    bytes: &'a [u8],
}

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
    #[error("cannot decompress a part of the command batch to its {0} bytes")]
    Compression(usize),
    #[error("the parts of the command batch do not add up to its {0} bytes")]
    Length(usize),
}

impl Proposal {
    /// Joins already encoded commands.
    pub(crate) fn join<'a>(at_ms: u64, parts: impl IntoIterator<Item = &'a Encoded> + Clone) -> Self {
        let all = || parts.clone().into_iter();
        let capacity: usize = all().map(|part| PREFIX_LEN_MAX + part.bytes.len()).sum();
        let mut bytes = Vec::with_capacity(PREFIX_LEN_MAX + capacity);
        let level = all().map(|part| part.since).max().unwrap_or(Level::V0_1);
        bytes.push(batch_byte(level));
        if level.has(Feature::CompressedLog) {
            put(&mut bytes, &Header { len: all().map(Encoded::len).sum(), at_ms });
            for part in all() {
                // Serde would write a slice byte by byte.
                put(&mut bytes, &(part.len, part.bytes.len()));
                bytes.extend_from_slice(&part.bytes);
            }
        } else {
            // Postcard writes a struct as its fields, and a sequence as its length and its items.
            put(&mut bytes, &(at_ms, all().map(|part| part.count).sum::<usize>()));
            all().for_each(|part| bytes.extend_from_slice(&part.bytes));
        }
        Bytes::from(bytes).into()
    }

    pub(crate) fn decode(&self) -> Result<CommandBatch, ProposalError> {
        let (level, body) = self.split()?;
        if !level.has(Feature::CompressedLog) {
            return Ok(decode_value(body)?);
        }
        let (Header { at_ms, len }, mut parts) = take_from_bytes(body).map_err(ValueError::from)?;
        let (mut commands, mut buffer, mut left) = (Vec::new(), Vec::new(), len);
        while !parts.is_empty() {
            let mut rest = take::<Part<'_>>(&mut parts)?.decompress(&mut buffer)?;
            left = left.checked_sub(rest.len()).ok_or(ProposalError::Length(len))?;
            while !rest.is_empty() {
                commands.push(take(&mut rest)?);
            }
        }
        if left > 0 {
            return Err(ProposalError::Length(len));
        }
        Ok(CommandBatch { at_ms, commands })
    }

    /// Returns about the length without compression, which the limits on memory and on apply's work count.
    pub(crate) fn len(&self) -> usize {
        let body = self.split().ok().filter(|(level, _)| level.has(Feature::CompressedLog));
        let header = body.and_then(|(_, mut body)| take::<Header>(&mut body).ok());
        header.map_or(0, |header| header.len).max(self.stored_len())
    }

    /// Returns the length in the log and on the network.
    pub(crate) fn stored_len(&self) -> usize {
        self.bytes.len()
    }

    fn split(&self) -> Result<(Level, &[u8]), ProposalError> {
        let (&byte, body) = self.bytes.split_first().ok_or(ProposalError::Empty)?;
        let level = Level::all().find(|level| batch_byte(*level) == byte);
        Ok((level.ok_or(ProposalError::Level(byte))?, body))
    }
}

impl<'a> Part<'a> {
    fn decompress(self, buffer: &'a mut Vec<u8>) -> Result<&'a [u8], ProposalError> {
        if self.bytes.len() == self.len {
            return Ok(self.bytes);
        }
        buffer.resize(self.len.min(COMPRESSED_LEN_MAX), 0);
        match lz4::block::decompress_to_buffer(self.bytes, Some(buffer.len() as i32), buffer) {
            Ok(len) if len == self.len => Ok(buffer),
            _ => Err(ProposalError::Compression(self.len)),
        }
    }
}

fn batch_byte(level: Level) -> u8 {
    if level == Level::V0_1 { FIRST_BATCH } else { level.number() as u8 }
}

fn put(bytes: &mut Vec<u8>, value: &impl Serialize) {
    append_value(value, bytes).expect("postcard encodes all integers");
}

fn take<'a, T: Deserialize<'a>>(bytes: &mut &'a [u8]) -> Result<T, ValueError> {
    let (value, rest) = take_from_bytes(bytes)?;
    *bytes = rest;
    Ok(value)
}

impl fmt::Debug for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Proposal({} bytes)", self.bytes.len())
    }
}

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// A sequence of commands, encoded by the caller so that the proposer task only has to copy bytes.
pub(crate) struct Encoded {
    /// As in [`Part`].
    bytes: Vec<u8>,
    len: usize,
    pub(crate) count: usize,
    /// The number of commands if each push of a bundle counts as one.
    pub(crate) unbundled: usize,
    /// The number of pushes among the commands.
    pub(crate) pushes: usize,
    /// The sum of the commands' [weights](tables::weight).
    pub(crate) weight: u64,
    /// Whether all commands are [routine](is_routine).
    pub(crate) is_routine: bool,
    since: Level,
}

impl Encoded {
    pub(crate) fn new(commands: &[Command]) -> Result<Self, ValueError> {
        let usual_len = |command: &Command| match &command.body {
            CommandBody::AcceptBundle(bundle)
            | CommandBody::AcceptBundleWith(bundle, _)
            | CommandBody::AcceptPart(_, bundle) => bundle.pushes.size(),
            _ => USUAL_COMMAND_LEN,
        };
        let mut bytes = Vec::with_capacity(commands.iter().map(usual_len).sum());
        commands.iter().try_for_each(|command| append_value(command, &mut bytes))?;
        let len = bytes.len();
        // The queue's limit counts lengths, not capacities, so release excess capacity.
        bytes.shrink_to(USUAL_COMMAND_LEN.max(2 * len));
        Ok(Self {
            bytes,
            len,
            count: commands.len(),
            unbundled: commands.iter().map(|command| command.body.pushes().max(1)).sum(),
            pushes: commands.iter().map(|command| command.body.pushes()).sum(),
            weight: commands.iter().map(|command| tables::weight(&command.body)).sum(),
            is_routine: commands.iter().all(is_routine),
            since: commands.iter().map(|command| command.body.since()).max().unwrap_or(Level::V0_1),
        })
    }

    /// Compresses the encoding of `commands`, where [`compress`] allows it.
    pub(crate) fn compressed(self, commands: &[Command]) -> Self {
        Self { bytes: compress(commands, &self.bytes).unwrap_or(self.bytes), ..self }
    }

    /// Returns the length without compression.
    pub(crate) fn len(&self) -> usize {
        self.len
    }
}

/// Compresses a bundle of several pushes that one token has sent, if that saves an eighth. Its pushes tend to be alike.
///
/// Nothing else is compressed: the length of encrypted traffic would show how much one caller's text resembles another's.
fn compress(commands: &[Command], bytes: &[u8]) -> Option<Vec<u8>> {
    let [Command { origin: None, body }] = commands else { return None };
    if body.pushes() < 2 || !(COMPRESSED_LEN_MIN..=COMPRESSED_LEN_MAX).contains(&bytes.len()) {
        return None;
    }
    lz4::block::compress(bytes, None, false).ok().filter(|block| block.len() <= bytes.len() / 8 * 7)
}

#[cfg(test)]
pub(crate) mod tests {
    use cluster_proto::{
        AppId, Audience, Message, PushKind, Qos,
        bundle::OpenBundle,
        command::{AcceptBundle, BundledPush},
    };
    use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};

    use super::*;

    pub(crate) fn bundle(payload: impl FnMut() -> [u8; 256]) -> Command {
        bundle_of(20, payload)
    }

    fn bundle_of<const LEN: usize>(count: usize, mut payload: impl FnMut() -> [u8; LEN]) -> Command {
        let mut open = OpenBundle::default();
        for _ in 0..count {
            let head = BundledPush {
                audience: Audience::Topic,
                ttl_ms: 1,
                urgent: false,
                idempotency: None,
                event_of: None,
            };
            let message = Message {
                app: AppId::DEFAULT,
                kind: PushKind::Topic,
                topic: "t".to_owned(),
                qos: Qos::AtLeastOnce,
                payload: payload().to_vec().into(),
                properties: Default::default(),
                retain: false,
                tells_expiry: false,
                publisher: None,
            };
            open.push(head, &message);
        }
        Command::own(CommandBody::AcceptBundle(AcceptBundle {
            pushes: open.close(),
            refused: 0,
            category: None,
            sender: None,
        }))
    }

    fn of_calls(commands: &[Command]) -> Proposal {
        Proposal::join(
            7,
            &commands
                .chunks(1)
                .map(|one| Encoded::new(one).expect("encode").compressed(one))
                .collect::<Vec<_>>(),
        )
    }

    #[test]
    fn similar_pushes_are_compressed_and_count_with_their_whole_length() {
        let mut random = StdRng::seed_from_u64(1);
        let (similar, unlike) = (bundle(|| [1; 256]), bundle(|| random.random()));
        let commands = vec![similar.clone(), Command::own(CommandBody::Nothing), unlike, similar];
        let proposal = of_calls(&commands);
        assert_eq!(proposal.decode().expect("decode"), CommandBatch { at_ms: 7, commands });
        assert!(proposal.len() > 3 * 20 * 256 && proposal.stored_len() < 24 * 256, "{proposal}");
    }

    #[test]
    fn a_lone_push_is_not_compressed() {
        let is_compressed = |count: usize| {
            let commands = [bundle_of(count, || [1; COMPRESSED_LEN_MIN])];
            let encoded = Encoded::new(&commands).expect("encode").compressed(&commands);
            encoded.bytes.len() < encoded.len()
        };
        assert_eq!([1, 2].map(is_compressed), [false, true]);
    }

    #[test]
    fn commands_that_may_have_several_senders_are_not_compressed() {
        let commands = [bundle(|| [1; 256]), bundle(|| [1; 256])];
        let encoded = Encoded::new(&commands).expect("encode").compressed(&commands);
        assert_eq!(encoded.bytes.len(), encoded.len());
    }

    #[test]
    fn a_part_with_a_wrong_length_or_a_cut_block_is_refused() {
        let block = lz4::block::compress(&[1; 100], None, false).expect("compress");
        for (len, bytes) in [(99, &block[..]), (101, &block), (usize::MAX, &block), (100, &block[..5])] {
            assert!(Part { len, bytes }.decompress(&mut Vec::new()).is_err(), "{len}");
        }
    }

    #[test]
    fn an_entry_that_is_cut_anywhere_or_has_an_extra_part_is_refused() {
        let nothing = Command::own(CommandBody::Nothing);
        let whole = of_calls(&[bundle(|| [1; 256]), nothing]).bytes;
        let longer = [&whole[..], &whole[whole.len() - 4..]].concat().into();
        for bytes in (0..whole.len()).map(|len| whole.slice(..len)).chain([longer]) {
            assert!(Proposal::from(bytes.clone()).decode().is_err(), "{} bytes", bytes.len());
        }
    }

    /// Stored data must stay readable: never edit these bytes after a release.
    #[test]
    fn stored_parts_are_read_as_they_were() {
        let nothing = Command::own(CommandBody::Nothing);
        let [a, b] = Encoded::new(std::slice::from_ref(&nothing)).expect("encode").bytes[..] else {
            panic!()
        };
        let compressed = [20, 12, 0x28, a, b, 2, 0, 0x60, a, b, a, b, a, b];
        let proposal = Proposal::from(Bytes::from([&[8, 22, 7][..], &[2, 2, a, b], &compressed].concat()));
        assert_eq!(
            proposal.decode().expect("decode"),
            CommandBatch { at_ms: 7, commands: vec![nothing; 11] }
        );
    }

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
        assert_eq!(Proposal::join(1, [&old, &old]).bytes[0], 3);
        assert_eq!(Proposal::join(1, &[old, new]).bytes[0], 7);
    }

    #[test]
    fn a_batch_of_a_newer_level_is_refused_and_not_guessed_at() {
        let newer = Level::NEWEST.number() as u8 + 1;
        let proposal = Proposal::from(Bytes::from(vec![newer, 0, 0]));
        let error = proposal.decode().expect_err("refused");
        assert!(error.to_string().contains("upgrade this node"), "{error}");
        assert!(matches!(Proposal::from(Bytes::new()).decode(), Err(ProposalError::Empty)));
    }
}
