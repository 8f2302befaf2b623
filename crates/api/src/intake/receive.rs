//! Receives request bodies into reserved memory.

use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt as _;
use tokio::time::timeout;
use tonic::{Status, body::Body};

use super::{Intake, REQUEST_LEN_MAX, Reserved, wire};
use crate::{reason::Reason, status};

/// A request body of which nothing comes for so long is given up.
const BODY_PAUSE_MAX: Duration = Duration::from_secs(30);

/// A request body that was not received.
pub(crate) enum Incomplete {
    /// It is larger than allowed.
    TooLarge,
    /// It ended early, or nothing of it came for too long.
    Cut,
    /// There is no memory for it.
    Refused(Status),
}

impl From<Incomplete> for Status {
    fn from(error: Incomplete) -> Self {
        match error {
            Incomplete::TooLarge => status::too_large(REQUEST_LEN_MAX),
            Incomplete::Cut => {
                Reason::RequestIncomplete.status("the request was not sent completely; nothing was done")
            }
            Incomplete::Refused(status) => status,
        }
    }
}

/// Grows with what has arrived, so that a slow sender holds at most twice what it sent.
#[derive(Default)]
pub(super) struct Buffer {
    pub(super) bytes: Vec<u8>,
    reserved: Reserved,
}

impl Buffer {
    pub(super) fn append(&mut self, intake: &Intake, data: &[u8]) -> Result<(), Status> {
        let needed = self.bytes.len() + data.len();
        if needed > self.bytes.capacity() {
            let announced = wire::framed_len(&self.bytes).filter(|len| *len >= needed);
            let capacity = needed.next_power_of_two().min(announced.unwrap_or(usize::MAX));
            let reserved = intake.reserve_received(capacity)?;
            self.bytes.reserve_exact(capacity - self.bytes.len());
            self.reserved = reserved;
        }
        self.bytes.extend_from_slice(data);
        Ok(())
    }

    pub(super) fn freeze(self) -> Bytes {
        self.reserved.attach(self.bytes)
    }
}

impl Intake {
    /// A whole body.
    pub(crate) async fn receive(&self, mut body: Body) -> Result<Bytes, Incomplete> {
        let mut buffer = Buffer::default();
        while let Some(data) = next(&mut body).await? {
            if buffer.bytes.len() + data.len() > REQUEST_LEN_MAX {
                return Err(Incomplete::TooLarge);
            }
            if let Err(refused) = buffer.append(self, &data) {
                drop(buffer);
                discard(body).await;
                return Err(Incomplete::Refused(refused));
            }
        }
        Ok(buffer.freeze())
    }
}

/// Reads a refused body without keeping it: many clients read no response until they have sent everything.
pub(crate) async fn discard(mut body: Body) {
    let mut len = 0;
    while len <= REQUEST_LEN_MAX
        && let Ok(Some(data)) = next(&mut body).await
    {
        len += data.len();
    }
}

async fn next(body: &mut Body) -> Result<Option<Bytes>, Incomplete> {
    match timeout(BODY_PAUSE_MAX, body.frame()).await {
        Ok(None) => Ok(None),
        Ok(Some(Ok(frame))) => Ok(Some(frame.into_data().unwrap_or_default())),
        Ok(Some(Err(_))) | Err(_) => Err(Incomplete::Cut),
    }
}
