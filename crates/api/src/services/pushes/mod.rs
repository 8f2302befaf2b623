//! The `Pushes` service: accepts, dry-runs, holds and recalls pushes, and reports their status.

mod accept;
mod audiences;
mod batches;
mod check;
mod conflicts;
pub(crate) mod default_qos;
mod enough;
mod explain;
mod fallback_options;
mod local_time;
pub(super) mod marks;
pub(crate) mod notification;
mod proposals;
mod provenance;
mod quiet_hours;
pub(super) mod recall_wake;
mod receipts;
pub(super) mod release;
pub(crate) mod request;
mod streams;
mod template;
mod texts;
mod traced;
mod unknown;
pub(super) mod variants;
mod waiting;
pub(crate) mod wake_options;
mod watch;
mod window;
mod zero_ttl;

use cluster_grpc::admin::{self, TargetState, pushes_server::Pushes};
use cluster_proto::{
    AppId, AppReceipt, DropReason, PushId, PushKind, State, TerminalId, TerminalNo, TerminalSet,
    audit::Act,
    wake::{Mark, Unwakeable},
};
use futures_util::stream::{BoxStream, StreamExt as _, unfold};
use raft_store::CommandBody;
use tables::{Applied, Counts, PushRecord, Tables};
use tonic::{Request, Response, Status, Streaming};

use self::{traced::CallTrace, unknown::Named, watch::Watch};
use super::{Services, page, validate};
use crate::{auth::Caller, reason::Reason, status};

/// Ids in one message of a list.
const PAGE_LEN: usize = 1_000;

#[tonic::async_trait]
impl Pushes for Services {
    type PushStreamStream = BoxStream<'static, Result<admin::PushResult, Status>>;
    type WatchStream = BoxStream<'static, Result<admin::StatusResponse, Status>>;
    type ListTargetsStream = BoxStream<'static, Result<admin::ListTargetsResponse, Status>>;
    type ReceiptsStream = BoxStream<'static, Result<admin::ReceiptsResponse, Status>>;

    async fn push(
        &self,
        request: Request<admin::PushRequest>,
    ) -> Result<Response<admin::PushResponse>, Status> {
        let caller = self.authorizer.allow(&request)?;
        let qos_default = default_qos::by_place(request.metadata())(0);
        let trace = CallTrace::of(request.metadata());
        self.push_one(&caller, &trace, request.into_inner(), qos_default).await.map(Response::new)
    }

    async fn push_batch(
        &self,
        request: Request<admin::PushBatchRequest>,
    ) -> Result<Response<admin::PushBatchResponse>, Status> {
        self.batch(request).await.map(Response::new)
    }

    async fn push_stream(
        &self,
        request: Request<Streaming<admin::PushRequest>>,
    ) -> Result<Response<Self::PushStreamStream>, Status> {
        self.streamed(request).map(|answers| Response::new(answers.boxed()))
    }

