//! Checks and proposes pushes, singly, in a batch or from a stream. Each push gets the result that `Push` would have
//! returned.

use std::{
    future::{Future, poll_fn},
    pin::Pin,
    task::Poll,
    time::Duration,
};

use cluster_proto::{
    AppId, Audience, Level, PushId, PushKind, Qos, TerminalSet,
    admin::{self, PushResult},
    command::{AcceptOption, AcceptPush},
    limits::SESSION_EXPIRY_MAX,
    settings::publish_lifetime_ms,
};
use futures_util::{
    future::{MaybeDone, maybe_done},
    stream::{FuturesUnordered, StreamExt as _, unfold},
};
use net::spans::Span;
use raft_store::Applied;
use tokio::{
    sync::mpsc,
    task::{Unconstrained, unconstrained},
};
use tonic::{Code, Request, Status, Streaming};
use tonic_types::ErrorInfo;

use super::{
    conflicts::Asked,
    default_qos,
    proposals::Proposals,
    release,
    request::{self, PushLimits},
    traced::{CallTrace, PushTrace},
    unknown::{self, Named},
    window::Window,
    zero_ttl,
};
use crate::{
    auth::{Caller, StreamCaller},
    intake::Handover,
    reason::{self, Reason},
    services::{Services, audience_request, spelling, validate},
    status,
};

/// Answers of one stream that its caller has not taken.
const ANSWERS_MAX: usize = 64;

/// Who is online, asked at most once for all pushes of a window.
#[derive(Debug, Default)]
pub(super) struct Online(Option<TerminalSet>);

/// A push that may be proposed.
struct Checked {
    accept: AcceptPush,
    options: Vec<AcceptOption>,
    trace: PushTrace,
}

/// A push that is proposed.
struct Accepting {
    app: AppId,
    qos: Qos,
    now_or_never: bool,
    named: Named,
    warnings: Vec<String>,
    trace: PushTrace,
    commit: Option<Box<Span>>,
}

impl Services {
    /// One push, from the request to its answer.
    pub(super) async fn push_one(
        &self,
        caller: &Caller,
        trace: &CallTrace,
        request: admin::PushRequest,
        qos_default: Qos,
    ) -> Result<admin::PushResponse, Status> {
        let checked = self.checked(caller, trace, request, qos_default).await;
        let checked = self.with_online(checked, &mut Online::default()).await?;
        let mut proposals = Proposals::new(self.group(), false);
        let push = self.propose_push(&mut proposals, checked);
        self.accepted(caller, &mut proposals, push).await
    }

    /// The trace of a push that is refused ends here.
    async fn checked(
        &self,
        caller: &Caller,
        trace: &CallTrace,
        mut request: admin::PushRequest,
        qos_default: Qos,
    ) -> Result<Checked, Status> {
        zero_ttl::restore_original(&self.tables, &mut request);
        let mut trace = trace.push(&request);
        match self.command(caller, request, qos_default).await {
            Ok((mut accept, options)) => {
                trace.pass_on(&mut accept.message.properties);
                Ok(Checked { accept, options, trace })
            }
            Err(status) => {
                trace.answered(Err(&status));
                Err(status)
            }
        }
    }

    /// The command of a request that this caller may make.
    async fn command(
        &self,
        caller: &Caller,
        request: admin::PushRequest,
        qos_default: Qos,
    ) -> Result<(AcceptPush, Vec<AcceptOption>), Status> {
        let name = validate::app_name(&request.app).to_owned();
        caller.in_app(&name)?;
        let app = self.app(&name).await?;
        let unknown_ids = unknown::requested(request.refuse_unknown, request.skip_unknown)?;
        let options = request::accept_options(&request)?;
        let asked = Asked::of(&request);
        let takes_publish_ttl = request.published && request.ttl_ms == 0 && !request.now_or_never;
        let mut accept =
            request::push(request, app, self.push_limits(qos_default), self.authorizer.now_ms())?;
        if takes_publish_ttl {
            accept.ttl_ms = self.publish_ttl_ms(accept.message.kind);
        }
        self.reconcile(&asked, &mut accept).await?;
        if let Some(plan) = &mut accept.options.release {
            release::for_level(plan, self.tables.level());
        }
        unknown::apply_setting(&self.tables, app, unknown_ids, &mut accept.audience);
        if options.contains(&AcceptOption::LateAudience) {
            // Apply will not refuse them any more, so it is done here.
            let is_repeated =
                accept.idempotency.as_ref().is_some_and(|call| self.tables.knows_key(app, &call.key));
            if !is_repeated && accept.audience.mentions(&|part| matches!(part, Audience::Terminals(_))) {
                self.resolve_audience(app, accept.audience.clone(), accept.message.topic.clone()).await?;
            }
            audience_request::allow_deleted(&mut accept.audience);
        }
        self.group().accepts_pushes().map_err(status::propose)?;
        self.control.admit_push(app).await.map_err(status::too_fast)?;
        Ok((accept, options))
    }

