//! Keeps the terminals of a registration request encoded until each is needed, and groups terminals into commands of
//! bounded size.

use bytes::Bytes;
use cluster_proto::{limits::TAGS_MAX, profile::Registration};
use prost::Message as _;
use tonic::Status;

use crate::reason::Reason;

/// The most in one command: terminals, their bytes, their tags, and their bytes in the request.
const CHUNK_TERMINALS: usize = 1_000;
const CHUNK_BYTES: usize = 512 * 1024;
const CHUNK_TAGS: usize = 8 * 1024;
const CHUNK_READ_BYTES: usize = 2 * CHUNK_BYTES;
/// Estimated memory of a terminal, its profile or a tag, beside its text.
const ITEM_COST: usize = 96;

/// [`cluster_grpc::admin::RegisterRequest`] with its terminals still encoded.
#[derive(prost::Message)]
pub(super) struct EncodedRequest {
    #[prost(string, tag = "1")]
    pub app: String,
    #[prost(bytes = "bytes", repeated, tag = "2")]
    pub terminals: Vec<Bytes>,
}

impl EncodedRequest {
    pub(super) fn read(encoded: Bytes) -> Result<Self, Status> {
        // gRPC prescribes this code for a request that cannot be parsed.
        Self::decode(encoded).map_err(|error| Reason::Internal.status(error.to_string()))
    }
}

/// The terminals of one command.
#[derive(Default)]
pub(super) struct Chunk {
    pub terminals: Vec<Registration>,
    bytes: usize,
    tags: usize,
    /// Of the request. Reading them blocks the runtime, and repeated tags make them far more than `bytes`.
    read_bytes: usize,
}

impl Chunk {
    /// The next terminals, each given with its encoded length; none at the end.
    pub(super) fn next_of(
        rest: &mut impl Iterator<Item = Result<(Registration, usize), Status>>,
    ) -> Result<Vec<Registration>, Status> {
        let mut chunk = Self::default();
        while !chunk.is_full()
            && let Some(terminal) = rest.next()
        {
            let (terminal, encoded_len) = terminal?;
            chunk.push(terminal, encoded_len);
        }
        Ok(chunk.terminals)
    }

    pub(super) fn push(&mut self, registration: Registration, encoded_len: usize) {
        let new = &registration.terminal;
        self.read_bytes += encoded_len;
        let tags = new.tags.as_deref().unwrap_or_default();
        // A merge also rewrites the tags that are kept.
        self.tags += if registration.merges_tags { TAGS_MAX } else { tags.len() };
        self.bytes += tags.iter().map(|(key, value)| key.len() + value.len()).sum::<usize>();
        self.bytes += new.id.as_str().len() + new.alias.as_ref().map_or(0, String::len);
        self.terminals.push(registration);
    }

    pub(super) fn is_full(&self) -> bool {
        self.terminals.len() >= CHUNK_TERMINALS
            || self.bytes >= CHUNK_BYTES
            || self.tags >= CHUNK_TAGS
            || self.read_bytes >= CHUNK_READ_BYTES
    }

    /// Its estimated memory.
    pub(super) fn cost(&self) -> usize {
        self.bytes + ITEM_COST * (2 * self.terminals.len() + self.tags)
    }
}

#[cfg(test)]
mod tests {
    use cluster_grpc::admin;
    use cluster_proto::{TerminalId, command::NewTerminal};

    use super::*;

    #[test]
    fn small_terminals_with_a_long_encoding_fill_a_chunk() {
        let terminal = NewTerminal { id: TerminalId::new("tv").expect("an id"), tags: None, alias: None };
        let mut all = std::iter::repeat_n(Ok((Registration::from(terminal), CHUNK_READ_BYTES / 2)), 5);
        assert_eq!(Chunk::next_of(&mut all).expect("valid").len(), 2);
    }

    #[test]
    fn an_encoded_request_has_every_field_of_the_request() {
        let terminal = admin::NewTerminal { id: "tv".to_owned(), ..Default::default() };
        let whole = admin::RegisterRequest { app: "shop".to_owned(), terminals: vec![terminal] };
        let encoded = EncodedRequest::read(whole.encode_to_vec().into()).expect("a request");
        assert_eq!(encoded.encode_to_vec(), whole.encode_to_vec());
    }
}