    async fn dry_run(
        &self,
        request: Request<admin::DryRunRequest>,
    ) -> Result<Response<admin::DryRunResponse>, Status> {
        let caller = self.authorizer.allow(&request)?;
        let mut request = request.into_inner();
        let name = validate::app_name(&request.app);
        caller.in_app(name)?;
        let app = self.app(name).await?;
        let template = request.template.take().map(|push| (push, request.audience.clone()));
        let unknown_ids = unknown::requested(request.refuse_unknown, request.skip_unknown)?;
        let category = super::category::read(&request.category)?;
        let mut trial = request::trial(request)?;
        unknown::apply_setting(&self.tables, app, unknown_ids, &mut trial.audience);
        let named = Named::by(&trial.audience);
        let kind = trial.audience.kind();
        super::category::check_kind(category.is_some(), kind)?;
        let rules = self.tables.sending_rules(app).unwrap_or_default();
        category.iter().try_for_each(|name| super::sending::check_declared(&rules, "category", name))?;
        let caps = category.as_deref().map(|name| rules.caps_of(name)).unwrap_or_default();
        let mut warnings = super::spelling::of_push(&self.tables, app, &trial.audience, None);
        warnings.extend(super::audience_request::purge_warning(&self.tables, app, &trial.audience));
        if let Some((push, audience)) = template {
            let push = admin::PushRequest { audience, ..push };
            self.try_template(app, push, &trial.audience).await?;
        }
        let users = if caps.is_empty() { Default::default() } else { tables::named_users(&trial.audience) };
        let audience = trial.audience.clone();
        warnings.extend(
            self.read_long(move |tables| super::audience_request::tag_warnings(tables, app, &audience))
                .await?,
        );
        let meant = self.resolve_audience(app, trial.audience, trial.topic).await?;
        let answer = self.read_long(move |tables| {
            let is_identity = kind == PushKind::Identity;
            let opted_out = if is_identity {
                tables.opted_out_of(app, category.as_deref(), &meant)
            } else {
                TerminalSet::new()
            };
            admin::DryRunResponse {
                audience: meant.len(),
                sample: shown(tables, &spread(&meant, trial.sample).collect::<Vec<_>>()),
                warnings,
                unknown: named.unknown(tables, app, None),
                opted_out: opted_out.len(),
                capped: tables.capped(app, &caps, &(meant - &opted_out)).len(),
                caps: super::sending::joined(&caps),
                capped_without_device: tables.capped_without_device(app, &caps, &users),
            }
        });
        answer.await.map(Response::new)
    }

    async fn cancel(
        &self,
        request: Request<admin::CancelRequest>,
    ) -> Result<Response<admin::StatusResponse>, Status> {
        let caller = self.authorizer.allow(&request)?;
        let (name, wakes) = (request.get_ref().app.clone(), request.get_ref().wake);
        let (app, push, act) =
            self.push_to_change(request, "push.cancel", |asked| (asked.app, asked.push)).await?;
        self.check_recall_wake(app, wakes)?;
        match self.control.cancel_push(app, push, self.kept(act)).await.map_err(status::propose)? {
            Applied::Done => {}
            other => return Err(status::unexpected(&other)),
        }
        let mut answer = self.status_of(app, push).await.map_err(status::done_but)?;
        if wakes {
            let whole = if answer.wave_of == 0 { answer.push } else { answer.wave_of };
            let holders = format!("delivered:{whole} or woken:{whole}");
            answer.recall_wake = self.wake_for_recall(&caller, name, &holders, whole).await?;
        }
        Ok(Response::new(answer))
    }

    async fn hold(
        &self,
        request: Request<admin::HoldRequest>,
    ) -> Result<Response<admin::StatusResponse>, Status> {
        self.change_release(request, "push.hold", |app, push| CommandBody::HoldPush { app, push }).await
    }

    async fn resume(
        &self,
        request: Request<admin::HoldRequest>,
    ) -> Result<Response<admin::StatusResponse>, Status> {
        self.change_release(request, "push.resume", |app, push| CommandBody::ResumePush { app, push }).await
    }

    async fn status(
        &self,
        request: Request<admin::StatusRequest>,
    ) -> Result<Response<admin::StatusResponse>, Status> {
        let caller = self.authorizer.allow(&request)?;
        let asked = request.into_inner();
        let (app, push) = self.push_for(&caller, &asked.app, asked.push).await?;
        self.status_of(app, push).await.map(Response::new)
    }

    async fn watch(
        &self,
        request: Request<admin::StatusRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let (caller, request) = self.authorizer.allow_stream(request)?;
        let (app, push) = self.push_for(caller.known(), &request.app, request.push).await?;
        let first = self.status_of(app, push).await?;
        let watch = Watch::new(self.clone(), caller, app, push, first);
        Ok(Response::new(unfold(watch, Watch::next).boxed()))
    }

    async fn explain(
        &self,
        request: Request<admin::ExplainRequest>,
    ) -> Result<Response<admin::ExplainResponse>, Status> {
        let caller = self.authorizer.allow(&request)?;
        let request = request.into_inner();
        let name = validate::app_name(&request.app);
        caller.in_app(name)?;
        let terminal = validate::id("terminal", request.terminal)?;
        let app = self.app(name).await?;
        let push = PushId(request.push);
        self.explain_to(app, push, terminal).await.map(Response::new)
    }

