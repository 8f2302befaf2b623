//! Accepts the pushes of a stream. Those that have arrived together are proposed together.

use cluster_grpc::admin::{self, PushResult};
use cluster_proto::{Qos, bundle::BUNDLE_LEN_MAX};
use futures_util::{
    FutureExt as _,
    stream::{FuturesUnordered, StreamExt as _, unfold},
};
use tokio::sync::mpsc;
use tonic::{Code, Request, Status, Streaming};

use super::{accept::Round, check::Checker, traced::CallTrace, window::Window};
use crate::{auth::StreamCaller, intake::Handover, push_results, services::Services, status};

/// Results of one stream that its caller has not read.
const ANSWERS_MAX: usize = 64;

impl Services {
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
        // How many pushes were read, and how many of them have no result yet.
        let (mut count, mut unanswered) = (0, 0);
        let mut window = Window::default();
        // The largest sets of terminals among the pushes that were proposed since the last result.
        let mut sets_len = 0;
        let mut in_flight = FuturesUnordered::new();
        // Why nothing more is read. What was read gets its results first.
        let mut end = None;
        loop {
            tokio::select! {
                biased;
                Some((first, responses)) = in_flight.next() => {
                    for (index, response) in (first..).zip(responses) {
                        let answer = push_results::of(index, response);
                        unanswered -= 1;
                        answer.response.iter().for_each(|response| window.accepted(response.audience));
                        if answer.code == Code::Unavailable as u32 && !self.control.leadership().borrow().is_leader {
                            end = Some(Err(status::leader_changed("open another stream")));
                        }
                        if answers.send(Ok(answer)).await.is_err() {
                            return Ok(()); // what is in flight is done or not, as for any call whose caller left
                        }
                    }
                    window.logged_sets(std::mem::take(&mut sets_len));
                }
                request = caller.next(&mut requests), if end.is_none() && unanswered < window.len() => {
                    let room = (window.len() - unanswered).min(BUNDLE_LEN_MAX);
                    let (mut round, mut reserved, mut next) = (Round::new(self, 1), Vec::new(), Some(request));
                    while let Some(request) = next.take() {
                        let mut request = match request {
                            Ok(Some(request)) => request,
                            last => {
                                end = Some(last.map(drop));
                                break;
                            }
                        };
                        reserved.push(handover.take().reserved);
                        let known = caller.known();
                        let checked = Checker::new(self, known, trace).check(&mut request, Qos::AtMostOnce).await;
                        // Only small pushes share a bundle.
                        let is_small = checked.as_ref().is_ok_and(|push| push.accept.may_bundle());
                        round.add(known, checked).await;
                        if is_small && round.sets_len == 0 && reserved.len() < room {
                            next = caller.next(&mut requests).now_or_never();
                        }
                    }
                    round.flush();
                    sets_len = sets_len.max(round.sets_len);
                    let (first, name) = (count, caller.known().name.clone());
                    count += reserved.len() as u64;
                    unanswered += reserved.len();
                    in_flight.push(async move {
                        let mut responses = Vec::with_capacity(reserved.len());
                        round.finish(&name, &mut responses).await;
                        drop(reserved);
                        (first, responses)
                    });
                }
                else => return end.unwrap_or(Ok(())),
            }
        }
    }
}
