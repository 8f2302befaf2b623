//! The `Archive` service: searches stored pushes ([`list`], [`condition`]), sums and recalls a [`campaign`], and
//! analyses one push ([`breakdown`], [`timeline`]).
//!
//! All reads run on blocking threads, and a read of many pushes does not delay commits.

mod breakdown;
mod campaign;
mod campaigns;
mod condition;
mod funnel;
mod list;
mod overview;
pub(super) mod preview;
mod timeline;

use cluster_grpc::admin::{self, archive_server::Archive};
use cluster_proto::{Audience, PushId, campaign::Who};
use fabric_core::audience::Text;
use futures_util::stream::{BoxStream, StreamExt as _, try_unfold};
use outbound::events::told_properties;
use tables::{PushRecord, receipts::Feed};
use tonic::{Request, Response, Status};

use super::{Services, page, pushes::release, validate};
use crate::status;

/// Names of tags in one answer.
const TAGS_MAX: usize = 100;

#[tonic::async_trait]
impl Archive for Services {
    type ListStream = BoxStream<'static, Result<admin::PushesPage, Status>>;

    async fn list(
        &self,
        request: Request<admin::ListPushesRequest>,
    ) -> Result<Response<Self::ListStream>, Status> {
        let (caller, asked) = self.authorizer.allow_stream(request)?;
        let listing = self.listing(caller.known(), asked).await?;
        let pages = try_unfold((listing, caller), async |(mut listing, mut caller)| {
            caller.now()?;
            Ok(listing.next().await?.map(|page| (page, (listing, caller))))
        });
        Ok(Response::new(pages.boxed()))
    }

    async fn list_page(
        &self,
        request: Request<admin::ListPushesRequest>,
    ) -> Result<Response<admin::PushesPage>, Status> {
        let caller = self.authorizer.allow(&request)?;
        let asked = request.into_inner();
        if asked.limit as usize > page::ITEMS_MAX {
            return Err(validate::too_much("limit", asked.limit as usize, page::ITEMS_MAX, "per page"));
        }
        Ok(Response::new(self.listing(&caller, asked).await?.next().await?.unwrap_or_default()))
    }

    async fn content(
        &self,
        request: Request<admin::StatusRequest>,
    ) -> Result<Response<admin::PushContent>, Status> {
        let asked = request.get_ref();
        let (push, PushRecord { message, .. }) = self.kept_push(&request, &asked.app, asked.push).await?;
        let texts = self.tables.translations(push).into_iter().map(|text| {
            (text.language, admin::Text { payload: text.payload.to_vec(), ..Default::default() })
        });
        Ok(Response::new(admin::PushContent {
            texts: texts.collect(),
            template: message.is_template(),
            variants: self.tables.variants(push).into_iter().map(super::pushes::variants::describe).collect(),
            topic: message.topic.clone(),
            payload: message.payload.to_vec(),
            qos: message.qos as u32,
            properties: Some(told_properties(message.properties.clone())),
        }))
    }

    async fn breakdown(
        &self,
        request: Request<admin::StatusRequest>,
    ) -> Result<Response<admin::BreakdownResponse>, Status> {
        let asked = request.get_ref();
        let (push, record) = self.kept_push(&request, &asked.app, asked.push).await?;
        let release = record.release.as_ref().map(|release| release::status(&self.tables, release));
        let answer = self.read_long(move |tables| breakdown::of(tables, record.message.app, push, release));
        answer.await.map(Response::new)
    }

    async fn timeline(
        &self,
        request: Request<admin::TimelineRequest>,
    ) -> Result<Response<admin::TimelineResponse>, Status> {
        let asked = request.get_ref();
        let (push, record) = self.kept_push(&request, &asked.app, asked.push).await?;
        let from = Some(&asked.cursor).filter(|text| !text.is_empty());
        let from = from.map(|text| self.cursor(record.message.app, Feed::Receipts, text)).transpose()?;
        let answer = self.read_long(move |tables| timeline::of(tables, push, record.accepted_at_ms, from));
        answer.await?.map(Response::new).ok_or_else(|| status::no_push(push))
    }