    async fn receipts(
        &self,
        request: Request<admin::ReceiptsRequest>,
    ) -> Result<Response<Self::ReceiptsStream>, Status> {
        self.stream_receipts(request).await.map(Response::new)
    }

    async fn list_targets(
        &self,
        request: Request<admin::ListTargetsRequest>,
    ) -> Result<Response<Self::ListTargetsStream>, Status> {
        let caller = self.authorizer.allow(&request)?;
        let request = request.into_inner();
        let name = validate::app_name(&request.app);
        caller.in_app(name)?;
        let listed = listed(request.state())?;
        let app = self.app(name).await?;
        let push = PushId(request.push);
        let after = validate::after(request.after)?;
        self.linearize().await?;
        self.push_of(app, push)?;
        let targets = self.read_long(move |tables| match listed {
            Listed::States(states) => {
                let targets = states.iter().filter_map(|state| tables.targets(push, *state));
                targets.fold(TerminalSet::new(), |all, some| all | &some)
            }
            Listed::Marked(wanted) => marks::terminals(tables, push, &wanted),
            Listed::HandedOver => {
                tables.handed_over(tables.app_and_own_id(push).map_or(push, |(_, whole)| whole))
            }
            Listed::Reported(what) => tables.reported(push, what).unwrap_or_default(),
        });
        let mut targets = targets.await?;
        if let Some(after) = after {
            // It may have been deleted since it was listed.
            let former =
                self.tables.former_no(app, &after).filter(|no| self.tables.state_of(push, *no).is_some());
            let last = former.map_or_else(|| self.number_of(app, push, &after), Ok)?;
            let mut left = targets.into_bitmap();
            left.remove_range(..=last.0);
            targets = left.into();
        }
        let limit = if request.limit == 0 { usize::MAX } else { request.limit as usize };
        Ok(Response::new(pages(self.tables.clone(), targets, limit).boxed()))
    }

    async fn list_targets_page(
        &self,
        mut request: Request<admin::ListTargetsRequest>,
    ) -> Result<Response<admin::TargetsPage>, Status> {
        let limit = page::ask_one_more(&mut request.get_mut().limit)?;
        let stream = self.list_targets(request).await?.into_inner();
        let (ids, has_more) = page::of(stream, limit, |message| message.ids).await?;
        let next = ids.last().filter(|_| has_more).cloned().unwrap_or_default();
        Ok(Response::new(admin::TargetsPage { ids, next }))
    }

    async fn receipts_page(
        &self,
        mut request: Request<admin::ReceiptsRequest>,
    ) -> Result<Response<admin::ReceiptsPageResponse>, Status> {
        request.get_mut().until_now = true;
        let stream = self.receipts(request).await?.into_inner();
        let (mut messages, more) = page::of(stream, page::ITEMS_MAX, |message| vec![message]).await?;
        let cursor = messages.last().map(|last| last.cursor.clone()).unwrap_or_default();
        let lost = messages.first().and_then(|opening| opening.lost);
        messages.retain(|message| !message.deltas.is_empty());
        Ok(Response::new(admin::ReceiptsPageResponse { messages, cursor, more, lost }))
    }
}

impl Services {
    async fn change_release(
        &self,
        request: Request<admin::HoldRequest>,
        action: &str,
        command: impl FnOnce(AppId, PushId) -> CommandBody,
    ) -> Result<Response<admin::StatusResponse>, Status> {
        let (app, push, act) = self.push_to_change(request, action, |asked| (asked.app, asked.push)).await?;
        let mut body = command(app, push);
        if matches!(body, CommandBody::ResumePush { .. }) && self.tables.has_costly_waves(push) {
            // This also gives the snapshot a recent time.
            self.propose(CommandBody::Nothing).await?;
            let now_ms = self.group().now_ms();
            body = self.read_long(move |tables| tables.with_late_audience(push, now_ms, body)).await?;
        }
        self.commit_as(act, body).await?;
        self.status_of(app, push).await.map(Response::new).map_err(status::done_but)
    }

