//! `Pushes/Receipts`: streams the receipts of an app from a cursor.

use std::time::Instant;

use cluster_grpc::admin;
use cluster_proto::AppId;
use futures_util::stream::{BoxStream, StreamExt as _, unfold};
use outbound::{
    events::gap,
    receipts::{GoingDown, Reader, ReceiptBatch},
};
use tables::receipts::{Feed, StreamCursor};
use tonic::{Request, Status};

use crate::{
    services::{
        Services,
        log_stream::{LogStream, SILENT_MAX, two_beginnings},
    },
    status,
};

impl Services {
    pub(super) async fn stream_receipts(
        &self,
        request: Request<admin::ReceiptsRequest>,
    ) -> Result<BoxStream<'static, Result<admin::ReceiptsResponse, Status>>, Status> {
        let (log_stream, request) = self.log_stream(request, |asked| &asked.app).await?;
        let app = log_stream.app;
        let place = match request.cursor.as_str() {
            "" if request.from_now => self.tables.receipts_end(app),
            "" => self.tables.receipts_begin(app),
            _ if request.from_now => return Err(two_beginnings()),
            text => self.cursor(app, Feed::Receipts, text)?,
        };
        let end = self.tables.receipts_end(app).index();
        let lost = self.tables.gap_after(place.index()).filter(|_| !request.cursor.is_empty()).map(gap);
        let stream = Stream {
            reader: Reader::new(self.tables.clone(), place, request.expand, Vec::new()),
            log_stream,
            opening: Some(admin::ReceiptsResponse { lost, ..self.opening(app, place) }),
            said: Default::default(),
            until: request.until_now.then_some(end),
            is_over: false,
        };
        Ok(unfold(stream, Stream::next).boxed())
    }

    /// What is said before anything else: where the stream begins.
    fn opening(&self, app: AppId, place: StreamCursor) -> admin::ReceiptsResponse {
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
    log_stream: LogStream,
    opening: Option<admin::ReceiptsResponse>,
    /// Where the last message left the stream, without its deltas.
    said: admin::ReceiptsResponse,
    /// Ends before deltas of this log index.
    until: Option<u64>,
    is_over: bool,
}

impl Stream {
    async fn next(mut self) -> Option<(Result<admin::ReceiptsResponse, Status>, Self)> {
        if self.is_over {
            return None;
        }
        let answer = match self.opening.take() {
            Some(opening) => Ok(opening),
            None => self.next_response().await.transpose()?,
        };
        if let Ok(admin::ReceiptsResponse { cursor, log_index, began_at, .. }) = &answer {
            (self.said.cursor, self.said.log_index, self.said.began_at) =
                (cursor.clone(), *log_index, *began_at);
        }
        self.is_over = answer.is_err();
        Some((answer, self))
    }

    async fn next_response(&mut self) -> Result<Option<admin::ReceiptsResponse>, Status> {
        let began = Instant::now();
        loop {
            self.log_stream.begin_look()?;
            match self.reader.next().await {
                Ok(Some(told)) if !told.is_coalesced && self.until.is_some_and(|end| told.index >= end) => {
                    return Ok(None);
                }
                Ok(Some(told)) => return Ok(Some(response(told))),
                Ok(None) if self.until.is_some() => return Ok(None),
                Ok(None) if began.elapsed() >= SILENT_MAX => return Ok(Some(self.said.clone())),
                Ok(None) => self.log_stream.wait().await?,
                Err(GoingDown) => return Err(status::going_down()),
            }
        }
    }
}

fn response(told: ReceiptBatch) -> admin::ReceiptsResponse {
    let deltas = told.deltas.into_iter().map(|delta| admin::ReceiptDelta {
        push: delta.push,
        state: delta.state,
        reason: delta.reason,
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
        lost: None,
    }
}
