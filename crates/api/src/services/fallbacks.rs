//! The `Fallbacks` service: manages the webhook that receives the terminals that pushes hand over, its budget and pause, and
//! the fallbacks that a restore has held.

use std::ops::RangeInclusive;

use cluster_grpc::admin::{self, fallbacks_server::Fallbacks};
use cluster_proto::{
    AppId, Feature, PushId,
    fallback::{FallbackBudget, FallbackChange, OUTAGE_WAIT_MAX_MS},
};
use raft_store::CommandBody;
use tables::{
    Applied, HeldFallback, WaitingItems,
    receipts::{Feed, StreamCursor},
};
use tonic::{Request, Response, Status};

use super::{Services, validate::wrong};
use crate::{auth::Caller, reason::Reason, status};

const PERIOD_MS: RangeInclusive<u64> = 1_000..=30 * 86_400_000;
/// The most batches whose items are counted for one response, or for one record of a discard.
const COUNTED_MAX: usize = 10_000;
/// The most held pushes in a response, a request or a log entry.
const HELD_MAX: usize = 1_000;

#[tonic::async_trait]
impl Fallbacks for Services {
    async fn set_webhook(
        &self,
        request: Request<admin::SetWebhookRequest>,
    ) -> Result<Response<admin::SetWebhookResponse>, Status> {
        self.put_webhook(request, Feed::Fallback).await.map(Response::new)
    }

    async fn get_webhook(
        &self,
        request: Request<admin::WebhookRequest>,
    ) -> Result<Response<admin::Webhook>, Status> {
        self.show_webhook(request, Feed::Fallback).await.map(Response::new)
    }

    async fn remove_webhook(
        &self,
        request: Request<admin::WebhookRequest>,
    ) -> Result<Response<admin::RemoveWebhookResponse>, Status> {
        self.drop_webhook(request, Feed::Fallback).await.map(Response::new)
    }

    async fn get(
        &self,
        request: Request<admin::FallbackRequest>,
    ) -> Result<Response<admin::FallbackState>, Status> {
        let caller = self.authorizer.allow(&request)?;
        let (app, name) = self.app_for(&caller, &request.get_ref().app).await?;
        self.linearize().await?;
        self.fallback_state(app, name).await
    }

    async fn update(
        &self,
        request: Request<admin::UpdateFallbackRequest>,
    ) -> Result<Response<admin::FallbackState>, Status> {
        let caller = self.authorizer.allow(&request)?;
        let request = request.into_inner();
        let (app, name) = self.controlled_app(&caller, &request.app).await?;
        if let Some((change, what)) = read_update(app, &request)? {
            self.commit_as(caller.act("fallback.set", name, what), CommandBody::Fallback(change)).await?;
        }
        self.fallback_state(app, name).await
    }

    async fn pause(
        &self,
        request: Request<admin::FallbackRequest>,
    ) -> Result<Response<admin::FallbackState>, Status> {
        self.pause_fallback(request, true).await
    }

    async fn resume(
        &self,
        request: Request<admin::FallbackRequest>,
    ) -> Result<Response<admin::FallbackState>, Status> {
        self.pause_fallback(request, false).await
    }

    async fn discard(
        &self,
        request: Request<admin::FallbackRequest>,
    ) -> Result<Response<admin::DiscardFallbackResponse>, Status> {
        let caller = self.authorizer.allow(&request)?;
        let (app, name) = self.controlled_app(&caller, &request.get_ref().app).await?;
        // Items that are handed over during the call stay.
        let (end, mut discarded) = (self.tables.hand_overs_end(app), 0);
        while let Some(from) = self.fallback_place(app).filter(|place| place.index() < end) {
            let batches = (end - from.index()).min(COUNTED_MAX as u64) as usize;
            let WaitingItems { from, end_batch, items, .. } =
                self.read_long(move |tables| tables.waiting_hand_overs(from, batches)).await?;
            if end_batch == from.index() {
                break;
            }
            let act = caller.act("fallback.discard", name, format_args!("{items} items"));
            self.commit_as(act, CommandBody::Fallback(FallbackChange::Discard { from, end_batch, items }))
                .await?;
            discarded += items;
        }
        Ok(Response::new(admin::DiscardFallbackResponse { items: discarded }))
    }

