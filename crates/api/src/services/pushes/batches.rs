//! Accepts a batch of pushes, in rounds that bound the work of apply.

use std::vec;

use cluster_grpc::admin;
use cluster_proto::{Audience, command::CallBundle};
use tables::effect::DIRECT_TARGETS_MAX;
use tonic::{Code, Request, Status};

use super::{
    accept::{Answer, Round},
    check::{Checked, Checker},
    default_qos, request,
    traced::CallTrace,
    window::{SETS_LEN_MAX, Window},
};
use crate::{
    auth::Caller,
    forward::MERGED_HEADER,
    intake::EXPANDED_PART_LEN,
    push_results,
    reason::{self, Reason},
    services::Services,
};

impl Services {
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
        let (count, is_merged) = (requests.len(), metadata.contains_key(MERGED_HEADER));
        let mut answers = Vec::with_capacity(count);
        while answers.len() < count {
            let (mut part, mut grown) = (Vec::with_capacity(count - answers.len()), 0);
            for (place, request) in requests.iter_mut().enumerate().skip(answers.len()) {
                let given = request.payload.len() + request.text.len();
                let checked = checker.check(request, qos_default(place)).await;
                grown += checked.as_ref().map_or(0, |push| push.texts_len().saturating_sub(given));
                part.push(checked);
                if grown >= EXPANDED_PART_LEN {
                    break;
                }
            }
            let proposed = self.propose_part(&caller, is_merged, part.into_iter(), &mut window, &mut answers);
            if let Err(stop) = proposed.await {
                answers.resize(count, Err(stop));
            }
        }
        if answers.iter().all(is_unavailable)
            && let Some(Err(status)) = answers.first()
        {
            // Nothing of it was done: so the call is made again at whoever leads now.
            return Err(status.clone());
        }
        let failed = answers.iter().filter(|answer| answer.is_err()).count() as u32;
        let results = (0..).zip(answers).map(|(index, answer)| push_results::of(index, answer)).collect();
        Ok(admin::PushBatchResponse { results, failed })
    }

    /// Proposes pushes a window at a time, and appends their results. Returns the failure that ends the batch, if any.
    async fn propose_part(
        &self,
        caller: &Caller,
        is_merged: bool,
        mut checked: vec::IntoIter<Result<Box<Checked>, Status>>,
        window: &mut Window,
        answers: &mut Vec<Answer>,
    ) -> Result<(), Status> {
        while checked.len() > 0 {
            let mut round = Round::new(self, checked.len()).merged(is_merged);
            let mut room = window.len();
            while round.sets_len < SETS_LEN_MAX
                && let Some(next) = checked.as_slice().first()
            {
                // A push that names its terminals is as large as its work, and the call is bounded.
                let open = next.as_ref().ok();
                match open.filter(|push| {
                    !matches!(push.accept.audience, Audience::Terminals(_) | Audience::Known(_))
                }) {
                    Some(_) if room > 0 => room -= 1,
                    Some(push) if !self.is_small(push) => break,
                    _ => {}
                }
                if let Some(push) = checked.next() {
                    round.add(caller, push).await;
                }
            }
            let answered = answers.len();
            round.finish(&caller.name, answers).await;
            let new = &answers[answered..];
            new.iter().flatten().for_each(|answer| window.accepted(answer.audience));
            // The caller retries such a push, and the rest must not get ahead of it.
            let stop =
                new.iter().filter_map(|answer| answer.as_ref().err()).find(|status| is_passing(status));
            if let Some(stop) = stop.cloned() {
                answers.extend(checked.map(|push| Err(push.err().unwrap_or_else(|| stop.clone()))));
                return Err(stop);
            }
        }
        Ok(())
    }

    /// Returns whether a push joins a bundle, and is for a user with few devices.
    fn is_small(&self, Checked { accept, options, .. }: &Checked) -> bool {
        let has_few_devices = |alias: &str| {
            let count = self.tables.device_count(accept.message.app, alias);
            count.is_some_and(|count| count as usize <= DIRECT_TARGETS_MAX)
        };
        CallBundle::may_hold(self.tables.level(), accept, options)
            && matches!(&accept.audience, Audience::Aliases(aliases) if aliases.iter().all(|it| has_few_devices(it)))
    }
}

/// Whether the log took nothing at that moment, whatever the push.
fn is_passing(status: &Status) -> bool {
    matches!(status.code(), Code::Unavailable | Code::Unknown)
        || reason::info(status).reason == Reason::TooManyCalls.name()
}

fn is_unavailable(answer: &Answer) -> bool {
    matches!(answer, Err(status) if status.code() == Code::Unavailable)
}
