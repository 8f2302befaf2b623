//! Passes a message's reserved memory, and its bytes if it is decoded in parts, from the intake to the service.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use prost_reflect::MessageDescriptor;
use tonic::{Request, Status};

use super::{
    Intake, Reserved,
    tally::is_decoded_in_parts,
    wire::{self, PREFIX_LEN},
};
use crate::reason::Reason;

/// An extension of a request. Clones share the last message.
#[derive(Clone, Debug)]
pub(crate) struct Handover {
    pub(crate) intake: Intake,
    last: Arc<Mutex<Handed>>,
}

/// What belongs to one message.
#[derive(Debug, Default)]
pub(crate) struct Handed {
    /// The message, if the service decodes it in parts. The server then decodes an empty one.
    pub(crate) encoded: Bytes,
    /// The memory of a stream's message. Unless the service takes it, it is released when the next message is read.
    pub(crate) reserved: Reserved,
}

impl Handover {
    pub(crate) fn new(intake: Intake) -> Self {
        Self { intake, last: Arc::default() }
    }

    pub(crate) fn of<T>(request: &Request<T>) -> Result<Self, Status> {
        let missing = || Reason::Internal.status("the request reached its service without being counted");
        request.extensions().get().cloned().ok_or_else(missing)
    }

    /// Keeps what belongs to the first message of `framed`, and returns the bytes that the server is to decode.
    pub(crate) fn put(&self, input: Option<&MessageDescriptor>, framed: Bytes, reserved: Reserved) -> Bytes {
        let end = wire::framed_len(&framed).filter(|end| *end <= framed.len());
        let (encoded, for_server) = match end.filter(|_| input.is_some_and(is_decoded_in_parts)) {
            Some(end) => (framed.slice(PREFIX_LEN..end), Bytes::from_static(&[0; PREFIX_LEN])),
            None => (Bytes::new(), framed),
        };
        self.replace(Handed { encoded, reserved });
        for_server
    }

    /// What belongs to the message that the service has just read.
    pub(crate) fn take(&self) -> Handed {
        self.replace(Handed::default())
    }

    fn replace(&self, handed: Handed) -> Handed {
        std::mem::replace(&mut self.last.lock(), handed)
    }
}
