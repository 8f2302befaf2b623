//! `Access/Audit`.

use cluster_proto::{
    admin,
    audit::{Act, Actor, AuditRow},
};
use tonic::Status;

use super::page_len;
use crate::{auth::Caller, services::Services};

impl Services {
    pub(super) async fn audit_page(
        &self,
        caller: &Caller,
        asked: admin::AuditRequest,
    ) -> Result<admin::AuditResponse, Status> {
        let (app, len) = (caller.narrowed(&asked.app)?, page_len(asked.limit));
        // Records of other apps count too, so that the work of a page is bounded.
        let rows = self.read_long(move |tables| match (asked.newest_first, asked.after) {
            (false, after) => tables.audit(asked.since_ms, after, len),
            (true, 0) => tables.audit_back(asked.since_ms, u64::MAX, len),
            (true, before) => tables.audit_back(asked.since_ms, before, len),
        });
        let rows = rows.await?;
        let next = rows.last().filter(|_| rows.len() == len).map_or(0, |last| last.no);
        let shown = rows.into_iter().filter(|row| app.as_ref().is_none_or(|app| *app == row.act.app));
        Ok(admin::AuditResponse { records: shown.map(told).collect(), next })
    }
}

fn told(AuditRow { no, at_ms, act }: AuditRow) -> admin::AuditRecord {
    let Act { actor: Actor { name, id, is_operator, from, via }, action, app, what, .. } = act;
    let (token_id, certificate) = if is_operator { (String::new(), id) } else { (id, String::new()) };
    let via = via.map_or(0, |node| node.0);
    admin::AuditRecord { no, at_ms, actor: name, token_id, certificate, from, via, action, app, what }
}
