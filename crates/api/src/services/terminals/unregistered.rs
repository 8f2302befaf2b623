//! `Terminals/ListUnregistered`: lists the clients that are connected but not registered.

use cluster_grpc::admin;
use cluster_proto::{AppId, TerminalId, TerminalNo};
use control::{UnregisteredFrom, UnregisteredPart};
use tables::Tables;
use tonic::Status;

use crate::{
    reason::Reason,
    services::{Services, page, validate},
    status,
};

impl Services {
    pub(super) async fn unregistered_page(
        &self,
        app: AppId,
        mut request: admin::ListUnregisteredRequest,
    ) -> Result<admin::UnregisteredPage, Status> {
        let limit = page::ask_one_more(&mut request.limit)?;
        let from = read_cursor(&request.after).ok_or_else(|| {
            validate::wrong(
                Reason::FieldInvalid,
                "after",
                "this is not the `next` of a page; leave it empty for the first page",
            )
        })?;
        self.linearize().await?;
        let part = self.control.unregistered(app, from, limit).await.ok_or_else(status::presence_unknown)?;
        self.read_long(move |tables| show(tables, app, part)).await
    }
}

fn show(
    tables: &Tables,
    app: AppId,
    UnregisteredPart { named, temporary, next }: UnregisteredPart,
) -> admin::UnregisteredPage {
    let (nos, edges): (Vec<_>, Vec<_>) = temporary.into_iter().unzip();
    let holders = tables.apps_and_ids(&nos).into_iter().zip(edges);
    let temporary =
        holders.filter_map(|(holder, edge)| holder.filter(|(of, _)| *of == app).map(|(_, id)| (id, edge)));
    let clients = named.into_iter().chain(temporary).filter_map(|(id, edge)| {
        let no = tables.terminal_no(app, &id);
        if no.is_some_and(TerminalNo::is_registered) || tables.bridge_with(app, &id).is_some() {
            return None;
        }
        let session = no.and_then(|no| tables.session(no)).is_some_and(|session| session.expiry_s > 0);
        Some(admin::UnregisteredClient { id: id.into(), edge: edge.0, session })
    });
    let next = match next {
        Some(UnregisteredFrom::Named(Some(id))) => format!("id:{id}"),
        Some(UnregisteredFrom::Temporary(no)) => format!("no:{}", no.0),
        Some(UnregisteredFrom::Named(None)) | None => String::new(),
    };
    admin::UnregisteredPage { clients: clients.collect(), next }
}

fn read_cursor(after: &str) -> Option<UnregisteredFrom> {
    match after.split_once(':') {
        Some(("id", id)) => Some(UnregisteredFrom::Named(Some(TerminalId::new(id).ok()?))),
        Some(("no", no)) => Some(UnregisteredFrom::Temporary(TerminalNo(no.parse().ok()?))),
        _ => after.is_empty().then_some(UnregisteredFrom::Named(None)),
    }
}
