//! Proposes pushes, singly, in a batch or from a stream. Each push gets the result that `Push` would have
//! returned.

use std::{
    future::{Future, poll_fn},
    pin::Pin,
    task::Poll,
    vec,
};

use cluster_grpc::admin::{self, PushResult};
use cluster_proto::{AppId, Audience, Level, PushId, Qos, command::AcceptOption};
use futures_util::{
    future::{MaybeDone, maybe_done},
    stream::{FuturesUnordered, StreamExt as _, unfold},
};
use net::spans::Span;
use tables::Applied;
use tokio::{
    sync::mpsc,
    task::{Unconstrained, unconstrained},
};
use tonic::{Code, Request, Status, Streaming};
use tonic_types::ErrorInfo;

use super::{
    audiences::Audiences,
    check::{Checked, Checker},
    default_qos,
    proposals::Proposals,
    request,
    traced::{CallTrace, PushTrace},
    unknown::Named,
    window::{SETS_LEN_MAX, Window},
};
use crate::{
    auth::{Caller, StreamCaller},
    intake::{EXPANDED_PART_LEN, Handover},
    reason::{self, Reason},
    services::{Services, spelling},
    status,
};

/// Answers of one stream that its caller has not taken.
const ANSWERS_MAX: usize = 64;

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
        self.push_checked(caller, self.check_one(caller, trace, request, qos_default).await).await
    }

    async fn check_one(
        &self,
        caller: &Caller,
        trace: &CallTrace,
        mut request: admin::PushRequest,
        qos_default: Qos,
    ) -> Result<Box<Checked>, Status> {
        let checked = Checker::new(self, caller, trace).check(&mut request, qos_default).await;
        Audiences::default().fill_in(self, checked).await
    }

    /// Proposes the push when it is first polled.
    async fn push_checked(
        &self,
        caller: &Caller,
        checked: Result<Box<Checked>, Status>,
    ) -> Result<admin::PushResponse, Status> {
        let checked = checked?;
        let mut proposals = Proposals::new(self, caller, false, 1);
        let push = self.propose_push(&mut proposals, checked);
        self.accepted(caller, &mut proposals, push).await
    }

    /// Behind all that were proposed before.
    fn propose_push(&self, proposals: &mut Proposals<'_>, checked: Box<Checked>) -> Accepting {
        let Checked { accept, options, written, app_has_quiet_hours, trace } = *checked;
        let app = accept.message.app;
        let qos = accept.message.qos;
        let commit = trace.commit();
        let named = Named::by(&accept.audience);
        let now_or_never = options.contains(&AcceptOption::NowOrNever);
        let mut warnings =
            spelling::of_push(&self.tables, app, &accept.audience, AcceptOption::labels(&options));
        if app_has_quiet_hours {
            warnings.extend(self.quiet_hours_warning(&accept, &options));
        }
        proposals.add(accept, options, written);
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

    /// Checks the pushes and proposes them in their order. A batch that grows when it is checked is taken in parts.
    pub(super) async fn batch(
        &self,
        request: Request<admin::PushBatchRequest>,
    ) -> Result<admin::PushBatchResponse, Status> {
        let caller = self.authorizer.allow(&request)?;
        let (metadata, _, request) = request.into_parts();
        let mut requests = request::batch(request)?;
        let trace = CallTrace::of(&metadata);
        let (mut checker, qos_default) =
            (Checker::new(self, &caller, &trace), default_qos::by_place(&metadata));
        let mut window = Window::default();
        let count = requests.len();
        let mut results = Vec::with_capacity(count);
        while results.len() < count {
            let (mut part, mut grown) = (Vec::with_capacity(count - results.len()), 0);
            for (place, request) in requests.iter_mut().enumerate().skip(results.len()) {
                let given = request.payload.len() + request.text.len();
                let checked = checker.check(request, qos_default(place)).await;
                grown += checked.as_ref().map_or(0, |push| push.texts_len().saturating_sub(given));
                part.push(checked);
                if grown >= EXPANDED_PART_LEN {
                    break;
                }
            }
            if let Err(stop) = self.propose_part(&caller, part.into_iter(), &mut window, &mut results).await {
                results.resize(count, Err(stop));
            }
        }
        if results.iter().all(is_unavailable)
            && let Some(Err(status)) = results.first()
        {
            // Nothing of it was done: so the call is made again at whoever leads now.
            return Err(status.clone());
        }
        let failed = results.iter().filter(|answer| answer.is_err()).count() as u32;
        let results = (0..).zip(results).map(|(index, answer)| result(index, answer)).collect();
        Ok(admin::PushBatchResponse { results, failed })
    }

    /// Proposes pushes a window at a time, and appends their results. Returns the failure that ends the batch, if any.
    async fn propose_part(
        &self,
        caller: &Caller,
        mut checked: vec::IntoIter<Result<Box<Checked>, Status>>,
        window: &mut Window,
        results: &mut Vec<Result<admin::PushResponse, Status>>,
    ) -> Result<(), Status> {
        while checked.len() > 0 {
            let mut proposals =
                Proposals::new(self, caller, self.tables.level() >= Level::V0_3, checked.len());
            let mut begun = Vec::with_capacity(checked.len());
            let mut room = window.len();
            let (mut audiences, mut sets_len) = (Audiences::default(), 0);
            while room > 0
                && sets_len < SETS_LEN_MAX
                && let Some(push) = checked.next()
            {
                // One that names its terminals is as large as its work, and the call is bounded.
                let is_open = push.as_ref().is_ok_and(|push| {
                    !matches!(push.accept.audience, Audience::Terminals(_) | Audience::Known(_))
                });
                room -= usize::from(is_open);
                begun.push(audiences.fill_in(self, push).await.map(|push| {
                    sets_len += push.sets_len();
                    self.propose_push(&mut proposals, push)
                }));
            }
            let answered = results.len();
            for push in begun {
                results.push(match push {
                    Ok(push) => self.accepted(caller, &mut proposals, push).await,
                    Err(status) => Err(status),
                });
            }
            let answers = &results[answered..];
            answers.iter().flatten().for_each(|answer| window.accepted(answer.audience));
            // Its caller repeats such a one, and the rest must not get ahead of it.
            let stop = answers
                .iter()
                .filter_map(|answer| answer.as_ref().err())
                .find(|status| is_passing(status))
                .cloned();
            if let Some(stop) = stop {
                results.extend(checked.map(|push| Err(push.err().unwrap_or_else(|| stop.clone()))));
                return Err(stop);
            }
        }
        Ok(())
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
        // Health: the caller gets the outcome.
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
        // The largest sets of terminals among the pushes that were proposed since the last answer.
        let mut sets_len = 0;
        let mut in_flight = FuturesUnordered::new();
        // Why nothing more is taken; what was taken is answered first.
        let mut end = None;
        loop {
            tokio::select! {
                biased;
                Some(answer) = in_flight.next() => {
                    let answer: PushResult = answer;
                    answer.response.iter().for_each(|response| window.accepted(response.audience));
                    window.logged_sets(std::mem::take(&mut sets_len));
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
                        // This may take long, and the next push must not overtake it.
                        let checked = self.check_one(&caller, trace, request, Qos::AtMostOnce).await;
                        sets_len = sets_len.max(checked.as_ref().map_or(0, |push| push.sets_len()));
                        let answer = async move {
                            let _until_answered = reserved;
                            services.push_checked(&caller, checked).await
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
                code_name: Some(status::code_name(status.code()).to_owned()),
                message: status.message().to_owned(),
                reason,
                metadata,
            }
        }
    }
}