    /// Refuses a push whose parts contradict each other, unless apply will answer it by its idempotency key.
    async fn reconcile(&self, asked: &Asked, accept: &mut AcceptPush) -> Result<(), Status> {
        let Err(conflict) = asked.reconcile(accept, || self.tables.true_ms(self.group().now_ms())) else {
            return Ok(());
        };
        let Some(call) = &accept.idempotency else { return Err(conflict) };
        self.linearize().await?;
        if self.tables.knows_key(accept.message.app, &call.key) { Ok(()) } else { Err(conflict) }
    }

    /// The time to live of a push that passes on a PUBLISH without expiry.
    fn publish_ttl_ms(&self, kind: PushKind) -> u64 {
        let ttl_ms = publish_lifetime_ms(self.tables.publish_ttl_ms(), self.ttl_max.as_millis() as u64);
        match kind {
            PushKind::Topic => ttl_ms,
            // It is owed to a terminal, and would outlive the session.
            PushKind::Identity => ttl_ms.min(SESSION_EXPIRY_MAX.as_millis() as u64),
        }
    }

    fn push_limits(&self, qos_default: Qos) -> PushLimits {
        let ttl_default = Duration::from_millis(self.tables.settings().ttl_default_ms);
        PushLimits { ttl_default: ttl_default.min(self.ttl_max), ttl_max: self.ttl_max, qos_default }
    }

    /// Fills in who is online, where that matters.
    async fn with_online(
        &self,
        checked: Result<Checked, Status>,
        online: &mut Online,
    ) -> Result<Checked, Status> {
        let Checked { mut accept, options, trace } = checked?;
        if options.contains(&AcceptOption::NowOrNever) || accept.audience.mentions_online() {
            if online.0.is_none() {
                online.0 = self.online_for(&Audience::Online).await?;
            }
            accept.online = online.0.as_ref().map(|online| self.those_that_matter(&accept, online));
        }
        Ok(Checked { accept, options, trace })
    }

    /// Who is online goes into the log: for a push to a few, not a million others.
    fn those_that_matter(&self, accept: &AcceptPush, online: &TerminalSet) -> TerminalSet {
        let AcceptPush { audience, message, .. } = accept;
        let meant = (!audience.mentions_online())
            .then(|| {
                self.tables.resolve(audience, message.app, &message.topic, None, self.group().now_ms()).ok()
            })
            .flatten();
        meant.map_or_else(|| online.clone(), |meant| &meant & online)
    }

    /// Behind all that were proposed before.
    fn propose_push(&self, proposals: &mut Proposals<'_>, checked: Checked) -> Accepting {
        let Checked { accept, options, trace } = checked;
        let app = accept.message.app;
        let qos = accept.message.qos;
        let commit = trace.commit();
        let named = Named::by(&accept.audience);
        let now_or_never = options.contains(&AcceptOption::NowOrNever);
        let warnings = spelling::of_push(&self.tables, app, &accept.audience, AcceptOption::labels(&options));
        proposals.add(accept, options);
        Accepting { app, qos, now_or_never, named, warnings, trace, commit }
    }