    async fn send_held(
        &self,
        request: Request<admin::HeldFallbacksRequest>,
    ) -> Result<Response<admin::HeldFallbacksResponse>, Status> {
        self.decide_held(request, true).await
    }

    async fn discard_held(
        &self,
        request: Request<admin::HeldFallbacksRequest>,
    ) -> Result<Response<admin::HeldFallbacksResponse>, Status> {
        self.decide_held(request, false).await
    }
}

impl Services {
    /// Returns the position up to which an app's items are posted or discarded, if it has a webhook.
    pub(super) fn fallback_place(&self, app: AppId) -> Option<StreamCursor> {
        let record = self.tables.webhook(app, Feed::Fallback)?;
        let state = self.webhooks.state_of((app, Feed::Fallback));
        let place = state
            .filter(|state| state.generation == record.generation)
            .map_or(record.cursor, |state| state.place);
        Some(self.tables.fallback_gate(app).skip_discarded(place))
    }

    /// Counts the items in up to `batches_max` batches. This blocks.
    pub(super) fn waiting_fallbacks(&self, app: AppId, batches_max: usize) -> Option<WaitingItems> {
        self.fallback_place(app).map(|place| self.tables.waiting_hand_overs(place, batches_max))
    }

    async fn controlled_app<'a>(&self, caller: &Caller, asked: &'a str) -> Result<(AppId, &'a str), Status> {
        let app = self.app_for(caller, asked).await?;
        self.linearize().await?;
        self.require(Feature::FallbackControl)?;
        Ok(app)
    }

    async fn fallback_state(&self, app: AppId, name: &str) -> Result<Response<admin::FallbackState>, Status> {
        let services = self.clone();
        let (waiting, held) = self
            .read_long(move |tables| {
                (services.waiting_fallbacks(app, COUNTED_MAX), tables.held_fallbacks(app, HELD_MAX))
            })
            .await?;
        let (gate, now_ms) = (self.tables.fallback_gate(app), self.group().now_ms());
        let true_ms = |at_ms: Option<u64>| at_ms.map_or(0, |at_ms| self.tables.true_ms(at_ms));
        Ok(Response::new(admin::FallbackState {
            app: name.to_owned(),
            budget: gate
                .budget
                .map(|FallbackBudget { items, period_ms }| admin::FallbackBudget { items, period_ms }),
            outage_wait_ms: gate.outage_wait_ms,
            budget_used: gate.used_at(now_ms),
            period_ends_at_ms: true_ms(gate.period_ends_ms(now_ms)),
            paused_at_ms: true_ms(gate.paused_at_ms),
            waiting: waiting.map_or(0, |waiting| waiting.items),
            more_waiting: waiting.is_some_and(|waiting| waiting.has_more),
            discarded_items: gate.discarded_items,
            discarded_pushes: gate.discarded_pushes,
            held: held.iter().map(held_fallback).collect(),
        }))
    }

    async fn pause_fallback(
        &self,
        request: Request<admin::FallbackRequest>,
        is_paused: bool,
    ) -> Result<Response<admin::FallbackState>, Status> {
        let caller = self.authorizer.allow(&request)?;
        let (app, name) = self.controlled_app(&caller, &request.get_ref().app).await?;
        let act = caller.act(if is_paused { "fallback.pause" } else { "fallback.resume" }, name, "");
        self.commit_as(act, CommandBody::Fallback(FallbackChange::SetPaused(app, is_paused))).await?;
        self.fallback_state(app, name).await
    }

    async fn decide_held(
        &self,
        request: Request<admin::HeldFallbacksRequest>,
        sends: bool,
    ) -> Result<Response<admin::HeldFallbacksResponse>, Status> {
        let caller = self.authorizer.allow(&request)?;
        let request = request.into_inner();
        let (app, name) = self.controlled_app(&caller, &request.app).await?;
        let mut named = self.named_pushes(app, &request)?;
        let mut decided = 0;
        loop {
            let pushes = match request.all {
                true => self.tables.pushes_with_held_fallback(app, HELD_MAX),
                false => std::mem::take(&mut named),
            };
            if pushes.is_empty() {
                return Ok(Response::new(admin::HeldFallbacksResponse { pushes: decided }));
            }
            let ids: Vec<_> = pushes.iter().map(PushId::to_string).collect();
            let action = if sends { "fallback.send-held" } else { "fallback.discard-held" };
            let act = caller.act(action, name, format_args!("{} pushes: {}", ids.len(), ids.join(" ")));
            let body = CommandBody::Fallback(FallbackChange::DecideHeld { app, pushes, sends });
            match self.propose_as(act, body).await? {
                Applied::Changed { changed, .. } => decided += changed,
                other => return Err(status::unexpected(&other)),
            }
        }
    }

    /// Returns those of the request's pushes that are held. A wave's id stands for its whole push.
    fn named_pushes(&self, app: AppId, request: &admin::HeldFallbacksRequest) -> Result<Vec<PushId>, Status> {
        match (request.all, request.pushes.len()) {
            (true, 1..) => Err(wrong(Reason::FieldsConflict, "all", "pushes are named too: leave one out")),
            (false, 0) => Err(wrong(Reason::FieldMissing, "pushes", "name the pushes, or set all")),
            (_, len) if len > HELD_MAX => Err(wrong(
                Reason::FieldInvalid,
                "pushes",
                format!("name at most {HELD_MAX} pushes, or set all"),
            )),
            _ => {
                let whole = |id: &u64| match self.tables.app_and_own_id(PushId(*id)) {
                    Some((owner, push)) if owner == app => Ok(push),
                    _ => Err(status::refusal(&tables::Refusal::UnknownPush(PushId(*id)))),
                };
                let mut pushes = request.pushes.iter().map(whole).collect::<Result<Vec<_>, _>>()?;
                pushes.retain(|push| self.tables.is_fallback_held(*push));
                Ok(pushes)
            }
        }
    }
}

