//! `Terminals/List`: streams terminals one page at a time, as fast as the caller reads.

use cluster_grpc::admin;
use cluster_proto::{AppId, TerminalId, TerminalNo, TerminalSet};
use futures_util::stream::{BoxStream, StreamExt as _, unfold};
use prost::Message as _;
use tables::TerminalRecord;
use tonic::Status;

use super::MESSAGE_LEN;
use crate::{
    services::{Services, audience_request, validate},
    status,
};

/// Terminals in one message of a list.
const PAGE_LEN: usize = 500;

impl Services {
    pub(super) async fn list_terminals(
        &self,
        name: String,
        app: AppId,
        request: admin::ListTerminalsRequest,
    ) -> Result<BoxStream<'static, Result<admin::ListTerminalsResponse, Status>>, Status> {
        let after = validate::after(request.after)?;
        let order = match request.audience {
            Some(audience) => {
                let meant = self
                    .resolve_audience(app, audience_request::of_terminals(Some(audience))?, String::new())
                    .await?;
                let after = match after {
                    Some(id) => {
                        // It may have been deleted since it was listed.
                        let no = self
                            .tables
                            .terminal_by_id(app, &id)
                            .map(|record| record.no)
                            .filter(|no| no.is_registered());
                        no.or_else(|| self.tables.former_no(app, &id))
                            .ok_or_else(|| status::no_terminal(&id))?
                    }
                    None => TerminalNo(0),
                };
                Order::Of(meant, after)
            }
            None => {
                self.linearize().await?;
                Order::All(after)
            }
        };
        let left = if request.limit == 0 { u64::MAX } else { u64::from(request.limit) };
        let pages = Pages { services: self.clone(), name, app, order, left, read: Vec::new().into_iter() };
        Ok(unfold(pages, Pages::next).boxed())
    }

    /// The next page of a set, after a number; at most `limit`. Whoever is deleted meanwhile is left out.
    fn page_of(&self, meant: &TerminalSet, after: TerminalNo, limit: usize) -> Vec<TerminalRecord> {
        let meant = meant.bitmap();
        let next = meant.range(after.0.saturating_add(1)..);
        next.filter_map(|no| self.tables.terminal_by_no(TerminalNo(no))).take(limit).collect()
    }
}

/// A list in progress.
struct Pages {
    services: Services,
    name: String,
    app: AppId,
    order: Order,
    left: u64,
    /// Read, and not told yet.
    read: std::vec::IntoIter<TerminalRecord>,
}

/// What is listed, and after which.
enum Order {
    All(Option<TerminalId>),
    Of(TerminalSet, TerminalNo),
}

impl Pages {
    async fn next(mut self) -> Option<(Result<admin::ListTerminalsResponse, Status>, Self)> {
        if self.read.as_slice().is_empty() {
            self.read_on()?;
        }
        let nos = self.read.as_slice().iter().map(|record| record.no).collect();
        let last_seen = self.services.tables.last_seen(&nos, self.services.group().now_ms());
        let owed = match self.services.owed(nos).await {
            Ok(owed) => owed,
            Err(status) => return Some((Err(status), self)),
        };
        let mut terminals = Vec::with_capacity(self.read.len());
        let mut len = 0;
        while len < MESSAGE_LEN
            && let Some(record) = self.read.next()
        {
            let terminal = self.services.describe(&self.name, self.app, record, &last_seen, &owed).await;
            len += terminal.encoded_len();
            terminals.push(terminal);
        }
        Some((Ok(admin::ListTerminalsResponse { terminals }), self))
    }

    /// `None` at the end.
    fn read_on(&mut self) -> Option<()> {
        let limit = usize::try_from(self.left).unwrap_or(usize::MAX).min(PAGE_LEN);
        let records = match &self.order {
            Order::All(after) => self.services.tables.list_terminals(self.app, after.as_ref(), limit),
            Order::Of(meant, after) => self.services.page_of(meant, *after, limit),
        };
        let last = records.last()?;
        match &mut self.order {
            Order::All(after) => *after = Some(last.id.clone()),
            Order::Of(_, after) => *after = last.no,
        }
        self.left -= records.len() as u64;
        self.read = records.into_iter();
        Some(())
    }
}