    /// The push that a request names, if its caller may push in its app.
    async fn push_to_change<T>(
        &self,
        request: Request<T>,
        action: &str,
        named: impl FnOnce(T) -> (String, u64),
    ) -> Result<(AppId, PushId, Act), Status> {
        let caller = self.authorizer.allow(&request)?;
        let (name, push) = named(request.into_inner());
        let (app, push) = self.push_for(&caller, &name, push).await?;
        Ok((app, push, caller.routine(action, validate::app_name(&name), format_args!("push {push}"))))
    }

    /// A push of an app in which this caller may act.
    pub(super) async fn push_for(
        &self,
        caller: &Caller,
        app: &str,
        push: u64,
    ) -> Result<(AppId, PushId), Status> {
        let name = validate::app_name(app);
        caller.in_app(name)?;
        Ok((self.app(name).await?, PushId(push)))
    }

    pub(super) fn push_of(&self, app: AppId, push: PushId) -> Result<PushRecord, Status> {
        let record = self.tables.push(push).filter(|record| record.message.app == app);
        record.ok_or_else(|| status::no_push(push))
    }

    /// A terminal of a push, named as lists name it: by its id, or `#NUMBER` where it has none any more.
    fn number_of(&self, app: AppId, push: PushId, named: &TerminalId) -> Result<TerminalNo, Status> {
        if let Some(terminal) = self.tables.terminal_by_id(app, named) {
            return Ok(terminal.no);
        }
        let number = named.as_str().strip_prefix('#').and_then(|number| number.parse().ok());
        // Numbers are of all apps: it must be one of this push, and of nobody who has a name.
        let is_nameless = |no: &TerminalNo| {
            self.tables.state_of(push, *no).is_some()
                && self.tables.terminal_ids(&[*no]).iter().all(Option::is_none)
        };
        number.map(TerminalNo).filter(is_nameless).ok_or_else(|| status::no_terminal(named))
    }

    async fn status_of(&self, app: AppId, push: PushId) -> Result<admin::StatusResponse, Status> {
        self.linearize().await?;
        // Taken first: the counts are of this position or a later one.
        let position = self.tables.applied();
        let record = self.push_of(app, push)?;
        let counts = self.tables.counts(push).ok_or_else(|| status::no_push(push))?;
        Ok(response(&self.tables, push, &record, &counts, position.index))
    }
}

pub(super) fn response(
    tables: &Tables,
    push: PushId,
    record: &PushRecord,
    counts: &Counts,
    log_index: u64,
) -> admin::StatusResponse {
    let whole = record.options.release.as_ref().and_then(|_| tables.app_and_own_id(push));
    let mut answer = admin::StatusResponse {
        push: push.0,
        wave_of: whole.filter(|(_, own)| *own != push).map_or(0, |(_, own)| own.0),
        topic: record.message.topic.clone(),
        accepted_at_ms: tables.true_ms(record.accepted_at_ms),
        expires_at_ms: tables.true_ms(record.expires_at_ms),
        log_index,
        labels: record.labels.0.iter().map(|label| (label.key.clone(), label.value.clone())).collect(),
        category: tables.category(whole.map_or(push, |(_, own)| own)).unwrap_or_default(),
        idempotency_key: record.idempotency_key.clone().unwrap_or_default(),
        waits_for_device: counts.audience == 0 && tables.waits_for_device(push),
        recalled: tables.is_recalled(push),
        release: record.release.as_ref().map(|release| release::status(tables, release)),
        ..Default::default()
    };
    if let Some(release) = answer.release.as_mut().filter(|release| release.next_at_ms > 0) {
        release.next_at_ms = tables.next_zone_time(push).unwrap_or(release.next_at_ms);
    }
    count(&mut answer, counts);
    if answer.opened > 0 {
        let own = whole.map_or(push, |(_, own)| own);
        let buttons = outbound::receipts::buttons(tables, own);
        let clicks = if buttons.is_empty() { Vec::new() } else { tables.clicks(own) };
        answer.clicked = buttons.into_iter().zip(clicks).collect();
    }
    provenance::describe(tables, whole.map_or(push, |(_, own)| own), record, &mut answer);
    marks::Counts::of(tables, whole.map_or(push, |(_, own)| own)).add_to(&mut answer);
    answer
}