fn held_fallback(held: &HeldFallback) -> admin::HeldFallback {
    let &HeldFallback { push, accepted_ms, expires_ms, audience, delivered } = held;
    admin::HeldFallback {
        push: push.0,
        accepted_at_ms: accepted_ms,
        expires_at_ms: expires_ms,
        audience,
        delivered,
    }
}

/// Returns the command and its description for the audit log, unless the request changes nothing.
pub(super) fn read_update(
    app: AppId,
    request: &admin::UpdateFallbackRequest,
) -> Result<Option<(FallbackChange, String)>, Status> {
    let mut what = Vec::new();
    let budget = match (request.budget, request.remove_budget) {
        (Some(_), true) => {
            return Err(wrong(
                Reason::FieldsConflict,
                "remove_budget",
                "a budget is given too: leave one out",
            ));
        }
        (Some(admin::FallbackBudget { items: 0, .. }), _) => {
            let why = "must be at least 1: to post nothing, pause the fallback";
            return Err(wrong(Reason::FieldInvalid, "budget.items", why));
        }
        (Some(admin::FallbackBudget { items, period_ms }), _) => {
            if !PERIOD_MS.contains(&period_ms) {
                return Err(wrong(
                    Reason::FieldInvalid,
                    "budget.period_ms",
                    "must be from 1 second to 30 days",
                ));
            }
            what.push(format!("budget of {items} items in {period_ms} ms"));
            Some(Some(FallbackBudget { items, period_ms }))
        }
        (None, removes) => {
            what.extend(removes.then(|| "no budget".to_owned()));
            removes.then_some(None)
        }
    };
    let outage_wait_ms = match (request.outage_wait_ms, request.reset_outage_wait) {
        (Some(_), true) => {
            return Err(wrong(
                Reason::FieldsConflict,
                "reset_outage_wait",
                "a wait is given too: leave one out",
            ));
        }
        (Some(wait_ms), _) if wait_ms > OUTAGE_WAIT_MAX_MS => {
            return Err(wrong(Reason::FieldInvalid, "outage_wait_ms", "must be at most 15 minutes"));
        }
        (Some(wait_ms), _) => {
            what.push(format!("outage wait of {wait_ms} ms"));
            Some(Some(wait_ms))
        }
        (None, resets) => {
            what.extend(resets.then(|| "default outage wait".to_owned()));
            resets.then_some(None)
        }
    };
    Ok((!what.is_empty()).then(|| (FallbackChange::Update { app, budget, outage_wait_ms }, what.join(", "))))
}