    async fn accepted(
        &self,
        caller: &Caller,
        proposals: &mut Proposals<'_>,
        push: Accepting,
    ) -> Result<admin::PushResponse, Status> {
        let Accepting { app, qos, now_or_never, named, warnings, trace, commit } = push;
        let answer = proposals.next_result().await.map_err(status::propose).and_then(|applied| {
            let Applied::Accepted { push, audience, repeated } = applied else {
                return Err(status::unexpected(&applied));
            };
            tracing::debug!(%push, audience, repeated, %app, caller = caller.name, "push accepted");
            // The first version gave 0 to what is unsaid.
            let qos =
                repeated.then(|| self.tables.push(push)).flatten().map_or(qos, |first| first.message.qos);
            let online_only = now_or_never || qos == Qos::AtMostOnce;
            Ok(admin::PushResponse {
                push: push.0,
                audience,
                repeated,
                online_only,
                unknown: Vec::new(),
                warnings,
            })
        });
        commit.into_iter().for_each(|span| span.finish());
        trace.answered(answer.as_ref());
        let mut answer = answer?;
        if !named.are_all_in(answer.audience) {
            let push = Some(PushId(answer.push));
            let unknown = self.read_long(move |tables| named.unknown(tables, app, push));
            answer.unknown = unknown.await.map_err(status::done_but)?;
        }
        Ok(answer)
    }

    /// All are checked first, and then proposed in their order, a window at a time: the proposer gathers them into entries.
    pub(super) async fn batch(
        &self,
        request: Request<admin::PushBatchRequest>,
    ) -> Result<admin::PushBatchResponse, Status> {
        let caller = self.authorizer.allow(&request)?;
        let (metadata, _, request) = request.into_parts();
        let requests = request::batch(request)?;
        let trace = CallTrace::of(&metadata);
        let mut checked = Vec::with_capacity(requests.len());
        for (place, request) in requests.into_iter().enumerate() {
            checked.push(self.checked(&caller, &trace, request, default_qos::qos(&metadata, place)).await);
        }
        let mut window = Window::default();
        let mut results = Vec::with_capacity(checked.len());
        let mut checked = checked.into_iter();
        while checked.len() > 0 {
            let mut proposals = Proposals::new(self.group(), self.tables.level() >= Level::V0_3);
            let mut begun = Vec::with_capacity(checked.len());
            let mut room = window.len();
            let mut online = Online::default();
            while room > 0
                && let Some(push) = checked.next()
            {
                // One that names its terminals is as large as its work, and the call is bounded.
                let is_open = push.as_ref().is_ok_and(|push| {
                    !matches!(push.accept.audience, Audience::Terminals(_) | Audience::Known(_))
                });
                room -= usize::from(is_open);
                begun.push(
                    self.with_online(push, &mut online)
                        .await
                        .map(|push| self.propose_push(&mut proposals, push)),
                );
            }
            let mut answers = Vec::with_capacity(begun.len());
            for push in begun {
                answers.push(async { self.accepted(&caller, &mut proposals, push?).await }.await);
            }
            answers.iter().flatten().for_each(|answer| window.accepted(answer.audience));
            // Its caller repeats such a one, and the rest must not get ahead of it.
            let stop = answers
                .iter()
                .filter_map(|answer| answer.as_ref().err())
                .find(|status| is_passing(status))
                .cloned();
            results.extend(answers);
            if let Some(stop) = stop {
                results.extend(checked.by_ref().map(|push| Err(push.err().unwrap_or_else(|| stop.clone()))));
            }
        }
        if results.iter().all(is_unavailable)
            && let Some(Err(status)) = results.first()
        {
            // Nothing of it was done: so the call is made again at whoever leads now.
            return Err(status.clone());
        }
        let results = (0..).zip(results).map(|(index, answer)| result(index, answer)).collect();
        Ok(admin::PushBatchResponse { results })
    }

