//! `Pushes/Receipts`: the receipt stream of an app.

use std::time::{Duration, Instant};

use cluster_proto::{AppId, admin};
use futures_util::stream::{BoxStream, StreamExt as _, unfold};
use raft_store::{Leadership, Positions, receipts::ReceiptCursor};
use tokio::sync::watch;
use tonic::Status;

use crate::{
    auth::CALLER_EVERY,
    reason::Reason,
    receipts::{GoingDown, Reader, Told},
    services::{Services, validate},
    status,
};

/// Once something happened, what follows is gathered for so long: a busy log wakes every stream only so often.
const GATHER: Duration = Duration::from_millis(20);

/// A stream says something at least so often: proxies cut what is silent, some after 30 s.
pub(super) const SILENT_MAX: Duration = Duration::from_secs(20);

/// Whether the caller may still read what it reads.
pub(super) type Still = dyn Fn() -> Result<(), Status> + Send + Sync;

impl Services {
    pub(super) async fn stream_receipts(
        &self,
        app: AppId,
        request: admin::ReceiptsRequest,
        still: Box<Still>,
    ) -> Result<BoxStream<'static, Result<admin::ReceiptsResponse, Status>>, Status> {
        self.linearize().await?;
        let place = match request.cursor.as_str() {
            "" if request.from_now => self.tables.receipts_end(app),
            "" => self.tables.receipts_begin(app),
            _ if request.from_now => {
                let why = "cursor and from_now are both given: leave one out";
                return Err(validate::invalid(Reason::FieldsConflict, "from_now", why));
            }
            text => self.cursor(app, text)?,
        };
        let end = self.tables.receipts_end(app).index();
        let stream = Stream {
            reader: Reader::new(self.tables.clone(), place, request.expand, Vec::new()),
            leadership: self.control.leadership(),
            positions: self.group().positions(),
            opening: Some(self.opening(app, place)),
            said: Default::default(),
            until: request.until_now.then_some(end),
            still,
            looked_at: Instant::now(),
            is_over: false,
        };
        Ok(unfold(stream, Stream::next).boxed())
    }

    /// What is said before anything else: where the stream begins.
    fn opening(&self, app: AppId, place: ReceiptCursor) -> admin::ReceiptsResponse {
        let begin = self.tables.receipts_begin(app).index();
        admin::ReceiptsResponse {
            cursor: place.to_string(),
            log_index: self.tables.applied().index,
            began_at: if begin == 0 { 0 } else { begin + 1 },
            ..Default::default()
        }
    }
}

struct Stream {
    reader: Reader,
    leadership: watch::Receiver<Leadership>,
    positions: watch::Receiver<Positions>,
    opening: Option<admin::ReceiptsResponse>,
    /// Where the last message left the stream, without its deltas.
    said: admin::ReceiptsResponse,
    /// Ends before deltas of this log index.
    until: Option<u64>,
    still: Box<Still>,
    looked_at: Instant,
    is_over: bool,
}

impl Stream {
    async fn next(mut self) -> Option<(Result<admin::ReceiptsResponse, Status>, Self)> {
        if self.is_over {
            return None;
        }
        let answer = match self.opening.take() {
            Some(opening) => Ok(opening),
            None => self.told().await.transpose()?,
        };
        if let Ok(admin::ReceiptsResponse { cursor, log_index, began_at, .. }) = &answer {
            (self.said.cursor, self.said.log_index, self.said.began_at) =
                (cursor.clone(), *log_index, *began_at);
        }
        self.is_over = answer.is_err();
        Some((answer, self))
    }

    async fn told(&mut self) -> Result<Option<admin::ReceiptsResponse>, Status> {
        let began = Instant::now();
        loop {
            if !self.leadership.borrow().is_leader {
                return Err(status::leader_changed("call again with the last cursor"));
            }
            if self.looked_at.elapsed() >= CALLER_EVERY {
                (self.still)()?;
                self.looked_at = Instant::now();
            }
            // Marked before the tables are read, so that nothing in between is slept through.
            self.positions.borrow_and_update();
            match self.reader.next().await {
                Ok(Some(told)) if !told.is_coalesced && self.until.is_some_and(|end| told.index >= end) => {
                    return Ok(None);
                }
                Ok(Some(told)) => return Ok(Some(response(told))),
                Ok(None) if self.until.is_some() => return Ok(None),
                Ok(None) if began.elapsed() >= SILENT_MAX => return Ok(Some(self.said.clone())),
                Ok(None) => self.wait().await?,
                Err(GoingDown) => return Err(status::going_down()),
            }
        }
    }

    async fn wait(&mut self) -> Result<(), Status> {
        tokio::select! {
            moved = self.positions.changed() => {
                moved.map_err(|_| status::going_down())?;
                tokio::time::sleep(GATHER).await;
            }
            changed = self.leadership.changed() => changed.map_err(|_| status::going_down())?,
            () = tokio::time::sleep(CALLER_EVERY) => {}
        }
        Ok(())
    }
}

fn response(told: Told) -> admin::ReceiptsResponse {
    let deltas = told.deltas.into_iter().map(|delta| admin::ReceiptDelta {
        push: delta.push,
        state: delta.state,
        reason: delta.reason.to_owned(),
        terminals: delta.terminals,
        set: delta.set,
        ids: delta.ids,
    });
    admin::ReceiptsResponse {
        cursor: told.next.to_string(),
        log_index: told.index,
        at_ms: told.at_ms,
        coalesced: told.is_coalesced,
        began_at: told.began_at,
        deltas: deltas.collect(),
    }
}