    async fn campaign(
        &self,
        request: Request<admin::CampaignRequest>,
    ) -> Result<Response<admin::CampaignStatus>, Status> {
        let caller = self.authorizer.allow(&request)?;
        let asked = request.into_inner();
        let (app, _) = self.app_for(&caller, &asked.app).await?;
        self.campaign_status(app, validate::push_label("label", &asked.label)?).await.map(Response::new)
    }

    async fn campaigns(
        &self,
        request: Request<admin::ListCampaignsRequest>,
    ) -> Result<Response<admin::CampaignsPage>, Status> {
        let caller = self.authorizer.allow(&request)?;
        self.campaigns_page(&caller, request.into_inner()).await.map(Response::new)
    }

    async fn funnel(
        &self,
        request: Request<admin::FunnelRequest>,
    ) -> Result<Response<admin::FunnelResponse>, Status> {
        let caller = self.authorizer.allow(&request)?;
        let (app, _) = self.app_for(&caller, &request.get_ref().app).await?;
        self.count_funnel(app, request.into_inner()).await.map(Response::new)
    }

    async fn cancel_campaign(
        &self,
        request: Request<admin::CampaignRequest>,
    ) -> Result<Response<admin::CampaignStatus>, Status> {
        let caller = self.authorizer.allow(&request)?;
        let asked = request.into_inner();
        let (app, name) = self.app_for(&caller, &asked.app).await?;
        let label = validate::push_label("label", &asked.label)?;
        self.check_recall_wake(app, asked.wake)?;
        self.recorded(caller.routine("campaign.cancel", name, &label), self.recall_campaign(app, &label))
            .await?;
        let holders =
            [Who::Delivered, Who::Woken].map(|who| Audience::Campaign(Box::new(label.clone()), who));
        let holders = Text(&Audience::Or(holders.into())).to_string();
        let mut answer = self.campaign_status(app, label).await.map_err(status::done_but)?;
        if let Some(sums) = answer.status.as_mut().filter(|_| asked.wake) {
            sums.recall_wake = self.wake_for_recall(&caller, name.to_owned(), &holders, sums.push).await?;
        }
        Ok(Response::new(answer))
    }

    async fn overview(
        &self,
        request: Request<admin::OverviewRequest>,
    ) -> Result<Response<admin::OverviewResponse>, Status> {
        let caller = self.authorizer.allow(&request)?;
        let (app, _) = self.app_for(&caller, &request.get_ref().app).await?;
        self.count_overview(app, request.get_ref().days).await.map(Response::new)
    }

    async fn tags(
        &self,
        request: Request<admin::TagsRequest>,
    ) -> Result<Response<admin::TagsResponse>, Status> {
        let caller = self.authorizer.allow(&request)?;
        let asked = request.into_inner();
        let (app, _) = self.app_for(&caller, &asked.app).await?;
        self.linearize().await?;
        let names = self.read_long(move |tables| {
            tables.tag_names_after(
                app,
                Some(asked.key.as_str()).filter(|key| !key.is_empty()),
                &asked.prefix,
                Some(asked.after.as_str()).filter(|after| !after.is_empty()),
                TAGS_MAX + 1,
            )
        });
        let mut names = names.await?;
        let more = names.len() > TAGS_MAX;
        names.truncate(TAGS_MAX);
        let next = names.last().filter(|_| more).cloned().unwrap_or_default();
        names.sort_unstable();
        Ok(Response::new(admin::TagsResponse { names, more, next }))
    }
}

impl Services {
    /// By its own id, also if it is asked for by that of a wave.
    async fn kept_push<T: Sync>(
        &self,
        request: &Request<T>,
        app: &str,
        push: u64,
    ) -> Result<(PushId, PushRecord), Status> {
        let (app, push) = self.push_for(&self.authorizer.allow(request)?, app, push).await?;
        self.linearize().await?;
        let record = self.push_of(app, push)?;
        match self.tables.app_and_own_id(push) {
            // The record of a wave may have a translation.
            Some((_, whole)) if whole != push => Ok((whole, self.push_of(app, whole)?)),
            _ => Ok((push, record)),
        }
    }
}
