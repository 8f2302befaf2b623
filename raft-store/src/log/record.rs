//! The stored format of a log entry. The key is the index, big-endian. The value is a version, a checksum and the
//! entry.
//!
//! The checksum also covers the index, so a record under the wrong key is detected. RocksDB checksums its own blocks,
//! but a bit that flipped before the data reached RocksDB would otherwise be replicated.

use std::io;

use cluster_proto::codec::{ValueError, append_value, decode_value};
use openraft::EntryPayload;
use xxhash_rust::xxh3::Xxh3;

use crate::type_config::Entry;

const VERSION: u8 = 1;
const HEADER_LEN: usize = 1 + 8;
/// The maximum encoded size of an entry's term, index, kind and length.
const ENVELOPE_LEN_MAX: usize = 10 + 10 + 1 + 10;

/// Why a stored record cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RecordError {
    #[error("log record {index} is truncated")]
    Short { index: u64 },
    #[error("log record {index} has version {version}, but this node reads only version {VERSION}")]
    Version { index: u64, version: u8 },
    #[error("log record {index} fails its checksum: the disk or the memory corrupted it")]
    Checksum { index: u64 },
    #[error("log record {index} cannot be decoded: {source}")]
    Malformed { index: u64, source: ValueError },
}

impl From<RecordError> for io::Error {
    fn from(error: RecordError) -> Self {
        Self::new(io::ErrorKind::InvalidData, error)
    }
}

/// An upper bound for the size of an entry's record, unless the entry holds a membership.
pub(crate) fn usual_len(entry: &Entry) -> usize {
    let commands =
        if let EntryPayload::Normal(proposal) = &entry.payload { proposal.stored_len() } else { 0 };
    HEADER_LEN + ENVELOPE_LEN_MAX + commands
}

pub(crate) fn encode(entry: &Entry) -> io::Result<Vec<u8>> {
    let mut record = Vec::with_capacity(usual_len(entry));
    record.resize(HEADER_LEN, 0);
    record[0] = VERSION;
    append_value(entry, &mut record).map_err(io::Error::other)?;
    let checksum = checksum(entry.log_id.index, &record[HEADER_LEN..]);
    record[1..HEADER_LEN].copy_from_slice(&checksum.to_be_bytes());
    Ok(record)
}

pub(crate) fn decode(index: u64, record: &[u8]) -> Result<Entry, RecordError> {
    let Some((header, body)) = record.split_first_chunk::<HEADER_LEN>() else {
        return Err(RecordError::Short { index });
    };
    if header[0] != VERSION {
        return Err(RecordError::Version { index, version: header[0] });
    }
    if header[1..] != checksum(index, body).to_be_bytes() {
        return Err(RecordError::Checksum { index });
    }
    decode_value(body).map_err(|source| RecordError::Malformed { index, source })
}

fn checksum(index: u64, body: &[u8]) -> u64 {
    let mut hasher = Xxh3::new();
    hasher.update(&index.to_be_bytes());
    hasher.update(body);
    hasher.digest()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use cluster_proto::link::NodeAddresses;
    use openraft::Membership;

    use super::*;
    use crate::{proposal::Proposal, type_config::log_id};

    fn entry(index: u64) -> Entry {
        Entry { log_id: log_id(3, index), payload: EntryPayload::Normal(Proposal::join(7, &[])) }
    }

    #[test]
    fn a_record_survives_encoding() {
        assert_eq!(decode(9, &encode(&entry(9)).expect("encode")).expect("decode"), entry(9));
    }

    #[test]
    fn records_of_the_first_version_are_read_and_written_as_they_were() {
        let node = NodeAddresses { link: "l".to_owned(), api: "a".to_owned(), mqtt: String::new() };
        let members = Membership::from(BTreeMap::from([(1, node)]));
        for (payload, record) in [
            (EntryPayload::Blank, "01def5ccde972a514e03ac0200"),
            (EntryPayload::Normal(Proposal::join(7, &[])), "01047b1657a7f4a40203ac020103030700"),
            (EntryPayload::Membership(members), "01d147fd296255bcfe03ac02020101010101016c016100"),
        ] {
            let entry = Entry { log_id: log_id(3, 300), payload };
            let bytes = encode(&entry).expect("encode");
            assert_eq!(bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>(), record);
            assert_eq!(decode(300, &bytes).expect("decode"), entry);
        }
    }

    #[test]
    fn any_flipped_bit_is_noticed() {
        let record = encode(&entry(9)).expect("encode");
        for bit in 0..record.len() * 8 {
            let mut damaged = record.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert!(decode(9, &damaged).is_err(), "bit {bit}");
        }
    }

    #[test]
    fn a_record_under_another_index_is_noticed() {
        let record = encode(&entry(9)).expect("encode");
        assert!(matches!(decode(10, &record), Err(RecordError::Checksum { index: 10 })));
    }

    #[test]
    fn a_record_cut_anywhere_is_an_error_and_no_panic() {
        let record = encode(&entry(9)).expect("encode");
        for len in 0..record.len() {
            assert!(decode(9, &record[..len]).is_err(), "{len} bytes");
        }
    }
}
