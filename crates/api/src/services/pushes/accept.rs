//! Proposes checked pushes in their order, and turns their results into responses. Single calls, batches and streams all
//! take this path, so each push gets the same result in any of them.

use cluster_grpc::admin;
use cluster_proto::{AppId, PushId, Qos, command::AcceptOption};
use net::spans::Span;
use tables::Applied;
use tonic::Status;

use super::{
    audiences::Audiences,
    check::{Checked, Checker},
    proposals::Proposals,
    traced::{CallTrace, PushTrace},
    unknown::Named,
};
use crate::{
    auth::Caller,
    reason::Reason,
    services::{Services, spelling},
    status,
};

/// The response to one push.
pub(super) type Answer = Result<admin::PushResponse, Status>;

/// Pushes of one caller that are proposed together.
pub(super) struct Round<'a> {
    services: &'a Services,
    proposals: Proposals<'a>,
    audiences: Audiences,
    pushes: Vec<Result<Accepting, Status>>,
    /// The bytes that the commands have for who is online and for resolved audiences.
    pub(super) sets_len: usize,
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
    /// Checks and proposes one push, and returns its response.
    pub(super) async fn push_one(
        &self,
        caller: &Caller,
        trace: &CallTrace,
        mut request: admin::PushRequest,
        qos_default: Qos,
    ) -> Answer {
        let mut round = Round::new(self, 1);
        round.add(caller, Checker::new(self, caller, trace).check(&mut request, qos_default).await).await;
        let mut answers = Vec::with_capacity(1);
        round.finish(&caller.name, &mut answers).await;
        answers.pop().unwrap_or_else(|| Err(Reason::Internal.status("the push has no result")))
    }
}

impl<'a> Round<'a> {
    /// `expected`: about how many pushes will be added.
    pub(super) fn new(services: &'a Services, expected: usize) -> Self {
        let (proposals, pushes) = (Proposals::new(services, expected), Vec::with_capacity(expected));
        Self { services, proposals, audiences: Audiences::default(), pushes, sets_len: 0 }
    }

    /// States whether the pushes are single calls that a node has merged.
    pub(super) fn merged(mut self, are_merged: bool) -> Self {
        self.proposals.are_merged = are_merged;
        self
    }

    /// Adds a push, or the refusal of its check, after all earlier ones.
    pub(super) async fn add(&mut self, caller: &Caller, checked: Result<Box<Checked>, Status>) {
        if checked.as_ref().is_ok_and(|push| !push.accept.may_bundle()) {
            // Resolving its audience may take long, and may depend on the earlier pushes.
            self.proposals.close_bundle();
        }
        let checked = self.audiences.fill_in(self.services, checked).await;
        let push = checked.map(|checked| self.propose(caller, checked));
        self.pushes.push(push);
    }

    /// Proposes what waits for its bundle to fill.
    pub(super) fn flush(&mut self) {
        self.proposals.close_bundle();
    }

    /// Waits for the results, and appends the responses in order. `caller` is a name for the log.
    pub(super) async fn finish(mut self, caller: &str, answers: &mut Vec<Answer>) {
        for push in std::mem::take(&mut self.pushes) {
            answers.push(match push {
                Ok(push) => self.accepted(caller, push).await,
                Err(status) => Err(status),
            });
        }
    }

    fn propose(&mut self, caller: &Caller, checked: Box<Checked>) -> Accepting {
        self.sets_len += checked.sets_len();
        let Checked { accept, options, written, app_has_quiet_hours, wake_warning, trace } = *checked;
        let app = accept.message.app;
        let qos = accept.message.qos;
        let commit = trace.commit();
        let named = Named::by(&accept.audience);
        let now_or_never = options.contains(&AcceptOption::NowOrNever);
        let mut warnings =
            spelling::of_push(&self.services.tables, app, &accept.audience, AcceptOption::labels(&options));
        warnings.extend(crate::services::audience_request::purge_warning(
            &self.services.tables,
            app,
            &accept.audience,
        ));
        warnings.extend(
            wake_warning.into_iter().chain(super::template::warning(&accept, &options)).map(str::to_owned),
        );
        if app_has_quiet_hours {
            warnings.extend(self.services.quiet_hours_warning(&accept, &options));
        }
        self.proposals.add(caller, accept, options, written);
        Accepting { app, qos, now_or_never, named, warnings, trace, commit }
    }

    async fn accepted(&mut self, caller: &str, push: Accepting) -> Answer {
        let Accepting { app, qos, now_or_never, named, warnings, trace, commit } = push;
        let answer = self.proposals.next_result().await.map_err(status::propose).and_then(|applied| {
            let Applied::Accepted { push, audience, repeated } = applied else {
                return Err(status::unexpected(&applied));
            };
            tracing::debug!(%push, audience, repeated, %app, caller, "push accepted");
            // Version 0.1.0 took an absent `qos` as 0.
            let qos = repeated
                .then(|| self.services.tables.push(push))
                .flatten()
                .map_or(qos, |first| first.message.qos);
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
            let unknown = self.services.read_long(move |tables| named.unknown(tables, app, push));
            answer.unknown = unknown.await.map_err(status::done_but)?;
        }
        Ok(answer)
    }
}
