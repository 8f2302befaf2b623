//! Lists an app's campaigns, each with its totals and its newest push.

use cluster_grpc::admin;
use cluster_proto::PushId;
use tables::PushQuery;
use tonic::Status;

use super::{list, preview};
use crate::{
    auth::Caller,
    services::{Services, validate},
};

const CAMPAIGNS_MAX: usize = 100;
/// A page ends early once the totals of its campaigns cover this many pushes.
const SUMMED_MAX: u64 = 100_000;

impl Services {
    pub(super) async fn campaigns_page(
        &self,
        caller: &Caller,
        asked: admin::ListCampaignsRequest,
    ) -> Result<admin::CampaignsPage, Status> {
        let (app, _) = self.app_for(caller, &asked.app).await?;
        let limit = if asked.limit == 0 { CAMPAIGNS_MAX } else { asked.limit as usize };
        if limit > CAMPAIGNS_MAX {
            return Err(validate::too_much("limit", limit, CAMPAIGNS_MAX, "per page"));
        }
        let key = Some(asked.key).filter(|key| !key.is_empty());
        let before = (asked.before > 0).then_some(PushId(asked.before));
        self.linearize().await?;
        let found =
            self.read_long(move |tables| tables.find_campaigns(app, key.as_deref(), before, limit)).await?;
        let mut page =
            admin::CampaignsPage { campaigns: Vec::new(), next: found.next.map_or(0, |push| push.0) };
        let (mut summed, mut previous) = (0, PushId(0));
        for (push, label) in found.campaigns {
            if summed >= SUMMED_MAX && push != previous {
                page.next = previous.0;
                break;
            }
            previous = push;
            // Its pushes may have been purged since the search.
            let Some(totals) = self.campaign_totals(app, &label).await? else { continue };
            summed += totals.pushes - totals.purged_pushes;
            let preview = preview::for_caller(caller);
            let query = PushQuery { app, among: Some(vec![push]), preview, ..PushQuery::default() };
            let newest = self.read_long(move |tables| {
                let log_index = tables.applied().index;
                tables
                    .find_pushes(&query, 1, |_, _| true)
                    .pushes
                    .pop()
                    .map(|push| list::listed(tables, push, log_index))
            });
            let newest = newest.await?;
            page.campaigns.push(admin::ListedCampaign {
                label: label.to_string(),
                totals: Some(totals),
                newest,
            });
        }
        Ok(page)
    }
}
