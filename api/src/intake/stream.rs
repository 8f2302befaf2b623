//! Hands a request body to a service one message at a time, each counted and with its memory reserved.

use bytes::Bytes;
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::Frame;
use prost_reflect::MessageDescriptor;
use tonic::{Status, body::Body};

use super::{
    Intake, Reserved,
    receive::Buffer,
    wire::{self, PREFIX_LEN},
};

struct Messages {
    intake: Intake,
    body: Body,
    input: Option<MessageDescriptor>,
    len_max: usize,
    unread: Bytes,
    /// For the last message, until the service asks for the next.
    decoded: Reserved,
    /// The service's buffer keeps the size of the largest message.
    largest: (usize, Reserved),
}

impl Intake {
    /// `len_max` is the service's own limit: it refuses a longer message by its prefix.
    pub(crate) fn stream(&self, body: Body, input: Option<MessageDescriptor>, len_max: usize) -> Body {
        let (unread, decoded, largest) = Default::default();
        let messages = Messages { intake: self.clone(), body, input, len_max, unread, decoded, largest };
        let frames = futures_util::stream::try_unfold(messages, |mut messages| async move {
            Ok::<_, Status>(messages.next().await?.map(|message| (Frame::data(message), messages)))
        });
        Body::new(StreamBody::new(Box::pin(futures_util::StreamExt::fuse(frames))))
    }
}

impl Messages {
    async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        self.decoded = Reserved::default();
        let mut buffer = Buffer::default();
        self.fill(&mut buffer, PREFIX_LEN).await?;
        if let Some(len) = wire::framed_len(&buffer.bytes).filter(|len| len - PREFIX_LEN <= self.len_max) {
            self.fill(&mut buffer, len).await?;
        }
        let framed = buffer.freeze();
        if framed.is_empty() {
            return Ok(None);
        }
        if framed.len() > self.largest.0 {
            self.largest.1 = Reserved::default();
            self.largest = (framed.len(), self.intake.reserve_received(framed.len())?);
        }
        let cost = self.intake.count(self.input.clone(), &framed).await?;
        self.decoded = self.intake.reserve(cost).await?;
        Ok(Some(framed))
    }

    /// Until the buffer has `len` bytes, or the body ends.
    async fn fill(&mut self, buffer: &mut Buffer, len: usize) -> Result<(), Status> {
        while buffer.bytes.len() < len {
            if self.unread.is_empty() {
                let Some(frame) = self.body.frame().await else { break };
                self.unread = frame?.into_data().unwrap_or_default();
            }
            let data = self.unread.split_to(self.unread.len().min(len - buffer.bytes.len()));
            buffer.append(&self.intake, &data)?;
        }
        Ok(())
    }
}
