//! Passes a request body to a service one message at a time, after counting each message's items and reserving its
//! memory.

use bytes::Bytes;
use http::Request;
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::Frame;
use prost_reflect::MessageDescriptor;
use tonic::{Status, body::Body};

use super::{
    Handover, Intake, Reserved,
    receive::Buffer,
    wire::{self, PREFIX_LEN},
};

struct Messages {
    intake: Intake,
    body: Body,
    input: Option<MessageDescriptor>,
    len_max: usize,
    unread: Bytes,
    handover: Handover,
    /// The service's buffer keeps the size of the largest message.
    largest: (usize, Reserved),
}

impl Intake {
    /// `len_max` is the service's own limit: it refuses a longer message by its prefix.
    pub(crate) fn stream(
        &self,
        request: Request<Body>,
        input: Option<MessageDescriptor>,
        len_max: usize,
    ) -> Request<Body> {
        let ((mut parts, body), handover) = (request.into_parts(), Handover::new(self.clone()));
        parts.extensions.insert(handover.clone());
        let (unread, largest) = Default::default();
        let messages = Messages { intake: self.clone(), body, input, len_max, unread, handover, largest };
        let frames = futures_util::stream::try_unfold(messages, |mut messages| async move {
            Ok::<_, Status>(messages.next().await?.map(|message| (Frame::data(message), messages)))
        });
        Request::from_parts(
            parts,
            Body::new(StreamBody::new(Box::pin(futures_util::StreamExt::fuse(frames)))),
        )
    }
}

impl Messages {
    async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        drop(self.handover.take());
        let mut buffer = Buffer::default();
        self.fill(&mut buffer, PREFIX_LEN).await?;
        if let Some(len) = wire::framed_len(&buffer.bytes).filter(|len| len - PREFIX_LEN <= self.len_max) {
            self.fill(&mut buffer, len).await?;
        }
        let framed = buffer.freeze();
        if framed.is_empty() {
            return Ok(None);
        }
        let cost = self.intake.count(self.input.clone(), &framed).await?;
        let reserved = self.intake.reserve_streamed(cost).await?;
        let framed = self.handover.put(self.input.as_ref(), framed, reserved);
        if framed.len() > self.largest.0 {
            self.largest.1 = Reserved::default();
            self.largest = (framed.len(), self.intake.reserve_received(framed.len())?);
        }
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