    /// Works on a stream in a task of its own, which ends with the stream, its caller's patience, or this leadership.
    pub(super) fn streamed(
        &self,
        request: Request<Streaming<admin::PushRequest>>,
    ) -> Result<impl futures_util::Stream<Item = Result<PushResult, Status>> + Send + 'static, Status> {
        let trace = CallTrace::of(request.metadata());
        let handover = Handover::of(&request)?;
        let (caller, requests) = self.authorizer.allow_stream(request)?;
        let (answers, taken) = mpsc::channel(ANSWERS_MAX);
        let services = self.clone();
        tokio::spawn(async move {
            if let Err(status) = services.work_on(caller, &trace, requests, &handover, &answers).await {
                // A caller that is gone needs no status.
                let _ = answers.send(Err(status)).await;
            }
        });
        Ok(unfold(taken, |mut taken| async move { taken.recv().await.map(|answer| (answer, taken)) }))
    }

    async fn work_on(
        &self,
        mut caller: StreamCaller,
        trace: &CallTrace,
        mut requests: Streaming<admin::PushRequest>,
        handover: &Handover,
        answers: &mpsc::Sender<Result<PushResult, Status>>,
    ) -> Result<(), Status> {
        let mut count = 0;
        let mut window = Window::default();
        let mut in_flight = FuturesUnordered::new();
        // Why nothing more is taken; what was taken is answered first.
        let mut end = None;
        loop {
            tokio::select! {
                biased;
                Some(answer) = in_flight.next() => {
                    let answer: PushResult = answer;
                    answer.response.iter().for_each(|response| window.accepted(response.audience));
                    if answer.code == Code::Unavailable as u32 && !self.control.leadership().borrow().is_leader {
                        end = Some(Err(status::leader_changed("open another stream")));
                    }
                    if answers.send(Ok(answer)).await.is_err() {
                        return Ok(()); // what is in flight is done or not, as for any call whose caller left
                    }
                }
                request = caller.next(&mut requests),
                    if end.is_none() && in_flight.len() < window.len() => match request {
                    Ok(Some(request)) => {
                        let services = self;
                        let caller = caller.known().clone();
                        let index = count;
                        count += 1;
                        let reserved = handover.take().reserved;
                        let answer = async move {
                            let _until_answered = reserved;
                            services.push_one(&caller, trace, request, Qos::AtMostOnce).await
                        };
                        let begun = begin(answer).await;
                        in_flight.push(async move { result(index, finish(begun).await) });
                    }
                    Ok(None) => end = Some(Ok(())),
                    Err(status) => end = Some(Err(status)),
                },
                else => return end.unwrap_or(Ok(())),
            }
        }
    }
}

type Begun<F> = MaybeDone<Pin<Box<Unconstrained<F>>>>;

/// Polled once, a push is proposed: behind what was begun before it. Unconstrained, because a task whose budget is used
/// up would otherwise come to it later.
async fn begin<F: Future + Send>(push: F) -> Begun<F> {
    let mut begun = maybe_done(Box::pin(unconstrained(push)));
    poll_fn(|cx| {
        // Its end is looked for later.
        let _ = Pin::new(&mut begun).poll(cx);
        Poll::Ready(())
    })
    .await;
    begun
}

async fn finish<F, T>(mut begun: Begun<F>) -> Result<T, Status>
where
    F: Future<Output = Result<T, Status>> + Send,
{
    (&mut begun).await;
    let answer = Pin::new(&mut begun).take_output();
    answer.unwrap_or_else(|| Err(Reason::Internal.status("the result of a push was read twice")))
}

/// Whether the log took nothing at that moment, whatever the push.
fn is_passing(status: &Status) -> bool {
    matches!(status.code(), Code::Unavailable | Code::Unknown)
        || reason::info(status).reason == Reason::TooManyCalls.name()
}

fn is_unavailable(answer: &Result<admin::PushResponse, Status>) -> bool {
    matches!(answer, Err(status) if status.code() == Code::Unavailable)
}

fn result(index: u64, answer: Result<admin::PushResponse, Status>) -> PushResult {
    match answer {
        Ok(response) => PushResult { index, response: Some(response), ..Default::default() },
        Err(status) => {
            let ErrorInfo { reason, metadata, .. } = reason::info(&status);
            PushResult {
                index,
                response: None,
                code: status.code() as u32,
                message: status.message().to_owned(),
                reason,
                metadata,
            }
        }
    }
}
