//! `Archive/Funnel`: counts a push or campaign by terminal, user, language, channel or variant.

use std::cmp::Reverse;

use cluster_grpc::admin;
use cluster_proto::{AppId, PushId};
use tables::{FunnelBy, FunnelCounts, FunnelOf};
use tonic::Status;

use crate::{
    reason::Reason,
    services::{Services, validate},
    status,
};

impl Services {
    pub(super) async fn count_funnel(
        &self,
        app: AppId,
        request: admin::FunnelRequest,
    ) -> Result<admin::FunnelResponse, Status> {
        let of = match (request.push, request.label.as_str()) {
            (0, "") => return Err(validate::wrong(Reason::FieldMissing, "push", "give a push or a label")),
            (push, "") => FunnelOf::Push(PushId(push)),
            (0, label) => FunnelOf::Campaign(validate::push_label("label", label)?),
            _ => {
                return Err(validate::wrong(
                    Reason::FieldsConflict,
                    "label",
                    "give a push or a label, not both",
                ));
            }
        };
        let by = match request.by.as_str() {
            "" | "terminal" => FunnelBy::Terminal,
            "user" => FunnelBy::User,
            "language" => FunnelBy::Language,
            "channel" => FunnelBy::Channel,
            "variant" => FunnelBy::Variant,
            _ => {
                return Err(validate::wrong(
                    Reason::FieldInvalid,
                    "by",
                    "must be terminal, user, language, channel or variant",
                ));
            }
        };
        self.linearize().await?;
        let funnel = self.read_long(move |tables| tables.funnel(app, &of, by)).await?;
        let funnel = funnel.map_err(|refusal| status::refusal(&refusal))?;
        let mut rows: Vec<_> = funnel.rows.into_iter().map(|(name, counts)| row(name, counts)).collect();
        rows.sort_by_key(|row| Reverse(row.audience));
        Ok(admin::FunnelResponse {
            total: Some(row(String::new(), funnel.total)),
            rows,
            pushes: funnel.pushes,
            purged_pushes: funnel.purged_pushes,
            unknown_audiences: funnel.unknown_audiences,
        })
    }
}

fn row(name: String, counts: FunnelCounts) -> admin::FunnelRow {
    admin::FunnelRow {
        name,
        audience: counts.audience(),
        delivered: counts.delivered,
        sent: counts.sent,
        pending: counts.pending,
        expired: counts.expired,
        dropped: counts.dropped,
        cancelled: counts.cancelled,
        collapsed: counts.collapsed,
        displayed: counts.displayed,
        opened: counts.opened,
        open_rate: counts.open_rate(),
    }
}
