//! Applies the login policy that the leader sends, and forwards the login worker's requests to the leader.

use std::{
    collections::{HashMap, hash_map::Entry},
    sync::Arc,
};

use cluster_proto::{
    AppId, Feature,
    link::{RefuseReason, SessionReplyBody, SessionRequestBody},
    login::{LoginAnswer, LoginAsk, Logins, OptionsByStep},
};
use fabric_core::link::SessionAnswer;
use tokio::sync::oneshot;

use super::{context::Context, link::Link};
use crate::{logins::Question, messages::ToShard};

/// The most unanswered requests of one app. Only the requests of logins that have timed out can bring an app to this
/// limit.
const UNDER_WAY_MAX: usize = login::LOGINS_AT_ONCE_MAX;

#[derive(Debug)]
struct UnderWay {
    app: Option<AppId>,
    answer: oneshot::Sender<Result<LoginAnswer, RefuseReason>>,
}

/// The login state of one connection to the leader. It is reset when the link is lost.
#[derive(Debug, Default)]
pub(super) struct LoginAsks {
    /// The unanswered requests, by request number.
    under_way: HashMap<u64, UnderWay>,
    /// How many of them each app has. `None` counts the requests that are about no app.
    by_app: HashMap<Option<AppId>, usize>,
    /// Whether the leader has sent a policy.
    has_policy: bool,
    /// Whether the leader has sent `HasSignOuts`. Login requests are sent only if this or `has_policy` is
    /// set.
    has_sign_outs: bool,
    /// The options from a `StepOptions` frame, kept for the `Logins` frame that follows it.
    pub(super) options: OptionsByStep,
}

impl LoginAsks {
    /// Applies the policy of a `Logins` control frame, with the options of any `StepOptions` frame before it.
    pub(super) fn handle_policy(&mut self, cx: &mut Context, logins: Logins, apps: Vec<(AppId, String)>) {
        let options = std::mem::take(&mut self.options);
        self.changed(cx, (logins, options), apps);
    }

    pub(super) fn changed(
        &mut self,
        cx: &mut Context,
        (logins, options): (Logins, OptionsByStep),
        apps: Vec<(AppId, String)>,
    ) {
        self.has_policy = true;
        cx.shared.set_apps(apps.clone());
        apply(cx, logins, &options, apps);
    }

    pub(super) fn handle_sign_outs(&mut self, cx: &Context) {
        self.has_sign_outs = true;
        cx.shared.logins.set_has_sign_outs(true);
    }

    /// Handles the arrival of the credential keys. On a new link, the leader sends any login policy before them. So if
    /// no policy has arrived, the edge applies an empty one.
    pub(super) fn handle_keys(&self, cx: &mut Context) {
        cx.shared.logins.set_has_sign_outs(self.has_sign_outs);
        if !self.has_policy {
            apply(cx, Logins::default(), &OptionsByStep::default(), Vec::new());
            cx.shared.logins.follow_voided(0);
        }
    }

    pub(super) fn ask(&mut self, link: &mut Link, Question { ask, answer }: Question) {
        let Some(level) = link.level() else { return };
        let app = ask.app();
        let has_room = self.by_app.get(&app).is_none_or(|count| *count < UNDER_WAY_MAX);
        if !level.has(Feature::LoginOptions) && matches!(ask, LoginAsk::KnownElsewhere(..)) {
            let _ = answer.send(Ok(LoginAnswer::KnownElsewhere(false)));
        } else if (self.has_policy || self.has_sign_outs)
            && has_room
            && let Some(request) =
                link.machine.request(SessionRequestBody::Login(Box::new(ask.for_level(level))))
        {
            self.under_way.insert(request, UnderWay { app, answer });
            *self.by_app.entry(app).or_default() += 1;
        }
    }

    /// Handles the response to a login request. Returns `answer` if it belongs to another kind of request.
    pub(super) fn answered(&mut self, request: u64, answer: SessionAnswer) -> Option<SessionAnswer> {
        let Some(UnderWay { app, answer: requester }) = self.under_way.remove(&request) else {
            return Some(answer);
        };
        if let Entry::Occupied(mut count) = self.by_app.entry(app) {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
            }
        }
        // The login may have timed out.
        let _ = requester.send(match answer {
            SessionAnswer::Reply(SessionReplyBody::Login(answer)) => Ok(*answer),
            SessionAnswer::Reply(SessionReplyBody::Refused(reason)) => Err(reason),
            _ => Err(RefuseReason::Unavailable),
        });
        None
    }
}

fn apply(cx: &mut Context, logins: Logins, options: &OptionsByStep, apps: Vec<(AppId, String)>) {
    if let Some(apps_with_new_rules) = cx.shared.logins.follow(logins, options, apps).map(Arc::new) {
        cx.ports.push_all(|| ToShard::LoginsChanged(Arc::clone(&apps_with_new_rules)));
    }
}

/// Makes the shards close the connections of changed or removed users, before they handle any later delivery.
pub(super) fn void_users(cx: &mut Context, serials: Vec<u64>) {
    let serials = Arc::new(serials.into_iter().collect());
    cx.ports.push_all(|| ToShard::UsersVoided(Some(Arc::clone(&serials))));
}

#[cfg(test)]
mod tests {
    use fabric_core::link::EdgeOutput;

    use super::*;

    #[test]
    fn logins_that_have_timed_out_neither_pile_up_requests_nor_crowd_out_other_apps() {
        let (mut asks, mut link) = (LoginAsks { has_policy: true, ..LoginAsks::default() }, Link::live());
        // Returns the request's number if it is sent. Nobody waits for the answer.
        let mut ask = |asks: &mut LoginAsks, ask| {
            asks.ask(&mut link, Question { ask, answer: oneshot::channel().0 });
            std::iter::from_fn(|| link.machine.poll_output()).find_map(|output| match output {
                EdgeOutput::Session(request) => Some(request.request),
                _ => None,
            })
        };
        let user = |app| LoginAsk::User(AppId(app), "ada".to_owned());
        let sent: Vec<_> = (0..2 * UNDER_WAY_MAX).filter_map(|_| ask(&mut asks, user(1))).collect();
        assert_eq!(sent.len(), UNDER_WAY_MAX);

        asks.answered(sent[0], SessionAnswer::Reply(SessionReplyBody::Refused(RefuseReason::Unavailable)));
        let next = [user(1), user(1), user(2), LoginAsk::Voided(1)];
        assert_eq!(next.map(|next| ask(&mut asks, next).is_some()), [true, false, true, true]);
    }
}