/// Adds to what a status has.
pub(super) fn count(answer: &mut admin::StatusResponse, counts: &Counts) {
    answer.audience += counts.audience;
    answer.displayed += counts.reported[AppReceipt::Displayed as usize];
    answer.opened += counts.reported[AppReceipt::Opened as usize];
    for (state, n) in counts.by_state.iter().filter(|(_, n)| *n > 0) {
        match state {
            State::Pending => answer.pending += n,
            State::Delivered => answer.delivered += n,
            State::Sent => answer.sent += n,
            State::Expired => answer.expired += n,
            State::Cancelled => answer.cancelled += n,
            State::Collapsed => answer.collapsed += n,
            State::Dropped(reason) => {
                answer.dropped += n;
                *answer.dropped_by_reason.entry(reason.name().to_owned()).or_default() += n;
            }
        }
    }
}

/// What terminals are listed by.
enum Listed {
    States(Vec<State>),
    Reported(AppReceipt),
    Marked(Vec<Mark>),
    HandedOver,
}

fn listed(asked: TargetState) -> Result<Listed, Status> {
    Ok(Listed::States(match asked {
        TargetState::Displayed => return Ok(Listed::Reported(AppReceipt::Displayed)),
        TargetState::Opened => return Ok(Listed::Reported(AppReceipt::Opened)),
        TargetState::Woken => return Ok(Listed::Marked(vec![Mark::Woken])),
        TargetState::Unwakeable => return Ok(Listed::Marked(Unwakeable::ALL.map(Mark::Unwakeable).into())),
        TargetState::HandedOver => return Ok(Listed::HandedOver),
        TargetState::Unspecified => {
            return Err(validate::invalid(
                Reason::FieldMissing,
                "state",
                "state is missing: name one, such as PENDING or DELIVERED",
            ));
        }
        TargetState::Pending => vec![State::Pending],
        TargetState::Delivered => vec![State::Delivered],
        TargetState::Sent => vec![State::Sent],
        TargetState::Expired => vec![State::Expired],
        TargetState::Cancelled => vec![State::Cancelled],
        TargetState::Collapsed => vec![State::Collapsed],
        TargetState::Dropped => DropReason::ALL.into_iter().map(State::Dropped).collect(),
    }))
}

/// Some of a set, at most `count`, at equal distances.
pub(super) fn spread(set: &TerminalSet, count: usize) -> impl Iterator<Item = TerminalNo> + '_ {
    let len = set.len();
    let count = (count as u64).min(set.len());
    (0..count).filter_map(move |n| set.bitmap().select((n * len / count) as u32).map(TerminalNo))
}

/// How terminals in ascending order are listed.
fn shown(tables: &Tables, nos: &[TerminalNo]) -> Vec<String> {
    let shown = |(no, id): (_, Option<TerminalId>)| id.map_or_else(|| format!("#{no}"), Into::into);
    nos.iter().zip(tables.terminal_ids(nos)).map(shown).collect()
}

/// The first ids of a set, a page at a time: a broad audience is never in memory as text.
fn pages(
    tables: Tables,
    targets: TerminalSet,
    limit: usize,
) -> impl futures_util::Stream<Item = Result<admin::ListTargetsResponse, Status>> + Send {
    unfold((tables, targets.into_bitmap().into_iter().take(limit)), |(tables, mut rest)| async move {
        let nos: Vec<_> = rest.by_ref().take(PAGE_LEN).map(TerminalNo).collect();
        let ids = shown(&tables, &nos);
        if ids.is_empty() { None } else { Some((Ok(admin::ListTargetsResponse { ids }), (tables, rest))) }
    })
}
